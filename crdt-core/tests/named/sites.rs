//! Replicas that write, and all ways to deliver their updates.

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, Replica, ReplicaId};

use crate::support::{by_states, by_transfers, through_bytes};

/// A document, its replica, and all deltas that it made.
pub(crate) struct Site<T: Wire> {
    pub(crate) doc: Doc<T>,
    pub(crate) me: Replica,
    pub(crate) deltas: Vec<Delta<T>>,
}

impl<T: Wire> Site<T> {
    pub(crate) fn new(id: u128) -> Self {
        let me = Replica::new(ReplicaId::from_u128(id));
        Self { doc: Doc::default(), me, deltas: Vec::new() }
    }

    /// Makes an edit and keeps its delta.
    pub(crate) fn edit<R>(&mut self, edit: impl FnOnce(T::Editor<'_>) -> R) -> Delta<T> {
        let delta = self.doc.update(&mut self.me, edit);
        self.deltas.push(delta.clone());
        delta
    }

    pub(crate) fn merge(&mut self, delta: &Delta<T>) -> bool {
        self.doc.merge(delta.clone())
    }

    /// Merges the whole state of another site.
    pub(crate) fn merge_state(&mut self, other: &Self) -> bool {
        self.doc.merge_from(&other.doc)
    }
}

/// Runs a test with two sites, once for each order of their ids. Ids can decide ties.
pub(crate) fn both_orders<T: Wire>(scenario: impl Fn(Site<T>, Site<T>)) {
    scenario(Site::new(1), Site::new(2));
    scenario(Site::new(2), Site::new(1));
}

/// Runs a test with three sites, once for each order of their ids.
pub(crate) fn every_order<T: Wire>(scenario: impl Fn(Site<T>, Site<T>, Site<T>)) {
    for [a, b, c] in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        scenario(Site::new(a), Site::new(b), Site::new(c));
    }
}

/// Returns the final document after all updates have arrived. Checks that every way of delivery leads to the
/// same state: deltas in many orders, twice, grouped and as bytes, and states in every order, whole, as
/// differences and in chunks.
pub(crate) fn converged<T: Wire>(sites: &[&Site<T>]) -> Doc<T> {
    let mut deltas: Vec<Delta<T>> = sites.iter().flat_map(|site| site.deltas.iter().cloned()).collect();
    let docs: Vec<&Doc<T>> = sites.iter().map(|site| &site.doc).collect();
    let expected = by_states(&docs);
    for round in 0..24 {
        shuffle(&mut deltas, round);
        assert_same(&by_deltas(&deltas), &expected, "deltas one by one");
        assert_same(&in_groups(&deltas), &expected, "deltas in groups");
    }
    for turn in 0..docs.len() {
        let mut order = docs.clone();
        order.rotate_left(turn);
        assert_same(&by_states(&order), &expected, "states");
        order.reverse();
        assert_same(&by_states(&order), &expected, "states, backwards");
        assert_same(&by_differences(&order), &expected, "differences");
        assert_same(&by_transfers(&order), &expected, "walks");
    }
    expected
}

/// Checks that two documents are equal in their dots, bytes and fingerprints.
pub(crate) fn assert_same<T: Wire>(left: &Doc<T>, right: &Doc<T>, context: &str) {
    assert!(left == right, "{context}: {:?} and {:?}", left.to_delta(), right.to_delta());
    assert_eq!(left.fingerprint(), right.fingerprint(), "{context}: fingerprints");
    assert_eq!(left.encode().unwrap(), right.encode().unwrap(), "{context}: bytes");
}

fn by_deltas<T: Wire>(deltas: &[Delta<T>]) -> Doc<T> {
    let mut doc = Doc::<T>::default();
    for delta in deltas.iter().chain(deltas.first()) {
        doc.merge(through_bytes(delta));
    }
    doc
}

fn in_groups<T: Wire>(deltas: &[Delta<T>]) -> Doc<T> {
    let mut doc = Doc::<T>::default();
    for batch in deltas.chunks(3) {
        let mut group = Delta::default();
        batch.iter().for_each(|delta| group.merge(delta.clone()));
        doc.merge(group);
    }
    doc
}

fn by_differences<T: Wire>(docs: &[&Doc<T>]) -> Doc<T> {
    let mut joined = Doc::<T>::default();
    docs.iter().for_each(|doc| {
        let missing = doc.delta_since(&joined.digest());
        joined.merge(through_bytes(&missing));
    });
    joined
}

/// Shuffles the items in an order that depends only on `round`. The first two orders are the given one and
/// its reverse.
pub(crate) fn shuffle<X>(items: &mut [X], round: u64) {
    match round {
        0 => {}
        1 => items.reverse(),
        _ => {
            let mut rng = Rng::new(round);
            (1..items.len()).rev().for_each(|end| items.swap(end, rng.below(end + 1)));
        }
    }
}

/// A deterministic source of random choices. (Steele, Lea, Flood 2014: `SplitMix`.)
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A number below `limit`, which is not 0.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((word ^ (word >> 31)) % limit as u64).unwrap()
    }
}
