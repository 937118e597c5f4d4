//! Range-based set reconciliation, which finds the named documents that differ between two hosts.
//!
//! A document has a *key*, which is a hash of its name, and a state hash. Two hosts that store all documents compare
//! hashes of key ranges. They split each range that differs, until it has few documents. Then one host sends its
//! *digests*: the keys and state hashes in that range.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::ops::RangeInclusive;

use siphasher::sip::SipHasher24;

use crate::proto::names::Key;

/// A key and a state hash. A host that does not know the state hash uses 0.
pub(crate) type Digest = (Key, u64);

/// A range with at most this many documents is sent as digests instead of being split.
const SPLIT_THRESHOLD: usize = 16;
/// The maximum number of ranges or digests in one frame.
pub(crate) const MAX_PER_FRAME: usize = 4_096;
/// The longest prefix of a range, in steps of four bits.
const MAX_DEPTH: u8 = 8;
/// The range whose response marks the end of a comparison. It almost never has a document.
pub(crate) const FENCE: Range = Range { depth: MAX_DEPTH, prefix: u32::MAX };

/// All keys with the same first bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    /// The length of the prefix, in steps of four bits.
    pub(crate) depth: u8,
    pub(crate) prefix: u32,
}

/// The response to a peer's range hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RangeResponse {
    /// The subranges that may differ, with their local hashes.
    Ranges(Vec<(Range, u64)>),
    /// All local digests in a range.
    Digests(Range, Vec<Digest>),
}

/// The result of comparing local digests with a peer's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Both hosts have these documents, with the same content.
    pub(crate) same: Vec<Key>,
    /// This host has these documents, and the peer lacks them or has different content.
    pub(crate) to_sync: Vec<Key>,
    /// Only the peer has these documents.
    pub(crate) missing: Vec<Key>,
}

impl Range {
    /// The range of all keys.
    pub(crate) const ALL: Self = Self { depth: 0, prefix: 0 };

    /// Returns a range, or `None` if there is no such prefix.
    pub(crate) fn new(depth: u8, prefix: u32) -> Option<Self> {
        let fits = depth <= MAX_DEPTH && u64::from(prefix) < 1 << (4 * u32::from(depth));
        fits.then_some(Self { depth, prefix })
    }

    /// Returns the smallest range that contains `key`.
    pub(crate) fn containing(key: &Key) -> Self {
        Self { depth: MAX_DEPTH, prefix: Self { depth: MAX_DEPTH, prefix: 0 }.prefix_of(key) }
    }

    pub(crate) fn is_deepest(self) -> bool {
        self.depth == MAX_DEPTH
    }

    fn prefix_of(self, key: &Key) -> u32 {
        let [a, b, c, d, ..] = *key;
        let bits = u64::from(u32::from_be_bytes([a, b, c, d]));
        (bits >> (32 - 4 * u32::from(self.depth))) as u32
    }

    pub(crate) fn contains(self, key: &Key) -> bool {
        self.prefix_of(key) == self.prefix
    }

    /// Returns the first and the last possible key.
    pub(crate) fn keys(self) -> RangeInclusive<Key> {
        let bits = 4 * u32::from(self.depth);
        let first = u128::from(self.prefix).checked_shl(128 - bits).unwrap_or(0);
        first.to_be_bytes()..=(first | u128::MAX >> bits).to_be_bytes()
    }

    /// Returns the digests in this range. `digests` must be sorted.
    pub(crate) fn select(self, digests: &[Digest]) -> &[Digest] {
        let begin = digests.partition_point(|(key, _)| self.prefix_of(key) < self.prefix);
        let len = digests[begin..].partition_point(|(key, _)| self.contains(key));
        &digests[begin..begin + len]
    }

    /// Returns the hash of this range.
    pub(crate) fn hash(self, digests: &[Digest]) -> u64 {
        let mut hasher = SipHasher24::new();
        for (key, state) in self.select(digests) {
            hasher.write(key);
            hasher.write_u64(*state);
        }
        hasher.finish()
    }

    /// Splits the full range into 256 subranges, and any other range into 16.
    fn subranges(self) -> impl Iterator<Item = Self> {
        let steps = if self.depth == 0 { 2 } else { 1 };
        let depth = self.depth + steps;
        let first = u64::from(self.prefix) << (4 * steps);
        (first..first + (1 << (4 * steps))).map(move |prefix| Self { depth, prefix: prefix as u32 })
    }
}

