//! Keeps the copies of a document from which snapshots come.
//!
//! A copy changes only while no reader has it. Each step copies entries under the document's lock, and merges them without it.

use std::sync::Arc;

use crdt_core::clock::CausalContext;
use crdt_core::{Backlog, Crdt, Delta, Doc};
use parking_lot::Mutex;

use super::pace::Pace;
use crate::net::document::typed::Document;
use crate::net::replicated::Replicated;
use crate::proto::document::Follower;

/// A step copies at least this many entries.
const MIN_STEP_LEN: usize = 512;

/// The latest copy of a document, and the one before it.
pub(in crate::net) struct Copies<T: Crdt> {
    latest: Option<DocCopy<T>>,
    /// A copy that a reader had when it was replaced. Readers that overlap then alternate between the two.
    previous: Option<DocCopy<T>>,
}

struct DocCopy<T: Crdt> {
    doc: Arc<Doc<T>>,
    unread: Arc<Mutex<Unread>>,
}

/// The dots in which a copy differs from the document.
struct Unread {
    dots: Backlog,
    pace: Pace,
}

impl<T: Crdt> Default for Copies<T> {
    fn default() -> Self {
        Self { latest: None, previous: None }
    }
}

impl<T: Replicated> Copies<T> {
    /// Returns a state that the document has had during this call.
    pub(in crate::net) fn latest(&mut self, document: &Document<T>) -> Arc<Doc<T>> {
        // A merge notes its dots before it changes the document, so this test needs no lock of the document.
        if let Some(copy) = self.latest.as_ref().filter(|copy| copy.unread.lock().dots.is_empty()) {
            return copy.doc.clone();
        }
        let previous = self.previous.take();
        // The copy stays outside `self` until it is complete, so that a panic cannot leave half of an update in it.
        let mut copy = match self.latest.take() {
            Some(latest) if !latest.is_shared() => latest,
            latest => {
                self.previous = latest;
                previous.filter(|copy| !copy.is_shared()).unwrap_or_else(|| DocCopy::new(document))
            }
        };
        copy.catch_up(document);
        self.latest.insert(copy).doc.clone()
    }
}

impl<T: Replicated> DocCopy<T> {
    fn new(document: &Document<T>) -> Self {
        let unread = Arc::new(Mutex::new(Unread { dots: Backlog::default(), pace: Pace::new(MIN_STEP_LEN) }));
        document.add_follower(unread.clone());
        Self { doc: Arc::new(document.loaded.read_lock(&document.engine).doc().empty_copy()), unread }
    }

    fn catch_up(&mut self, document: &Document<T>) {
        loop {
            // `is_shared` has seen no reference, but a reader may have upgraded a `Weak` since.
            let Some(copy) = Arc::get_mut(&mut self.doc) else {
                *self = Self::new(document);
                continue;
            };
            let engine = document.loaded.waits.read_next(&document.engine);
            let mut unread = self.unread.lock();
            let delta = unread.take(engine.doc());
            let is_last = unread.dots.is_empty();
            let _throttling = unread.pace.must_throttle(0).then_some(engine);
            drop(unread);
            copy.merge(delta);
            if is_last {
                return;
            }
        }
    }

    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.doc) > 1
    }
}

impl Unread {
    /// Returns the next part of the difference.
    fn take<T: Crdt>(&mut self, doc: &Doc<T>) -> Delta<T> {
        let dots = self.dots.take(doc, self.pace.begin_step());
        if self.dots.is_empty() {
            self.pace.finish();
        }
        doc.restricted_to(&dots)
    }
}

impl<T: Crdt> Follower<T> for Mutex<Unread> {
    fn note(&self, _doc: &Doc<T>, delta: &Delta<T>) {
        let mut unread = self.lock();
        let live = delta.live();
        unread.dots.add(&live);
        unread.dots.add(delta.dead());
        unread.pace.count_arrivals(live.len().saturating_add(delta.dead().runs() as u64));
    }

    fn note_entries(&self, dots: &CausalContext) {
        self.lock().dots.add(dots);
    }
}
