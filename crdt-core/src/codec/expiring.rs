//! The encodings of the expiring maps.
//!
//! An [`ExpiringMap`] is an `OrMap` of structs, with the value as field 1 and the lifetime as field 2. An [`ExpiringLwwMap`] is
//! an `LwwMap` of pairs, with the deadline and the value.

use core::hash::Hash;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{
    DecodeError, EncodeError, Group, NewText, Reader, Route, Shape, Texts, Trace, Tree, Wire, Writer,
};
use crate::map::{Expiring, ExpiringLwwMap, ExpiringMap, LwwMap, OrMap, Timed};
use crate::view::{At, Expiry, LifetimeRegister, LocalDot, Look, Reset};

type Records<K, V> = OrMap<K, Expiring<V>>;

/// An entry is 0 for a removal, or 1 and the deadline.
impl Wire for LifetimeRegister {
    fn shape() -> Shape {
        Shape::named("Lifetime")
    }

    fn encode_entry(entry: &Expiry, out: &mut Writer) -> Result<(), EncodeError> {
        match entry {
            Expiry::Removed => out.number(0u8),
            Expiry::At(millis) => {
                out.number(1u8);
                out.number(*millis);
            }
        }
        Ok(())
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Expiry, DecodeError> {
        match input.number()? {
            0 => Ok(Expiry::Removed),
            1 => Ok(Expiry::At(input.number()?)),
            _ => Err(DecodeError::Malformed { rule: "a lifetime has the kind 0 (removal) or 1 (deadline)" }),
        }
    }
}

impl<K, V> Wire for ExpiringMap<K, V>
where
    K: Hash + Eq + Clone + Serialize + DeserializeOwned + 'static,
    V: Wire + Reset,
{
    const ENDS_WITH_FIELD: bool = Records::<K, V>::ENDS_WITH_FIELD;
    const SHARES_PATHS: bool = V::SHARES_PATHS;
    const HAS_TEXTS: bool = V::HAS_TEXTS;

    fn shape() -> Shape {
        Shape::container("ExpiringMap", Expiring::<V>::shape())
    }

    fn encode_entry(entry: &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        Records::<K, V>::encode_entry(entry, out)
    }

    fn encode_slot(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        slot: Self::Slot,
        out: &mut Writer,
    ) -> Result<(), EncodeError> {
        self.records.encode_slot(at, dot, slot, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        Records::<K, V>::decode_entry(input)
    }

    fn encode_part(entry: &Self::Entry, to: &mut Tree) -> Result<(), EncodeError> {
        Records::<K, V>::encode_part(entry, to)
    }

    fn decode_part(from: &mut Route<'_>) -> Result<Self::Entry, DecodeError> {
        Records::<K, V>::decode_part(from)
    }

    fn decode_slot(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        before: Option<Self::Slot>,
        input: &mut Reader<'_>,
    ) -> Result<Self::Slot, DecodeError> {
        self.records.decode_slot(at, dot, before, input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        Records::<K, V>::trace(input, trace)
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_in: bool) {
        self.records.mark(at, dot, entry, is_in);
    }

    fn group(slot: Self::Slot) -> Option<Group> {
        Records::<K, V>::group(slot)
    }

    fn is_character(slot: Self::Slot) -> bool {
        Records::<K, V>::is_character(slot)
    }

    fn texts<'a>(&'a self, to: &mut Texts<'a>) -> Result<(), EncodeError> {
        self.records.texts(to)
    }

    fn put_text(
        &mut self,
        at: &mut At<'_>,
        text: &mut NewText<'_, '_>,
        each: &mut dyn FnMut(Self::Slot),
    ) -> bool {
        self.records.put_text(at, text, each)
    }
}

impl<K, V> Wire for ExpiringLwwMap<K, V>
where
    K: Hash + Eq + Clone + Serialize + DeserializeOwned + 'static,
    V: Clone + Serialize + DeserializeOwned + 'static,
{
    fn shape() -> Shape {
        Shape::named("ExpiringLwwMap")
    }

    fn encode_entry(entry: &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        LwwMap::<K, Timed<V>>::encode_entry(entry, out)
    }

    fn encode_slot(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        slot: u32,
        out: &mut Writer,
    ) -> Result<(), EncodeError> {
        self.inner.encode_slot(at, dot, slot, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        LwwMap::<K, Timed<V>>::decode_entry(input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        LwwMap::<K, Timed<V>>::trace(input, trace)
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_in: bool) {
        self.inner.mark(at, dot, entry, is_in);
    }
}
