//! The concurrent moves of one item.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::clock::Stamp;
use crate::dot::Dot;
use crate::sequence::LocalPosition;

/// The last-writer-wins order of moves: by timestamp, then by dot.
type Rank = (Stamp, Dot);

/// The target positions of moves, sorted by rank. Most items have at most one move, and need no map.
#[derive(Clone, Default)]
pub(super) struct Moves(Option<Box<Sorted>>);

#[derive(Clone)]
enum Sorted {
    One(Rank, LocalPosition),
    Many(BTreeMap<Rank, LocalPosition>),
}

impl Moves {
    pub(super) fn insert(&mut self, rank: Rank, pos: LocalPosition) {
        match self.0.as_deref_mut() {
            None => self.0 = Some(Box::new(Sorted::One(rank, pos))),
            Some(Sorted::Many(all)) => _ = all.insert(rank, pos),
            Some(sorted) => {
                let mut all = BTreeMap::new();
                if let Sorted::One(rank, pos) = *sorted {
                    all.insert(rank, pos);
                }
                all.insert(rank, pos);
                *sorted = Sorted::Many(all);
            }
        }
    }

    /// Removes a move, which must be present.
    pub(super) fn remove(&mut self, rank: Rank) {
        let Some(Sorted::Many(all)) = self.0.as_deref_mut() else { return self.0 = None };
        all.remove(&rank);
        if all.len() == 1 {
            self.0 = all.pop_first().map(|(rank, pos)| Box::new(Sorted::One(rank, pos)));
        }
    }

    /// Iterates over the moves by ascending rank. The last one wins.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Rank, &LocalPosition)> {
        let (one, many) = match self.0.as_deref() {
            None => (None, None),
            Some(Sorted::One(rank, pos)) => (Some((rank, pos)), None),
            Some(Sorted::Many(all)) => (None, Some(all)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = &Rank> {
        self.iter().map(|(rank, _)| rank)
    }

    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &LocalPosition> {
        self.iter().map(|(_, pos)| pos)
    }

    pub(super) fn len(&self) -> usize {
        match self.0.as_deref() {
            None => 0,
            Some(Sorted::One(..)) => 1,
            Some(Sorted::Many(all)) => all.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of a tree are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        (2 * self.len()).saturating_sub(1) * size_of::<Sorted>()
    }
}
