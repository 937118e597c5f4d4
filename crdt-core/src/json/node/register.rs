//! The register of a node: its plain value, or the kind of container that it is.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::string::String;
use core::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use crate::clock::Stamp;
#[cfg(feature = "codec")]
use crate::codec::{
    DecodeError, EncodeError, Reader, Trace, Wire, WireOrder, Writer, decode_stamp, encode_stamp,
};
use crate::json::{Kind, Number, Value};
use crate::register::{Latest, Stamped};
use crate::view::{Ids, LocalDot, Order, Place, PlaceEditor, take_back_through, view_through};

/// A plain value, or the kind of container that the node is. The contents of a container are in other parts of
/// the node.
///
/// Plain values use their native MessagePack encoding. A container is a byte string of one byte: 0 for a map, 1 for a
/// list, 2 for a text, 3 for a counter. A bounded counter is the byte 4 and the eight bytes of its id. A build that
/// does not know an encoding preserves and forwards it.
#[derive(Clone, Debug, PartialEq)]
pub enum Atom {
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Map,
    List,
    Text,
    Counter,
    Stock(u64),
    /// An array or an object that is replaced as a whole.
    Whole(Box<Value>),
}

/// The upper half of the id of a *marked* bounded counter, which wins against every concurrent value. Version 0.1.2
/// took the whole id from a hash. So its counters have no mark, and stored documents keep their values.
const MARK: u64 = 0x5354_4f4b;

impl Atom {
    /// Returns the id of a new bounded counter, which has the [mark](MARK).
    pub(in crate::json) fn marked_id(hash: u64) -> u64 {
        MARK << 32 | hash >> 32
    }

    pub(in crate::json) fn is_marked_stock(&self) -> bool {
        matches!(self, Self::Stock(id) if id >> 32 == MARK)
    }

    pub(in crate::json) fn kind(&self) -> Kind {
        match self {
            Self::Map => Kind::Map,
            Self::List => Kind::List,
            Self::Text => Kind::Text,
            Self::Counter => Kind::Counter,
            Self::Stock(_) => Kind::Stock,
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) | Self::Whole(_) => Kind::Value,
        }
    }

    /// Returns the plain value, or `None` for a container.
    pub(in crate::json) fn plain(&self) -> Option<Value> {
        Some(match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Number(number) => Value::Number(*number),
            Self::String(text) => Value::String(text.clone()),
            Self::Whole(value) => Value::clone(value),
            Self::Map | Self::List | Self::Text | Self::Counter | Self::Stock(_) => return None,
        })
    }

    /// Returns the number of a plain integer.
    pub(in crate::json) fn integer(&self) -> Option<i128> {
        if let Self::Number(number) = self { number.as_integer() } else { None }
    }
}

impl Serialize for Atom {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Number(number) => number.serialize(serializer),
            Self::String(text) => serializer.serialize_str(text),
            Self::Map => serializer.serialize_bytes(&[0]),
            Self::List => serializer.serialize_bytes(&[1]),
            Self::Text => serializer.serialize_bytes(&[2]),
            Self::Counter => serializer.serialize_bytes(&[3]),
            Self::Stock(id) => serializer.serialize_bytes(&[&[4][..], &id.to_be_bytes()].concat()),
            Self::Whole(value) => value.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Atom {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AtomVisitor)
    }
}

struct AtomVisitor;

