//! Support for compact JSON lists. If only one writer has appended to a list, the dots alone give its order, so it
//! needs no sequence.

use super::List;
use super::entry::{ItemRef, Kind, ListEntry, ListSlot, Part, Position};
use crate::clock::Stamp;
use crate::dot::Dot;
use crate::few::Few;
use crate::sequence::{LocalPosition, OWN, Path, Step, Writer};
use crate::view::Crdt;

/// The branch on which a writer begins an empty list. Its positions ascend by dot.
const FIRST_BRANCH: Step = Step { after: 0, rank: 0, owner: OWN };

fn first_path() -> Path {
    Path::new(None, Few::One(Some(FIRST_BRANCH)))
}

impl<E> ListEntry<E> {
    /// Returns the timestamp of this entry if it is a *simple position*: an insertion, or the move of a named item,
    /// that appends to the first branch. An insertion has the default timestamp.
    pub(crate) fn simple_position_stamp(&self, dot: Dot) -> Option<Stamp> {
        let (position, stamp) = match &self.0 {
            Kind::Insertion(position) => (position, Stamp::default()),
            Kind::Move { stamp, to, .. } if self.item(dot).is_name() => (to, *stamp),
            _ => return None,
        };
        let is_first = position.path.depth() == 1 && position.path.steps().eq([FIRST_BRANCH]);
        (is_first && !position.is_back && !dot.is_name()).then_some(stamp)
    }

    /// The inverse of [`simple_position_stamp`](Self::simple_position_stamp).
    pub(crate) fn from_simple_position(item: Dot, stamp: Stamp) -> Self {
        let to = Position { path: first_path(), is_back: false };
        Self(if item.is_name() {
            Kind::Move { item: ItemRef::absolute(item), stamp, to }
        } else {
            Kind::Insertion(to)
        })
    }

    /// Creates a content entry for an item. `dot` is the dot of that entry.
    pub(crate) fn from_content(item: Dot, dot: Dot, entry: E) -> Self {
        Self(Kind::Content { item: ItemRef::new(item, dot.replica), entry })
    }

    pub(crate) fn into_content(self) -> Option<E> {
        if let Kind::Content { entry, .. } = self.0 { Some(entry) } else { None }
    }
}

impl<V: Crdt> List<V> {
    /// Adds an item with all its content, which must have no escrow rights. `position` has the writer, the sequence
    /// number and the timestamp of a [simple position](ListEntry::simple_position_stamp). Returns the slot of that
    /// position.
    pub(crate) fn adopt(
        &mut self,
        id: Dot,
        value: V,
        position: Option<(Writer, u64, Stamp)>,
    ) -> ListSlot<V::Slot> {
        let items = &mut self.items;
        let item = items.all.head_or_default(id);
        let mut branch = 0;
        let stored = items.all.payload_mut(item);
        stored.value = value;
        if let Some((writer, seq, stamp)) = position {
            branch = items.sequence.intern_path(&first_path(), writer);
            let pos = LocalPosition { branch, key: seq as i64 };
            let dot = Dot::new(writer.id, seq);
            if id.is_name() {
                stored.moves.insert((stamp, dot), pos);
                items.moves.insert(dot, (item, stamp));
            } else {
                stored.inserted = Some(pos);
            }
        }
        items.refresh(item);
        ListSlot { item, part: Part::Position(branch << 1) }
    }

    /// Returns the ids and the items in their order.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (Dot, &V)> + '_ {
        self.items.slots().map(|slot| self.items.all.get(slot)).map(|(id, item)| (*id, &item.value))
    }
}
