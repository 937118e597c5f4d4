//! Keeps the copies of a document from which snapshots come.
//!
//! A copy changes only while no reader has it. Each step copies entries under the document's lock, and merges them without it.

use std::sync::Arc;

use crdt_core::clock::CausalContext;
use crdt_core::{Backlog, Crdt, Delta, Doc};
use parking_lot::Mutex;

use crate::net::document::typed::Document;
use crate::net::replicated::Replicated;
use crate::proto::document::Follower;

/// The latest copy of a document, and the one before it.
pub(in crate::net) struct Copies<T: Crdt> {
    latest: Option<DocCopy<T>>,
    /// A copy that a reader had when it was replaced. Readers that overlap then alternate between the two.
    previous: Option<DocCopy<T>>,
}

struct DocCopy<T: Crdt> {
    doc: Arc<Doc<T>>,
    unread: Arc<Unread>,
}

/// The dots in which a copy differs from the document.
#[derive(Default)]
struct Unread(Mutex<Backlog>);

impl<T: Crdt> Default for Copies<T> {
    fn default() -> Self {
        Self { latest: None, previous: None }
    }
}

impl<T: Replicated> Copies<T> {
    /// Returns a state that the document has had during this call.
    pub(in crate::net) fn latest(&mut self, document: &Document<T>) -> Arc<Doc<T>> {
        // A merge notes its dots before it changes the document, so this test needs no lock of the document.
        if let Some(copy) = self.latest.as_ref().filter(|copy| copy.unread.0.lock().is_empty()) {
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
        let unread = Arc::new(Unread::default());
        document.add_follower(unread.clone());
        Self { doc: Arc::new(document.loaded.read_lock(&document.engine).doc().empty_copy()), unread }
    }

    fn catch_up(&mut self, document: &Document<T>) {
        loop {
            let (delta, is_last) = self.next_step(document);
            // `is_shared` has seen no reference, but a reader may have upgraded a `Weak` since.
            let Some(doc) = Arc::get_mut(&mut self.doc) else {
                *self = Self::new(document);
                continue;
            };
            doc.merge(delta);
            if is_last {
                return;
            }
        }
    }

    /// Returns a part of the difference, and whether it completes the state in which it was read.
    fn next_step(&self, document: &Document<T>) -> (Delta<T>, bool) {
        let engine = document.loaded.read_lock(&document.engine);
        let mut backlog = self.unread.0.lock();
        let len = backlog.begin_step(usize::MAX);
        let dots = backlog.take(engine.doc(), len);
        (engine.doc().restricted_to(&dots), backlog.is_empty())
    }

    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.doc) > 1
    }
}

impl<T: Crdt> Follower<T> for Unread {
    fn note(&self, _doc: &Doc<T>, delta: &Delta<T>) {
        let mut backlog = self.0.lock();
        backlog.add(&delta.live());
        backlog.add(delta.dead());
    }

    fn note_entries(&self, dots: &CausalContext) {
        self.0.lock().add(dots);
    }
}
