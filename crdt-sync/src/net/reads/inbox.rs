//! The part of an index that a merge writes to. It calls no closure of the application.

use std::hash::Hash;
use std::sync::Arc;

use crdt_core::clock::CausalContext;
use crdt_core::view::{Field, Indexable, Keyed};
use crdt_core::{Backlog, Crdt, Delta, Doc};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::proto::document::Follower;

pub(super) struct Inbox<T: Crdt, M: Indexable> {
    pub(super) field: Field<T, M>,
    pub(super) unread: Mutex<Unread<M::Key>>,
    /// Starts a round of the document's task.
    wake: Arc<Notify>,
}

/// The keys whose rows may be outdated. Each key is listed once, so repeated writes take no more memory.
pub(super) struct Unread<K> {
    /// The added entries, whose keys are looked up later.
    pub(super) dots: Backlog,
    /// The key of a removed entry is listed before the merge, while it is still known.
    keys: Keyed<K, ()>,
    /// The slots of `keys`.
    slots: Vec<u32>,
}

impl<T: Crdt, M: Indexable> Inbox<T, M> {
    pub(super) fn new(field: Field<T, M>, wake: Arc<Notify>) -> Self {
        let unread = Unread { dots: Backlog::default(), keys: Keyed::default(), slots: Vec::new() };
        Self { field, unread: Mutex::new(unread), wake }
    }
}

impl<K: Hash + Eq + Clone> Unread<K> {
    /// Takes up to `len` keys, and returns each with its result of `read`.
    pub(super) fn take<T: Crdt, M: Indexable<Key = K>, R>(
        &mut self,
        (doc, field): (&Doc<T>, &Field<T, M>),
        len: usize,
        read: impl Fn(&K) -> R,
    ) -> Vec<(K, R)> {
        if self.slots.len() < len {
            let dots = self.dots.take(doc, len);
            doc.for_each_key(field, &dots, &mut |key| self.add_key(key));
        }
        let start = self.slots.len().saturating_sub(len);
        // The keys leave only afterwards, so that a panic in `read` loses none.
        let results: Vec<R> = self.slots[start..].iter().map(|slot| read(self.keys.get(*slot).0)).collect();
        let taken = self.slots.drain(start..).map(|slot| self.keys.take(slot).0).zip(results).collect();
        if self.slots.is_empty() {
            self.slots = Vec::new();
        }
        taken
    }

    pub(super) fn is_empty(&self) -> bool {
        self.dots.is_empty() && self.slots.is_empty()
    }

    fn add_key(&mut self, key: &K) {
        if self.keys.head(key).is_none() {
            self.slots.push(self.keys.add_lacking(key.clone(), ()));
        }
    }
}

impl<T: Crdt, M: Indexable<Key: Send>> Follower<T> for Inbox<T, M> {
    fn note(&self, doc: &Doc<T>, delta: &Delta<T>) {
        let mut unread = self.unread.lock();
        let listed = unread.slots.len();
        doc.for_each_key(&self.field, delta.dead(), &mut |key| unread.add_key(key));
        let added_keys = unread.slots.len() - listed;
        unread.dots.count_arrivals(added_keys);
        unread.dots.add(&delta.live());
        self.wake.notify_one();
    }

    fn note_entries(&self, dots: &CausalContext) {
        self.unread.lock().dots.add(dots);
        self.wake.notify_one();
    }
}
