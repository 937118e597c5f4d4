//! Decodes version 4.
//!
//! The type of this build may have no text at an encoded path, for example in a field of a newer schema.
//! Dropping that text would turn its dots into removals. So its characters are re-encoded as entries of
//! version 1, whose decoder preserves unknown fields and unreadable keys.

use alloc::vec::Vec;
use core::{fmt, mem};

use serde::de::DeserializeOwned;

use super::FIELD;
use crate::clock::{CausalContext, Intervals};
use crate::codec::entries::{DeltaSink, DocSink, EntryOrder, decode_entries};
use crate::codec::header::{GROUPED, PLAIN, encode_header};
use crate::codec::path::encode_path;
use crate::codec::pieces::{self, DecodedText, ReplicaTable};
use crate::codec::v6::copy_budget;
use crate::codec::{DecodeError, Limits, Reader, Wire, Writer, unread};
use crate::doc::{Delta, Doc, DocBuilder};
use crate::dot::{Dot, ReplicaId};
use crate::sequence::Sequence;
use crate::sort;
use crate::view::runs::byte_offset;

/// A decoded text, and the remaining steps of its path: see [`Wire::put_text`].
pub struct NewText<'a, 'b> {
    steps: usize,
    path: Reader<'a>,
    part: &'b mut DecodedText<'a>,
}

impl fmt::Debug for NewText<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NewText").field(&self.part.text).finish()
    }
}

impl<'a> NewText<'a, '_> {
    /// Returns the tag of the field that contains the text. Returns `None` if it is not in a struct.
    pub fn field(&mut self) -> Option<u32> {
        let step = self.next_step()?;
        if step & 1 == FIELD { u32::try_from(step >> 1).ok() } else { None }
    }

    /// Returns the map key that contains the text. Returns `None` if the next step is not a key, or if this build
    /// cannot read the key.
    pub fn key<K: DeserializeOwned>(&mut self) -> Option<K> {
        self.key_by(Reader::value)
    }

    /// Works like `key`, but decodes the key with `read`.
    pub(in crate::codec) fn key_by<K>(
        &mut self,
        read: impl FnOnce(&mut Reader<'a>) -> Result<K, DecodeError>,
    ) -> Option<K> {
        let step = self.next_step()?;
        if step & 1 == FIELD {
            return None;
        }
        let key = self.path.raw(usize::try_from(step >> 1).ok()?).ok()?;
        let mut key = self.path.with_bytes(key);
        let value = read(&mut key).ok()?;
        key.finish().ok()?;
        Some(value)
    }

    /// Enters one level of a recursive type. Returns whether [`max_depth`](Limits::max_depth) permits it.
    pub fn nest(&mut self) -> bool {
        self.path.enter().is_ok()
    }

    fn next_step(&mut self) -> Option<u64> {
        self.steps = self.steps.checked_sub(1)?;
        self.path.number().ok()
    }

    /// Takes the text if its path ends here. Calls `each` with the branch of each character, and whether its key is
    /// negative.
    pub(crate) fn take(&mut self, mut each: impl FnMut(u32, bool)) -> Option<Sequence> {
        if self.steps > 0 {
            return None;
        }
        for piece in &self.part.pieces {
            for _ in 0..piece.len {
                each(piece.branch, piece.key < 0);
            }
        }
        Some(mem::replace(&mut self.part.sequence, Sequence::EMPTY))
    }
}

/// A run of characters with consecutive dots: the replica's index, and the first and last sequence number.
type Run = (u32, u64, u64);

/// The characters of texts at paths that this build does not know, as one entry each.
#[derive(Default)]
struct UnknownCharacters {
    entries: Vec<(Dot, Vec<u8>)>,
    bytes: usize,
}

