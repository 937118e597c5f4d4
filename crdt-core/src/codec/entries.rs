//! Decodes the entries that follow the header in versions 1 to 4, into a delta or a document.
//!
//! An unreadable key or value is not an error: its entry is kept as raw bytes. Any other defect rejects the whole
//! input.

use alloc::vec::Vec;

use super::front::front_decode;
use super::grouped::StepDecoder;
use super::header::{GROUPED, PLAIN};
use super::unread::{self, DecodedEntry};
use super::{DecodeError, Reader, Wire};
use crate::clock::{CausalContext, Intervals};
use crate::doc::{Delta, Doc, DocBuilder, RawEntries};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;
use crate::view::{At, LocalDot};

/// Passes every entry after the header to `sink`, in input order. Each comes with its index in dot order, and with its
/// dot, which identifies the replica by its index in `live`. `byte_budget` limits the total expanded length of the
/// entries.
pub(super) fn decode_entries<T: Wire>(
    version: u8,
    input: &mut Reader<'_>,
    live: &[(ReplicaId, Intervals)],
    mut byte_budget: usize,
    sink: &mut impl Sink<T>,
) -> Result<(), DecodeError> {
    let mut order = if version == GROUPED { Some(StepDecoder::new(live)) } else { None };
    // The previous entry, expanded. A front-coded entry copies its prefix from here.
    let mut expanded = Vec::new();
    let mut position = 0;
    for (replica, (_, seqs)) in (0u32..).zip(live) {
        for (first, last) in seqs.iter() {
            for seq in first..=last {
                let mut at = (position, LocalDot::new(replica, seq));
                position += 1;
                if version == PLAIN {
                    decode_plain_entry(input, at, sink)?;
                    continue;
                }
                // In version 3, each entry encodes its dot. The loops then only count, as there is one entry for each
                // dot.
                if let Some(order) = &mut order {
                    at = order.next(input.number()?)?;
                }
                let shared = front_decode(input, &mut expanded, &mut byte_budget)?;
                decode_expanded_entry(input, &expanded, shared, at, sink)?;
            }
        }
    }
    input.finish()
}

/// Passes the next version 1 entry to `sink`, and advances `input` past it.
#[inline]
fn decode_plain_entry<T: Wire>(
    input: &mut Reader<'_>,
    at: (usize, LocalDot),
    sink: &mut impl Sink<T>,
) -> Result<(), DecodeError> {
    let start = input.rest();
    let Err(error) = sink.read(at, input) else { return Ok(()) };
    // The failed read has stopped inside the entry, which has no length. `recover` finds its end, or returns the error if
    // more than a key or value is wrong.
    let (found, len) = unread::recover::<T>(error, input.with_bytes(start), false)?;
    sink.keep(at, found);
    *input = input.with_bytes(start);
    input.raw(len)?;
    Ok(())
}

/// Passes an expanded version 2 or 3 entry to `sink`. Its first `shared` bytes equal those of the previous entry.
#[inline]
fn decode_expanded_entry<T: Wire>(
    input: &Reader<'_>,
    bytes: &[u8],
    shared: usize,
    at: (usize, LocalDot),
    sink: &mut impl Sink<T>,
) -> Result<(), DecodeError> {
    let mut entry = input.for_entry::<T>(bytes, shared);
    match sink.read(at, &mut entry) {
        // Reject trailing bytes, because one delta would otherwise have several encodings.
        Ok(()) => entry.finish(),
        Err(error) => {
            let (found, _) = unread::recover::<T>(error, input.for_entry::<T>(bytes, shared), true)?;
            sink.keep(at, found);
            Ok(())
        }
    }
}

/// The destination of decoded entries. Each entry comes with its position in the order of dots, and with its
/// dot. The dot names the replica by its position in the list of ids.
pub(super) trait Sink<T: Wire> {
    /// Reads the next entry.
    fn read(&mut self, at: (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError>;

    /// Keeps the next entry, which could not be read in full.
    fn keep(&mut self, at: (usize, LocalDot), found: DecodedEntry<T::Entry>);
}

/// The order in which a decoder has passed the entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryOrder {
    ByDot,
    Unordered,
}

/// Collects decoded entries in a delta.
pub(super) struct DeltaSink<'a, T: Wire> {
    /// The live dots from the header. They map replica indices to replica ids.
    live: &'a [(ReplicaId, Intervals)],
    /// The number of entries that the header declares.
    count: usize,
    pub(super) delta: Delta<T>,
    /// `None` as long as all entries were read in full.
    kept: Option<KeptEntries>,
}

