//! Encodes and decodes deltas and documents.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::front::{Folder, unfold};
use super::grouped::{Groups, Order};
use super::shape::named;
use super::{DecodeError, EncodeError, Limits, Reader, Wire, Writer, unread};
use crate::clock::{CausalContext, Intervals};
use crate::doc::{Delta, Doc, Filling, Mixed, UnreadEntries};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;
use crate::view::{At, Kept, LocalDot};

/// The first byte of version 1: entries are written in full.
pub(super) const PLAIN: u8 = 1;
/// The first byte of version 2: entries omit the beginning that they share with the previous one.
const COMPACT: u8 = 2;
/// The first byte of version 3: like version 2, with the entries of each key in a row.
pub(super) const GROUPED: u8 = 3;
/// The first byte of version 4: like version 3, without the characters of texts, which come first.
pub(super) const TEXTS: u8 = 4;

impl<T: Wire> Delta<T> {
    /// Encodes the delta. Equal deltas have equal bytes. The [module](crate::codec) describes the format.
    ///
    /// # Errors
    /// If a user's key or value cannot be serialised.
    ///
    /// ```
    /// use crdt_core::{Delta, Doc, OrSet, Replica, ReplicaId, codec::Limits};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(7));
    /// let mut set = Doc::<OrSet<String>>::default();
    /// let delta = set.update(&mut me, |set| set.insert("user:000123".to_owned()));
    /// let bytes = delta.encode()?;
    /// assert_eq!(bytes.len(), 34);
    /// let back = Delta::<OrSet<String>>::decode(&bytes, &Limits::default())?;
    /// assert_eq!(back, delta);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        if T::SHARES_PATHS && self.entries().len() + self.unread().len() > 1 {
            return self.encode_compact();
        }
        let mut out = self.encode_head(PLAIN);
        if !self.unread().is_empty() {
            self.try_for_each(|entry| entry.write(&mut out))?;
            return Ok(out.into_bytes());
        }
        for (_, entry) in self.entries() {
            T::encode_entry(entry, &mut out)?;
        }
        Ok(out.into_bytes())
    }

    /// Encodes the delta in fewer bytes if its entries begin alike. Equal deltas have equal bytes.
    ///
    /// Each entry is compared with the previous one in the order of dots. So this pays off for many entries
    /// with similar keys, such as a whole document. A single entry takes two bytes more than with
    /// [`encode`](Delta::encode). The cost is one comparison per entry.
    ///
    /// # Errors
    /// If a user's key or value cannot be serialised.
    ///
    /// ```
    /// use crdt_core::{Delta, Doc, OrSet, Replica, ReplicaId, codec::Limits};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(7));
    /// let mut set = Doc::<OrSet<String>>::default();
    /// let delta = set.update(&mut me, |set| (100..200).for_each(|n| set.insert(format!("user:{n}"))));
    /// assert_eq!(delta.encode()?.len(), 922);
    /// let bytes = delta.encode_compact()?;
    /// assert_eq!(bytes.len(), 240);
    /// assert_eq!(Delta::<OrSet<String>>::decode(&bytes, &Limits::default())?, delta);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn encode_compact(&self) -> Result<Vec<u8>, EncodeError> {
        let mut out = self.encode_head(COMPACT);
        let mut folder = Folder::default();
        self.try_for_each(|entry| folder.entry::<T>(&mut out, |out| entry.write(out)))?;
        Ok(out.into_bytes())
    }

    /// Calls `each` for every entry, readable or not, in the order of dots, until a call fails.
    fn try_for_each(
        &self,
        mut each: impl FnMut(Either<'_, T>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut unread = self.unread().iter().peekable();
        for (dot, entry) in self.entries() {
            while let Some((_, kept)) = unread.next_if(|(other, _)| other < dot) {
                each(Either::Kept(kept))?;
            }
            each(Either::Read(entry))?;
        }
        unread.try_for_each(|(_, kept)| each(Either::Kept(kept)))
    }

    /// Writes the part before the entries, and reserves memory for the entries.
    fn encode_head(&self, version: u8) -> Writer {
        // Most updates have one entry and remove at most some of their writer's own.
        if let ([(dot, _)], []) = (self.entries(), self.unread()) {
            let (live, dead) = (Intervals::from_run(dot.seq, dot.seq), self.dead.get(dot.replica));
            if self.dead.replicas() == usize::from(dead.is_some()) {
                let mut out = begin(version, 1);
                encode_dots(&[(dot.replica, Some(&live), dead)], &mut out);
                return out;
            }
        }
        encode_head(version, &self.live(), &self.dead, self.entries.len())
    }

    /// Decodes a delta.
    ///
    /// # Errors
    /// If the bytes are not a delta of this type, or exceed the limits. The length of the input bounds time
    /// and memory. A key or value that this build cannot read is not an error: see
    /// [`unreadable`](Delta::unreadable).
    pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let (mut input, mut live, mut dead) =
            (Reader::new(bytes, limits), Few::default(), CausalContext::default());
        let (version, count) = match decode_head(&mut input, limits, &mut live, &mut dead) {
            Ok(head) => head,
            Err(error) => return Self::decode(named(error, bytes, T::shape, limits)?, limits),
        };
        if version == TEXTS {
            return Doc::<T>::decode_texts(input, limits, (&live, count), &dead).map(|doc| doc.to_delta());
        }
        let (mut entries, mut unread) = (Few::default(), Vec::new());
        let mut into = IntoDelta::<T> { live: &live, count, entries: &mut entries, unread: &mut unread };
        decode_entries(version, &mut input, &live, limits.max_bytes, &mut into)?;
        if version == GROUPED {
            sort::by_key(&mut entries, |(dot, _)| *dot);
            sort::by_key(&mut unread, |(dot, _)| *dot);
        }
        if unread.is_empty() {
            Ok(Self::new(entries, dead))
        } else {
            Ok(Self::new(entries, dead).with_unread(unread))
        }
    }
}

