//! Notices if a type guesses at its input, or ignores a field.
//!
//! Untagged enums and flattened fields first buffer their input with `deserialize_any`. They then take the first
//! variant that fits, or `None` after an error, and report no loss.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

/// Deserialises like `V`.
pub(in crate::codec) struct Probed<V> {
    pub(in crate::codec) value: V,
    pub(in crate::codec) findings: Findings,
}

/// Describes how a type has read its input.
pub(in crate::codec) struct Findings {
    /// Whether any part of the type has called `deserialize_any`.
    pub(in crate::codec) is_guessed: bool,
    /// The ignored fields in the order of the input, except those in a buffer of `deserialize_any`.
    pub(in crate::codec) ignored: Vec<IgnoredField>,
}

/// A field for which its struct has called `deserialize_ignored_any`.
pub(in crate::codec) struct IgnoredField {
    /// The memory address of its value in the input.
    pub(in crate::codec) address: usize,
    /// The names that the struct reads.
    pub(in crate::codec) known_names: Names,
}

type Names = &'static [&'static str];

/// The state that all probes of one value share.
#[derive(Default)]
struct State {
    is_guessed: Cell<bool>,
    ignored: RefCell<Vec<IgnoredField>>,
    /// The memory address after the latest name of a field.
    name_end: Cell<usize>,
    /// The names of the innermost open struct.
    known_names: Cell<Names>,
}

impl State {
    fn in_struct<R>(&self, names: Names, read: impl FnOnce() -> R) -> R {
        let outer = self.known_names.replace(names);
        let result = read();
        self.known_names.set(outer);
        result
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Probed<V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let state = State::default();
        let value = V::deserialize(Probe(from, &state))?;
        let findings = Findings { is_guessed: state.is_guessed.get(), ignored: state.ignored.into_inner() };
        Ok(Self { value, findings })
    }
}

/// Wraps a deserialiser, a visitor, a seed, or the access to a compound.
struct Probe<'a, T>(T, &'a State);

macro_rules! forward_scalars {
    ($($method:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method(visitor)
        }
    )*};
}

macro_rules! forward_compounds {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method($($argument,)* Probe(visitor, self.1))
        }
    )*};
}

macro_rules! forward_visits {
    ($($method:ident($($argument:ident: $type:ty)?);)*) => {$(
        fn $method<E: Error>(self, $($argument: $type)?) -> Result<V::Value, E> {
            self.0.$method($($argument)?)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Probe<'_, D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.1.is_guessed.set(true);
        self.0.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let field = IgnoredField { address: self.1.name_end.get(), known_names: self.1.known_names.get() };
        self.1.ignored.borrow_mut().push(field);
        self.0.deserialize_ignored_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.1.in_struct(fields, || self.0.deserialize_struct(name, fields, Probe(visitor, self.1)))
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }

    forward_scalars! {
        deserialize_bool, deserialize_char, deserialize_f32, deserialize_f64,
        deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128,
        deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128,
        deserialize_str, deserialize_string, deserialize_bytes, deserialize_byte_buf,
        deserialize_unit
    }

    forward_compounds! {
        deserialize_identifier();
        deserialize_option();
        deserialize_unit_struct(name: &'static str);
        deserialize_newtype_struct(name: &'static str);
        deserialize_seq();
        deserialize_tuple(len: usize);
        deserialize_tuple_struct(name: &'static str, len: usize);
        deserialize_map();
        deserialize_enum(name: &'static str, variants: &'static [&'static str]);
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Probe<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(Probe(from, self.1))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(Probe(from, self.1))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(Probe(items, self.1))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Probe(entries, self.1))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(Probe(variant, self.1))
    }

    fn visit_borrowed_str<E: Error>(self, name: &'de str) -> Result<V::Value, E> {
        self.1.name_end.set(name.as_bytes().as_ptr_range().end.addr());
        self.0.visit_borrowed_str(name)
    }

    // MessagePack describes itself, so the visitor of a compound can get any scalar.
    forward_visits! {
        visit_none();
        visit_unit();
        visit_bool(value: bool);
        visit_i8(value: i8);
        visit_i16(value: i16);
        visit_i32(value: i32);
        visit_i64(value: i64);
        visit_i128(value: i128);
        visit_u8(value: u8);
        visit_u16(value: u16);
        visit_u32(value: u32);
        visit_u64(value: u64);
        visit_u128(value: u128);
        visit_f32(value: f32);
        visit_f64(value: f64);
        visit_char(value: char);
        visit_str(value: &str);
        visit_string(value: String);
        visit_bytes(value: &[u8]);
        visit_borrowed_bytes(value: &'de [u8]);
        visit_byte_buf(value: Vec<u8>);
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Probe<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Probe(from, self.1))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Probe<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(Probe(seed, self.1))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Probe<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(Probe(seed, self.1))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Probe(seed, self.1))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Probe<'a, A> {
    type Error = A::Error;
    type Variant = Probe<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (tag, content) = self.0.variant_seed(seed)?;
        Ok((tag, Probe(content, self.1)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Probe<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Probe(seed, self.1))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, A::Error> {
        self.1.in_struct(fields, || self.0.struct_variant(fields, Probe(visitor, self.1)))
    }

    forward_compounds! {
        tuple_variant(len: usize);
    }
}