#[derive(Default)]
struct KeptEntries {
    /// The entries that this build cannot read.
    unread: RawEntries,
    /// The original bytes of the entries that were read in part.
    originals: RawEntries,
}

impl<'a, T: Wire> DeltaSink<'a, T> {
    pub(super) fn new(live: &'a [(ReplicaId, Intervals)], count: usize, dead: CausalContext) -> Self {
        Self { live, count, delta: Delta::new(Few::default(), dead), kept: None }
    }

    /// Adds an entry with its dot.
    #[inline(never)]
    pub(super) fn push(&mut self, dot: Dot, found: DecodedEntry<T::Entry>) {
        let entry = match found {
            DecodedEntry::Complete(entry) => entry,
            DecodedEntry::Partial(entry, original) => {
                self.kept.get_or_insert_default().originals.push((dot, original));
                entry
            }
            DecodedEntry::Unreadable(kept) => {
                return self.kept.get_or_insert_default().unread.push((dot, kept));
            }
        };
        self.delta.entries.push((dot, entry));
    }

    /// Returns the delta, with all its lists sorted by dot.
    #[inline]
    pub(super) fn finish(mut self, order: EntryOrder) -> Delta<T> {
        if order == EntryOrder::Unordered {
            sort::by_dot(&mut self.delta.entries);
        }
        if let Some(KeptEntries { mut unread, mut originals }) = self.kept {
            sort::by_dot(&mut unread);
            sort::by_dot(&mut originals);
            self.delta.put_kept([unread, originals]);
        }
        self.delta
    }
}

impl<T: Wire> Sink<T> for DeltaSink<'_, T> {
    #[inline]
    fn read(&mut self, (_, dot): (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError> {
        let entry = T::decode_entry(entry)?;
        if self.delta.entries.is_empty() {
            // Allocate only now, because the header may declare entries that do not exist.
            self.delta.entries = Few::with_capacity(self.count);
        }
        self.delta.entries.push_with(|| (Dot::new(self.live[dot.replica() as usize].0, dot.seq()), entry));
        Ok(())
    }

    #[cold]
    fn keep(&mut self, (_, dot): (usize, LocalDot), found: DecodedEntry<T::Entry>) {
        self.push(Dot::new(self.live[dot.replica() as usize].0, dot.seq()), found);
    }
}

/// Puts decoded entries straight into the view of a new document, without a delta in between.
pub(super) struct DocSink<'a, T: Wire> {
    filling: DocBuilder<'a, T>,
    /// The slot of the previous entry, if it was readable.
    previous_slot: Option<T::Slot>,
}

impl<'a, T: Wire> DocSink<'a, T> {
    pub(super) fn new(filling: DocBuilder<'a, T>) -> Self {
        Self { filling, previous_slot: None }
    }

    /// Returns the document after all entries were added.
    pub(super) fn finish(self) -> Doc<T> {
        self.filling.finish()
    }
}

impl<T: Wire> Sink<T> for DocSink<'_, T> {
    #[inline]
    fn read(&mut self, at: (usize, LocalDot), entry: &mut Reader<'_>) -> Result<(), DecodeError> {
        let previous = self.previous_slot;
        let decode =
            |root: &mut T, at: &mut At<'_>, dot: LocalDot| root.decode_slot(at, dot, previous, entry);
        self.previous_slot = Some(self.filling.insert_entry(at, decode)?);
        Ok(())
    }

    #[cold]
    fn keep(&mut self, at: (usize, LocalDot), found: DecodedEntry<T::Entry>) {
        self.previous_slot = None;
        match found {
            DecodedEntry::Complete(entry) => self.filling.add(at, entry, None),
            DecodedEntry::Partial(entry, original) => self.filling.add(at, entry, Some(original)),
            DecodedEntry::Unreadable(kept) => self.filling.insert_unreadable(at, kept),
        }
    }
}