impl<'de> Visitor<'de> for AtomVisitor {
    type Value = Atom;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a plain JSON value or a kind of container")
    }

    fn visit_unit<E: Error>(self) -> Result<Atom, E> {
        Ok(Atom::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Atom, E> {
        Ok(Atom::Bool(value))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Atom, E> {
        Ok(Atom::Number(number.into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Atom, E> {
        Ok(Atom::Number(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Atom, E> {
        let number = Number::from_f64(number);
        number.map(Atom::Number).ok_or_else(|| E::custom("JSON cannot represent infinity or NaN"))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Atom, E> {
        Ok(Atom::String(text.to_owned()))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Atom, E> {
        match bytes {
            [0] => Ok(Atom::Map),
            [1] => Ok(Atom::List),
            [2] => Ok(Atom::Text),
            [3] => Ok(Atom::Counter),
            [4, id @ ..] if id.len() == 8 => {
                Ok(Atom::Stock(id.iter().fold(0, |id, byte| id << 8 | u64::from(*byte))))
            }
            _ => Err(E::custom("unknown container kind; a newer version may have written it")),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Atom, A::Error> {
        Ok(Atom::Whole(Box::new(Value::deserialize(SeqAccessDeserializer::new(items))?)))
    }

    fn visit_map<A: MapAccess<'de>>(self, pairs: A) -> Result<Atom, A::Error> {
        Ok(Atom::Whole(Box::new(Value::deserialize(MapAccessDeserializer::new(pairs))?)))
    }
}

/// The order of concurrent values: marked bounded counters first, then last writer wins. A value that hid a bounded
/// counter would break its non-negativity guarantee.
#[derive(Clone, Copy, Debug)]
pub struct StockFirst;

impl Order<Stamped<Atom>> for StockFirst {
    fn precedes(ids: &Ids, new: (LocalDot, &Stamped<Atom>), old: (LocalDot, &Stamped<Atom>)) -> bool {
        match (new.1.value.is_marked_stock(), old.1.value.is_marked_stock()) {
            (is_stock, other) if is_stock != other => is_stock,
            _ => Latest::precedes(ids, new, old),
        }
    }

    fn stamp(entry: &Stamped<Atom>) -> Option<Stamp> {
        Some(entry.stamp)
    }
}

#[cfg(feature = "codec")]
impl WireOrder<Stamped<Atom>> for StockFirst {
    fn encode(entry: &Stamped<Atom>, out: &mut Writer) -> Result<(), EncodeError> {
        encode_stamp(entry.stamp, out);
        out.value(&entry.value)
    }

    fn decode(input: &mut Reader<'_>) -> Result<Stamped<Atom>, DecodeError> {
        // Decoding an atom never skips unknown data, so no check for lossy decoding is needed.
        Ok(Stamped { stamp: decode_stamp(input)?, value: input.value()? })
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        <Latest as WireOrder<Stamped<Atom>>>::trace(input, trace)
    }
}

type Written = Place<Stamped<Atom>, StockFirst>;

/// The register of a node, with its plain value or its kind. It is an [`LwwRegister`](crate::LwwRegister) in which
/// equal values do not conflict, so two replicas can create the same map concurrently.
#[derive(Clone, Default, Debug)]
pub struct Held {
    pub(in crate::json) inner: Written,
}

impl Held {
    fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// Returns whether the register has conflicting values.
    ///
    /// A client replica can write many equal values, and a merge calls this for each. To avoid quadratic cost, a large
    /// register compares only the value of `dot`.
    fn is_contested(&self, dot: LocalDot) -> bool {
        let first = self.inner.first().map(|first| &first.value);
        let differs = |other: &Stamped<Atom>| Some(&other.value) != first;
        if self.inner.len() > 64 {
            self.inner.get(dot).is_some_and(differs)
        } else {
            self.inner.iter().any(differs)
        }
    }
}

view_through!([] Held, HeldEditor<>, Written; {
    fn contest(&self, dot: LocalDot, slot: ()) -> Option<LocalDot> {
        if self.is_contested(dot) { self.inner.contest(dot, slot) } else { None }
    }

    take_back_through!(Written);
});

/// Changes a [`Held`] value.
#[derive(Clone, Copy, Debug)]
pub struct HeldEditor<'a> {
    pub(in crate::json) inner: PlaceEditor<'a, Stamped<Atom>, StockFirst>,
}

// Only this instantiation is `Copy`. For user-defined entries, `Copy` would change how closures capture the editor.
impl Copy for PlaceEditor<'_, Stamped<Atom>, StockFirst> {}

impl Clone for PlaceEditor<'_, Stamped<Atom>, StockFirst> {
    fn clone(&self) -> Self {
        *self
    }
}

impl HeldEditor<'_> {
    pub(in crate::json) fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

#[cfg(feature = "codec")]
impl Wire for Held {
    fn shape() -> crate::codec::Shape {
        crate::codec::Shape::named("JsonValue")
    }

    fn encode_entry(entry: &Stamped<Atom>, out: &mut Writer) -> Result<(), EncodeError> {
        Written::encode_entry(entry, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Stamped<Atom>, DecodeError> {
        Written::decode_entry(input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        Written::trace(input, trace)
    }
}
