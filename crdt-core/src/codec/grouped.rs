//! Version 3 of the envelope, which stores the entries of each map key contiguously.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::mem;

use super::front::front_encode;
use super::{DecodeError, EncodeError, Group, Wire, Writer};
use crate::clock::Intervals;
use crate::doc::Doc;
use crate::dot::ReplicaId;
use crate::view::LocalDot;

/// One linked list of entries for each map key of a document. Entries are indexed in dot order.
pub(super) struct Groups {
    /// For each entry, the index of the next entry with the same key, or 0 at the end of a list.
    next: Vec<u32>,
}

impl Groups {
    /// Groups the entries of a document. Returns `None` if no two entries have the same key.
    pub(super) fn from_doc<T: Wire>(doc: &Doc<T>) -> Option<Self> {
        u32::try_from(doc.live_len()).ok()?;
        let mut next = Vec::new();
        let mut tails = GroupTails::default();
        let mut entry = 0;
        let Ok(()) = doc.try_for_each_slot::<core::convert::Infallible>(|_, _, slot| {
            if is_text_character::<T>(slot) {
                return Ok(());
            }
            entry += 1;
            let previous = T::group(slot).map_or(0, |group| tails.replace(group, entry));
            if previous > 0 {
                next.resize(doc.live_len(), 0);
                next[previous as usize - 1] = entry - 1;
            }
            Ok(())
        });
        next.truncate(entry as usize);
        (!next.is_empty()).then_some(Self { next })
    }

    /// Returns a grouping in which each of the `entries` entries is alone.
    pub(super) fn singletons(entries: usize) -> Self {
        Self { next: vec![0; entries] }
    }

    /// Writes the entries of a document.
    pub(super) fn encode<T: Wire>(&self, doc: &Doc<T>, out: &mut Writer) -> Result<(), EncodeError> {
        let entries = EncodedEntries::from_doc(doc)?;
        let mut written = vec![false; self.next.len()];
        let mut last = &[][..];
        for first in 0..self.next.len() {
            let mut step = 0;
            let mut index = first;
            while !written[index] {
                written[index] = true;
                out.number(step as u64);
                front_encode(last, entries.get(index), out);
                last = entries.get(index);
                // At the end of a list the step saturates to 0, so the loop stops at the entry just written.
                step = (self.next[index] as usize).saturating_sub(index);
                index += step;
            }
        }
        Ok(())
    }
}

/// Returns whether the entry in `slot` is written elsewhere, because it is a character of a text.
fn is_text_character<T: Wire>(slot: T::Slot) -> bool {
    T::HAS_TEXTS && T::is_character(slot)
}

/// The last entry of each key so far, by field and slot. Slots are dense enough to index a vector.
#[derive(Default)]
struct GroupTails(BTreeMap<u64, Vec<u32>>);

impl GroupTails {
    /// Sets the last entry of a key and returns the previous one. Entries are numbered from 1, and 0 means
    /// none.
    fn replace(&mut self, group: Group, entry: u32) -> u32 {
        let tails = self.0.entry(group.field).or_default();
        let slot = group.slot as usize;
        if slot >= tails.len() {
            tails.resize(slot + 1, 0);
        }
        mem::replace(&mut tails[slot], entry)
    }
}

/// A document's entries, encoded in dot order and buffered for random access. A view's memory layout is close to its
/// insertion order, so traversing the view in any other order would cause a cache miss per entry.
struct EncodedEntries {
    bytes: Writer,
    ends: Vec<usize>,
}

impl EncodedEntries {
    fn from_doc<T: Wire>(doc: &Doc<T>) -> Result<Self, EncodeError> {
        let entries = doc.live_len();
        let mut bytes = Writer::with_capacity(16 * entries);
        let mut ends = Vec::with_capacity(entries + 1);
        ends.push(0);
        doc.try_for_each_slot(|at, dot, slot| {
            if is_text_character::<T>(slot) {
                return Ok(());
            }
            bytes.begin_measured::<T>();
            T::encode_slot(doc, at, dot, slot, &mut bytes)?;
            ends.push(bytes.len());
            Ok(())
        })?;
        Ok(Self { bytes, ends })
    }

    fn get(&self, index: usize) -> &[u8] {
        &self.bytes.bytes()[self.ends[index]..self.ends[index + 1]]
    }
}

/// Maps the steps of version 3 to dots, and checks that no dot is assigned twice.
pub(super) struct StepDecoder {
    /// The index of each run's first dot, and that dot.
    runs: Vec<(usize, LocalDot)>,
    assigned: Vec<bool>,
    /// All dots before this index have been assigned an entry.
    scan_start: usize,
    previous: usize,
}

impl StepDecoder {
    /// Creates a decoder for these dots. A dot identifies its replica by the index in `live`.
    pub(super) fn new(live: &[(ReplicaId, Intervals)]) -> Self {
        let mut runs = Vec::new();
        let mut entries = 0;
        for (replica_index, (_, seqs)) in (0u32..).zip(live) {
            for (first, last) in seqs.iter() {
                runs.push((entries, LocalDot::new(replica_index, first)));
                entries += (last - first) as usize + 1;
            }
        }
        Self { runs, assigned: vec![false; entries], scan_start: 0, previous: 0 }
    }

    /// Returns the index and dot that lie `step` positions after the previous entry. Step 0 selects the first
    /// unassigned dot. Call it at most once per dot.
    pub(super) fn next(&mut self, step: u64) -> Result<(usize, LocalDot), DecodeError> {
        const INVALID_STEP: DecodeError = DecodeError::Malformed { rule: "every dot has one entry" };
        let index = match usize::try_from(step) {
            Ok(0) => {
                self.scan_start +=
                    self.assigned[self.scan_start..].iter().take_while(|taken| **taken).count();
                self.scan_start
            }
            step => step.ok().and_then(|step| self.previous.checked_add(step)).ok_or(INVALID_STEP)?,
        };
        self.previous = index;
        let taken = self.assigned.get_mut(index).ok_or(INVALID_STEP)?;
        if mem::replace(taken, true) { Err(INVALID_STEP) } else { Ok((index, self.dot(index))) }
    }

    fn dot(&self, index: usize) -> LocalDot {
        let (first, dot) = self.runs[self.runs.partition_point(|(first, _)| *first <= index) - 1];
        LocalDot::new(dot.replica(), dot.seq() + (index - first) as u64)
    }
}

#[cfg(test)]
mod tests;