/// An entry that is readable or not.
enum Either<'a, T: Wire> {
    Read(&'a T::Entry),
    Kept(&'a Kept),
}

impl<T: Wire> Either<'_, T> {
    fn write(self, out: &mut Writer) -> Result<(), EncodeError> {
        match self {
            Self::Read(entry) => T::encode_entry(entry, out),
            Self::Kept(kept) => unread::write::<T>(kept, out),
        }
    }
}

/// The destination of decoded entries. Each entry comes with its position in the order of dots, and with its
/// dot. The dot names the replica by its position in the list of ids.
pub(super) trait Sink<T> {
    /// Reads the next entry.
    fn read(&mut self, at: (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError>;

    /// Keeps the next entry, which could not be read.
    fn keep(&mut self, at: (usize, LocalDot), kept: Kept);
}

struct IntoDelta<'a, T: Wire> {
    live: &'a [(ReplicaId, Intervals)],
    count: usize,
    entries: &'a mut Few<(Dot, T::Entry), Box<Mixed<T>>>,
    unread: &'a mut UnreadEntries,
}

impl<T: Wire> Sink<T> for IntoDelta<'_, T> {
    #[inline]
    fn read(&mut self, (_, dot): (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError> {
        let entry = T::decode_entry(entry)?;
        if self.entries.is_empty() {
            // Allocate only now, because the head may claim entries that do not exist.
            *self.entries = Few::with_capacity(self.count);
        }
        self.entries.push_with(|| (Dot::new(self.live[dot.replica() as usize].0, dot.seq()), entry));
        Ok(())
    }

    #[cold]
    fn keep(&mut self, (_, dot): (usize, LocalDot), kept: Kept) {
        self.unread.push((Dot::new(self.live[dot.replica() as usize].0, dot.seq()), kept));
    }
}

pub(super) struct IntoDoc<'a, T: Wire> {
    filling: Filling<'a, T>,
    /// The slot of the previous entry, if it was readable.
    before: Option<T::Slot>,
}

impl<'a, T: Wire> IntoDoc<'a, T> {
    pub(super) fn new(filling: Filling<'a, T>) -> Self {
        Self { filling, before: None }
    }

