//! Per-user and per-host memory budgets for in-flight requests.
//!
//! Each request has a [`Reservation`], which grows before the request allocates. Small and large reservations use
//! separate pools, so that a large change never blocks ordinary requests.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use super::heavy::MeasuredJson;
use super::quotas::lock;

/// Reservations up to this size are not counted, because every connection can use as much anyway.
const UNCOUNTED_BYTES: usize = 32 << 10;
/// The largest reservation in the small pool.
const MAX_SMALL_BYTES: usize = 4 << 20;
/// The per-user and total byte limits of the small pool and of the large pool.
const POOL_LIMITS: [(usize, usize); 2] = [(64 << 20, 256 << 20), (256 << 20, 1 << 30)];
/// Reservations are capped at this size, so that the largest request leaves capacity for other users.
const MAX_RESERVATION: usize = 704 << 20;
/// How long a request waits for others to release memory.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The memory needed to apply a change: per byte of JSON, per value, and per array or object.
const PER_BYTE: usize = 16;
const PER_VALUE: usize = 900;
const PER_CONTAINER: usize = 1500;

/// Estimates the memory of a change that writes this JSON at a pointer of length `pointer_len`. The text need not be
/// valid.
pub(crate) fn estimate_change(
    MeasuredJson { bytes: json, nesting }: &MeasuredJson<'_>,
    pointer_len: usize,
) -> usize {
    let parts = [
        (json.len(), PER_BYTE),
        (nesting.values, PER_VALUE + pointer_len),
        (nesting.containers, PER_CONTAINER),
    ];
    parts
        .into_iter()
        .fold(nesting.copied_bytes, |sum, (count, bytes)| sum.saturating_add(count.saturating_mul(bytes)))
}

/// The reservations of all in-flight requests.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    pools: Mutex<[Pool; 2]>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Pool {
    total: usize,
    users: HashMap<Arc<str>, usize>,
}

/// Identifies the budget that a request would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OverBudget {
    User,
    Host,
}

/// The memory reserved for one request, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    user: Arc<str>,
    bytes: AtomicUsize,
}

impl Budget {
    /// Returns an empty reservation for a request of this user.
    pub(crate) fn reservation(self: &Arc<Self>, user: &Arc<str>) -> Reservation {
        Reservation { budget: self.clone(), user: user.clone(), bytes: AtomicUsize::new(0) }
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the reservation is large enough to count against the budget.
    pub(crate) fn is_counted(&self) -> bool {
        self.bytes() > UNCOUNTED_BYTES
    }

    /// Sets the size. If the budget is exhausted, waits up to `WAIT_TIMEOUT` for other requests to finish.
    pub(crate) async fn resize(&self, bytes: usize) -> Result<(), OverBudget> {
        if self.try_resize(bytes).is_ok() {
            return Ok(());
        }
        let resized = async {
            loop {
                // Subscribe before the check, so that a release in between is not missed.
                let freed = self.budget.freed.notified();
                if self.try_resize(bytes).is_ok() {
                    return;
                }
                freed.await;
            }
        };
        timeout(WAIT_TIMEOUT, resized).await.or_else(|_| self.try_resize(bytes))
    }

    /// Sets the size without a wait. A smaller size always fits.
    pub(crate) fn try_resize(&self, bytes: usize) -> Result<(), OverBudget> {
        let old = self.bytes();
        let new = bytes.min(MAX_RESERVATION);
        if old != new && old.max(new) > UNCOUNTED_BYTES {
            let mut pools = lock(&self.budget.pools);
            if new > old {
                let pool = pool_of(new);
                let reserved = if pool_of(old) == pool { counted(old) } else { 0 };
                pools[pool].check(&self.user, reserved, new, POOL_LIMITS[pool])?;
            }
            pools[pool_of(old)].update(&self.user, |sum| sum - counted(old));
            pools[pool_of(new)].update(&self.user, |sum| sum + counted(new));
            if new < old || pool_of(old) != pool_of(new) {
                self.budget.freed.notify_waiters();
            }
        }
        self.bytes.store(new, Ordering::Relaxed);
        Ok(())
    }

    /// Releases the memory above this size.
    pub(crate) fn shrink_to(&self, bytes: usize) {
        // A smaller size always fits.
        let _ = self.try_resize(bytes.min(self.bytes()));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Pool {
    /// Checks that a reservation can grow from `old` to `new`.
    fn check(
        &self,
        user: &str,
        old: usize,
        new: usize,
        (user_limit, host_limit): (usize, usize),
    ) -> Result<(), OverBudget> {
        let others = self.users.get(user).map_or(0, |sum| sum - old);
        // One request may exceed the budget of its user, because it could never run otherwise.
        if others + new > user_limit && others > user_limit / 4 {
            return Err(OverBudget::User);
        }
        // The last quarter is reserved for light users, so that a few heavy users cannot exhaust the pool.
        let limit = if others + new > user_limit / 4 { host_limit - host_limit / 4 } else { host_limit };
        if self.total - old + new > limit { Err(OverBudget::Host) } else { Ok(()) }
    }

    fn update(&mut self, user: &Arc<str>, change: impl Fn(usize) -> usize) {
        self.total = change(self.total);
        let sum = change(self.users.remove(user).unwrap_or(0));
        if sum > 0 {
            self.users.insert(user.clone(), sum);
        }
    }
}

fn pool_of(bytes: usize) -> usize {
    usize::from(bytes > MAX_SMALL_BYTES)
}

fn counted(bytes: usize) -> usize {
    if bytes > UNCOUNTED_BYTES { bytes } else { 0 }
}
