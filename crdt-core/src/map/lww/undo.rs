//! Changes of a last-write-wins map that an undo takes back.

use alloc::vec::Vec;
use core::hash::Hash;

use super::{Cell, LwwMap, LwwMapEditor};
use crate::view::Change;

impl<K: Hash + Eq, V> LwwMapEditor<'_, K, V> {
    /// Takes back the writes of each key. The ones that they replaced come back with their stamps.
    pub(super) fn take_back(&self, change: &Change<'_, LwwMap<K, V>>)
    where
        K: Clone,
        V: Clone,
    {
        let cells = change.part(|map| Some(&map.cells));
        for key in cells.keys() {
            let there = self.base.map(|base| &base.cells);
            let room = cells.clear_key(self.tx, key, there, |cell| cell.dot);
            let others = there.into_iter().flat_map(|there| there.chain_of(key));
            let others = others.filter(|(_, cell)| !self.tx.is_superseded(cell.dot));
            let latest = others.map(|(_, cell)| cell.written.stamp).max();
            // The winner gets the largest dot, so that they keep their order.
            for Cell { dot: old, written } in cells.removed_at(key).collect::<Vec<_>>().into_iter().rev() {
                let mut written = written.clone();
                if room.is_tie(Some(written.stamp), latest) {
                    written.stamp = written.stamp.next();
                }
                if room.admits(Some(written.stamp), latest) {
                    let dot = self.tx.mint();
                    change.renew(self.tx, *old, dot.seq());
                    self.scratch.borrow_mut().add_winner(key.clone(), Cell { dot, written });
                }
            }
        }
    }
}
