//! Unique ids without coordination.

use core::fmt;
use core::str::FromStr;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::clock::{Hlc, Stamp};
use crate::dot::ReplicaId;
use crate::replica::Replica;

/// A globally unique id. Ids sort by their creation time.
///
/// An id has 24 bytes: a [`Stamp`], then the [`ReplicaId`] of its generator. It displays as 48 hexadecimal digits with
/// the same order, and parses from them. Serde writes the digits in human-readable formats, and the bytes in binary
/// formats.
///
/// ```
/// use crdt_core::{IdGen, Replica, UniqueId};
///
/// let id = IdGen::new(Replica::random()).id();
/// assert_eq!(id.to_string().parse(), Ok(id));
/// assert!("a1b2".parse::<UniqueId>().is_err());
/// ```
#[doc(alias("uuid", "ulid"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct UniqueId {
    stamp: Stamp,
    by: ReplicaId,
}

impl UniqueId {
    /// Returns the creation time, by the clock of the generator.
    #[must_use]
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Returns the replica id of the generator.
    #[must_use]
    pub const fn replica(&self) -> ReplicaId {
        self.by
    }
}

/// The error for a string that is not a valid [`UniqueId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseIdError;

impl fmt::Display for ParseIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid unique id: it must have 48 hexadecimal digits")
    }
}

impl core::error::Error for ParseIdError {}

impl FromStr for UniqueId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        // Rust's number parsers would accept a sign.
        if text.len() != 48 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(ParseIdError);
        }
        let (stamp, replica) = text.split_at(16);
        let stamp = u64::from_str_radix(stamp, 16).map_err(|_| ParseIdError)?;
        let by = u128::from_str_radix(replica, 16).map_err(|_| ParseIdError)?;
        Ok(Self { stamp: Stamp::from_bits(stamp), by: ReplicaId::from_u128(by) })
    }
}

impl Serialize for UniqueId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            return to.collect_str(self);
        }
        let mut bytes = [0; 24];
        let (stamp, replica) = bytes.split_at_mut(8);
        stamp.copy_from_slice(&self.stamp.to_bits().to_be_bytes());
        replica.copy_from_slice(self.by.as_bytes());
        to.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for UniqueId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            return from.deserialize_str(UniqueIdVisitor);
        }
        from.deserialize_bytes(UniqueIdVisitor)
    }
}

struct UniqueIdVisitor;

impl Visitor<'_> for UniqueIdVisitor {
    type Value = UniqueId;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the 24 bytes of a unique id, or their 48 hexadecimal digits")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<UniqueId, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<UniqueId, E> {
        let halves = bytes.split_first_chunk::<8>();
        let id = halves.and_then(|(stamp, by)| {
            let stamp = u64::from_be_bytes(*stamp);
            let by = by.try_into().ok()?;
            Some(UniqueId { stamp: Stamp::from_bits(stamp), by: ReplicaId::from_bytes(by) })
        });
        id.ok_or_else(|| E::invalid_length(bytes.len(), &self))
    }
}

impl fmt::Display for UniqueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:032x}", self.stamp.to_bits(), self.by.as_u128())
    }
}

/// Creates unique ids without a server, also offline. It replaces the auto-increment of a single primary.
///
/// A generator needs a [`Replica`] of its own. A second user of the same replica id would create the same
/// ids. Ids of one generator ascend. Ids of different generators follow their clocks. The sequence never
/// ends.
///
/// ```
/// use crdt_core::{IdGen, Replica};
///
/// let mut tokyo = IdGen::new(Replica::random());
/// let mut london = IdGen::new(Replica::random());
/// let (first, second) = (tokyo.id(), tokyo.id());
/// assert!(first < second && first.to_string() < second.to_string());
/// assert_ne!(first, london.id());
/// ```
#[derive(Debug)]
pub struct IdGen {
    replica: Replica,
    hlc: Hlc,
}

/// The year 6429. Later times from a broken clock are clamped to this value, so that 2⁶³ ids remain.
const MAX_MILLIS: u64 = 1 << 47;

impl IdGen {
    /// Creates a generator with the id and the clock of `replica`.
    #[must_use]
    pub fn new(replica: Replica) -> Self {
        Self { replica, hlc: Hlc::default() }
    }

    /// Returns the next id.
    pub fn id(&mut self) -> UniqueId {
        let now_millis = self.replica.now_millis();
        UniqueId { stamp: self.hlc.tick(now_millis.min(MAX_MILLIS)), by: self.replica.id() }
    }
}

impl Iterator for IdGen {
    type Item = UniqueId;

    fn next(&mut self) -> Option<UniqueId> {
        Some(self.id())
    }
}
