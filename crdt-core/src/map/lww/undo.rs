//! Undo for the last-write-wins map.

use alloc::vec::Vec;
use core::hash::Hash;

use super::{LwwMap, LwwMapEditor, Write};
use crate::view::Change;

impl<K: Hash + Eq, V> LwwMapEditor<'_, K, V> {
    /// Reverts a change key by key, and restores the writes that it replaced with their original timestamps.
    pub(super) fn undo(&self, change: &Change<'_, LwwMap<K, V>>)
    where
        K: Clone,
        V: Clone,
    {
        let changed = change.part(|map| Some(&map.writes));
        for key in changed.keys() {
            // First supersede the writes that the change added. `key_state` records whether other replicas have written
            // the key.
            let base = self.base.map(|base| &base.writes);
            let had_value = self.contains_key(key);
            let key_state = changed.clear_key(self.tx, key, base, |write| write.dot);
            let superseded = i32::from(had_value) - i32::from(self.contains_key(key));
            self.scratch.borrow_mut().superseded_keys += superseded;
            let base_writes = base.into_iter().flat_map(|base| base.chain_of(key));
            let remaining = base_writes.filter(|(_, write)| !self.tx.is_superseded(write.dot));
            let latest_remaining = remaining.map(|(_, write)| write.stamped.stamp).max();

            // Then restore the removed writes. The winner gets the largest dot, so that they keep their order.
            let removed: Vec<_> = changed.removed_at(key).collect();
            for old in removed.into_iter().rev() {
                let mut stamped = old.stamped.clone();
                if key_state.is_tie(Some(stamped.stamp), latest_remaining) {
                    stamped.stamp = stamped.stamp.next();
                }
                if key_state.admits(Some(stamped.stamp), latest_remaining) {
                    let dot = self.tx.mint();
                    change.remap(self.tx, old.dot, dot.seq());
                    let slot = self.scratch.borrow_mut().add_winner(key.clone(), Write { dot, stamped });
                    self.listing.add(dot, slot);
                }
            }
        }
    }
}