impl<T: Wire> Doc<T> {
    /// Reads the texts and the entries of version 4, which follow the header. `live` holds the dots of the entries that
    /// are not characters. `remaining` holds all other dots of the causal context.
    pub(in crate::codec) fn decode_texts(
        mut input: Reader<'_>,
        limits: &Limits,
        (live, entries): (&[(ReplicaId, Intervals)], usize),
        remaining: &CausalContext,
    ) -> Result<Self, DecodeError> {
        let mut filling = DocBuilder::<T>::new(live, entries);
        let unknown = read_texts(&mut input, limits, (live, entries), remaining, &mut |runs, text| {
            filling.insert_text(runs, |root, at, each| root.put_text(at, text, each))
        })?;
        let mut sink = DocSink::new(filling);
        decode_entries(GROUPED, &mut input, live, limits.max_bytes, &mut sink)?;
        let mut doc = sink.finish();
        if let Some(unknown) = unknown {
            doc.merge(Delta::decode(&unknown, &Limits { max_bytes: usize::MAX, ..*limits })?);
        }
        // This must follow the merge. `remaining` includes the dots of the unknown characters, and a merge ignores
        // entries whose dots are already in the causal context.
        doc.mark_seen(remaining.clone());
        doc.check_type().map(|()| doc)
    }
}

impl<T: Wire> Delta<T> {
    /// Works like [`Doc::decode_texts`]. For a type without texts it builds no document, which generates much less
    /// code.
    #[cold]
    pub(in crate::codec) fn decode_texts(
        mut input: Reader<'_>,
        limits: &Limits,
        (live, entries): (&[(ReplicaId, Intervals)], usize),
        remaining: &CausalContext,
    ) -> Result<Self, DecodeError> {
        if T::HAS_TEXTS {
            return Doc::<T>::decode_texts(input, limits, (live, entries), remaining)
                .map(|doc| doc.to_delta());
        }
        let unknown = read_texts(&mut input, limits, (live, entries), remaining, &mut |_, _| false)?;
        let mut sink = DeltaSink::new(live, entries, CausalContext::default());
        decode_entries(GROUPED, &mut input, live, limits.max_bytes, &mut sink)?;
        let mut delta = sink.finish(EntryOrder::Unordered);
        if let Some(unknown) = unknown {
            delta.merge(Self::decode(&unknown, &Limits { max_bytes: usize::MAX, ..*limits })?);
        }
        delta.dead = remaining.difference(&delta.live());
        unread::check_type(delta.unreadable(), delta.entries.is_empty()).map(|()| delta)
    }
}

/// Passes each text to `put`, with its dots. Returns the characters that `put` rejects, as a version 1 delta.
fn read_texts(
    input: &mut Reader<'_>,
    limits: &Limits,
    (live, entries): (&[(ReplicaId, Intervals)], usize),
    remaining: &CausalContext,
    put: &mut dyn FnMut(&[Run], &mut NewText<'_, '_>) -> bool,
) -> Result<Option<Vec<u8>>, DecodeError> {
    let mut writers = ReplicaTable::new(live.iter().map(|(id, _)| *id).collect());
    let mut runs = Vec::new();
    let mut unknown = UnknownCharacters::default();
    // `decode_header` has checked `entries` against the limit, so this cannot underflow.
    let mut entries_left = limits.max_entries - entries;
    let mut previous_path = &[][..];
    // Each unknown character gets a copy of its whole path. Without a budget, a long key above a long text
    // would take memory quadratic in the size of the input.
    let max_bytes = limits.max_copied(copy_budget(input.len())).min(limits.max_bytes as u64);
    let texts = input.count()?;
    if texts == 0 {
        return Err(DecodeError::Malformed { rule: "only documents with text have version 4" });
    }
    for _ in 0..texts {
        let start = input.rest();
        let (steps, path) = skip_path(input)?;
        let path_bytes = &start[..start.len() - input.len()];
        // The strict order also excludes two texts at the same path.
        if path_bytes <= previous_path {
            return Err(DecodeError::Malformed { rule: "texts are in the order of their paths" });
        }
        previous_path = path_bytes;
        let mut part = pieces::decode(input, &mut writers)?;
        entries_left = entries_left
            .checked_sub(part.sequence.order.len())
            .ok_or(DecodeError::TooLarge { limit: "max_entries" })?;
        let first_run = runs.len();
        runs.extend(part.runs());
        let mut text = NewText { steps, path: path.clone(), part: &mut part };
        if !put(&runs[first_run..], &mut text) {
            unknown.add((steps, path), &part, &writers, max_bytes)?;
        }
    }
    check_runs(&mut runs, &writers, remaining)?;
    Ok((!unknown.entries.is_empty()).then(|| unknown.encode()))
}

