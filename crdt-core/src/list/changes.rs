//! The differences between two states of a list.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::List;
use crate::dot::Dot;
use crate::sort;

/// One difference between two states of a [`List`], as a splice that a UI component can apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ListChange {
    /// The index of the change, after the changes before it have been applied.
    pub at: usize,
    /// The number of items that are removed there.
    pub removed: usize,
    /// The number of items that are inserted in their place. They have the indices from `at` on in the newer state.
    pub inserted: usize,
}

impl<V> List<V> {
    /// Returns the changes that turned an older state of this list into this one, for a component that applies them
    /// one after another. Keep a copy of the list that the component shows, and call this method after each merge.
    ///
    /// A moved item is removed at one index and inserted at another, with the same [id](List::id). Changes inside an
    /// item are not listed. The cost grows with the items between the first difference and the last.
    ///
    /// ```
    /// use crdt_core::{Doc, List, Replica, Text};
    ///
    /// let (mut me, mut list) = (Replica::random(), Doc::<List<Text>>::default());
    /// let _ = list.update(&mut me, |list| ["a", "b", "c"].map(|name| list.push().push_str(name)));
    /// let shown = List::clone(&list);
    /// let _ = list.update(&mut me, |list| list.move_to(0, 2));
    ///
    /// let changes = list.changes_since(&shown);
    /// assert_eq!((changes[0].at, changes[0].removed, changes[0].inserted), (0, 1, 0));
    /// assert_eq!((changes[1].at, changes[1].removed, changes[1].inserted), (2, 0, 1));
    /// ```
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Vec<ListChange> {
        let old: Vec<Dot> = before.ids().collect();
        let new: Vec<Dot> = self.ids().collect();
        let prefix_len = old.iter().zip(&new).take_while(|(one, two)| one == two).count();
        let old = &old[prefix_len..];
        let new = &new[prefix_len..];
        let suffix_len = old.iter().rev().zip(new.iter().rev()).take_while(|(one, two)| one == two).count();
        let old = &old[..old.len() - suffix_len];
        let new = &new[..new.len() - suffix_len];

        let mut changes = Vec::new();
        let mut from = 0;
        let mut at = 0;
        for (old_index, new_index) in common_subsequence(old, new).into_iter().chain([(old.len(), new.len())])
        {
            if old_index > from || new_index > at {
                changes.push(ListChange {
                    at: prefix_len + at,
                    removed: old_index - from,
                    inserted: new_index - at,
                });
            }
            from = old_index + 1;
            at = new_index + 1;
        }
        changes
    }
}

/// Returns the old and new indices of the longest common subsequence. Ids are unique, so it is the longest increasing
/// subsequence of the old indices.
fn common_subsequence(old: &[Dot], new: &[Dot]) -> Vec<(usize, usize)> {
    let old_indices: BTreeMap<Dot, usize> = old.iter().enumerate().map(|(at, id)| (*id, at)).collect();
    let common: Vec<(usize, usize)> = new
        .iter()
        .enumerate()
        .filter_map(|(new_index, id)| Some((*old_indices.get(id)?, new_index)))
        .collect();
    sort::longest_ascending(&common)
}
