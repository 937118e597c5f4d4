//! The concurrent entries of one register cell, in order.

use alloc::collections::BTreeMap;
use alloc::vec::{self, Vec};
use core::iter::Rev;
use core::{mem, slice};

use super::{Keyed, LocalDot, Markers};
use crate::cold_box::ColdBox;
use crate::few::Few;
use crate::growth::MANY;

/// Entries in an order that the caller defines. This is normally a short list. It becomes a tree when untrusted input
/// contains many siblings, or when an unreadable entry needs a marker, which only the tree can store.
#[derive(Clone)]
pub(super) enum Siblings<E> {
    /// In reverse order. The latest write usually comes first, and it is appended at the end.
    Few(Few<(LocalDot, E)>),
    Many(ColdBox<OverflowTree<E>>),
}

/// Finds, inserts and removes an entry in logarithmic time.
#[derive(Clone)]
pub(super) struct OverflowTree<E> {
    /// All entries are under one key, which keeps their order.
    entries: Keyed<(), (LocalDot, E)>,
    slots: BTreeMap<LocalDot, u32>,
}

impl<E> Default for Siblings<E> {
    fn default() -> Self {
        Self::Few(Few::default())
    }
}

impl<E> Siblings<E> {
    /// Inserts an entry with a new dot. `precedes` returns whether its first argument, the new entry, comes
    /// before the second one.
    pub(super) fn insert(
        &mut self,
        new: (LocalDot, E),
        precedes: impl Fn(&(LocalDot, E), &(LocalDot, E)) -> bool,
    ) {
        match self {
            Self::Few(list) if list.len() < MANY => {
                let rank = list.partition_point(|old| precedes(&new, old));
                list.insert(rank, new);
            }
            _ => self.insert_into_tree(new, precedes),
        }
    }

    /// Inserts an entry into the tree.
    #[cold]
    fn insert_into_tree(
        &mut self,
        new: (LocalDot, E),
        precedes: impl Fn(&(LocalDot, E), &(LocalDot, E)) -> bool,
    ) {
        self.tree().insert(new, &precedes);
    }

    /// Returns the tree, and creates it from the list if necessary.
    fn tree(&mut self) -> &mut OverflowTree<E> {
        if let Self::Few(list) = self {
            let mut tree = ColdBox::new(OverflowTree { entries: Keyed::default(), slots: BTreeMap::new() });
            for entry in mem::take(list) {
                // The list is in reverse order, so each entry precedes all earlier ones.
                tree.insert(entry, &|_, _| true);
            }
            *self = Self::Many(tree);
        }
        let Self::Many(tree) = self else { unreachable!("the list has become a tree") };
        tree
    }

    /// Adds or removes the dot of an unreadable entry.
    #[cfg(feature = "codec")]
    pub(super) fn mark(&mut self, dot: LocalDot, is_present: bool) {
        self.tree().entries.mark(dot, is_present);
        // This removes nothing, because the dot has no entry. It converts the tree back to a list once the last marker
        // is gone.
        self.remove_from_tree(dot);
    }

    /// Returns the unreadable entries, if there are any.
    pub(super) fn markers(&self) -> Option<&Markers> {
        if let Self::Many(tree) = self { tree.entries.markers() } else { None }
    }

    /// Removes the entry of a dot, if there is one.
    pub(super) fn remove(&mut self, dot: LocalDot) {
        match self {
            Self::Few(list) => {
                if let Some(at) = list.iter().rposition(|(other, _)| *other == dot) {
                    list.remove(at);
                }
            }
            Self::Many(_) => self.remove_from_tree(dot),
        }
    }

    #[cold]
    fn remove_from_tree(&mut self, dot: LocalDot) {
        let Self::Many(tree) = self else { return };
        if let Some(slot) = tree.slots.remove(&dot) {
            tree.entries.take(slot);
        }
        // This limit is well below `MANY`, so a few changes do not convert the entries back and forth.
        if tree.slots.len() <= MANY / 2 && tree.entries.markers().is_none() {
            *self = Self::Few(tree.take_list());
        }
    }