/// Skips the path of a text. Returns the number of steps and a reader of them.
fn skip_path<'a>(input: &mut Reader<'a>) -> Result<(usize, Reader<'a>), DecodeError> {
    let [steps] = input.array()?;
    let start = input.rest();
    for _ in 0..steps {
        let step = input.number()?;
        if step & 1 != FIELD {
            input.raw(usize::try_from(step >> 1).map_err(|_| DecodeError::Truncated)?)?;
        }
    }
    Ok((steps.into(), input.with_bytes(&start[..start.len() - input.len()])))
}

/// Checks that no two characters share a dot, and that all their dots are in `remaining`, which excludes the dots of
/// ordinary entries. The index of a document holds only one entry per dot.
fn check_runs(
    runs: &mut [Run],
    writers: &ReplicaTable,
    remaining: &CausalContext,
) -> Result<(), DecodeError> {
    sort::ascending(runs);
    let is_seen = |(writer, first, last): &Run| {
        remaining.get(writers.ids[*writer as usize]).is_some_and(|rest| rest.covers(*first, *last))
    };
    let is_after = |one: &Run, next: &Run| one.0 < next.0 || one.2 < next.1;
    if runs.iter().all(is_seen) && runs.is_sorted_by(is_after) {
        return Ok(());
    }
    Err(DecodeError::Malformed { rule: "each character has its own dot" })
}

impl DecodedText<'_> {
    /// Returns the pieces with their characters.
    fn pieces(&self) -> impl Iterator<Item = (&crate::sequence::Piece, &str)> + '_ {
        let mut rest = self.text;
        self.pieces.iter().map(move |piece| {
            let (text, after) = rest.split_at(byte_offset(rest, piece.len.into()));
            rest = after;
            (piece, text)
        })
    }

    fn runs(&self) -> impl Iterator<Item = Run> + '_ {
        self.pieces.iter().map(|piece| {
            let (first, last) = piece.seqs();
            (self.writer(piece.branch), first, last)
        })
    }

    /// Returns the position of the replica that wrote the elements of a branch.
    fn writer(&self, branch: u32) -> u32 {
        let writer = self.sequence.nodes().get(branch).writer;
        writer.expect("the branch of an element has a writer").index
    }
}

impl UnknownCharacters {
    /// Adds the characters of a text, each as an entry of version 1.
    fn add(
        &mut self,
        (steps, mut path): (usize, Reader<'_>),
        part: &DecodedText<'_>,
        writers: &ReplicaTable,
        max_bytes: u64,
    ) -> Result<(), DecodeError> {
        let mut outer = Vec::with_capacity(steps);
        for _ in 0..steps {
            let step = path.number()?;
            let key = if step & 1 == FIELD { &[][..] } else { path.raw((step >> 1) as usize)? };
            outer.push((step, key));
        }
        for (piece, text) in part.pieces() {
            let is_back = piece.key < 0;
            let writer = part.writer(piece.branch);
            let mut path_bytes = Writer::default();
            encode_path(&part.sequence.nodes().path(piece.branch), is_back, &mut path_bytes);
            for (key, character) in (piece.key..).zip(text.chars()) {
                let mut entry = path_bytes.clone();
                entry.raw(character.encode_utf8(&mut [0; 4]).as_bytes());
                // Wrap the character from the inside out, because each field needs the length of its content.
                let entry = outer.iter().rev().fold(entry, |inner, (step, key)| {
                    let mut entry = Writer::with_capacity(inner.len() + key.len() + 8);
                    if step & 1 == FIELD {
                        entry.number(step >> 1);
                        entry.number(inner.len() as u64);
                    }
                    entry.raw(key);
                    entry.raw(inner.bytes());
                    entry
                });
                self.bytes += entry.len();
                if self.bytes as u64 > max_bytes {
                    return Err(DecodeError::TooLarge { limit: "max_bytes" });
                }
                let dot = Dot::new(writers.ids[writer as usize], key.unsigned_abs());
                self.entries.push((dot, entry.into_bytes()));
            }
        }
        Ok(())
    }

    /// Writes the entries in version 1, which keeps unknown fields and unreadable keys.
    fn encode(mut self) -> Vec<u8> {
        sort::by_dot(&mut self.entries);
        let live = self.entries.iter().map(|(dot, _)| *dot).collect();
        let mut bytes = encode_header(PLAIN, &live, &CausalContext::default(), self.entries.len());
        for (_, entry) in &self.entries {
            bytes.raw(entry);
        }
        bytes.into_bytes()
    }
}
