//! Counts each `Some` that MessagePack hides: it writes `Some(None)`, `Some(())` and `None` as the same byte.

use core::cell::Cell;
use core::fmt::Display;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

/// Serialises a value. Returns how many `Some` enclose only a nil.
pub(in crate::codec) fn count_hidden_somes<V: Serialize, S: Serializer>(
    value: &V,
    to: S,
) -> Result<usize, S::Error> {
    let hidden = Cell::new(0);
    value.serialize(Probe::new(to, &hidden))?;
    Ok(hidden.get())
}

/// Wraps a value, a serialiser, or the serialiser of a compound.
struct Probe<'a, T> {
    inner: T,
    hidden: &'a Cell<usize>,
    /// The number of `Some` since the last written byte.
    somes: usize,
}

impl<'a, T> Probe<'a, T> {
    fn new(inner: T, hidden: &'a Cell<usize>) -> Self {
        Self { inner, hidden, somes: 0 }
    }

    fn record_nil(&self) {
        self.hidden.set(self.hidden.get() + self.somes);
    }
}

impl<V: Serialize + ?Sized> Serialize for Probe<'_, &V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(Probe { inner: to, hidden: self.hidden, somes: self.somes })
    }
}

macro_rules! forward_scalars {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.inner.$method($($argument),*)
        }
    )*};
}

macro_rules! forward_compounds {
    ($($method:ident($($argument:ident: $type:ty),*) -> $compound:ident;)*) => {$(
        type $compound = Probe<'a, S::$compound>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$compound, S::Error> {
            Ok(Probe::new(self.inner.$method($($argument),*)?, self.hidden))
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Probe<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.record_nil();
        self.inner.serialize_none()
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.record_nil();
        self.inner.serialize_unit()
    }

    fn serialize_some<V: Serialize + ?Sized>(self, value: &V) -> Result<S::Ok, S::Error> {
        self.inner.serialize_some(&Probe { inner: value, hidden: self.hidden, somes: self.somes + 1 })
    }

    fn serialize_newtype_struct<V: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &V,
    ) -> Result<S::Ok, S::Error> {
        // A newtype has no bytes of its own.
        let value = Probe { inner: value, hidden: self.hidden, somes: self.somes };
        self.inner.serialize_newtype_struct(name, &value)
    }

    fn serialize_newtype_variant<V: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &V,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_variant(name, index, variant, &Probe::new(value, self.hidden))
    }

    fn collect_str<V: Display + ?Sized>(self, value: &V) -> Result<S::Ok, S::Error> {
        self.inner.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }

    forward_scalars! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_i128(value: i128);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_u128(value: u128);
        serialize_f32(value: f32);
        serialize_f64(value: f64);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_unit_struct(name: &'static str);
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str);
    }

    forward_compounds! {
        serialize_seq(len: Option<usize>) -> SerializeSeq;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: &'static str, index: u32, variant: &'static str, len: usize)
            -> SerializeTupleVariant;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_struct(name: &'static str, len: usize) -> SerializeStruct;
        serialize_struct_variant(name: &'static str, index: u32, variant: &'static str, len: usize)
            -> SerializeStructVariant;
    }
}

/// Implements the trait of each compound, whose methods take an optional field name and a part.
macro_rules! forward_parts {
    ($($compound:ident: $($method:ident($($field:ident)?)),+;)*) => {$(
        impl<S: $compound> $compound for Probe<'_, S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<V: Serialize + ?Sized>(
                &mut self,
                $($field: &'static str,)?
                part: &V,
            ) -> Result<(), S::Error> {
                self.inner.$method($($field,)? &Probe::new(part, self.hidden))
            })+

            fn end(self) -> Result<S::Ok, S::Error> {
                self.inner.end()
            }
        }
    )*};
}

forward_parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(field);
    SerializeStructVariant: serialize_field(field);
}
