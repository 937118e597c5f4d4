//! The concurrent moves of one item.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::clock::Stamp;
use crate::dot::Dot;
use crate::sequence::Spot;

/// The last-writer-wins order of moves: by timestamp, then by dot.
type Rank = (Stamp, Dot);

/// The target positions of moves, sorted by rank. Most items have at most one move, and need no map.
#[derive(Clone, Default)]
pub(super) struct Moves(Option<Box<Sorted>>);

#[derive(Clone)]
enum Sorted {
    One(Rank, Spot),
    Many(BTreeMap<Rank, Spot>),
}

impl Moves {
    pub(super) fn insert(&mut self, rank: Rank, spot: Spot) {
        match self.0.as_deref_mut() {
            None => self.0 = Some(Box::new(Sorted::One(rank, spot))),
            Some(Sorted::Many(all)) => _ = all.insert(rank, spot),
            Some(sorted) => {
                let mut all = BTreeMap::new();
                if let Sorted::One(rank, spot) = *sorted {
                    all.insert(rank, spot);
                }
                all.insert(rank, spot);
                *sorted = Sorted::Many(all);
            }
        }
    }

    /// Removes a move, which must be present.
    pub(super) fn remove(&mut self, rank: Rank) {
        let Some(Sorted::Many(all)) = self.0.as_deref_mut() else { return self.0 = None };
        all.remove(&rank);
        if all.len() == 1 {
            self.0 = all.pop_first().map(|(rank, spot)| Box::new(Sorted::One(rank, spot)));
        }
    }

    /// Iterates over the moves by ascending rank. The last one wins.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Rank, &Spot)> {
        let (one, many) = match self.0.as_deref() {
            None => (None, None),
            Some(Sorted::One(rank, spot)) => (Some((rank, spot)), None),
            Some(Sorted::Many(all)) => (None, Some(all)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = &Rank> {
        self.iter().map(|(rank, _)| rank)
    }

    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &Spot> {
        self.iter().map(|(_, spot)| spot)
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
