//! The new entries of one edit of an observed-remove map, by key.
//!
//! Each key with an editor keeps its scratch until the edit ends. That is too dear for `retain`, which visits all keys and
//! changes few. So a *visit* has a temporary scratch, which the map adopts only if it turns out to be needed.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::cell::{Cell, OnceCell};
use core::fmt;
use core::hash::Hash;

use super::presence::Tracker;
use crate::view::{Frozen, HandleId, LocalDot, Native};

pub(super) type Scratches<K, S> = Frozen<K, KeyScratch<S>>;

/// The scratch of an [`OrMap`](super::OrMap).
pub struct OrMapScratch<K, S> {
    keys: Scratches<K, S>,
    visit: Cell<Option<Visit<K, S>>>,
    pub(super) tracker: OnceCell<Native<Box<Tracker>>>,
}

/// The scratch of the value under one key.
#[derive(Default)]
pub(super) struct KeyScratch<S> {
    own: S,
    /// Replaces `own`, if the key got its first editor in a visit.
    adopted: OnceCell<Rc<S>>,
    /// The dot of the key's new tombstone, if the edit has removed its record.
    pub(super) tombstone: Cell<Option<LocalDot>>,
    /// The handle that records the changes of the key, if it has its own.
    pub(super) handle: Cell<Option<HandleId>>,
}

/// The visit of a stored key that has no scratch in the map.
struct Visit<K, S> {
    slot: u32,
    scratch: Rc<S>,
    /// Copies the key, for callers that cannot require `K: Clone`.
    key_scratch: for<'a> fn(&'a Scratches<K, S>, &K) -> &'a KeyScratch<S>,
}

impl<S> KeyScratch<S> {
    pub(super) fn get(&self) -> &S {
        self.adopted.get().map_or(&self.own, Rc::as_ref)
    }

    fn get_mut(&mut self) -> &mut S {
        let adopted = self.adopted.get_mut();
        adopted.map_or(&mut self.own, |shared| Rc::get_mut(shared).expect("a visit ends within its edit"))
    }
}

impl<K, S: Default> Default for OrMapScratch<K, S> {
    fn default() -> Self {
        Self { keys: Frozen::default(), visit: Cell::new(None), tracker: OnceCell::new() }
    }
}

impl<K, S> OrMapScratch<K, S> {
    /// Returns the scratches of all keys. It adopts that of a running visit, so that all editors of a key share one.
    /// `key_at` returns the stored key in a slot.
    #[inline]
    pub(super) fn keys<'k>(&self, key_at: impl FnOnce(u32) -> &'k K) -> &Scratches<K, S>
    where
        K: 'k,
    {
        if let Some(visit) = self.visit.take() {
            self.adopt(key_at(visit.slot), visit);
        }
        &self.keys
    }

    #[cold]
    fn adopt(&self, key: &K, visit: Visit<K, S>) {
        let is_first = (visit.key_scratch)(&self.keys, key).adopted.set(visit.scratch).is_ok();
        debug_assert!(is_first, "a visited key has no other scratch");
    }

    /// Calls `each` with every key and its scratch, in the order of insertion.
    pub(super) fn for_each(&self, mut each: impl FnMut(&K, &S)) {
        self.keys.for_each(|key, scratch| each(key, scratch.get()));
    }

    /// Passes every key, the dot of its tombstone and its scratch to `each`.
    pub(super) fn drain(&mut self, mut each: impl FnMut(K, Option<LocalDot>, &mut S)) {
        self.keys.drain(|key, scratch| each(key, scratch.tombstone.get(), scratch.get_mut()));
    }
}

impl<K: Hash + Eq + Clone, S: Default> OrMapScratch<K, S> {
    /// Begins the visit of the key in `slot`, whose editor uses `scratch`.
    pub(super) fn begin_visit(&self, slot: u32, scratch: &Rc<S>) {
        let key_scratch = Frozen::get_or_default::<K>;
        let previous = self.visit.replace(Some(Visit { slot, scratch: Rc::clone(scratch), key_scratch }));
        debug_assert!(previous.is_none(), "the search for the key's scratch has adopted an enclosing visit");
    }

    /// Ends a visit, and leaves an empty `scratch` for the next one.
    pub(super) fn end_visit(&self, key: &K, scratch: &mut Rc<S>, has_written: bool) {
        if let Some(visit) = self.visit.take().filter(|_| has_written) {
            self.adopt(key, visit);
        }
        // Even a read can leave data of this key in the scratch, such as the draft of a list.
        match Rc::get_mut(scratch) {
            Some(unshared) => *unshared = S::default(),
            None => *scratch = Rc::default(),
        }
    }
}

impl<K, S> fmt::Debug for OrMapScratch<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OrMapScratch").field("keys", &self.keys.len()).finish_non_exhaustive()
    }
}
