//! The context of the tasks that a node spawns.

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{self, ThreadId};

use tokio::task::JoinSet;

use crate::net::env::Log;

tokio::task_local! {
    /// The guards that the task holds until its current poll ends.
    static GUARDS: RefCell<Vec<Box<dyn Send>>>;
}

/// Marks a task that the node spawns. It never runs in a `LocalSet`, where `block_in_place` panics.
pub(in crate::net) fn node_task<F: Future>(task: F) -> impl Future<Output = F::Output> {
    let mut task = Box::pin(task);
    let log = Log::current();
    let task = poll_fn(move |context| {
        let result = log.scope(|| task.as_mut().poll(context));
        drop(GUARDS.with(RefCell::take));
        result
    });
    GUARDS.scope(RefCell::default(), task)
}

pub(in crate::net) fn is_current() -> bool {
    GUARDS.try_with(|_| ()).is_ok()
}

/// Drops `guard` when the current node task yields or ends.
pub(super) fn hold_until_yield(guard: impl Send + 'static) {
    GUARDS.with(|guards| guards.borrow_mut().push(Box::new(guard)));
}

/// Runs `wait` in the current node task, while the other tasks of its worker move to another thread.
///
/// A runtime that shuts down stops its timers after the last worker. This thread is no longer a worker for the rest of the
/// poll, so its next timer would panic. A sentinel task therefore delays the shutdown until the poll has ended.
pub(super) fn block_in_place<R>(wait: impl FnOnce() -> R) -> R {
    let (poll_guard, poll_end) = sync_channel(0);
    let sentinel = Sentinel { poll_end, polling_thread: thread::current().id() };
    let mut tasks = JoinSet::new();
    let task = tasks.spawn(async move {
        let _sentinel = sentinel;
        pending::<()>().await;
    });
    if task.is_finished() {
        // The shutdown has begun, so this thread must remain a worker.
        return wait();
    }
    // The channel closes first, so that the abort of the sentinel blocks no worker.
    hold_until_yield((poll_guard, tasks));
    tokio::task::block_in_place(wait)
}

/// Blocks the worker that drops it, until a poll on another thread has ended.
struct Sentinel {
    poll_end: Receiver<()>,
    polling_thread: ThreadId,
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        // A runtime that shuts down drops a new task on the thread that spawns it.
        if thread::current().id() != self.polling_thread {
            let _ = self.poll_end.recv();
        }
    }
}
