//! Deserializes any serde type from a [`Value`].

use alloc::string::ToString;
use core::{fmt, iter};

use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, Deserialize, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::{Serialize, forward_to_deserialize_any};

use super::ser::RAW_VALUE;
use crate::json::{Error, Value};

impl Value {
    /// Converts the value into any type that serde can read.
    ///
    /// If replicas write different variants of an enum concurrently, their maps merge. This method then reads the first
    /// declared variant, and the next `set_from` removes the others. Serde offers no such choice for the content of
    /// tagged and untagged enums, so [declare](crate::json::Kinds) those as [whole values](crate::json::Kind::Value).
    ///
    /// # Errors
    /// If the value does not fit the type. The error includes the path.
    pub fn to_serde<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        T::deserialize(ValueDeserializer { value: self, step: Step::Root })
    }
}

/// Converts the visible content of a replicated type into a plain type. It is the inverse of
/// [`set_from`](crate::SetFrom::set_from). For a whole document, pass `&*doc`, because a `Doc` serialises as its bytes.
///
/// An `MvRegister` gives the list of its values, and sets need elements with `Ord`. For enums in a `Json`, see
/// [`Value::to_serde`].
///
/// ```
/// use crdt_core::{Crdt, Doc, EwFlag, Replica, Text, json};
///
/// #[derive(Crdt, serde::Serialize)]
/// struct Task {
///     title: Text,
///     done: EwFlag,
/// }
///
/// #[derive(serde::Deserialize)]
/// struct Form {
///     title: String,
///     done: bool,
/// }
///
/// let mut task = Doc::<Task>::default();
/// let _ = task.update(&mut Replica::random(), |task| task.title.push_str("Buy milk"));
/// let form: Form = json::to_serde(&*task)?;
/// assert!(form.title == "Buy milk" && !form.done);
/// # Ok::<(), json::Error>(())
/// ```
///
/// # Errors
/// If [JSON cannot represent](Value::from_serde) a part, or if the content does not fit the type. The error includes
/// the path.
#[doc(alias("hydrate", "deserialize"))]
pub fn to_serde<T: DeserializeOwned>(value: &(impl Serialize + ?Sized)) -> Result<T, Error> {
    Value::from_serde(value)?.to_serde()
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::mismatch(message)
    }
}

/// Reads a key of any type from its text.
pub(in crate::json) fn parse_key<'a, K: Deserialize<'a>>(text: &'a str) -> Result<K, Error> {
    K::deserialize(KeyDeserializer(text))
}

/// A deserializer for one value. It keeps the value's key or index for error paths.
#[derive(Clone, Copy)]
struct ValueDeserializer<'a> {
    value: &'a Value,
    step: Step<'a>,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Root,
    Index(usize),
    Key(&'a str),
}

impl<'a> ValueDeserializer<'a> {
    /// Runs `read`, and prepends this value's step to the path of an error.
    fn read<R>(self, read: impl FnOnce(Self) -> Result<R, Error>) -> Result<R, Error> {
        read(Self { step: Step::Root, ..self }).map_err(|error| match self.step {
            Step::Root => error,
            Step::Index(at) => error.below(at),
            Step::Key(key) => error.below(key),
        })
    }

    fn pairs(self) -> MapDeserializer<'a, impl Iterator<Item = (KeyDeserializer<'a>, Self)>, Error> {
        let pairs = self.value.as_map().into_iter().flatten();
        MapDeserializer::new(
            pairs.map(|(key, value)| (KeyDeserializer(key), Self { value, step: Step::Key(key) })),
        )
    }
}

impl<'a> Deserializer<'a> for ValueDeserializer<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|part| match part.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => match (part.value.as_u64(), part.value.as_i64()) {
                (Some(number), _) => visitor.visit_u64(number),
                (_, Some(number)) => visitor.visit_i64(number),
                _ => visitor.visit_f64(number.as_f64()),
            },
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::List(items) => {
                let items = items
                    .iter()
                    .enumerate()
                    .map(|(at, value)| ValueDeserializer { value, step: Step::Index(at) });
                SeqDeserializer::new(items).deserialize_any(visitor)
            }
            Value::Map(_) => part.pairs().deserialize_any(visitor),
        })
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|part| if part.value.is_null() { visitor.visit_none() } else { visitor.visit_some(part) })
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name == RAW_VALUE {
            let field = (RAW_VALUE, self.value.to_string());
            return self.read(|_| visitor.visit_map(MapDeserializer::new(iter::once(field))));
        }
        self.read(|part| visitor.visit_newtype_struct(part))
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.read(|part| match part.value {
            Value::String(variant) => visitor.visit_enum(BorrowedStrDeserializer::new(variant)),
            Value::Map(map) if map.len() == 1 => visitor.visit_enum(MapAccessDeserializer::new(part.pairs())),
            // Concurrent writes of different variants merge into one map.
            Value::Map(map) if !map.is_empty() && map.keys().all(|key| variants.contains(&key.as_str())) => {
                let first = variants.iter().find_map(|variant| map.get_key_value(*variant));
                let pair = first.map(|(key, value)| {
                    (KeyDeserializer(key), ValueDeserializer { value, step: Step::Key(key) })
                });
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(pair.into_iter())))
            }
            _ => Err(Error::mismatch(
                "expected the name of a variant, or a map with that name as its only key",
            )),
        })
    }

    forward_to_deserialize_any! {
        <W: Visitor<'a>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

impl<'a> IntoDeserializer<'a, Error> for ValueDeserializer<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// A deserializer for a map key. It parses numbers and booleans, because JSON keys are strings.
struct KeyDeserializer<'a>(&'a str);

macro_rules! parsed {
    ($($method:ident => $visit:ident),+) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.0.parse() {
                Ok(value) => visitor.$visit(value),
                Err(_) => self.deserialize_any(visitor),
            }
        }
    )+};
}

impl<'a> Deserializer<'a> for KeyDeserializer<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(self.0)
    }

    parsed!(deserialize_bool => visit_bool, deserialize_f32 => visit_f32, deserialize_f64 => visit_f64);
    parsed!(deserialize_i8 => visit_i64, deserialize_i16 => visit_i64, deserialize_i32 => visit_i64);
    parsed!(deserialize_u8 => visit_u64, deserialize_u16 => visit_u64, deserialize_u32 => visit_u64);
    parsed!(deserialize_i64 => visit_i64, deserialize_i128 => visit_i128);
    parsed!(deserialize_u64 => visit_u64, deserialize_u128 => visit_u128);

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(BorrowedStrDeserializer::new(self.0))
    }

    forward_to_deserialize_any! {
        <W: Visitor<'a>>
        char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl<'a> IntoDeserializer<'a, Error> for KeyDeserializer<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
