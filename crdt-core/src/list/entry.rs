//! The entries of a list.

use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::sequence::Path;

/// One entry of a [`List`](super::List): an insertion, a move, or a part of an item's content.
#[derive(Clone, PartialEq, Debug)]
pub struct ListEntry<E>(pub(super) Kind<E>);

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Kind<E> {
    /// The item with the id of this entry's dot stands here, unless it was moved.
    Insertion(Position),
    /// An item was moved here.
    Move {
        item: ItemRef,
        stamp: Stamp,
        to: Position,
    },
    Content {
        item: ItemRef,
        entry: E,
    },
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Position {
    pub(super) path: Path,
    /// Whether the key is the negative number of the dot.
    pub(super) is_back: bool,
}

/// The id of an item as an entry carries it: without the replica, if that is the one of the entry's dot.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct ItemRef {
    pub(super) replica: Option<ReplicaId>,
    pub(super) seq: u64,
}

impl ItemRef {
    pub(super) fn new(item: Dot, writer: ReplicaId) -> Self {
        Self { replica: (item.replica != writer).then_some(item.replica), seq: item.seq }
    }

    /// For entries that say where something is, and have no dot.
    pub(super) fn in_full(item: Dot) -> Self {
        Self { replica: Some(item.replica), seq: item.seq }
    }

    pub(super) fn of(self, writer: ReplicaId) -> Dot {
        Dot::new(self.replica.unwrap_or(writer), self.seq)
    }
}

impl<E> ListEntry<E> {
    /// Creates a part of the content of an item that another replica has inserted.
    #[cfg(all(feature = "codec", feature = "derive"))]
    pub(crate) fn in_item(item: Dot, entry: E) -> Self {
        Self(Kind::Content { item: ItemRef::in_full(item), entry })
    }

    /// Returns the id of the item that the entry is about, given the entry's dot.
    #[must_use]
    pub fn item(&self, dot: Dot) -> Dot {
        match &self.0 {
            Kind::Insertion(_) => dot,
            Kind::Move { item, .. } | Kind::Content { item, .. } => item.of(dot.replica),
        }
    }

    /// Returns the part of the item's content, if the entry is one.
    #[must_use]
    pub fn content(&self) -> Option<&E> {
        match &self.0 {
            Kind::Content { entry, .. } => Some(entry),
            _ => None,
        }
    }
}

/// Where a [`List`](super::List) keeps an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListSlot<S> {
    /// Where the item is.
    pub(crate) item: u32,
    pub(crate) part: Part<S>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part<S> {
    /// The branch times two, plus one if the key is negative.
    Position(u32),
    Content(S),
}
