//! The wire format of list entries.
//!
//! ```text
//! kind      0 insertion, 1 move, 2 content; plus 3 if the item's id has another replica than the dot
//! item      16 bytes of the replica, if it is another one; then the number. Not for an insertion.
//! stamp     8 bytes, for a move
//! rest      a path, or an entry of the item's type
//! ```

use alloc::format;

use super::List;
use super::entry::{ItemRef, Kind, ListEntry, ListSlot, Part, Position};
use crate::clock::Stamp;
use crate::codec::{
    CONTENT, DecodeError, EncodeError, Group, INSERTION, Leaf, Limits, MOVE, OTHER_REPLICA, Reader, Route,
    Shape, Trace, Tree, Wire, Writer, decode_path, encode_item, encode_path,
};
use crate::dot::{Dot, ReplicaId};
use crate::view::{At, LocalDot};

impl<V: Wire> Wire for List<V> {
    const ENDS_WITH_FIELD: bool = V::ENDS_WITH_FIELD;
    const SHARES_PATHS: bool = true;

    fn shape() -> Shape {
        Shape::container("List", V::shape())
    }

    fn encode_entry(ListEntry(entry): &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        match entry {
            Kind::Insertion(position) => {
                out.number(INSERTION);
                encode_path(&position.path, position.is_back, out);
            }
            Kind::Move { item, stamp, to } => {
                encode_item(MOVE, item.replica, item.seq, out);
                out.raw(&stamp.to_bits().to_be_bytes());
                encode_path(&to.path, to.is_back, out);
            }
            Kind::Content { item, entry } => {
                encode_item(CONTENT, item.replica, item.seq, out);
                V::encode_entry(entry, out)?;
            }
        }
        Ok(())
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        Ok(ListEntry(match decode_header(input)? {
            Header::Insertion => Kind::Insertion(decode_position(input)?),
            Header::Move(item) => {
                let stamp = Stamp::from_bits(u64::from_be_bytes(input.array()?));
                Kind::Move { item, stamp, to: decode_position(input)? }
            }
            Header::Content(item) => Kind::Content { item, entry: V::decode_entry(input)? },
        }))
    }

    fn encode_part(ListEntry(entry): &Self::Entry, to: &mut Tree) -> Result<(), EncodeError> {
        let writer = to.writer();
        match entry {
            Kind::Insertion(position) => to.position((&position.path, position.is_back), None),
            Kind::Move { item, stamp, to: position } => {
                to.position((&position.path, position.is_back), Some((item.resolve(writer), *stamp)))
            }
            Kind::Content { item, entry } => {
                to.item(item.resolve(writer));
                V::encode_part(entry, to)?;
            }
        }
        Ok(())
    }

    fn decode_part(from: &mut Route<'_>) -> Result<Self::Entry, DecodeError> {
        let writer = from.writer();
        if let Some(item) = from.item() {
            return Ok(ListEntry(Kind::Content {
                item: ItemRef::new(item, writer),
                entry: V::decode_part(from)?,
            }));
        }
        let Some(Leaf::Position(path, is_back, moved)) = from.leaf() else { return from.entry::<Self>() };
        let to = Position { path: path.clone(), is_back: *is_back };
        Ok(ListEntry(match *moved {
            Some((item, stamp)) => Kind::Move { item: ItemRef::new(item, writer), stamp, to },
            None => Kind::Insertion(to),
        }))
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        match decode_header(input)? {
            Header::Insertion => decode_position(input).map(drop),
            Header::Move(_) => {
                trace.stamp(input)?;
                decode_position(input).map(drop)
            }
            Header::Content(item) => {
                // Trace the id as a string, because it is a path segment like the key of a map.
                let mut step = Writer::default();
                let id = item
                    .replica
                    .map_or_else(|| format!("{}", item.seq), |id| format!("{:?}", item.resolve(id)));
                step.value(&id).map_err(|_| DecodeError::Truncated)?;
                trace.key(&mut Reader::new(&step.into_bytes(), &Limits::TRUSTED))?;
                V::trace(input, trace)
            }
        }
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_present: bool) {
        let Ok(Header::Content(item)) = decode_header(entry) else { return at.mark(dot, is_present) };
        let slot = self.items.all.head_or_default(item.resolve(at.ids().id(dot.replica())));
        at.is_tracked = self.change_item(slot, at, |value, at| {
            value.mark(at, dot, entry, is_present);
            at.is_tracked
        });
        self.items.refresh(slot);
    }

    fn group(ListSlot { item, part }: Self::Slot) -> Option<Group> {
        match part {
            Part::Content(_) => Some(Group::of_key(item)),
            Part::Position(_) => None,
        }
    }
}

/// The header of an entry, which precedes its position or content.
enum Header {
    Insertion,
    Move(ItemRef),
    Content(ItemRef),
}

fn decode_header(input: &mut Reader<'_>) -> Result<Header, DecodeError> {
    let [kind] = input.array()?;
    if kind == INSERTION {
        return Ok(Header::Insertion);
    }
    let replica = if kind > OTHER_REPLICA { Some(ReplicaId::from_bytes(input.array()?)) } else { None };
    let seq = input.number()?;
    if seq == 0 || seq > Dot::MAX_SEQ {
        return Err(DecodeError::Malformed { rule: "an item has the id of a dot" });
    }
    let item = ItemRef { replica, seq };
    match if kind > OTHER_REPLICA { kind - OTHER_REPLICA } else { kind } {
        MOVE => Ok(Header::Move(item)),
        CONTENT => Ok(Header::Content(item)),
        _ => Err(DecodeError::Malformed { rule: "an entry of a list is an insertion, a move or content" }),
    }
}

fn decode_position(input: &mut Reader<'_>) -> Result<Position, DecodeError> {
    let (path, is_back) = decode_path(input)?;
    Ok(Position { path, is_back })
}