    /// Returns the document after all entries were added.
    pub(super) fn finish(self) -> Doc<T> {
        self.filling.finish()
    }
}

impl<T: Wire> Sink<T> for IntoDoc<'_, T> {
    #[inline]
    fn read(&mut self, at: (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError> {
        let before = self.before;
        let decode = |root: &mut T, at: &mut At<'_>, dot: LocalDot| root.decode_slot(at, dot, before, entry);
        self.before = Some(self.filling.insert_entry(at, decode)?);
        Ok(())
    }

    #[cold]
    fn keep(&mut self, at: (usize, LocalDot), kept: Kept) {
        self.before = None;
        self.filling.keep(at, kept);
    }
}

impl<T: Wire> Doc<T> {
    /// Encodes the whole document as a delta. Equal documents have equal bytes.
    ///
    /// If the document has text, it is written in version 4 of the [format](crate::codec), with little more than
    /// a byte for each character. If a map has several entries under one key, it is written in version 3. These
    /// entries are then in a row, and the key is written once. Otherwise the bytes are those of
    /// [`Delta::encode`]. This also applies to documents with entries that this build [cannot
    /// read](Doc::unreadable).
    ///
    /// Programs of the first release cannot read version 4. They can read
    /// [`to_delta`](Doc::to_delta)`().encode()`.
    ///
    /// The bytes do not name the type. For a file, prefer [`encode_named`](Doc::encode_named).
    ///
    /// # Errors
    /// If a user's key or value cannot be serialised.
    #[doc(alias = "to_bytes")]
    pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        if self.unreadable_len() > 0 {
            return self.to_delta().encode();
        }
        if T::HAS_TEXTS
            && let Some(bytes) = self.encode_texts()?
        {
            return Ok(bytes);
        }
        if let Some(groups) = Groups::of(self) {
            return self.encode_grouped(&groups);
        }
        if T::SHARES_PATHS && self.live_len() > 1 {
            return self.encode_compact();
        }
        let mut out = self.encode_head(PLAIN);
        self.try_for_each_slot(|at, dot, slot| T::encode_slot(self, at, dot, slot, &mut out))?;
        Ok(out.into_bytes())
    }

    /// Encodes the whole document in fewer bytes. If a map has several entries under one key, the bytes are
    /// those of [`encode`](Doc::encode). Otherwise they are those of [`Delta::encode_compact`].
    ///
    /// # Errors
    /// If a user's key or value cannot be serialised.
    pub fn encode_compact(&self) -> Result<Vec<u8>, EncodeError> {
        if self.unreadable_len() > 0 {
            return self.to_delta().encode_compact();
        }
        if T::HAS_TEXTS
            && let Some(bytes) = self.encode_texts()?
        {
            return Ok(bytes);
        }
        if let Some(groups) = Groups::of(self) {
            return self.encode_grouped(&groups);
        }
        let mut out = self.encode_head(COMPACT);
        let mut folder = Folder::default();
        self.try_for_each_slot(|at, dot, slot| {
            folder.entry::<T>(&mut out, |out| T::encode_slot(self, at, dot, slot, out))
        })?;
        Ok(out.into_bytes())
    }

    fn encode_grouped(&self, groups: &Groups) -> Result<Vec<u8>, EncodeError> {
        let mut out = self.encode_head(GROUPED);
        groups.encode(self, &mut out)?;
        Ok(out.into_bytes())
    }

    /// Writes the part before the entries, and reserves memory for the entries.
    fn encode_head(&self, version: u8) -> Writer {
        let (live, dead) = self.dots();
        encode_head(version, &live, &dead, self.live_len())
    }

    /// Decodes a document. It gets the public fingerprint key.
    ///
    /// A state contains no writer. To continue writing, create a new [`Replica`](crate::Replica).
    ///
    /// ```
    /// use crdt_core::{Doc, OrSet, Replica, codec::Limits};
    ///
    /// let path = std::env::temp_dir().join(format!("cart-{}.crdt", std::process::id()));
    /// let (mut me, mut cart) = (Replica::random(), Doc::<OrSet<String>>::default());
    /// let _ = cart.update(&mut me, |cart| cart.insert("apple".to_owned()));
    /// std::fs::write(&path, cart.encode_named()?)?;
    ///
    /// // The next start of the program. Use `Limits::default()` for files from other people.
    /// let cart = Doc::<OrSet<String>>::decode(&std::fs::read(&path)?, &Limits::TRUSTED)?;
    /// assert!(cart.contains("apple"));
    /// # std::fs::remove_file(path)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Delta::decode`]. If entries do not match the type, the error is [`DecodeError::OtherType`]. The
    /// document then has another type, or an older version of the struct. Only the bytes of
    /// [`encode_named`](Doc::encode_named) always show this.
    #[doc(alias("load", "from_bytes"))]
    pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let (mut input, mut live, mut dead) =
            (Reader::new(bytes, limits), Few::default(), CausalContext::default());
        let (version, count) = match decode_head(&mut input, limits, &mut live, &mut dead) {
            Ok(head) => head,
            Err(error) => return Self::decode(named(error, bytes, T::shape, limits)?, limits),
        };
        if version == TEXTS {
            return Self::decode_texts(input, limits, (&live, count), &dead)
                .map_err(DecodeError::of_document);
        }
        let mut into = IntoDoc::new(Filling::<T>::new(&live, count));
        let read = decode_entries(version, &mut input, &live, limits.max_bytes, &mut into);
        read.map_err(DecodeError::of_document)?;
        let mut doc = into.finish();
        doc.join_dead(&dead);
        if doc.unreadable_len() > 0 {
            unread::check_type(&doc)?
        }
        Ok(doc)
    }
}

