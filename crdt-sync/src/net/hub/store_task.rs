//! The task of the store, which any thread can cancel.
//!
//! The task makes its last commits when it is cancelled. The last handle of a host cannot leave that to the runtime: a
//! runtime in a static never ends, and one without workers may never run again.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::net::env::Boxed;

/// Owns the future of the task. The runtime only polls it.
pub(in crate::net) struct StoreTask {
    /// The lock keeps a poll from taking a batch of the last commits.
    future: Mutex<Option<Boxed<'static, ()>>>,
    cancelled: Notify,
    /// How long a thread waits for the last commits.
    pub(in crate::net) limit: Duration,
}

impl StoreTask {
    pub(super) fn new(limit: Duration) -> Arc<Self> {
        Arc::new(Self { future: Mutex::default(), cancelled: Notify::new(), limit })
    }

    /// Returns the task for the runtime. Dropping it cancels `future`, even before the first poll.
    pub(in crate::net) fn run(self: Arc<Self>, future: Boxed<'static, ()>) -> impl Future<Output = ()> {
        *self.future.lock() = Some(future);
        let guard = CancelGuard(self);
        async move {
            tokio::select! {
                () = poll_fn(|context| guard.0.poll(context)) => {}
                () = guard.0.cancelled.notified() => {}
            }
            drop(guard);
        }
    }

    /// Drops the future on this thread. A concurrent call waits for that.
    pub(super) fn cancel(&self) {
        // A poll can wait for a document that the calling thread has locked.
        if let Some(mut future) = self.future.try_lock_for(self.limit) {
            *future = None;
            self.cancelled.notify_one();
        }
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<()> {
        // Only `cancel` contends for the lock, and it wakes the task afterwards.
        let Some(mut future) = self.future.try_lock() else { return Poll::Pending };
        future.as_mut().map_or(Poll::Ready(()), |future| future.as_mut().poll(context))
    }
}

struct CancelGuard(Arc<StoreTask>);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
