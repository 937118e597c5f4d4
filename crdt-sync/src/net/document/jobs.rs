//! Passes value watches and indexes to the one task of their document that keeps them up to date.

use std::mem;
use std::sync::{Arc, OnceLock};

use crdt_core::{Crdt, Doc};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Work that the task repeats after each burst of changes.
pub(in crate::net) enum Job<T: Crdt> {
    Value(Refresh<T>),
    Index(Maintain),
}

/// Computes one watched value, and publishes it if it has changed. Returns `false` if its watch was dropped.
pub(in crate::net) type Refresh<T> = Box<dyn FnMut(&Doc<T>) -> bool + Send>;

/// Works off a part of an index's backlog. It takes the document's lock itself.
pub(in crate::net) type Maintain = Box<dyn FnMut() -> Progress + Send>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum Progress {
    Idle,
    /// The job needs another round, even without a change.
    Behind,
    Ended,
}

#[derive(Default)]
pub(in crate::net) struct Jobs<T: Crdt> {
    /// The jobs that the task has yet to take, or `None` if no task runs.
    inbox: Mutex<Option<Vec<Job<T>>>>,
    wake: OnceLock<Arc<Notify>>,
}

impl<T: Crdt> Jobs<T> {
    /// Adds a job. Returns whether the caller must start the task.
    pub(in crate::net) fn add(&self, job: Job<T>) -> bool {
        let mut inbox = self.inbox.lock();
        let needs_task = inbox.is_none();
        inbox.get_or_insert_default().push(job);
        self.wake().notify_one();
        needs_task
    }

    /// Returns the signal that starts a round of the task.
    pub(in crate::net) fn wake(&self) -> &Arc<Notify> {
        self.wake.get_or_init(Arc::default)
    }

    /// Returns the jobs that were added since the last call.
    pub(in crate::net) fn take_added(&self) -> Vec<Job<T>> {
        self.inbox.lock().as_mut().map(mem::take).unwrap_or_default()
    }

    /// Records that the task ends, unless a job is waiting for it. Returns whether it may end.
    pub(in crate::net) fn try_close(&self) -> bool {
        self.inbox.lock().take_if(|added| added.is_empty()).is_some()
    }

    /// Records that the task was cancelled, and ends the jobs that were waiting for it.
    pub(in crate::net) fn close(&self) {
        // A closure can own a node, whose drop must not run under this lock.
        let added = self.inbox.lock().take();
        drop(added);
    }
}
