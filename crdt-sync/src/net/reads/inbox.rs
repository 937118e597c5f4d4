//! The part of an index that a merge writes to. It calls no closure of the application.

use std::collections::VecDeque;
use std::hash::Hash;
use std::sync::Arc;

use crdt_core::clock::CausalContext;
use crdt_core::view::{Field, Indexable, Keyed};
use crdt_core::{Backlog, Crdt, Delta, Doc};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::pace::Pace;
use crate::proto::document::Follower;

/// A step sorts at least this many keys. With a million records, that takes about a millisecond.
const MIN_STEP_LEN: usize = 128;
/// Dots become keys until this many are listed. The dot of an overwrite then finds its key listed, and costs no second sort.
const MAX_KEYS_AHEAD: usize = 8_192;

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
    /// The slots of `keys`, oldest first.
    slots: VecDeque<u32>,
    pub(super) pace: Pace,
}

impl<T: Crdt, M: Indexable> Inbox<T, M> {
    pub(super) fn new(field: Field<T, M>, wake: Arc<Notify>) -> Self {
        let unread = Unread {
            dots: Backlog::default(),
            keys: Keyed::default(),
            slots: VecDeque::new(),
            pace: Pace::new(MIN_STEP_LEN),
        };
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
        if self.slots.len() < len.max(MAX_KEYS_AHEAD) {
            let dots = self.dots.take(doc, len);
            doc.for_each_key(field, &dots, &mut |key| self.add_key(key));
        }
        let end = self.slots.len().min(len);
        // The keys leave only afterwards, so that a panic in `read` loses none.
        let results: Vec<R> = self.slots.range(..end).map(|slot| read(self.keys.get(*slot).0)).collect();
        let taken = self.slots.drain(..end).map(|slot| self.keys.take(slot).0).zip(results).collect();
        if self.is_empty() {
            self.slots = VecDeque::new();
            self.pace.finish();
        }
        taken
    }

    pub(super) fn is_empty(&self) -> bool {
        self.dots.is_empty() && self.slots.is_empty()
    }

    fn add_key(&mut self, key: &K) {
        if self.keys.head(key).is_none() {
            self.slots.push_back(self.keys.add_lacking(key.clone(), ()));
        }
    }
}

impl<T: Crdt, M: Indexable<Key: Send>> Follower<T> for Inbox<T, M> {
    fn note(&self, doc: &Doc<T>, delta: &Delta<T>) {
        let mut unread = self.unread.lock();
        let listed = unread.slots.len();
        doc.for_each_key(&self.field, delta.dead(), &mut |key| unread.add_key(key));
        let removed_keys = (unread.slots.len() - listed) as u64;
        let live = delta.live();
        unread.dots.add(&live);
        unread.pace.count_arrivals(live.len().max(removed_keys));
        self.wake.notify_one();
    }

    fn note_entries(&self, dots: &CausalContext) {
        self.unread.lock().dots.add(dots);
        self.wake.notify_one();
    }
}
