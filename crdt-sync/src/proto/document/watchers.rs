//! The journals from which watchers read the changes of a document.
//!
//! The history is divided into consecutive *segments*, each of which begins where some watchers have last read. A merge is
//! recorded only in the last segment, so its cost does not depend on the number of watchers. A watcher's changes are its
//! segment and all later ones.

use std::mem;
use std::sync::{Arc, Weak};

use crdt_core::{Crdt, Journal};

/// A reader that follows the changes of a document. It shares this handle with all watchers of its segment.
#[derive(Debug, Default)]
pub(crate) struct Watcher(Option<Arc<()>>);

/// The changes that some watcher of a document has yet to read, oldest first.
#[derive(Default)]
pub(super) struct Watchers<T: Crdt>(Vec<Segment<T>>);

struct Segment<T: Crdt> {
    watchers: Weak<()>,
    journal: Journal<T>,
}

impl<T: Crdt> Watchers<T> {
    /// Returns the journal that must record the next merge, or `None` if all watchers were dropped.
    pub(super) fn journal(&mut self) -> Option<&mut Journal<T>> {
        let unneeded = self.0.iter().take_while(|segment| !segment.is_watched()).count();
        self.0.drain(..unneeded);
        self.0.last_mut().map(|segment| &mut segment.journal)
    }

    /// Returns the merges since the last call for this watcher, or `None` for its first call.
    pub(super) fn take(&mut self, watcher: &mut Watcher) -> Option<Journal<T>> {
        let start = watcher.0.take().and_then(|handle| {
            self.0.iter().rposition(|segment| segment.watchers.as_ptr() == Arc::as_ptr(&handle))
        });
        let journal = start.map(|start| self.read_from(start));
        self.join_unwatched(start.unwrap_or(0));
        watcher.0 = Some(self.watch_end());
        journal
    }

    fn read_from(&mut self, start: usize) -> Journal<T> {
        // The last reader of a segment needs no copy of its removed entries.
        let is_last_reader = start == 0 && !self.0[0].is_watched();
        let mut journal = if is_last_reader { mem::take(&mut self.0[0].journal) } else { Journal::default() };
        for segment in &self.0[start..] {
            journal.append(&segment.journal);
        }
        journal
    }

    /// Joins each segment without watchers to the one before it, from `start` on. So a slow watcher keeps only the net
    /// changes, however often the others read.
    fn join_unwatched(&mut self, start: usize) {
        for segment in self.0.split_off(start) {
            if segment.is_watched() {
                self.0.push(segment);
            } else if let Some(previous) = self.0.last_mut() {
                previous.journal.append(&segment.journal);
            }
        }
    }

    /// Returns the handle of a segment that begins now.
    fn watch_end(&mut self) -> Arc<()> {
        let empty = self.0.last().filter(|segment| segment.journal.is_empty());
        empty.and_then(|segment| segment.watchers.upgrade()).unwrap_or_else(|| {
            let handle = Arc::new(());
            self.0.push(Segment { watchers: Arc::downgrade(&handle), journal: Journal::default() });
            handle
        })
    }
}

impl<T: Crdt> Segment<T> {
    fn is_watched(&self) -> bool {
        self.watchers.strong_count() > 0
    }
}
