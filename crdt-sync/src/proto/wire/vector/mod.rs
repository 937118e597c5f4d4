//! Version vectors: their encoding and their hash.

mod buckets;
mod packing;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::Hasher;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};
use siphasher::sip::SipHasher24;

use super::{Reader, Writer};
use crate::proto::error::{FrameError, PeerError};

pub(in crate::proto) use self::buckets::{Buckets, Rest};
pub(in crate::proto) use self::packing::Packing;

/// Writes the replica ids in ascending order, each with its runs as pairs of gap and length. Each vector has
/// exactly one encoding.
pub(in crate::proto) fn encode(vector: &CausalContext, writer: &mut Writer) {
    writer.count(vector.replicas());
    for (id, numbers) in vector.iter() {
        writer.id(id);
        writer.count(numbers.runs());
        // The lowest number at which the next run can start. Runs do not touch each other, and zero is not a
        // valid number.
        let mut min_start = 1;
        for (first, last) in numbers.iter() {
            writer.number(first - min_start);
            writer.number(last - first);
            min_start = last + 2;
        }
    }
}

/// Reads a vector. It allocates no more than the given bytes can fill, so their length is the only limit. A limit on
/// replica ids would be wrong, because each incarnation of a writing node adds one.
pub(in crate::proto) fn read(reader: &mut Reader<'_>) -> Result<CausalContext, FrameError> {
    let mut vector = CausalContext::default();
    let mut last_id = None;
    for _ in 0..reader.number()? {
        let id = reader.id()?;
        let runs = reader.number()?;
        if runs == 0 || last_id.replace(id).is_some_and(|last| last >= id) {
            return Err(FrameError::Order);
        }
        let mut min_start = 1u64;
        for _ in 0..runs {
            let first = min_start.checked_add(reader.number()?).ok_or(FrameError::Order)?;
            let last = first.checked_add(reader.number()?).filter(|last| *last <= Dot::MAX_SEQ);
            let last = last.ok_or(FrameError::Order)?;
            vector.insert_range(id, first, last);
            min_start = last + 2;
        }
    }
    Ok(vector)
}

/// Consecutive updates of one writer. Most updates arrive in such runs, and adding a whole run is cheaper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) struct Run {
    pub(in crate::proto) id: ReplicaId,
    pub(in crate::proto) first: u64,
    pub(in crate::proto) last: u64,
}

impl Run {
    /// Returns the run with only this update.
    pub(in crate::proto) fn single(update: Dot) -> Self {
        Self { id: update.replica, first: update.seq, last: update.seq }
    }

    /// Adds an update to the run in `open`. If it does not continue that run, starts another one and returns
    /// the old one.
    pub(in crate::proto) fn extend(open: &mut Option<Self>, update: Dot) -> Option<Self> {
        match open {
            Some(run) if run.id == update.replica && run.last + 1 == update.seq => {
                run.last = update.seq;
                None
            }
            _ => open.replace(Self { id: update.replica, first: update.seq, last: update.seq }),
        }
    }

    pub(in crate::proto) fn add_to(self, vector: &mut CausalContext) {
        vector.insert_range(self.id, self.first, self.last);
    }
}

/// Returns whether a vector has at most this many replicas and runs.
pub(in crate::proto) fn fits(vector: &CausalContext, replicas: u64, runs: u64) -> bool {
    vector.replicas() as u64 <= replicas && vector.runs() as u64 <= runs
}

/// Returns the vector, shortened to this many replicas and runs. The longest runs stay. The omitted updates
/// may be transferred again.
pub(in crate::proto) fn truncated(vector: CausalContext, replicas: u64, runs: u64) -> CausalContext {
    if fits(&vector, replicas, runs) {
        return vector;
    }
    let all = vector.iter().flat_map(|(id, seen)| seen.iter().map(move |run| (id, run)));
    // A sort would make the module for browsers larger than this heap does.
    let mut longest: BinaryHeap<_> =
        all.map(|(id, (first, last))| (last - first, Reverse((id, first)))).collect();
    let mut short = CausalContext::default();
    for _ in 0..runs {
        let Some((len, Reverse((id, first)))) = longest.pop() else { break };
        if (short.replicas() as u64) < replicas || short.get(id).is_some() {
            Run { id, first, last: first + len }.add_to(&mut short);
        }
    }
    short
}

/// Bounds the memory of a peer's vector. If it has more than `max_runs` unshared runs, forgets updates, first those
/// that are not in `local`. So no peer can make this node store much more than its own vector. The peer may receive
/// forgotten updates again.
///
/// Returns the previous number of replicas if something was forgotten, and 0 otherwise.
pub(in crate::proto) fn limit(theirs: &mut CausalContext, local: &CausalContext, max_runs: usize) -> usize {
    if theirs.loose_runs() <= max_runs {
        return 0;
    }
    let replicas = theirs.replicas();
    *theirs = theirs.intersection(local);
    if theirs.loose_runs() > max_runs.max(local.replicas()) {
        let mut firsts = CausalContext::default();
        for (id, seen) in theirs.iter() {
            if let Some((first, last)) = seen.iter().next() {
                firsts.insert_range(id, first, last);
            }
        }
        *theirs = firsts;
    }
    replicas
}

/// Returns the part of a vector that these replicas have written.
pub(in crate::proto) fn select_writers(
    vector: &CausalContext,
    writers: impl Iterator<Item = ReplicaId>,
) -> CausalContext {
    writers.filter_map(|id| Some((id, vector.get(id)?.clone()))).collect()
}

