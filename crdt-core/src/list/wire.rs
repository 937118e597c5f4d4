//! Lists as bytes.
//!
//! ```text
//! kind      0 insertion, 1 move, 2 content; plus 3 if the item's id has another replica than the dot
//! item      16 bytes of the replica, if it is another one; then the number. Not for an insertion.
//! stamp     8 bytes, for a move
//! rest      a path, or an entry of the item's type
//! ```

use alloc::format;

use super::List;
use super::entry::{ItemRef, Kind, ListEntry, ListSlot, Part, Place};
use crate::clock::Stamp;
use crate::codec::{
    DecodeError, EncodeError, Group, Limits, Reader, Shape, Trace, Wire, Writer, decode_path, encode_path,
};
use crate::dot::{Dot, ReplicaId};
use crate::view::{At, LocalDot};

const INSERTION: u8 = 0;
const MOVE: u8 = 1;
const CONTENT: u8 = 2;
/// Added to the kind if the item has another replica.
const OTHER: u8 = 3;

impl<V: Wire> Wire for List<V> {
    const ENDS_WITH_FIELD: bool = V::ENDS_WITH_FIELD;
    const SHARES_PATHS: bool = true;

    fn shape() -> Shape {
        Shape::container("List", V::shape())
    }

    fn encode_entry(ListEntry(entry): &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        match entry {
            Kind::Insertion(place) => {
                out.number(INSERTION);
                encode_path(&place.path, place.is_back, out);
            }
            Kind::Move { item, stamp, to } => {
                encode_item(MOVE, *item, out);
                out.raw(&stamp.to_bits().to_be_bytes());
                encode_path(&to.path, to.is_back, out);
            }
            Kind::Content { item, entry } => {
                encode_item(CONTENT, *item, out);
                V::encode_entry(entry, out)?;
            }
        }
        Ok(())
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        Ok(ListEntry(match decode_head(input)? {
            Head::Insertion => Kind::Insertion(decode_place(input)?),
            Head::Move(item) => {
                let stamp = Stamp::from_bits(u64::from_be_bytes(input.array()?));
                Kind::Move { item, stamp, to: decode_place(input)? }
            }
            Head::Content(item) => Kind::Content { item, entry: V::decode_entry(input)? },
        }))
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        match decode_head(input)? {
            Head::Insertion => decode_place(input).map(drop),
            Head::Move(_) => {
                trace.stamp(input)?;
                decode_place(input).map(drop)
            }
            Head::Content(item) => {
                // The id as a text, since it is a step like the key of a map.
                let mut step = Writer::default();
                let id =
                    item.replica.map_or_else(|| format!("{}", item.seq), |id| format!("{:?}", item.of(id)));
                step.value(&id).map_err(|_| DecodeError::Truncated)?;
                trace.key(&mut Reader::new(&step.into_bytes(), &Limits::TRUSTED))?;
                V::trace(input, trace)
            }
        }
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_in: bool) {
        let Ok(Head::Content(item)) = decode_head(entry) else { return at.mark(dot, is_in) };
        let slot = self.items.all.head_or_default(item.of(at.ids().id(dot.replica())));
        self.change(slot, at, |value, at| value.mark(at, dot, entry, is_in));
        self.items.settle(slot);
    }

    fn group(ListSlot { item, part }: Self::Slot) -> Option<Group> {
        matches!(part, Part::Content(_)).then(|| Group::of_key(item))
    }
}

/// The beginning of an entry, before its place or content.
enum Head {
    Insertion,
    Move(ItemRef),
    Content(ItemRef),
}

fn decode_head(input: &mut Reader<'_>) -> Result<Head, DecodeError> {
    let [kind] = input.array()?;
    if kind == INSERTION {
        return Ok(Head::Insertion);
    }
    let replica = if kind > OTHER { Some(ReplicaId::from_bytes(input.array()?)) } else { None };
    let seq = input.number()?;
    if seq == 0 || seq > Dot::MAX_SEQ {
        return Err(DecodeError::Malformed { rule: "an item has the id of a dot" });
    }
    let item = ItemRef { replica, seq };
    match if kind > OTHER { kind - OTHER } else { kind } {
        MOVE => Ok(Head::Move(item)),
        CONTENT => Ok(Head::Content(item)),
        _ => Err(DecodeError::Malformed { rule: "an entry of a list is an insertion, a move or content" }),
    }
}

fn encode_item(kind: u8, item: ItemRef, out: &mut Writer) {
    match item.replica {
        None => out.number(kind),
        Some(replica) => {
            out.number(kind + OTHER);
            out.raw(replica.as_bytes());
        }
    }
    out.number(item.seq);
}

fn decode_place(input: &mut Reader<'_>) -> Result<Place, DecodeError> {
    let (path, is_back) = decode_path(input)?;
    Ok(Place { path, is_back })
}
