//! Delivers updates in every possible way.

use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc};

use super::subject::Subject;
use crate::support::{by_states, by_transfers};

/// Up to this number of items, all orders are tested. For more items, a sample is tested.
const MAX_EXHAUSTIVE: usize = 5;
/// The number of random orders in a sample.
const SAMPLE_SIZE: u64 = 24;

/// Returns the final state of all replicas, and checks that every delivery leads to it. It delivers deltas in
/// many orders, each twice, merged into groups, and in groups with gaps. It delivers states in every order:
/// whole, as differences, in the chunks of a state transfer, and as bytes. It also merges the deltas into the
/// state of each replica.
pub(crate) fn assert_convergence<T: Subject>(docs: &[&Doc<T>], deltas: &[Delta<T>], context: &str) -> Doc<T> {
    let first = by_states(docs);
    let assert_same = |other: &Doc<T>, way: &str| {
        assert_eq!(other.read(), first.read(), "{context}: {way}");
        assert_eq!(other.listed(), first.listed(), "{context}: {way}");
        assert_eq!(other.fingerprint(), first.fingerprint(), "{context}: {way}");
    };
    for order in orders(deltas.len()) {
        let ordered: Vec<&Delta<T>> = order.iter().map(|at| &deltas[*at]).collect();
        assert_same(&one_by_one(&Doc::default(), &ordered), "deltas one by one");
        assert_same(&in_groups(&ordered, |at| at / 2), "deltas in pairs");
        assert_same(&in_groups(&ordered, |at| at % 2), "deltas in groups with gaps");
    }
    for order in orders(docs.len()) {
        let ordered: Vec<&Doc<T>> = order.iter().map(|at| docs[*at]).collect();
        assert_same(&by_states(&ordered), "states");
        assert_same(&by_differences(&ordered), "differences");
        assert_same(&by_transfers(&ordered), "walks");
    }
    let all: Vec<&Delta<T>> = deltas.iter().collect();
    docs.iter().for_each(|doc| assert_same(&one_by_one(doc, &all), "deltas on top of a replica's state"));
    let bytes = [first.encode_content(), first.encode_compact_content()]
        .map(|bytes| bytes.expect("small documents encode"));
    for bytes in bytes {
        assert_same(
            &Doc::decode(&bytes, &Limits::default()).expect("own bytes decode"),
            "bytes of the state",
        );
    }
    first
}

/// Returns orders of this many items. For a sample, the given order is first and its reverse is last.
pub(crate) fn orders(count: usize) -> Vec<Vec<usize>> {
    let given: Vec<usize> = (0..count).collect();
    let mut orders = vec![];
    if count <= MAX_EXHAUSTIVE {
        permute(&mut vec![], &given, &mut orders);
        return orders;
    }
    orders.push(given.clone());
    orders.extend((0..SAMPLE_SIZE).map(|seed| shuffled(given.clone(), seed)));
    orders.push(given.into_iter().rev().collect());
    orders
}

/// Adds all orders that begin with `chosen` and continue with the items of `left`.
fn permute(chosen: &mut Vec<usize>, left: &[usize], orders: &mut Vec<Vec<usize>>) {
    if left.is_empty() {
        orders.push(chosen.clone());
    }
    for (at, next) in left.iter().enumerate() {
        chosen.push(*next);
        permute(chosen, &[&left[..at], &left[at + 1..]].concat(), orders);
        chosen.pop();
    }
}

/// Returns an order that depends only on the seed. (Knuth's multiplier, high bits.)
fn shuffled(mut items: Vec<usize>, seed: u64) -> Vec<usize> {
    let mut rng = seed;
    for end in (1..items.len()).rev() {
        rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        items.swap(end, (rng >> 33) as usize % (end + 1));
    }
    items
}

/// Merges each delta twice. The second merge must change nothing.
fn one_by_one<T: Subject>(base: &Doc<T>, deltas: &[&Delta<T>]) -> Doc<T> {
    let mut doc = base.clone();
    for delta in deltas {
        doc.merge((*delta).clone());
        assert!(!doc.merge((*delta).clone()), "a delta counts once");
    }
    doc
}

/// Merges the deltas with the same `group` number before delivery. The numbers grow or alternate.
fn in_groups<T: Subject>(deltas: &[&Delta<T>], group: impl Fn(usize) -> usize) -> Doc<T> {
    let mut groups = vec![Delta::default(); deltas.len() + 1];
    for (at, delta) in deltas.iter().enumerate() {
        groups[group(at)].merge((*delta).clone());
    }
    let mut doc = Doc::<T>::default();
    groups.into_iter().rev().for_each(|group| {
        doc.merge(group);
    });
    doc
}

fn by_differences<T: Subject>(docs: &[&Doc<T>]) -> Doc<T> {
    let mut sum = Doc::<T>::default();
    docs.iter().for_each(|doc| {
        let missing = doc.delta_since(&sum.digest());
        sum.merge(missing);
    });
    sum
}