/// Returns `found`, or an error that names the limit if it exceeds `allowed`.
pub(in crate::proto) fn check_limit(found: u64, limit: &'static str, allowed: u64) -> Result<u64, PeerError> {
    if found <= allowed { Ok(found) } else { Err(PeerError::LimitExceeded { limit, found, allowed }) }
}

/// Returns a hash of the vector. Equal vectors have equal hashes on every node and every machine.
pub(in crate::proto) fn hash(vector: &CausalContext) -> u64 {
    let mut bytes = Writer::default();
    encode(vector, &mut bytes);
    let mut hasher = SipHasher24::new();
    hasher.write(&bytes.finish());
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(runs: &[(u128, u64, u64)]) -> CausalContext {
        let mut vector = CausalContext::default();
        for &(id, first, last) in runs {
            vector.insert_range(ReplicaId::from_u128(id), first, last);
        }
        vector
    }

    fn bytes(vector: &CausalContext) -> Vec<u8> {
        let mut writer = Writer::default();
        encode(vector, &mut writer);
        writer.finish()
    }

    #[test]
    fn vectors_round_trip() {
        let max = Dot::MAX_SEQ;
        let cases = [
            vector(&[]),
            vector(&[(1, 1, 1)]),
            vector(&[(1, 1, 7), (1, 9, 9), (2, 3, 300), (u128::MAX, max, max)]),
            vector(&[(5, 1, max)]),
            vector(&[(5, 1, max - 2), (5, max, max)]),
        ];
        for case in cases {
            let bytes = bytes(&case);
            let mut reader = Reader::new(&bytes);
            assert_eq!(read(&mut reader), Ok(case));
            assert!(reader.is_empty());
        }
    }

    #[test]
    fn numbers_that_follow_each_other_are_one_run() {
        let numbers = [(1, 1), (1, 2), (1, 3), (1, 3), (2, 4), (2, 6)];
        let (mut open, mut noted, mut runs) = (None, CausalContext::default(), 0);
        for (id, seq) in numbers {
            if let Some(run) = Run::extend(&mut open, Dot::new(ReplicaId::from_u128(id), seq)) {
                run.add_to(&mut noted);
                runs += 1;
            }
        }
        open.expect("the last one").add_to(&mut noted);
        assert_eq!((runs, noted), (3, vector(&[(1, 1, 3), (2, 4, 4), (2, 6, 6)])));
    }

    #[test]
    fn an_invalid_vector_is_rejected() {
        let id = [7; 16];
        let order = Err(FrameError::Order);
        let two_ids = [&[2][..], &id, &[1, 0, 0], &id, &[1, 0, 0]].concat();
        assert_eq!(read(&mut Reader::new(&two_ids)), order, "an id twice");
        let no_runs = [&[1][..], &id, &[0]].concat();
        assert_eq!(read(&mut Reader::new(&no_runs)), order, "an id without runs");
        let max = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        let overflow = [&[1][..], &id, &[1, 0], &max].concat();
        assert_eq!(read(&mut Reader::new(&overflow)), order, "a run past the end");
        let beyond = [&[1][..], &id, &[1], &[0x80; 8], &[0x40, 0]].concat();
        assert_eq!(read(&mut Reader::new(&beyond)), order, "a run after the end");
    }

    /// Counts and lengths are checked before memory is allocated.
    #[test]
    fn huge_counts_fail_as_truncated_input() {
        // This input announces 2^60 replicas or runs, but then it ends.
        let many = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10];
        assert_eq!(read(&mut Reader::new(&many)), Err(FrameError::Truncated));
        let runs = [&[1][..], &[7; 16], &many, &[0, 0]].concat();
        assert_eq!(read(&mut Reader::new(&runs)), Err(FrameError::Truncated));
    }

    #[test]
    fn a_vector_is_shortened_to_its_longest_runs() {
        let long = vector(&[(1, 1, 9), (1, 11, 11), (2, 1, 1), (3, 1, 5), (3, 7, 9)]);
        assert_eq!(truncated(long.clone(), 3, 5), long);
        assert_eq!(truncated(long.clone(), 3, 3), vector(&[(1, 1, 9), (3, 1, 5), (3, 7, 9)]));
        assert_eq!(truncated(long, 1, 5), vector(&[(1, 1, 9), (1, 11, 11)]));
    }

    #[test]
    fn the_hash_is_the_same_everywhere() {
        assert_eq!(hash(&vector(&[])), 0x8b5a_0baa_49fb_c58d);
        assert_ne!(hash(&vector(&[(1, 1, 2)])), hash(&vector(&[(1, 1, 3)])));
    }

    #[test]
    fn the_memory_for_claims_of_a_peer_is_limited_by_the_own_vector() {
        let dot = |writer, seq| Dot::new(ReplicaId::from_u128(writer), seq);
        let own: CausalContext = (0..10).map(|start| dot(start, 1)).collect();
        let mut claims: CausalContext = (0..100).map(|start| dot(start, 1)).collect();
        limit(&mut claims, &own, 100);
        assert_eq!(claims.replicas(), 100, "not too many yet");
        limit(&mut claims, &own, 50);
        assert_eq!(claims, own, "the others can be of no use");
        // Every second update, which gives an unlimited number of runs.
        let own: CausalContext = (1..=1_000).map(|seq| dot(1, seq)).collect();
        claims.union_with(&(0..200).map(|step| dot(1, 2 * step + 1)).collect());
        limit(&mut claims, &own, 50);
        assert_eq!(claims, CausalContext::from_iter([dot(1, 1)]));
    }
}
