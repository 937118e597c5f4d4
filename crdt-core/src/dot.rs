//! Replica ids and dots, which name the writers and the entries of a document.
//!
//! A dot is a replica id and a sequence number. Each writer counts its own dots, so writers need no
//! coordination. The merge compares only dots, and therefore relies on two rules:
//!
//! - No two writers have the same id, so a dot never names two entries (I7).
//! - A valid sequence number is in `1..=Dot::MAX_SEQ`. Each way to parse a dot checks this.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use uuid::Uuid;

/// The replica id in the ids of [named](Dot::name) list items. It is not a version 4 UUID, so no random id can equal
/// it.
const NAMED_ITEMS: ReplicaId = ReplicaId::from_bytes(*b"named list items");

/// The id of one writer during one run of a program: 128 bits that are never used twice.
///
/// A replica id belongs to one *incarnation* of a program, not to a machine or a document. A program that loads a state
/// from a disk, a backup or a peer gets data, but not the right to write under the old id. It needs
/// [`ReplicaId::random`] and a new [`Replica`](crate::Replica). So no restore, copy or crash can assign one dot to two
/// writes.
///
/// ```
/// use crdt_core::ReplicaId;
///
/// let id = ReplicaId::from_u128(7);
/// assert_eq!(id.as_u128(), 7);
/// assert_ne!(ReplicaId::random(), ReplicaId::random());
/// ```
#[doc(alias("actor id", "client id"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ReplicaId(
    // The bytes are big-endian, so that the derived order is that of the numbers on every machine.
    #[serde(with = "id_bytes")] [u8; 16],
);

impl ReplicaId {
    /// Creates a version 4 UUID from random numbers of the operating system, or of the browser with the feature
    /// `browser`.
    ///
    /// Each call reads new random numbers from the system. Two processes that come from one `fork` therefore
    /// get different ids. A [`Replica`](crate::Replica) from before the fork exists in both processes. Create
    /// a new one in each.
    ///
    /// # Panics
    /// If the system has no random numbers.
    #[cfg(feature = "std")]
    #[must_use]
    pub fn random() -> Self {
        Self(random_uuid().into_bytes())
    }

    /// Creates the id with this value. The caller must make sure that it is unique.
    #[must_use]
    pub const fn from_u128(value: u128) -> Self {
        Self(value.to_be_bytes())
    }

    /// Returns the id as a number. Numbers and ids have the same order.
    #[must_use]
    pub const fn as_u128(self) -> u128 {
        u128::from_be_bytes(self.0)
    }

    /// Creates the id with these bytes, most significant first.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes of the id, most significant first.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl From<Uuid> for ReplicaId {
    fn from(uuid: Uuid) -> Self {
        Self(uuid.into_bytes())
    }
}

impl From<ReplicaId> for Uuid {
    fn from(id: ReplicaId) -> Self {
        Self::from_bytes(id.0)
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from(*self).fmt(f)
    }
}

/// Reads the UUID that `Display` writes.
impl FromStr for ReplicaId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, uuid::Error> {
        Uuid::parse_str(text).map(Self::from)
    }
}

/// Prints the first eight hexadecimal digits. They are enough to distinguish replicas in a log.
impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.as_u128();
        // Tests use small ids such as 1 and 2. Their first digits are all zero, so print such an id whole.
        if value <= u128::from(u64::MAX) {
            return write!(f, "{value:x}");
        }
        let leading_digits = value >> (u128::BITS - u32::BITS);
        write!(f, "{leading_digits:08x}…")
    }
}

/// An event of a replica. The first event has the number 1.
///
/// A dot names one entry permanently. An entry never changes. Each change is a new dot that supersedes the
/// dots that its writer saw. Dots are ordered by replica id, then by number. Deltas and bytes use this order.
/// (Almeida, Shoker, Baquero: *Delta state replicated data types*, section 7.)
///
/// A dot is also the [id](crate::List::id) of a list item. Its text fits into a URL or a JSON key.
///
/// ```
/// use crdt_core::{Dot, ReplicaId};
///
/// let id = Dot::new(ReplicaId::from_u128(255), 7);
/// assert_eq!(id.to_string(), "00000000-0000-0000-0000-0000000000ff.7");
/// assert_eq!(id.to_string().parse(), Ok(id));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    // The derived order follows the order of these fields, and stored bytes depend on it (I9).
    /// The replica that created the dot.
    pub replica: ReplicaId,
    /// The sequence number. It is never 0 in a valid state.
    pub seq: u64,
}

impl Dot {
    /// The largest sequence number that decoding accepts, 2⁶². No real replica reaches it. A larger one could exhaust
    /// its replica's sequence numbers.
    pub const MAX_SEQ: u64 = 1 << 62;

