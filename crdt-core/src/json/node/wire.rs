//! The wire format of a node. In every representation, it is that of the struct of its parts.

use super::Node;
use super::parts::Json as Parts;
use crate::codec::{
    DecodeError, EncodeError, Group, NewText, Reader, Route, Shape, Texts, Trace, Tree, Wire, Writer,
};
use crate::json::{Json, JsonEntry, JsonSlot};
use crate::view::{At, Crdt, LocalDot, Look};

impl Wire for Json {
    const ENDS_WITH_FIELD: bool = true;
    const IS_STRUCT: bool = true;
    const SHARES_PATHS: bool = true;
    const HAS_TEXTS: bool = true;

    fn shape() -> Shape {
        Parts::shape()
    }

    fn encode_entry(entry: &JsonEntry, out: &mut Writer) -> Result<(), EncodeError> {
        Parts::encode_entry(entry, out)
    }

    fn encode_slot(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        slot: JsonSlot,
        out: &mut Writer,
    ) -> Result<(), EncodeError> {
        match &self.0 {
            Node::Plain(_) | Node::Small(_) => Self::encode_entry(&self.entry_at(at, dot, slot), out),
            Node::Full(full) => full.parts.encode_slot(at, dot, slot, out),
        }
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<JsonEntry, DecodeError> {
        Parts::decode_entry(input)
    }

    fn encode_part(entry: &JsonEntry, to: &mut Tree) -> Result<(), EncodeError> {
        Parts::encode_part(entry, to)
    }

    fn decode_part(from: &mut Route<'_>) -> Result<JsonEntry, DecodeError> {
        Parts::decode_part(from)
    }

    fn decode_slot(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        before: Option<JsonSlot>,
        input: &mut Reader<'_>,
    ) -> Result<JsonSlot, DecodeError> {
        if let Node::Plain(_) = self.0 {
            return Ok(self.take_in(at, dot, Self::decode_entry(input)?));
        }
        let slot = self.with_parts_mut(at, |parts, at| parts.decode_slot(at, dot, before, input))?;
        Ok(self.record_added(at, dot, slot, 1))
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        Parts::trace(input, trace)
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_present: bool) {
        self.with_parts_mut(at, |parts, at| parts.mark(at, dot, entry, is_present));
    }

    fn group(slot: JsonSlot) -> Option<Group> {
        Parts::group(slot)
    }

    fn is_character(slot: JsonSlot) -> bool {
        Parts::is_character(slot)
    }

    fn texts<'a>(&'a self, to: &mut Texts<'a>) -> Result<(), EncodeError> {
        self.parts().map_or(Ok(()), |parts| parts.texts(to))
    }

    fn put_text(
        &mut self,
        at: &mut At<'_>,
        text: &mut NewText<'_, '_>,
        each: &mut dyn FnMut(JsonSlot),
    ) -> bool {
        self.with_parts_mut(at, |parts, at| parts.put_text(at, text, each))
    }
}
