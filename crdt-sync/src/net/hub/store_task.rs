//! The store's task, which any thread can cancel.
//!
//! The task performs its final commits when it is cancelled. An abort cannot rely on the runtime for this, because a test with a
//! paused clock runs the task on the same thread.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::net::env::BoxFuture;

/// Owns the future of the task. The runtime only polls it.
pub(in crate::net) struct StoreTask {
    /// The lock prevents a concurrent poll from taking a batch during the final commits.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    cancelled: Notify,
    /// How long a thread waits for the last commits.
    pub(in crate::net) timeout: Duration,
}

impl StoreTask {
    pub(super) fn new(timeout: Duration) -> Arc<Self> {
        Arc::new(Self { future: Mutex::default(), cancelled: Notify::new(), timeout })
    }

    /// Returns the task for the runtime. Dropping it cancels `future`, even before the first poll.
    pub(in crate::net) fn run(self: Arc<Self>, future: BoxFuture<'static, ()>) -> impl Future<Output = ()> {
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
    pub(in crate::net) fn cancel(&self) {
        // Use a timeout, because a poll may be blocked on a document that this thread has locked.
        if let Some(mut future) = self.future.try_lock_for(self.timeout) {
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
