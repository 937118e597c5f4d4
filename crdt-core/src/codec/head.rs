//! The part of the envelope before the entries: the version, the ids and the dots.

use super::{DecodeError, Limits, Reader, Writer};
use crate::clock::{CausalContext, Intervals};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;

/// The first byte of version 1: entries are written in full.
pub(super) const PLAIN: u8 = 1;
/// The first byte of version 2: entries omit the beginning that they share with the previous one.
pub(super) const FOLDED: u8 = 2;
/// The first byte of version 3: like version 2, with the entries of each key in a row.
pub(super) const GROUPED: u8 = 3;
/// The first byte of version 4: like version 3, without the characters of texts, which come first.
pub(super) const TEXTS: u8 = 4;

/// Reads the part before the entries. Returns the version and the number of entries.
#[inline]
pub(super) fn decode_head(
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

pub(super) fn begin(version: u8, entries: usize) -> Writer {
    // A guess that avoids reallocations: one or two ids with their runs, and short entries.
    let mut out = Writer::with_capacity(64 + 16 * entries);
    out.raw(&[version]);
    out
}

/// A replica with its live and its removed dots.
type Dots<'a> = (ReplicaId, Option<&'a Intervals>, Option<&'a Intervals>);

pub(super) fn encode_dots(replicas: &[Dots<'_>], out: &mut Writer) {
    out.number(replicas.len() as u64);
    for (id, ..) in replicas {
        out.raw(id.as_bytes());
    }
    for (_, live, dead) in replicas {
        encode_runs(*live, out);
        encode_runs(*dead, out);
    }
}

/// Returns the replicas of two sets of dots, ascending, with their sequence numbers in each set.
fn by_replica<'a>(one: &'a CausalContext, other: &'a CausalContext) -> impl Iterator<Item = Dots<'a>> {
    let mut one = one.iter().peekable();
    let mut other = other.iter().peekable();
    core::iter::from_fn(move || {
        let next = one.peek().into_iter().chain(other.peek()).map(|(id, _)| *id).min()?;
        let of_next = |(id, _): &(ReplicaId, &Intervals)| *id == next;
        let one = one.next_if(of_next);
        let other = other.next_if(of_next);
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
    let ids = decode_ids(input, limits)?;
    *live = Few::with_capacity(ids.len());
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

pub(super) fn decode_ids<'a>(input: &mut Reader<'a>, limits: &Limits) -> Result<&'a [[u8; 16]], DecodeError> {
    let count = input.count()?;
    if count > limits.max_replicas {
        return Err(DecodeError::TooLarge { limit: "max_replicas" });
    }
    let (ids, _) = input.raw(count.checked_mul(16).ok_or(DecodeError::Truncated)?)?.as_chunks::<16>();
    if ids.is_sorted_by(|one, next| one < next) {
        Ok(ids)
    } else {
        Err(DecodeError::Malformed { rule: "replica ids ascend" })
    }
}

pub(super) fn encode_runs(runs: Option<&Intervals>, out: &mut Writer) {
    let Some(runs) = runs else { return out.number(0u8) };
    out.number(runs.runs() as u64);
    let mut least = 1;
    for (first, last) in runs.iter() {
        out.number(first - least);
        out.number(last - first);
        least = last.saturating_add(2);
    }
}

pub(super) fn decode_runs(input: &mut Reader<'_>, runs: &mut Intervals) -> Result<(), DecodeError> {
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
