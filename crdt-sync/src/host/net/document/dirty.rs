//! Tracks named documents with uncommitted changes, and batches them for group commit.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::net::document::effects::Urgency;
use crate::net::document::loaded::Loaded;
use crate::net::env;

/// The largest number of documents in one batch.
const MAX_BATCH_DOCUMENTS: usize = 4_096;
/// The maximum batching delay while a change feed reader is waiting.
const FEED_BATCH_DELAY: Duration = Duration::from_millis(50);

/// The names of documents with something to write.
#[derive(Default)]
pub(crate) struct DirtySet {
    /// The dirty names, and whether any of them is urgent.
    names: Mutex<(BTreeSet<String>, bool)>,
    changed: Notify,
    /// The number of waiting readers of the feed.
    readers: AtomicUsize,
}

/// A guard that caps the batching delay until it is dropped.
pub(crate) struct ExpediteGuard<'a>(&'a DirtySet);

impl Drop for ExpediteGuard<'_> {
    fn drop(&mut self) {
        self.0.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl DirtySet {
    fn names(&self) -> MutexGuard<'_, (BTreeSet<String>, bool)> {
        self.names.lock()
    }

    pub(crate) fn add(&self, document: &Loaded, urgency: Urgency) {
        let is_urgent = urgency == Urgency::Urgent;
        if document.named.is_dirty.swap(true, Ordering::AcqRel) && !is_urgent {
            return;
        }
        let mut names = self.names();
        names.0.insert(document.name.clone());
        names.1 |= is_urgent;
        drop(names);
        self.changed.notify_one();
    }

    /// Triggers a commit for pending tombstones. The empty name is a placeholder that matches no named document.
    pub(crate) fn wake(&self) {
        self.requeue(String::new());
        self.changed.notify_one();
    }

    /// Waits until a document is dirty, then for the batching delay, unless a commit is urgent.
    pub(crate) async fn wait_until_due(&self, max_delay: Duration) {
        while self.names().0.is_empty() {
            self.changed.notified().await;
        }
        let started_at = env::instant();
        while !self.names().1 && env::instant() < started_at + self.batch_delay(max_delay) {
            if timeout_at(started_at + self.batch_delay(max_delay), self.changed.notified()).await.is_err() {
                break;
            }
        }
    }

    /// Returns the batching delay, given the store's `max_delay`.
    fn batch_delay(&self, max_delay: Duration) -> Duration {
        if self.readers.load(Ordering::Relaxed) > 0 { max_delay.min(FEED_BATCH_DELAY) } else { max_delay }
    }

    pub(crate) fn expedite(&self) -> ExpediteGuard<'_> {
        self.readers.fetch_add(1, Ordering::Relaxed);
        self.changed.notify_one();
        ExpediteGuard(self)
    }

    /// Requeues a document that did not fit into a batch.
    pub(crate) fn requeue(&self, name: String) {
        self.names().0.insert(name);
    }

    /// Removes and returns the names for one batch, and clears the urgent flag.
    pub(crate) fn take(&self) -> BTreeSet<String> {
        let mut names = self.names();
        names.1 = false;
        let rest = names.0.iter().nth(MAX_BATCH_DOCUMENTS).cloned();
        let rest = rest.map(|first| names.0.split_off(&first)).unwrap_or_default();
        std::mem::replace(&mut names.0, rest)
    }
}
