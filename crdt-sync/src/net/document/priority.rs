//! Shares the time of an engine's lock between the application and the tasks of the node.
//!
//! The lock is fair per acquisition, and a link acquires it for each frame. Beside reads of 20 ms, a link would handle only 50
//! frames a second. So a task that has waited for the lock gets *priority* for as long as it has waited, or until it yields.
//! It handles all its pending frames meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use crate::net::env;

/// The priority of tasks over the application, for one lock.
#[derive(Default)]
pub(super) struct Priority {
    /// The number of grants. It changes only under the lock of `deadline`, so that no wake-up is lost.
    grants: AtomicUsize,
    deadline: Mutex<Option<Instant>>,
    released: Condvar,
}

/// Ends the priority of one task when it is dropped.
pub(super) struct Grant(Arc<Priority>);

impl Priority {
    pub(super) fn grant(self: Arc<Self>, duration: Duration) -> Grant {
        let mut deadline = self.deadline.lock();
        *deadline = (*deadline).max(Some(env::instant() + duration));
        self.grants.fetch_add(1, Ordering::Relaxed);
        drop(deadline);
        Grant(self)
    }

    /// Returns the longest time for which the current grants last.
    pub(super) fn remaining(&self) -> Duration {
        if !self.is_granted() {
            return Duration::ZERO;
        }
        self.deadline.lock().map_or(Duration::ZERO, |deadline| deadline - env::instant())
    }

    /// Blocks while a task has priority. The limit keeps later grants from starving the application.
    /// Returns whether all grants have ended.
    pub(super) fn wait(&self, limit: Duration) -> bool {
        !self.released.wait_while_for(&mut self.deadline.lock(), |_| self.is_granted(), limit).timed_out()
    }

    fn is_granted(&self) -> bool {
        self.grants.load(Ordering::Relaxed) > 0
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        let mut deadline = self.0.deadline.lock();
        if self.0.grants.fetch_sub(1, Ordering::Relaxed) == 1 {
            *deadline = None;
            self.0.released.notify_all();
        }
    }
}
