//! A cursor over the route (the fields, keys and list items) that leads to one entry of a version 6 tree.

use alloc::vec::Vec;
use core::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{SHARING_FACTOR, STEP_BYTES};
use crate::clock::Stamp;
use crate::codec::path::{CONTENT, INSERTION, MOVE, encode_item, encode_path};
use crate::codec::{DecodeError, Reader, Wire, Writer};
use crate::dot::{Dot, ReplicaId};
use crate::sequence::Path;
use crate::view::Characters;

/// The remaining route to an entry. Each nested type consumes its own steps: see [`Wire::decode_part`].
#[doc(hidden)]
pub struct Route<'a> {
    pub(super) steps: &'a [Hop<'a>],
    pub(super) leaf: &'a Leaf<'a>,
    pub(super) dot: Dot,
    /// Carries the remaining nesting depth and the strictness. Its bytes are not read.
    pub(super) input: Reader<'a>,
    /// Whether a field was entered. Only the outermost field of an entry omits its length.
    pub(super) has_field: bool,
    /// The remaining copy budget in bytes.
    pub(super) budget: u64,
    /// Whether the type cannot read a run of characters, so the parser must split the run.
    pub(super) needs_split: bool,
    /// Whether a character in an unknown field will share its bytes with earlier ones.
    pub(super) is_shared: bool,
    /// Whether the entry was such a character, shared or not.
    pub(super) is_unknown_character: bool,
}

/// A step of a route.
#[derive(Clone, Copy)]
pub(super) enum Hop<'a> {
    Field(u32),
    Key(&'a [u8]),
    Item(Dot),
}

/// The payload at the end of a route. The flag after a path is true if the element's key is negative.
pub(crate) enum Leaf<'a> {
    Entry(&'a [u8]),
    Characters(Path, bool, Characters),
    /// A list position. A move also has its item and its timestamp.
    Position(Path, bool, Option<(Dot, Stamp)>),
}

impl fmt::Debug for Route<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Route").field("dot", &self.dot).finish_non_exhaustive()
    }
}

impl<'a> Route<'a> {
    /// Enters the field with this tag. Returns false if the route goes elsewhere.
    pub fn field(&mut self, tag: u32) -> bool {
        let [Hop::Field(next), rest @ ..] = self.steps else { return false };
        if *next == tag {
            self.steps = rest;
            self.has_field = true;
        }
        *next == tag
    }

    /// Enters the value of a key, if that is the next step.
    pub(crate) fn key<K: Serialize + DeserializeOwned + 'static>(
        &mut self,
    ) -> Result<Option<K>, DecodeError> {
        let [Hop::Key(key), rest @ ..] = self.steps else { return Ok(None) };
        self.steps = rest;
        let mut input = self.input.for_part(key, false);
        let key = input.checked_value()?;
        input.finish().map(|()| Some(key))
    }

    /// Enters an item of a list, if that is the next step.
    pub(crate) fn item(&mut self) -> Option<Dot> {
        let [Hop::Item(item), rest @ ..] = self.steps else { return None };
        self.steps = rest;
        Some(*item)
    }

    /// Enters one level of a recursive type, and fails at the depth limit.
    #[cfg(feature = "derive")]
    pub(crate) fn nest(&mut self) -> Result<(), DecodeError> {
        self.input.enter()
    }

    /// Returns the end of the route, if no step is left.
    pub(crate) fn leaf(&self) -> Option<&'a Leaf<'a>> {
        self.steps.is_empty().then_some(self.leaf)
    }

    /// Returns the replica of the entry's dot.
    pub(crate) fn writer(&self) -> ReplicaId {
        self.dot.replica
    }

    /// Reads the rest as an entry of version 2. So a type needs no knowledge of routes, and keeps unknown fields.
    ///
    /// # Errors
    /// As [`Wire::decode_entry`].
    #[inline(never)]
    pub fn entry<T: Wire>(&mut self) -> Result<T::Entry, DecodeError> {
        let flattened;
        let bytes = if let Some(Leaf::Entry(bytes)) = self.leaf() {
            *bytes
        } else {
            flattened = self.flatten()?;
            &flattened
        };
        let mut input = self.input.for_part(bytes, T::ENDS_WITH_FIELD && !self.has_field);
        let entry = T::decode_entry(&mut input)?;
        self.is_unknown_character = matches!(self.leaf, Leaf::Characters(..)) && T::opaque(&entry).is_some();
        if self.is_unknown_character && self.is_shared {
            // `flatten` has charged the full size. Refund the share that the document does not store again.
            self.budget += (bytes.len() as u64 + STEP_BYTES) / SHARING_FACTOR * (SHARING_FACTOR - 1);
        }
        input.finish().map(|()| entry)
    }

    /// Re-encodes the remaining route and its leaf as a version 2 entry, and charges the bytes to the copy budget.
    #[cold]
    pub(super) fn flatten(&mut self) -> Result<Vec<u8>, DecodeError> {
        let foreign_replica = |item: &Dot| Some(item.replica).filter(|id| *id != self.dot.replica);
        let mut out = Writer::default();
        match self.leaf {
            Leaf::Entry(bytes) => out.raw(bytes),
            Leaf::Characters(path, is_back, characters) => {
                self.needs_split = characters.len() > 1;
                if self.needs_split {
                    // A version 2 entry holds one character. This error only aborts the attempt: `Parser::try_emit`
                    // sees the flag and discards the error.
                    return Err(DecodeError::Truncated);
                }
                encode_path(path, *is_back, &mut out);
                out.raw(characters.as_str(&mut [0; 4]).as_bytes());
            }
            Leaf::Position(path, is_back, moved) => {
                if let Some((item, stamp)) = moved {
                    encode_item(MOVE, foreign_replica(item), item.seq, &mut out);
                    out.raw(&stamp.to_bits().to_be_bytes());
                } else {
                    out.number(INSERTION);
                }
                encode_path(path, *is_back, &mut out);
            }
        }
        // A field is prefixed with the length of its content, so build the bytes back to front.
        let mut bytes = out.into_bytes();
        let mut out = Writer::default();
        bytes.reverse();
        let outermost = if self.has_field {
            None
        } else {
            self.steps.iter().position(|step| matches!(step, Hop::Field(_)))
        };
        for (index, step) in self.steps.iter().enumerate().rev() {
            out.clear();
            match step {
                Hop::Field(tag) => {
                    out.number(*tag);
                    if Some(index) != outermost {
                        out.number(bytes.len() as u64);
                    }
                }
                Hop::Key(key) => out.raw(key),
                Hop::Item(item) => encode_item(CONTENT, foreign_replica(item), item.seq, &mut out),
            }
            bytes.extend(out.bytes().iter().rev());
        }
        bytes.reverse();
        self.budget = self.budget.checked_sub(bytes.len() as u64 + STEP_BYTES).ok_or(BUDGET_EXCEEDED)?;
        Ok(bytes)
    }
}

/// The error for an input that exceeds the copy budget.
pub(in crate::codec) const BUDGET_EXCEEDED: DecodeError = DecodeError::Malformed {
    rule: "entries under long keys or unknown fields take at most 256 times their bytes, unless the limits are `TRUSTED`",
};
