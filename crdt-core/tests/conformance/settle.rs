//! Delivers updates in every possible way.

use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc};

use super::subject::Subject;
use crate::support::{by_states, by_walks};

/// Up to this number of items, all orders are tested. For more items, a sample is tested.
const EXHAUSTED: usize = 5;
/// The number of random orders in a sample.
const SAMPLED: u64 = 24;

/// Returns the final state of all replicas, and checks that every delivery leads to it. It delivers deltas in
/// many orders, each twice, merged into groups, and in groups with gaps. It delivers states in every order:
/// whole, as differences, in the chunks of a state transfer, and as bytes. It also merges the deltas into the
/// state of each replica.
pub(crate) fn every_way<T: Subject>(docs: &[&Doc<T>], said: &[Delta<T>], place: &str) -> Doc<T> {
    let first = by_states(docs);
    let same = |other: &Doc<T>, way: &str| {
        assert_eq!(other.read(), first.read(), "{place}: {way}");
        assert_eq!(other.listed(), first.listed(), "{place}: {way}");
        assert_eq!(other.fingerprint(), first.fingerprint(), "{place}: {way}");
    };
    for order in orders(said.len()) {
        let ordered: Vec<&Delta<T>> = order.iter().map(|at| &said[*at]).collect();
        same(&one_by_one(&Doc::default(), &ordered), "deltas one by one");
        same(&in_groups(&ordered, |at| at / 2), "deltas in pairs");
        same(&in_groups(&ordered, |at| at % 2), "deltas in groups with gaps");
    }
    for order in orders(docs.len()) {
        let ordered: Vec<&Doc<T>> = order.iter().map(|at| docs[*at]).collect();
        same(&by_states(&ordered), "states");
        same(&by_differences(&ordered), "differences");
        same(&by_walks(&ordered), "walks");
    }
    let all: Vec<&Delta<T>> = said.iter().collect();
    docs.iter().for_each(|doc| same(&one_by_one(doc, &all), "deltas on top of a replica's state"));
    let bytes = [first.encode(), first.encode_compact()].map(|bytes| bytes.expect("small documents encode"));
    for bytes in bytes {
        same(&Doc::decode(&bytes, &Limits::default()).expect("own bytes decode"), "bytes of the state");
    }
    first
}

/// Returns orders of this many items. For a sample, the given order is first and its reverse is last.
pub(crate) fn orders(things: usize) -> Vec<Vec<usize>> {
    let given: Vec<usize> = (0..things).collect();
    let mut orders = vec![];
    if things <= EXHAUSTED {
        permute(&mut vec![], &given, &mut orders);
        return orders;
    }
    orders.push(given.clone());
    orders.extend((0..SAMPLED).map(|seed| shuffled(given.clone(), seed)));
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
fn shuffled(mut things: Vec<usize>, seed: u64) -> Vec<usize> {
    let mut dice = seed;
    for end in (1..things.len()).rev() {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        things.swap(end, (dice >> 33) as usize % (end + 1));
    }
    things
}

/// Merges each delta twice. The second merge must change nothing.
fn one_by_one<T: Subject>(base: &Doc<T>, said: &[&Delta<T>]) -> Doc<T> {
    let mut doc = base.clone();
    for delta in said {
        doc.merge((*delta).clone());
        assert!(!doc.merge((*delta).clone()), "a delta counts once");
    }
    doc
}

/// Merges the deltas with the same `group` number before delivery. The numbers grow or alternate.
fn in_groups<T: Subject>(said: &[&Delta<T>], group: impl Fn(usize) -> usize) -> Doc<T> {
    let mut groups = vec![Delta::default(); said.len() + 1];
    for (at, delta) in said.iter().enumerate() {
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
