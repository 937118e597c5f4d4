//! The tombstones of removed records (I60).
//!
//! A record without its required field is hidden. It can be a *leftover*, which is a late edit of a removed record, or a
//! record that is not complete yet. Their entries look the same, but a new record must inherit only the second kind. So
//! the removal of a record leaves a *tombstone* in a reserved field, and [`entry`](OrMapEditor::entry) resets a hidden
//! record that has one. Without a tombstone nothing is dropped, so a missing one never loses data.

use alloc::borrow::ToOwned;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::hash::Hash;

use super::{OrMap, OrMapEditor};
use crate::view::{Change, Crdt, LocalDot};

impl<K, V: Crdt> OrMap<K, V> {
    /// Calls `each` with the tombstones of the record in `slot`, unless they must still identify a leftover.
    pub(super) fn record_tombstones(&self, slot: u32, each: &mut dyn FnMut(&[LocalDot])) {
        if !V::IS_RECORD || self.unknown.is_empty() {
            return;
        }
        let dots: Vec<_> = self.unknown.tombstones(slot).collect();
        let (_, value) = self.values.get(slot);
        // A leftover can be in a field that only a newer build knows.
        let has_leftover =
            || value.is_leftover() || (value.is_empty() && self.unknown.dots(slot).next().is_some());
        if !dots.is_empty() && !has_leftover() {
            each(&dots);
        }
    }
}

impl<K: Hash + Eq, V: Crdt> OrMap<K, V> {
    /// Returns the dots of the tombstones of a key.
    fn tombstones_of<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> impl Iterator<Item = LocalDot>
    where
        K: Borrow<Q>,
    {
        // Most maps have no unknown entries, and need no lookup of the key.
        let slot = if self.unknown.is_empty() { None } else { self.values.head(key) };
        slot.into_iter().flat_map(|slot| self.unknown.tombstones(slot))
    }
}

impl<K: Hash + Eq, V: Crdt> OrMapEditor<'_, K, V> {
    /// Frees the key for a new record, if its record was removed.
    pub(super) fn reuse_key<Q>(&self, key: &Q)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        // A key with a scratch can have writes of this edit, which are no leftovers.
        if self.supersede_tombstones(key) && self.scratches().get(key).is_none() && !self.contains_key(key) {
            self.reset_with(key, V::discard);
        }
    }

    /// Implements [`Crdt::discard`].
    pub(super) fn discard(&self)
    where
        K: Clone,
    {
        for (_, key, value) in self.base.into_iter().flat_map(|base| base.values.heads()) {
            if self.contains_key(key) || value.is_leftover() {
                self.reset_with(key, V::discard);
                self.write_tombstone(key);
            }
        }
        self.remove_unreadable_keys();
    }

    /// Replaces the tombstones of a record by a new one.
    pub(super) fn write_tombstone<Q>(&self, key: &Q)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        // No other replica can edit a record that this edit has created. A host that validates its clients rejects
        // entries of unknown fields.
        if V::HAS_REQUIRED && self.base_value(key).is_some() && !self.tx.may_be_validated {
            self.supersede_tombstones(key);
            self.scratches().get_or_default(key).tombstone.set(Some(self.tx.mint()));
        }
    }

    /// Reverts the change of one value with `take_back`, and updates the tombstones of its key.
    pub(super) fn undo_record(&self, key: &K, change: &Change<'_, OrMap<K, V>>, take_back: impl FnOnce())
    where
        K: Clone,
    {
        if !V::HAS_REQUIRED {
            return take_back();
        }
        let version = self.tx.version();
        let was_present = self.contains_key(key);
        take_back();
        if self.tx.version() == version {
            return;
        }
        let has_tombstone =
            |side: Option<&OrMap<K, V>>| side.is_some_and(|map| map.tombstones_of(key).next().is_some());
        let is_present = self.contains_key(key);
        // A record that only loses its required field is incomplete again, and not removed.
        let is_removed = was_present && self.peek(key, V::is_blank);
        if !is_present && (is_removed || has_tombstone(change.removed())) {
            self.write_tombstone(key);
        } else if is_present || has_tombstone(change.added()) {
            self.supersede_tombstones(key);
        }
    }

    /// Supersedes the tombstones of a key, and returns whether the edit saw a stored one.
    fn supersede_tombstones<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        if V::HAS_REQUIRED
            && let Some(dot) = self.scratches().get(key).and_then(|scratch| scratch.tombstone.take())
        {
            self.tx.supersede(dot);
        }
        let stored = self.base.into_iter().flat_map(|base| base.tombstones_of(key));
        let mut has_stored = false;
        for dot in stored.filter(|dot| !self.tx.is_superseded(*dot)) {
            self.tx.supersede(dot);
            has_stored = true;
        }
        has_stored
    }
}
