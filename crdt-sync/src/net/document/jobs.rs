//! Passes the closures of `Node::watch_value` to the one task of their document that runs them.

use std::mem;
use std::sync::Arc;

use crdt_core::{Crdt, Doc};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Computes one watched value, and publishes it if it has changed. Returns `false` if its watch was dropped.
pub(in crate::net) type Refresh<T> = Box<dyn FnMut(&Doc<T>) -> bool + Send>;

/// The inbox of the task, or `None` if no task runs.
#[derive(Default)]
pub(in crate::net) struct ValueWatches<T: Crdt>(Mutex<Option<Inbox<T>>>);

struct Inbox<T: Crdt> {
    added: Vec<Refresh<T>>,
    wake: Arc<Notify>,
}

impl<T: Crdt> ValueWatches<T> {
    /// Adds a watch. Returns the signal that wakes the task, and whether the caller must start that task.
    pub(in crate::net) fn add(&self, refresh: Refresh<T>) -> (Arc<Notify>, bool) {
        let mut inbox = self.0.lock();
        let needs_task = inbox.is_none();
        let inbox = inbox.get_or_insert_with(|| Inbox { added: Vec::new(), wake: Arc::default() });
        inbox.added.push(refresh);
        inbox.wake.notify_one();
        (inbox.wake.clone(), needs_task)
    }

    /// Returns the watches that were added since the last call.
    pub(in crate::net) fn take_added(&self) -> Vec<Refresh<T>> {
        self.0.lock().as_mut().map(|inbox| mem::take(&mut inbox.added)).unwrap_or_default()
    }

    /// Records that the task ends, unless a watch is waiting for it. Returns whether it may end.
    pub(in crate::net) fn try_close(&self) -> bool {
        self.0.lock().take_if(|inbox| inbox.added.is_empty()).is_some()
    }

    /// Records that the task was cancelled, and ends the watches that were waiting for it.
    pub(in crate::net) fn close(&self) {
        // A closure can own a node, whose drop must not run under this lock.
        let inbox = self.0.lock().take();
        drop(inbox);
    }
}