/// Compares a peer's range hashes with the local `digests`, which must be sorted.
///
/// A frame has ranges of one depth in ascending order. Other ranges are ignored, so that a peer cannot force repeated
/// hashing of the same digests.
pub(crate) fn compare(digests: &[Digest], theirs: &[(Range, u64)]) -> Vec<RangeResponse> {
    let mut responses = Vec::new();
    let mut parts = Vec::new();
    let mut last = None;
    for (range, hash) in theirs {
        if last.is_some_and(|last: Range| last.depth != range.depth || last.prefix >= range.prefix) {
            continue;
        }
        last = Some(*range);
        let local = range.select(digests);
        if range.hash(local) == *hash {
            continue;
        }
        if local.len() <= SPLIT_THRESHOLD || range.depth == MAX_DEPTH {
            responses.push(RangeResponse::Digests(*range, local.to_vec()));
        } else {
            parts.extend(range.subranges().map(|part| (part, part.hash(local))));
        }
    }
    responses.extend(parts.chunks(MAX_PER_FRAME).map(|parts| RangeResponse::Ranges(parts.to_vec())));
    responses
}

/// Compares a peer's digests with the local `digests`, which must be sorted.
///
/// With a `range`, the peer stores all documents, and `theirs` is its complete list for that range. Otherwise the peer
/// is interested only in the listed documents.
pub(crate) fn plan(digests: &[Digest], range: Option<Range>, theirs: &[Digest]) -> Plan {
    let mut plan = Plan::default();
    for (key, state) in theirs {
        let position = digests.binary_search_by(|(own, _)| own.cmp(key));
        let category = match position {
            Ok(at) if digests[at].1 == *state => &mut plan.same,
            Ok(_) => &mut plan.to_sync,
            Err(_) => &mut plan.missing,
        };
        category.push(*key);
    }
    if let Some(range) = range {
        let theirs: BTreeSet<&Key> = theirs.iter().map(|(key, _)| key).collect();
        plan.to_sync
            .extend(range.select(digests).iter().map(|(key, _)| *key).filter(|key| !theirs.contains(key)));
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::names::key_of;

    /// Runs a reconciliation between two hosts to completion. Returns the keys that differ, the bytes sent and the
    /// number of steps.
    fn reconcile(hosts: [&[Digest]; 2]) -> (BTreeSet<Key>, usize, usize) {
        let (mut found, mut bytes, mut steps) = (BTreeSet::new(), 0, 0);
        let mut requested = vec![(Range::ALL, Range::ALL.hash(hosts[0]))];
        while !requested.is_empty() {
            steps += 1;
            bytes += requested.len() * 10;
            let local = hosts[steps % 2];
            let other = hosts[(steps + 1) % 2];
            let responses = compare(local, &requested);
            requested.clear();
            for response in responses {
                match response {
                    RangeResponse::Ranges(ranges) => requested.extend(ranges),
                    RangeResponse::Digests(range, digests) => {
                        bytes += 24 * digests.len();
                        let plan = plan(other, Some(range), &digests);
                        found.extend(plan.to_sync.into_iter().chain(plan.missing));
                    }
                }
            }
        }
        (found, bytes, steps)
    }

    fn digests(count: u64) -> Vec<Digest> {
        let mut digests: Vec<Digest> =
            (0..count).map(|at| (key_of("test", &format!("boards/{at}")), at + 1)).collect();
        digests.sort_unstable();
        digests
    }

    #[test]
    fn equal_hosts_need_one_hash_and_others_find_exactly_the_differences() {
        let all = digests(100_000);
        assert_eq!(reconcile([&all, &all]), (BTreeSet::new(), 10, 1));
        let mut other = all.clone();
        let mut changed: BTreeSet<Key> = BTreeSet::new();
        for at in (0..100).map(|at| at * 997) {
            other[at].1 += 1;
            changed.insert(other[at].0);
        }
        changed.insert(other.remove(500).0);
        let (found, bytes, steps) = reconcile([&all, &other]);
        assert_eq!(found, changed);
        assert!(bytes < 80_000 && steps <= 5, "{bytes} bytes in {steps} steps");
        let few = &all[..20];
        assert_eq!(reconcile([few, &all]).0.len(), all.len() - 20);
        assert_eq!(reconcile([&[], few]).0.len(), 20);
    }

    #[test]
    fn repeated_ranges_cost_no_more_than_one() {
        let all = digests(1_000);
        let once = compare(&all, &[(Range::ALL, 0)]);
        assert!(!once.is_empty());
        assert_eq!(compare(&all, &[(Range::ALL, 0); 1_000]), once);
    }

    #[test]
    fn a_range_has_exactly_its_keys() {
        let all = digests(5_000);
        let parts: Vec<Range> = Range::ALL.subranges().flat_map(Range::subranges).collect();
        assert_eq!(parts.len(), 4_096);
        assert_eq!(parts.iter().map(|part| part.select(&all).len()).sum::<usize>(), all.len());
        assert!(parts.iter().all(|part| part.select(&all).iter().all(|(key, _)| part.contains(key))));
        for range in [Range::ALL, parts[0], parts[77], parts[4_095]] {
            assert!(all.iter().all(|(key, _)| range.keys().contains(key) == range.contains(key)));
        }
        assert_eq!((Range::new(9, 0), Range::new(2, 256), Range::new(0, 1)), (None, None, None));
        assert!(Range::new(8, u32::MAX).is_some_and(|range| range.contains(&[0xff; 16])));
    }
}