/// Passes every entry after the head to `into`, in the order of the bytes. Each comes with its position in
/// the order of dots, and with its dot. The dot names the replica by its position in `live`. The full length
/// of the entries is subtracted from `room`.
pub(super) fn decode_entries<T: Wire>(
    version: u8,
    input: &mut Reader<'_>,
    live: &[(ReplicaId, Intervals)],
    mut room: usize,
    into: &mut impl Sink<T>,
) -> Result<(), DecodeError> {
    let (mut order, mut bytes) = ((version == GROUPED).then(|| Order::new(live)), Vec::new());
    let mut number = 0;
    for (place, (_, seqs)) in (0u32..).zip(live) {
        for (first, last) in seqs.iter() {
            for seq in first..=last {
                let next = (number, LocalDot::new(place, seq));
                number += 1;
                if version == PLAIN {
                    let start = input.rest();
                    if let Err(error) = into.read(next, input) {
                        let (kept, len) = unread::keep::<T>(error, input.at(start), false)?;
                        into.keep(next, kept);
                        *input = input.at(start);
                        input.raw(len)?;
                    }
                    continue;
                }
                // In another order, there are still as many entries as dots.
                let next = order.as_mut().map_or(Ok(next), |order| order.next(input.number()?))?;
                let shared = unfold(input, &mut bytes, &mut room)?;
                let mut entry = input.of_entry::<T>(&bytes, shared);
                match into.read(next, &mut entry) {
                    Ok(()) => entry.finish()?,
                    Err(error) => {
                        let entry = input.of_entry::<T>(&bytes, shared);
                        into.keep(next, unread::keep::<T>(error, entry, true)?.0);
                    }
                }
            }
        }
    }
    input.finish()
}

/// Reads the part before the entries. Returns the version and the number of entries.
#[inline]
fn decode_head(
    input: &mut Reader<'_>,
    limits: &Limits,
    live: &mut Few<(ReplicaId, Intervals)>,
    dead: &mut CausalContext,
) -> Result<(u8, usize), DecodeError> {
    if input.len() > limits.max_bytes {
        return Err(DecodeError::TooLarge { limit: "max_bytes" });
    }
    let [version] = input.array()?;
    if !(PLAIN..=TEXTS).contains(&version) {
        return Err(DecodeError::Version { found: version });
    }
    decode_dots(input, limits, live, dead)?;
    let entries = count(live, limits)?;
    // The minimum size of an entry: the shared length, and in version 3 also the step.
    let least = if version >= GROUPED { 2 } else { 1 };
    if entries > input.len() / least { Err(DecodeError::Truncated) } else { Ok((version, entries)) }
}

/// Returns the number of entries, or an error if it exceeds the limits.
pub(super) fn count(live: &[(ReplicaId, Intervals)], limits: &Limits) -> Result<usize, DecodeError> {
    let count = live.iter().fold(0u64, |sum, (_, seqs)| sum.saturating_add(seqs.len()));
    let count = usize::try_from(count).map_err(|_| DecodeError::Truncated)?;
    if count > limits.max_entries { Err(DecodeError::TooLarge { limit: "max_entries" }) } else { Ok(count) }
}

/// Writes the part before the entries, and reserves memory for this many entries.
///
/// Nodes omit the usual first bytes of version 1 in their frames: see `crdt-sync/src/proto/frame/packed.rs`.
pub(super) fn encode_head(version: u8, live: &CausalContext, dead: &CausalContext, entries: usize) -> Writer {
    let mut out = begin(version, entries);
    encode_dots(&by_replica(live, dead).collect::<Few<_>>(), &mut out);
    out
}

fn begin(version: u8, entries: usize) -> Writer {
    // A guess that avoids reallocations: one or two ids with their runs, and short entries.
    let mut out = Writer::with_capacity(64 + 16 * entries);
    out.raw(&[version]);
    out
}

/// A replica with its live and its removed dots.
type Dots<'a> = (ReplicaId, Option<&'a Intervals>, Option<&'a Intervals>);

