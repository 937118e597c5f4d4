//! The budget of memory for running requests, for each user and for the host.
//!
//! Each request has a [`Share`], which grows before the request takes the memory. Small and large shares have separate
//! pools, so that a large change never stops ordinary requests.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use super::heavy::Measured;
use super::quotas::lock;

/// A share up to this size does not count, because each connection can take as much.
const FREE: usize = 32 << 10;
/// The largest share in the pool of small ones.
const SMALL: usize = 4 << 20;
/// The bytes of one user and of all users, in the pool of small shares and in that of large ones.
const POOLS: [(usize, usize); 2] = [(64 << 20, 256 << 20), (256 << 20, 1 << 30)];
/// A share counts with at most this size, so that the largest request leaves room for other users.
const LARGEST: usize = 704 << 20;
/// The time that a request waits for others to end.
const PATIENCE: Duration = Duration::from_secs(2);

/// The bytes that a change takes while it is made, for each byte of its JSON, each value, and each array or object.
const PER_BYTE: usize = 16;
const PER_VALUE: usize = 900;
const PER_CONTAINER: usize = 1500;

/// Estimates the memory of a change that writes this JSON at a pointer of `at_bytes`. The text need not be valid.
pub(crate) fn of_change(Measured { bytes: json, nesting }: &Measured<'_>, at_bytes: usize) -> usize {
    let parts =
        [(json.len(), PER_BYTE), (nesting.values, PER_VALUE + at_bytes), (nesting.containers, PER_CONTAINER)];
    parts
        .into_iter()
        .fold(nesting.copied_bytes, |sum, (count, bytes)| sum.saturating_add(count.saturating_mul(bytes)))
}

/// The shares of all running requests.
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

/// The budget that has no room for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoRoom {
    User,
    Host,
}

/// The memory of one request. A drop returns it to the budget.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    user: Arc<str>,
    bytes: AtomicUsize,
}

impl Budget {
    /// Returns an empty share for a request of this user.
    pub(crate) fn share(self: &Arc<Self>, user: &Arc<str>) -> Share {
        Share { budget: self.clone(), user: user.clone(), bytes: AtomicUsize::new(0) }
    }
}

impl Share {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the share takes a part of the budget.
    pub(crate) fn counts(&self) -> bool {
        self.bytes() > FREE
    }

    /// Sets the size. If there is no room, it waits a moment for other requests to end.
    pub(crate) async fn resize(&self, bytes: usize) -> Result<(), NoRoom> {
        if self.try_resize(bytes).is_ok() {
            return Ok(());
        }
        let room = async {
            loop {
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

    /// Returns the memory above this size.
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
    /// Checks that a share can grow from `old` to `new`.
    fn check(&self, user: &str, old: usize, new: usize, (each, all): (usize, usize)) -> Result<(), NoRoom> {
        let others = self.users.get(user).map_or(0, |sum| sum - old);
        // One request may exceed the budget of its user, because it could never run otherwise.
        if others + new > each && others > each / 4 {
            return Err(NoRoom::User);
        }
        // The last quarter is for users with little, so that a few users cannot take all.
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
