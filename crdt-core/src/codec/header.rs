//! The envelope header, which precedes the entries: the version, the replica ids and the dots.

use super::{DecodeError, Limits, Reader, Writer};
use crate::clock::{CausalContext, Intervals, IntervalsBuilder};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;

/// The first byte of version 1: entries are written in full.
pub(super) const PLAIN: u8 = 1;
/// The first byte of version 2: each entry omits the prefix that it shares with the previous one.
pub(super) const FRONT_CODED: u8 = 2;
/// The first byte of version 3: like version 2, with the entries grouped by key.
pub(super) const GROUPED: u8 = 3;
/// The first byte of version 4: like version 3, without the characters of texts, which come first.
pub(super) const TEXTS: u8 = 4;

/// Reads the header. Returns the version and the number of entries.
#[inline]
pub(super) fn decode_header(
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
    decode_dots(input, limits, version == TEXTS, live, dead)?;
    let entries = count_entries(live, limits)?;
    // The minimum size of an entry: the shared length, and in version 3 also the step.
    let min_entry_len = if version >= GROUPED { 2 } else { 1 };
    if entries > input.len() / min_entry_len { Err(DecodeError::Truncated) } else { Ok((version, entries)) }
}

/// Returns the number of entries, or an error if it exceeds the limits.
pub(super) fn count_entries(live: &[(ReplicaId, Intervals)], limits: &Limits) -> Result<usize, DecodeError> {
    let count = live.iter().fold(0u64, |sum, (_, seqs)| sum.saturating_add(seqs.len()));
    let count = usize::try_from(count).map_err(|_| DecodeError::Truncated)?;
    if count > limits.max_entries { Err(DecodeError::TooLarge { limit: "max_entries" }) } else { Ok(count) }
}

/// Writes the header, and reserves memory for this many entries.
///
/// Nodes omit the usual first bytes of version 1 in their frames: see `crdt-sync/src/proto/frame/packed.rs`.
pub(super) fn encode_header(
    version: u8,
    live: &CausalContext,
    dead: &CausalContext,
    entries: usize,
) -> Writer {
    let mut out = begin_envelope(version, entries);
    encode_dots(&by_replica(live, dead), &mut out);
    out
}

pub(super) fn begin_envelope(version: u8, entries: usize) -> Writer {
    // A guess that avoids reallocations: one or two ids with their runs, and short entries.
    let mut out = Writer::with_capacity(64 + 16 * entries);
    out.raw(&[version]);
    out
}

/// A replica with its live and its removed dots.
type ReplicaDots<'a> = (ReplicaId, Option<&'a Intervals>, Option<&'a Intervals>);

pub(super) fn encode_dots(replicas: &[ReplicaDots<'_>], out: &mut Writer) {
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
fn by_replica<'a>(live: &'a CausalContext, dead: &'a CausalContext) -> Few<ReplicaDots<'a>> {
    let mut all = Few::with_capacity(live.replicas().max(dead.replicas()));
    let mut live = live.iter();
    let mut next = live.next();
    for (id, removed) in dead.iter() {
        let mut alive = None;
        while let Some((writer, seqs)) = next.filter(|(writer, _)| *writer <= id) {
            if writer == id {
                alive = Some(seqs)
            } else {
                all.push((writer, Some(seqs), None))
            }
            next = live.next();
        }
        all.push_with(|| (id, alive, Some(removed)));
    }
    all.extend(next.into_iter().chain(live).map(|(id, seqs)| (id, Some(seqs), None)));
    all
}

/// Reads the live dots into `live`, sorted by id, and the removed dots into `dead`. Both must be empty. If
/// `include_empty`, `live` also lists the replicas without live dots.
pub(super) fn decode_dots(
    input: &mut Reader<'_>,
    limits: &Limits,
    include_empty: bool,
    live: &mut Few<(ReplicaId, Intervals)>,
    dead: &mut CausalContext,
) -> Result<(), DecodeError> {
    let ids = decode_ids(input, limits)?;
    *live = Few::with_capacity(ids.len());
    // Among many writers, most have removed dots. A small delta must not allocate for them.
    if ids.len() > 64 {
        *dead.sets_mut() = Few::with_capacity(ids.len());
    }
    for id in ids.iter().copied().map(ReplicaId::from_bytes) {
        let alive = decode_runs(input)?;
        let removed = decode_runs(input)?;
        if alive.is_empty() && removed.is_empty() {
            return Err(DecodeError::Malformed { rule: "every replica id has at least one dot" });
        }
        let (few, many) = if alive.runs() < removed.runs() { (&alive, &removed) } else { (&removed, &alive) };
        if !few.is_empty() && few.iter().any(|(first, last)| many.overlapping(first, last).next().is_some()) {
            return Err(DecodeError::Malformed { rule: "a dot is either live or removed" });
        }
        if include_empty || !alive.is_empty() {
            live.push_with(|| (id, alive));
        }
        if !removed.is_empty() {
            dead.sets_mut().push_with(|| (id, removed));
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

#[inline]
pub(super) fn encode_runs(runs: Option<&Intervals>, out: &mut Writer) {
    let Some(runs) = runs else { return out.number(0u8) };
    out.number(runs.runs() as u64);
    let mut min_start = 1;
    for (first, last) in runs.iter() {
        out.number(first - min_start);
        out.number(last - first);
        // Runs are maximal, so at least one missing number separates this run from the next.
        min_start = last.saturating_add(2);
    }
}

#[cfg_attr(not(target_family = "wasm"), inline(always))]
pub(super) fn decode_runs(input: &mut Reader<'_>) -> Result<Intervals, DecodeError> {
    match input.count()? {
        0 => Ok(Intervals::default()),
        1 => decode_run(input, 1).map(|(first, last)| Intervals::from_run(first, last)),
        count => decode_many_runs(input, count),
    }
}

fn decode_many_runs(input: &mut Reader<'_>, count: usize) -> Result<Intervals, DecodeError> {
    let mut runs = IntervalsBuilder::with_capacity(count);
    let mut min_start = 1;
    for _ in 0..count {
        let (first, last) = decode_run(input, min_start)?;
        runs.push(first, last);
        min_start = last + 2;
    }
    Ok(runs.finish())
}

#[cfg_attr(not(target_family = "wasm"), inline(always))]
fn decode_run(input: &mut Reader<'_>, min_start: u64) -> Result<(u64, u64), DecodeError> {
    let first = min_start.saturating_add(input.number()?);
    let last = first.saturating_add(input.number()?);
    if last > Dot::MAX_SEQ {
        return Err(DecodeError::Malformed { rule: "sequence numbers are at most 2^62" });
    }
    Ok((first, last))
}
