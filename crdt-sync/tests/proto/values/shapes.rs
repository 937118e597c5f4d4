//! Random values of each shape in serde's data model, and an oracle for their form on other nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use rand::RngExt;
use rand::rngs::ChaCha12Rng;
use serde::{Deserialize, Deserializer, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Shape {
    Unit,
    Scalars(bool, char, i64, u128, String),
    Float(Float),
    UnitStruct(Option<Marker>),
    Address(IpAddr),
    Optional(Option<Box<Shape>>),
    List(Vec<Shape>),
    Map(BTreeMap<i8, Shape>),
    Pair(Box<(Shape, Shape)>),
    Limit(Option<Option<u8>>),
    Signal(Option<Signal>),
    /// It keeps `Some(None)`, because `None` has no field.
    Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        limit: Option<Option<u8>>,
    },
    Contact(Contact),
    Number(Number),
    Login(Login),
    Tagged(Tagged),
    Adjacent(Adjacent),
    Flattened(Flattened),
    Cached {
        #[serde(skip)]
        cache: u8,
        #[serde(skip_deserializing)]
        total: Option<u8>,
    },
    Lowercase(#[serde(deserialize_with = "lowercase")] String),
    Distinct(#[serde(deserialize_with = "distinct")] Vec<u8>),
    NonEmpty(#[serde(deserialize_with = "non_empty")] Option<String>),
    /// Each decoding changes it, so all nodes must keep the original bytes.
    Drifting(#[serde(deserialize_with = "successor")] u32),
}

/// The bits of an `f64`, so that a NaN is equal to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "f64", into = "f64")]
pub(super) struct Float(u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Marker;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Signal(());

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Contact {
    Short { name: String },
    Long { name: String, phone: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Number {
    Float(Float),
    Integer(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Login {
    Email(String),
    Name(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Tagged {
    Local,
    Remote(Origin),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type", content = "content")]
pub(super) enum Adjacent {
    Inner(Box<Shape>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Origin {
    address: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Flattened {
    user: u8,
    #[serde(flatten)]
    origin: Option<Origin>,
}

impl Shape {
    pub(super) fn random(rng: &mut ChaCha12Rng, depth: u8) -> Self {
        if depth == 0 || rng.random_bool(0.6) {
            return Self::random_leaf(rng);
        }
        let kind = rng.random_range(0..5);
        let len = rng.random_range(0..3);
        let mut inner = || Self::random(rng, depth - 1);
        match kind {
            0 => Self::Optional((len > 0).then(|| Box::new(inner()))),
            1 => Self::List((0..len).map(|_| inner()).collect()),
            2 => Self::Map((0..len).map(|key| (key - 1, inner())).collect()),
            3 => Self::Pair(Box::new((inner(), inner()))),
            _ => Self::Adjacent(Adjacent::Inner(Box::new(inner()))),
        }
    }

    fn random_leaf(rng: &mut ChaCha12Rng) -> Self {
        let is_first: bool = rng.random();
        let small = rng.random_range(0..3u8);
        let name = ["", "ann", "Ann"][usize::from(small)].to_owned();
        let float = Float::from([f64::NAN, -0.0, 1e300][usize::from(small)]);
        let limit = [None, Some(None), Some(Some(7))][usize::from(small)];
        let address = IpAddr::from([192, 0, 2, small]);
        match rng.random_range(0..18) {
            0 => Self::Unit,
            1 => Self::Scalars(is_first, rng.random(), rng.random(), rng.random(), name.repeat(100)),
            2 => Self::Float(float),
            3 => Self::UnitStruct(is_first.then_some(Marker)),
            4 => Self::Address(address),
            5 => Self::Limit(limit),
            6 => Self::Signal(is_first.then_some(Signal(()))),
            7 => Self::Patch { limit },
            8 if is_first => Self::Contact(Contact::Short { name }),
            8 => Self::Contact(Contact::Long { name, phone: rng.random() }),
            9 => Self::Number(if is_first { Number::Float(float) } else { Number::Integer(rng.random()) }),
            10 => Self::Login(if is_first { Login::Email(name) } else { Login::Name(name) }),
            11 => Self::Tagged(if is_first { Tagged::Local } else { Tagged::Remote(Origin { address }) }),
            12 => Self::Flattened(Flattened { user: small, origin: is_first.then_some(Origin { address }) }),
            13 => Self::Cached { cache: small, total: is_first.then_some(5) },
            14 => Self::Lowercase(name),
            15 => Self::Distinct(vec![1, small, 2]),
            16 => Self::NonEmpty(Some(name)),
            _ => Self::Drifting(small.into()),
        }
    }

    /// Returns the value that all nodes must show, or `None` if the write must fail. It uses no serde.
    pub(super) fn expected(&self) -> Option<Self> {
        Some(match self {
            Self::Limit(Some(None))
            | Self::Signal(Some(_))
            | Self::Contact(Contact::Long { .. })
            | Self::Number(Number::Integer(_)) => return None,
            Self::Optional(Some(inner)) => Self::Optional(Some(Box::new(inner.expected()?))),
            Self::List(items) => Self::List(items.iter().map(Self::expected).collect::<Option<_>>()?),
            Self::Map(map) => Self::Map(
                map.iter().map(|(key, value)| Some((*key, value.expected()?))).collect::<Option<_>>()?,
            ),
            Self::Pair(pair) => Self::Pair(Box::new((pair.0.expected()?, pair.1.expected()?))),
            Self::Adjacent(Adjacent::Inner(inner)) => {
                Self::Adjacent(Adjacent::Inner(Box::new(inner.expected()?)))
            }
            Self::Login(Login::Name(name)) => Self::Login(Login::Email(name.clone())),
            Self::Cached { .. } => Self::Cached { cache: 0, total: None },
            Self::Lowercase(name) => Self::Lowercase(name.to_lowercase()),
            Self::Distinct(items) if items[1] != 0 => Self::Distinct(vec![1, 2]),
            Self::NonEmpty(Some(name)) if name.is_empty() => Self::NonEmpty(None),
            Self::Drifting(number) => Self::Drifting(number + 1),
            other => other.clone(),
        })
    }
}

impl From<f64> for Float {
    fn from(number: f64) -> Self {
        Self(number.to_bits())
    }
}

impl From<Float> for f64 {
    fn from(float: Float) -> Self {
        Self::from_bits(float.0)
    }
}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
    Option::deserialize(from).map(Some)
}

fn lowercase<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from)?.to_lowercase())
}

fn distinct<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let mut items = Vec::deserialize(from)?;
    items.dedup();
    Ok(items)
}

fn non_empty<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(from)?.filter(|text| !text.is_empty()))
}

fn successor<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    Ok(u32::deserialize(from)? + 1)
}
