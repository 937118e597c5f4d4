//! Undo for the observed-remove set.

use core::hash::Hash;

use super::{OrSet, OrSetEditor};
use crate::view::{Change, Restore};

impl<K: Hash + Eq> OrSetEditor<'_, K> {
    /// Undoes the insertions and removals of `change`, element by element.
    pub(super) fn undo(&self, change: &Change<'_, OrSet<K>>)
    where
        K: Clone,
    {
        // Dots of other writers can stay beside a restored one, so `len` must look at each element.
        self.superseded.set(None);
        let changed = change.part(|set| Some(&set.elements));
        for element in changed.keys() {
            // First supersede the dots that the change added. Those of other writers stay, and `key_state` records
            // whether the change had observed all of them.
            let base = self.base.map(|base| &base.elements);
            let key_state = changed.clear_key(self.tx, element, base, |dot| *dot);

            // Then insert the element again if the change superseded dots of it. Skip this if another writer has
            // inserted or removed the element since, because the undo must not overrule that.
            let mut removed_dots = changed.removed_at(element).peekable();
            if key_state == Restore::All && removed_dots.peek().is_some() {
                // A superseded dot never becomes live again, so one new dot stands for all the old ones.
                let new_dot = self.tx.mint();
                let slot = self.scratch.borrow_mut().elements.add_lacking(element.clone(), new_dot);
                self.listing.add(new_dot, slot);
                // Earlier steps of the undo log name the old dots, and must find the new one (I42).
                for old_dot in removed_dots {
                    change.remap(self.tx, *old_dot, new_dot.seq());
                }
            }
        }
    }

    /// Undoes the change of a set that [only grows](Change::undo_grow_only).
    pub(in crate::set) fn take_back_growth(&self, change: &Change<'_, OrSet<K>>)
    where
        K: Clone + 'static,
    {
        let base_dots =
            self.base.into_iter().flat_map(|base| base.iter().flat_map(|element| base.dots(element)));
        self.superseded.set(None);
        change.undo_grow_only(self, self.tx, base_dots);
    }
}
