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

use super::heavy::Measured;
use super::quotas::lock;

/// Reservations up to this size are not counted, because every connection can use as much anyway.
const FREE: usize = 32 << 10;
/// The largest reservation in the small pool.
const SMALL: usize = 4 << 20;
/// The per-user and total byte limits of the small pool and of the large pool.
const POOLS: [(usize, usize); 2] = [(64 << 20, 256 << 20), (256 << 20, 1 << 30)];
/// Reservations are capped at this size, so that the largest request leaves capacity for other users.
const LARGEST: usize = 704 << 20;
/// How long a request waits for others to release memory.
const PATIENCE: Duration = Duration::from_secs(2);

/// The memory needed to apply a change: per byte of JSON, per value, and per array or object.
const PER_BYTE: usize = 16;
const PER_VALUE: usize = 900;
const PER_CONTAINER: usize = 1500;

/// Estimates the memory of a change that writes this JSON at a pointer of length `pointer_len`. The text need not be
/// valid.
pub(crate) fn of_change(Measured { bytes: json, nesting }: &Measured<'_>, at_bytes: usize) -> usize {
    let parts =
        [(json.len(), PER_BYTE), (nesting.values, PER_VALUE + at_bytes), (nesting.containers, PER_CONTAINER)];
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
pub(crate) enum NoRoom {
    User,
    Host,
}

/// The memory reserved for one request, released on drop.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    user: Arc<str>,
    bytes: AtomicUsize,
}

impl Budget {
    /// Returns an empty reservation for a request of this user.
    pub(crate) fn share(self: &Arc<Self>, user: &Arc<str>) -> Share {
        Share { budget: self.clone(), user: user.clone(), bytes: AtomicUsize::new(0) }
    }
}

impl Share {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the reservation is large enough to count against the budget.
    pub(crate) fn counts(&self) -> bool {
        self.bytes() > FREE
    }

    /// Sets the size. If the budget is exhausted, waits up to `WAIT_TIMEOUT` for other requests to finish.
    pub(crate) async fn resize(&self, bytes: usize) -> Result<(), NoRoom> {
        if self.try_resize(bytes).is_ok() {
            return Ok(());
        }
        let room = async {
            loop {
                // Subscribe before the check, so that a release in between is not missed.
                let freed = self.budget.freed.notified();
                if self.try_resize(bytes).is_ok() {
                    return;
                }
                freed.await;
            }
        };
        timeout(PATIENCE, room).await.or_else(|_| self.try_resize(bytes))
    }

    /// Sets the size without a wait. A smaller size always fits.
    pub(crate) fn try_resize(&self, bytes: usize) -> Result<(), NoRoom> {
        let old = self.bytes();
        let new = bytes.min(LARGEST);
        if old != new && old.max(new) > FREE {
            let mut pools = lock(&self.budget.pools);
            if new > old {
                let pool = pool_of(new);
                let own = if pool_of(old) == pool { counted(old) } else { 0 };
                pools[pool].check(&self.user, own, new, POOLS[pool])?;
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

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Pool {
    /// Checks that a reservation can grow from `old` to `new`.
    fn check(&self, user: &str, old: usize, new: usize, (each, all): (usize, usize)) -> Result<(), NoRoom> {
        let others = self.users.get(user).map_or(0, |sum| sum - old);
        // One request may exceed the budget of its user, because it could never run otherwise.
        if others + new > each && others > each / 4 {
            return Err(NoRoom::User);
        }
        // The last quarter is reserved for light users, so that a few heavy users cannot exhaust the pool.
        let most = if others + new > each / 4 { all - all / 4 } else { all };
        if self.total - old + new > most { Err(NoRoom::Host) } else { Ok(()) }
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
    usize::from(bytes > SMALL)
}

fn counted(bytes: usize) -> usize {
    if bytes > FREE { bytes } else { 0 }
}