    /// Returns the entry of a dot.
    pub(super) fn get(&self, dot: LocalDot) -> Option<&E> {
        match self {
            Self::Few(list) => list.iter().find(|(other, _)| *other == dot).map(|(_, entry)| entry),
            Self::Many(tree) => tree.get(dot),
        }
    }

    /// Returns the first entry.
    pub(super) fn first(&self) -> Option<&(LocalDot, E)> {
        match self {
            Self::Few(list) => list.last(),
            Self::Many(tree) => tree.first(),
        }
    }

    /// Folds the entries in order. Unlike `iter`, this matches on the variant only once and never allocates.
    pub(super) fn fold<'a, B>(&'a self, start: B, each: impl FnMut(B, &'a (LocalDot, E)) -> B) -> B {
        match self {
            Self::Few(list) => list.iter().rev().fold(start, each),
            Self::Many(tree) => tree.fold(start, each),
        }
    }

    /// Iterates over the entries in order.
    pub(super) fn iter(&self) -> Iter<'_, E> {
        match self {
            Self::Few(list) => Iter::Few(list.iter().rev()),
            Self::Many(tree) => Iter::Many(tree.list().into_iter()),
        }
    }

    /// Returns the number of entries.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Few(list) => list.len(),
            Self::Many(tree) => tree.slots.len(),
        }
    }

    /// Returns the heap size in bytes. The estimate assumes that tree nodes are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Few(list) => list.heap_bytes(),
            Self::Many(tree) => {
                let slots = 2 * tree.slots.len() * size_of::<(LocalDot, u32)>();
                size_of::<OverflowTree<E>>() + tree.entries.heap_bytes() + slots
            }
        }
    }
}

type Precedes<'a, T> = &'a dyn Fn(&T, &T) -> bool;

impl<E> OverflowTree<E> {
    fn insert(&mut self, new: (LocalDot, E), precedes: Precedes<'_, (LocalDot, E)>) {
        self.slots.insert(new.0, self.entries.add_by((), new, precedes));
    }

    #[cold]
    fn first(&self) -> Option<&(LocalDot, E)> {
        self.entries.find(&()).map(|(_, first)| first)
    }

    #[cold]
    fn get(&self, dot: LocalDot) -> Option<&E> {
        let (_, (_, entry)) = self.entries.get(*self.slots.get(&dot)?);
        Some(entry)
    }

    #[cold]
    fn fold<'a, B>(&'a self, start: B, mut each: impl FnMut(B, &'a (LocalDot, E)) -> B) -> B {
        self.entries.chain_of(&()).fold(start, |folded, (_, entry)| each(folded, entry))
    }

    #[cold]
    fn list(&self) -> Vec<&(LocalDot, E)> {
        self.entries.chain_of(&()).map(|(_, entry)| entry).collect()
    }

    /// Removes all entries and returns them as a list.
    fn take_list(&mut self) -> Few<(LocalDot, E)> {
        let slots: Vec<u32> = self.entries.chain_of(&()).map(|(slot, _)| slot).collect();
        let backwards = slots.into_iter().rev().map(|slot| self.entries.take(slot).1);
        backwards.collect::<Vec<_>>().into()
    }
}

/// An iterator over siblings. Only the tree variant allocates.
pub(super) enum Iter<'a, E> {
    Few(Rev<slice::Iter<'a, (LocalDot, E)>>),
    Many(vec::IntoIter<&'a (LocalDot, E)>),
}

impl<'a, E> Iterator for Iter<'a, E> {
    type Item = &'a (LocalDot, E);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Few(entries) => entries.next(),
            Self::Many(entries) => entries.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Few(entries) => entries.size_hint(),
            Self::Many(entries) => entries.size_hint(),
        }
    }
}

impl<E> DoubleEndedIterator for Iter<'_, E> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Few(entries) => entries.next_back(),
            Self::Many(entries) => entries.next_back(),
        }
    }
}

impl<E> ExactSizeIterator for Iter<'_, E> {}