fn encode_dots(replicas: &[Dots<'_>], out: &mut Writer) {
    out.number(replicas.len() as u64);
    replicas.iter().for_each(|(id, ..)| out.raw(id.as_bytes()));
    for (_, live, dead) in replicas {
        encode_runs(*live, out);
        encode_runs(*dead, out);
    }
}

/// Returns the replicas of two sets of dots, ascending, with their sequence numbers in each set.
fn by_replica<'a>(one: &'a CausalContext, other: &'a CausalContext) -> impl Iterator<Item = Dots<'a>> {
    let (mut one, mut other) = (one.iter().peekable(), other.iter().peekable());
    core::iter::from_fn(move || {
        let next = one.peek().into_iter().chain(other.peek()).map(|(id, _)| *id).min()?;
        let of_next = |(id, _): &(ReplicaId, &Intervals)| *id == next;
        let (one, other) = (one.next_if(of_next), other.next_if(of_next));
        Some((next, one.map(|(_, seqs)| seqs), other.map(|(_, seqs)| seqs)))
    })
}

/// Reads the live dots into `live`, ascending by id, and the removed dots into `dead`. Both must be empty.
pub(super) fn decode_dots(
    input: &mut Reader<'_>,
    limits: &Limits,
    live: &mut Few<(ReplicaId, Intervals)>,
    dead: &mut CausalContext,
) -> Result<(), DecodeError> {
    let count = input.count()?;
    if count > limits.max_replicas {
        return Err(DecodeError::TooLarge { limit: "max_replicas" });
    }
    let (ids, _) = input.raw(count.checked_mul(16).ok_or(DecodeError::Truncated)?)?.as_chunks::<16>();
    if !ids.is_sorted_by(|one, next| one < next) {
        return Err(DecodeError::Malformed { rule: "replica ids ascend" });
    }
    *live = Few::with_capacity(count);
    for id in ids.iter().copied().map(ReplicaId::from_bytes) {
        live.push_with(|| (id, Intervals::default()));
        let (_, alive) = live.last_mut().expect("a replica was just added");
        let mut gone = Intervals::default();
        decode_runs(input, alive)?;
        decode_runs(input, &mut gone)?;
        if alive.is_empty() && gone.is_empty() {
            return Err(DecodeError::Malformed { rule: "every replica id has at least one dot" });
        }
        if !gone.is_empty() {
            if gone.iter().any(|(first, last)| alive.overlapping(first, last).next().is_some()) {
                return Err(DecodeError::Malformed { rule: "a dot is either live or removed" });
            }
            dead.extend([(id, gone)]);
        }
    }
    Ok(())
}

fn encode_runs(runs: Option<&Intervals>, out: &mut Writer) {
    let Some(runs) = runs else { return out.number(0u8) };
    out.number(runs.runs() as u64);
    let mut least = 1;
    for (first, last) in runs.iter() {
        out.number(first - least);
        out.number(last - first);
        least = last.saturating_add(2);
    }
}

fn decode_runs(input: &mut Reader<'_>, runs: &mut Intervals) -> Result<(), DecodeError> {
    const RULE: DecodeError = DecodeError::Malformed { rule: "sequence numbers are at most 2^62" };
    let mut least = 1u64;
    for _ in 0..input.count()? {
        let first = least.checked_add(input.number()?).ok_or(RULE)?;
        let last = first.checked_add(input.number()?).filter(|last| *last <= Dot::MAX_SEQ).ok_or(RULE)?;
        if runs.is_empty() {
            *runs = Intervals::from_run(first, last);
        } else {
            runs.insert_range(first, last);
        }
        least = last + 2;
    }
    Ok(())
}

/// Writes the bytes of [`Delta::encode`].
impl<T: Wire> Serialize for Delta<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.encode().map_err(serde::ser::Error::custom)?)
    }
}

/// Calls [`Delta::decode`] with the default limits.
impl<'de, T: Wire> Deserialize<'de> for Delta<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_bytes(Envelope(Self::decode))
    }
}

/// Writes the bytes of [`Doc::encode`].
impl<T: Wire> Serialize for Doc<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.encode().map_err(serde::ser::Error::custom)?)
    }
}

/// Calls [`Doc::decode`] with the default limits.
impl<'de, T: Wire> Deserialize<'de> for Doc<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_bytes(Envelope(Self::decode))
    }
}

/// Decodes the bytes for serde.
struct Envelope<V>(fn(&[u8], &Limits) -> Result<V, DecodeError>);

impl<'de, V> Visitor<'de> for Envelope<V> {
    type Value = V;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a delta")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<V, E> {
        (self.0)(bytes, &Limits::default()).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<V, A::Error> {
        let limits = Limits::default();
        let mut bytes = Vec::new();
        while let Some(byte) = items.next_element()? {
            if bytes.len() == limits.max_bytes {
                return Err(A::Error::custom(DecodeError::TooLarge { limit: "max_bytes" }));
            }
            bytes.push(byte);
        }
        self.visit_bytes(&bytes)
    }
}