    /// Creates the dot of `replica` with the sequence number `seq`.
    #[must_use]
    pub const fn new(replica: ReplicaId, seq: u64) -> Self {
        Self { replica, seq }
    }

    /// Returns the id of a *named* list item. Its replica never writes. The caller derives the number from
    /// the content or the index of the item, and keeps it in `1..=MAX_SEQ`.
    ///
    /// Such an item has a move and content, but no insertion. Replicas that concurrently add an item with the same name
    /// get one item. The item is in the list while it has content.
    pub(crate) const fn name(number: u64) -> Self {
        Self::new(NAMED_ITEMS, number)
    }

    /// Returns whether this is the id of a [named](Self::name) list item, and so not the dot of an entry.
    pub(crate) fn is_name(self) -> bool {
        self == Self::name(self.seq)
    }

    /// Creates a dot, and rejects a sequence number outside `1..=MAX_SEQ`.
    fn try_new(replica: ReplicaId, seq: u64) -> Result<Self, ParseDotError> {
        // Sets of dots use 0 for "none". The upper limit leaves room to add to a number without an overflow.
        if !(1..=Self::MAX_SEQ).contains(&seq) {
            return Err(ParseDotError);
        }
        Ok(Self { replica, seq })
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}.{}", self.replica, self.seq)
    }
}

/// Prints the replica id, a full stop and the number.
impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.replica, self.seq)
    }
}

/// Reads the text that `Display` writes.
impl FromStr for Dot {
    type Err = ParseDotError;

    fn from_str(text: &str) -> Result<Self, ParseDotError> {
        let (replica, seq) = text.split_once('.').ok_or(ParseDotError)?;
        let replica = Uuid::try_parse(replica).map_err(|_| ParseDotError)?;
        let seq = seq.parse().map_err(|_| ParseDotError)?;
        Self::try_new(replica.into(), seq)
    }
}

/// Writes a string in human-readable formats, so that a dot can be a JSON key. Binary formats get the replica id and
/// the sequence number.
impl Serialize for Dot {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.collect_str(self) } else { (self.replica, self.seq).serialize(to) }
    }
}

impl<'de> Deserialize<'de> for Dot {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // The input can come from a peer, so both forms check the range of the number.
        let dot = if from.is_human_readable() {
            String::deserialize(from)?.parse()
        } else {
            let (replica, seq) = Deserialize::deserialize(from)?;
            Self::try_new(replica, seq)
        };
        dot.map_err(de::Error::custom)
    }
}

/// The error for a text that is not a valid [`Dot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParseDotError;

impl fmt::Display for ParseDotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid dot: expected a UUID, a full stop and a number from 1 to 2^62")
    }
}

impl core::error::Error for ParseDotError {}

/// Returns a UUID from random numbers of the operating system (I30).
///
/// `Uuid::new_v4` is unsuitable here. Another crate can switch it to a userspace RNG, whose state `fork` copies. Both
/// processes would then generate the same ids.
#[cfg(all(
    feature = "std",
    not(all(target_arch = "wasm32", any(target_os = "unknown", target_os = "none")))
))]
fn random_uuid() -> Uuid {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system has random numbers");
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

/// Returns a UUID from the browser's random numbers. WebAssembly has neither an operating system RNG nor `fork`.
#[cfg(all(feature = "std", target_arch = "wasm32", any(target_os = "unknown", target_os = "none")))]
#[expect(clippy::disallowed_methods, reason = "the one place that draws an id, on request")]
fn random_uuid() -> Uuid {
    Uuid::new_v4()
}

/// Writes 16 bytes in formats that support bytes, so that an id has the smallest size.
mod id_bytes {
    use core::fmt;
    use serde::de::{Error, SeqAccess, Visitor};
    use serde::{Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(id: &[u8; 16], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(id)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<[u8; 16], D::Error> {
        from.deserialize_bytes(IdVisitor)
    }

    struct IdVisitor;

    impl<'de> Visitor<'de> for IdVisitor {
        type Value = [u8; 16];

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("the 16 bytes of a replica id")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
            bytes.try_into().map_err(|_| E::invalid_length(bytes.len(), &self))
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
            // A format without byte strings, such as JSON, has written a list of numbers. A list that is
            // too long is an error of that format, which must find the end of the list after these 16.
            let mut id = [0; 16];
            for (index, byte) in id.iter_mut().enumerate() {
                *byte = items.next_element()?.ok_or_else(|| A::Error::invalid_length(index, &self))?;
            }
            Ok(id)
        }
    }
}
