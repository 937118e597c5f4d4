//! The entries of a list.

use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::sequence::Path;

/// One entry of a [`List`](super::List): an insertion, a move, or a part of an item's content.
#[derive(Clone, PartialEq, Debug)]
pub struct ListEntry<E>(pub(super) Kind<E>);

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Kind<E> {
    /// Inserts an item, whose id is the dot of this entry. A move overrides the position.
    Insertion(Position),
    /// An item was moved here.
    Move { item: ItemRef, stamp: Stamp, to: Position },
    /// An entry of the item's own CRDT.
    Content { item: ItemRef, entry: E },
}

/// The position of an insertion or a move. Its key comes from the dot of the entry.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Position {
    pub(super) path: Path,
    /// Whether the branch grows backwards, so that the key is the negated sequence number of the dot.
    pub(super) is_back: bool,
}

/// The id of an item inside an entry. It omits the replica if that is the entry's writer.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct ItemRef {
    pub(super) replica: Option<ReplicaId>,
    pub(super) seq: u64,
}

impl ItemRef {
    pub(super) fn new(item: Dot, writer: ReplicaId) -> Self {
        Self { replica: (item.replica != writer).then_some(item.replica), seq: item.seq }
    }

    /// Creates a reference that always includes the replica, for entries that only serve as a path and have no dot.
    pub(super) fn absolute(item: Dot) -> Self {
        Self { replica: Some(item.replica), seq: item.seq }
    }

    pub(super) fn resolve(self, writer: ReplicaId) -> Dot {
        Dot::new(self.replica.unwrap_or(writer), self.seq)
    }
}

impl<E> ListEntry<E> {
    /// Creates a part of the content of an item that another replica has inserted.
    #[cfg(feature = "derive")]
    pub(crate) fn in_item(item: Dot, entry: E) -> Self {
        Self(Kind::Content { item: ItemRef::absolute(item), entry })
    }

    /// Returns the id of the item that the entry is about, given the entry's dot.
    #[must_use]
    pub fn item(&self, dot: Dot) -> Dot {
        match &self.0 {
            Kind::Insertion(_) => dot,
            Kind::Move { item, .. } | Kind::Content { item, .. } => item.resolve(dot.replica),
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

/// The storage location of an entry in a [`List`](super::List).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListSlot<S> {
    /// The slot of the item.
    pub(crate) item: u32,
    pub(crate) part: Part<S>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part<S> {
    /// The branch times two, plus one if the key is negative.
    Position(u32),
    Content(S),
}
