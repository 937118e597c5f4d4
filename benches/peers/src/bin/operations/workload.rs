//! The types, their sizes, and the keys and values that all contenders get.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A key or a set element. `crdts` looks it up only by `&String`. Counters and registers ignore it.
pub type Key = String;

/// A replicated type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    GCounter,
    PnCounter,
    Register(Form),
    Set,
    Map(Form),
    CounterMap,
}

/// The type of the values in a register or map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Text,
    Record,
    Bytes,
}

impl Kind {
    pub const ALL: [Self; 10] = [
        Self::GCounter,
        Self::PnCounter,
        Self::Register(Form::Text),
        Self::Register(Form::Record),
        Self::Register(Form::Bytes),
        Self::Set,
        Self::Map(Form::Text),
        Self::Map(Form::Record),
        Self::Map(Form::Bytes),
        Self::CounterMap,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::GCounter => "GCounter",
            Self::PnCounter => "PnCounter",
            Self::Register(Form::Text) => "LwwRegister of a string",
            Self::Register(Form::Record) => "LwwRegister of a struct",
            Self::Register(Form::Bytes) => "LwwRegister of bytes",
            Self::Set => "OrSet",
            Self::Map(Form::Text) => "LwwMap of strings",
            Self::Map(Form::Record) => "LwwMap of structs",
            Self::Map(Form::Bytes) => "LwwMap of bytes",
            Self::CounterMap => "OrMap of PnCounters",
        }
    }

    /// Returns the numbers of entries. The entries of a single counter are its writers.
    pub fn sizes(self) -> &'static [usize] {
        match self {
            Self::GCounter | Self::PnCounter => &[3, 100, 10_000],
            Self::Register(_) => &[1],
            Self::Set | Self::Map(_) | Self::CounterMap => &[10, 10_000, 1_000_000],
        }
    }

    pub fn has_keys(self) -> bool {
        matches!(self, Self::Set | Self::Map(_) | Self::CounterMap)
    }

    pub fn is_counter(self) -> bool {
        matches!(self, Self::GCounter | Self::PnCounter)
    }

    /// Returns the value of the write with this number.
    pub fn value(self, number: usize) -> Value {
        match self {
            Self::PnCounter | Self::CounterMap if number % 2 == 1 => Value::Count(-1),
            Self::GCounter | Self::PnCounter | Self::CounterMap => Value::Count(3),
            Self::Set => Value::Member(number as i64),
            Self::Register(form) | Self::Map(form) => form.value(number),
        }
    }

    /// Returns the value that a crate without structs has stored as bytes.
    pub fn unpack(self, bytes: &[u8]) -> Value {
        match self {
            Self::Register(Form::Record) | Self::Map(Form::Record) => Value::Record(unpack(bytes)),
            _ => Value::Bytes(bytes.to_vec()),
        }
    }
}

impl Form {
    fn value(self, number: usize) -> Value {
        match self {
            Self::Text => Value::Text(text("content ", number)),
            Self::Record => Value::Record(Profile {
                name: text("name", number),
                city: text("city", !number),
                visits: number as u64,
                is_active: number.is_multiple_of(2),
            }),
            Self::Bytes => {
                let words: [_; 16] = std::array::from_fn(|word| scramble(number * 16 + word).to_le_bytes());
                Value::Bytes(words.as_flattened().to_vec())
            }
        }
    }
}

/// The argument of a write, or the result of a read.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// The amount to add, or the sum.
    Count(i64),
    /// Membership in a set. A crate without sets stores the number in a map, because it may skip a write of an equal value.
    Member(i64),
    Text(String),
    Record(Profile),
    Bytes(Vec<u8>),
}

impl Value {
    /// The result of reading an element of a set.
    pub const PRESENT: Self = Self::Member(0);

    pub fn amount(&self) -> i64 {
        if let Self::Count(amount) = self { *amount } else { unreachable!("counters get only amounts") }
    }
}

/// The struct among the values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    name: String,
    city: String,
    visits: u64,
    is_active: bool,
}

/// A Rust type that a register or map holds.
pub trait Payload:
    Clone + Default + PartialEq + std::fmt::Debug + Serialize + DeserializeOwned + Send + Sync + 'static
{
    fn of(value: Value) -> Self;
    fn to_value(&self) -> Value;
}

macro_rules! payload {
    ($type:ty, $variant:ident) => {
        impl Payload for $type {
            fn of(value: Value) -> Self {
                if let Value::$variant(inner) = value { inner } else { unreachable!("a type has one form") }
            }

            fn to_value(&self) -> Value {
                Value::$variant(self.clone())
            }
        }
    };
}

payload!(String, Text);
payload!(Profile, Record);
payload!(Vec<u8>, Bytes);

/// Returns the key with this number. Keys sort in another order than their numbers.
pub fn key(number: usize) -> Key {
    text("key:", number)
}

/// Returns a replica id that looks random, so that no format has a short form for it.
pub fn id(replica: usize) -> u128 {
    u128::from(scramble(!replica)) << 64 | u128::from(scramble(replica))
}

/// Encodes as MessagePack, for the contenders that have no format of their own.
pub fn pack(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("plain data can be serialised")
}

pub fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> T {
    rmp_serde::from_slice(bytes).expect("the bytes come from `pack`")
}

/// Returns the prefix and 16 digits, without spare capacity that would count as heap.
fn text(prefix: &str, number: usize) -> String {
    format!("{prefix}{:016x}", scramble(number)).as_str().to_owned()
}

/// SplitMix64, which maps different numbers to different results.
fn scramble(number: usize) -> u64 {
    let seed = (number as u64).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (seed ^ seed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}
