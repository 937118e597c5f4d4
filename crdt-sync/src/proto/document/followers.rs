//! Tells the indexes and the copies of a document about each merge. A document without them pays nothing.

use std::sync::{Arc, Weak};

use crdt_core::clock::CausalContext;
use crdt_core::{Crdt, Delta, Doc};

/// Derived data that notes the changes of a document, and reads them later.
pub(crate) trait Follower<T: Crdt>: Send + Sync {
    /// Notes a delta that is about to be merged into `doc`.
    fn note(&self, doc: &Doc<T>, delta: &Delta<T>);

    /// Notes entries that arrive without a delta: those of a state transfer, or all at the start.
    fn note_entries(&self, dots: &CausalContext);
}

/// The followers of one document. A dropped one leaves at the next call.
#[derive(Default)]
pub(super) struct Followers<T: Crdt>(Vec<Weak<dyn Follower<T>>>);

impl<T: Crdt> Followers<T> {
    pub(super) fn add(&mut self, doc: &Doc<T>, follower: &Arc<dyn Follower<T>>) {
        self.0.retain(|follower| follower.strong_count() > 0);
        follower.note_entries(&doc.context());
        self.0.push(Arc::downgrade(follower));
    }

    #[inline]
    pub(super) fn for_each(&mut self, note: impl Fn(&dyn Follower<T>)) {
        self.0.retain(|follower| follower.upgrade().inspect(|follower| note(&**follower)).is_some());
    }
}
