//! Many entries at one path, as only a hostile peer sends them. The cost must be linear, not quadratic.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{Limits, Wire};
use crdt_core::{
    BoundedCounter, Delta, Doc, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId,
};
use proptest::prelude::*;

use super::bytes::{delta_of, number};
use super::samples::{Visit, each};
use crate::timing::{no_square, time};

struct Crowds;

impl Visit for Crowds {
    fn visit<T: Wire + Debug>(&mut self, name: &str, one: &Delta<T>) {
        let bytes = one.encode().unwrap();
        // The version, one id, one live run of length one, no removed run, then the entry.
        let (head, entry) = bytes.split_at(22);
        assert_eq!(head[18..], [1, 0, 0, 0], "{name}");
        let crowd = |size: usize| [&head[..20], &number(size - 1), &[0], &entry.repeat(size)].concat();
        let gone = |size: usize| [&head[..18], &[0, 1, 0], &number(size - 1)].concat();
        no_square(name, |size| come_and_go::<T>(&crowd(size), &gone(size), size));
    }
}

/// Times decoding `size` entries, transferring their state, encoding them, and merging their removal.
fn come_and_go<T: Wire>(crowd: &[u8], gone: &[u8], size: usize) -> Duration {
    time(|| {
        let mut doc = Doc::<T>::decode(crowd, &Limits::default()).unwrap();
        let chunk = doc.walk(&CausalContext::default(), 0).next_chunk(&doc, size, usize::MAX, |_| 0).unwrap();
        assert_eq!(chunk.entries().len(), size);
        comes_back(&doc, crowd);
        doc.merge(Delta::decode(gone, &Limits::default()).unwrap());
        assert_eq!(doc.live_len(), 0);
    })
}

/// Checks the encoding of a document. As a delta, it must equal `original`. As a document, it may differ if there are
/// keys, but must decode to an equal document.
fn comes_back<T: Wire>(doc: &Doc<T>, crowd: &[u8]) {
    assert_eq!(doc.to_delta().encode().unwrap(), crowd);
    let bytes = doc.encode().unwrap();
    let limits = Limits { max_bytes: usize::MAX, ..Limits::default() };
    let back = Doc::<T>::decode(&bytes, &limits).unwrap();
    assert!(back == *doc && back.fingerprint() == doc.fingerprint());
    assert!(bytes == crowd || bytes.len() < crowd.len() * 2);
}

/// Times decoding, encoding and copying the entries, and removing them one by one, oldest first. `check` gets the first
/// dot that is still live.
fn fade<T: Wire + Debug>(entries: &[Vec<u8>], check: impl Fn(&T, usize)) -> Duration {
    let crowd = delta_of(entries);
    time(|| {
        let mut doc = Doc::<T>::decode(&crowd, &Limits::default()).unwrap();
        comes_back(&doc, &crowd);
        let mut copy = Doc::<T>::default();
        copy.merge_from(&doc);
        assert_eq!(copy.encode().unwrap(), doc.encode().unwrap());
        for first in 1..=entries.len() {
            check(&doc, first);
            let gone = [&crowd[..18], &[0, 1], &number(first - 1), &[0]].concat();
            doc.merge(Delta::decode(&gone, &Limits::default()).unwrap());
        }
        assert_eq!(doc.live_len(), 0);
    })
}

/// Returns the bytes of a delta that removes `count` dots after the first `skipped` ones.
fn gone(first: usize, many: usize) -> Vec<u8> {
    [&[1, 1][..], &[7; 16], &[0, 1], &number(first), &number(many - 1)].concat()
}

/// Times decoding, encoding and reading the entries, and removing them in one step.
fn come<T: Wire>(entries: &[Vec<u8>], read: impl Fn(&Doc<T>)) -> Duration {
    let crowd = delta_of(entries);
    time(|| {
        let mut doc = Doc::<T>::decode(&crowd, &Limits::default()).unwrap();
        comes_back(&doc, &crowd);
        read(&doc);
        doc.merge(Delta::decode(&gone(0, entries.len()), &Limits::default()).unwrap());
        assert_eq!(doc.live_len(), 0);
    })
}

/// Returns a position below `size`, in an order unrelated to that of the dots.
fn mixed(at: usize, size: usize) -> usize {
    // The factor is a prime, so each position occurs once.
    at * 7_919 % size
}

#[test]
fn many_entries_of_a_register_take_linear_time_for_any_stamps() {
    no_square("a register", |size| {
        let entries = (0..size).map(|at| [&(mixed(at, size) as u64).to_be_bytes()[..], &[7]].concat());
        come::<LwwRegister<u8>>(&entries.collect::<Vec<_>>(), |register| {
            assert_eq!(register.stamp().map(Stamp::to_bits), Some(size as u64 - 1));
        })
    });
}

#[test]
fn many_entries_of_a_counter_take_linear_time_for_any_runs() {
    // A map checks after each change if the value shows anything.
    no_square("hidden runs in a map", |size| {
        let entries = (0..size).map(|at| [&[7][..], &run(mixed(at, size), 0, 0)].concat());
        come::<OrMap<u8, PnCounter>>(&entries.collect::<Vec<_>>(), |map| assert!(map.is_empty()))
    });
    no_square("rights", |size| {
        let entries = (0..size).map(|at| transfer(mixed(at, size), 1));
        come::<BoundedCounter>(&entries.collect::<Vec<_>>(), |counter| {
            assert_eq!(counter.holders().len(), size);
        })
    });
    no_square("edits", |size| edit(&mut counted(size), size));
}

/// Returns a counter with `size` runs of one replica.
fn counted(size: usize) -> Doc<PnCounter> {
    let entries: Vec<_> = (0..size).map(|at| run(mixed(at, size), 1, 1)).collect();
    Doc::decode(&delta_of(&entries), &Limits::default()).unwrap()
}

/// Times increments by the replica that wrote the runs, and a reset by another one.
fn edit(counter: &mut Doc<PnCounter>, size: usize) -> Duration {
    time(|| {
        let _ = counter.update(&mut replica(7), |counter| counter.add(1));
        assert_eq!(counter.value(), size as i128 + 1);
        let _ = counter.update(&mut replica(9), |counter| counter.reset());
        assert_eq!((counter.value(), counter.live_len()), (0, size));
        let _ = counter.update(&mut replica(7), |counter| counter.add(1));
        assert_eq!((counter.value(), counter.live_len()), (1, 1));
    })
}

/// A counter has one run per incarnation that incremented it, so many runs also occur without a hostile peer.
#[test]
fn an_increment_does_not_cost_more_if_others_have_counted() {
    no_square("counting on", |size| count_on(&mut counted(size), size));
}

/// Times `size / 10` increments by another replica.
fn count_on(counter: &mut Doc<PnCounter>, size: usize) -> Duration {
    let mut me = replica(9);
    time(|| {
        (0..size / 10).for_each(|_| drop(counter.update(&mut me, |counter| counter.add(1))));
        assert_eq!((counter.value(), counter.live_len()), ((size + size / 10) as i128, size + 1));
    })
}

fn replica(id: u8) -> Replica {
    Replica::new(ReplicaId::from_bytes([id; 16]))
}

/// Returns the entry for a run of replica 7.
fn run(first: usize, count: usize, plus: usize) -> Vec<u8> {
    [&[0][..], &number(first), &number(count), &number(plus), &[0]].concat()
}

/// Returns the entry that removes the beginning of such a run.
fn taken(first: usize, count: usize, plus: usize) -> Vec<u8> {
    [&[1][..], &[7; 16], &number(first), &number(count), &number(plus), &[0]].concat()
}

fn transfer(to: usize, amount: usize) -> Vec<u8> {
    [&[1][..], receiver(to).as_bytes(), &number(amount)].concat()
}

fn receiver(to: usize) -> ReplicaId {
    ReplicaId::from_u128(1_000 + to as u128)
}

/// An entry of a counter: whether it removes increments, its run, and the number of increments.
type Said = (bool, usize, usize);

/// Returns the sum of the first `count` increments of a run. So two entries of one run never contradict each
/// other.
fn sum(run: usize, count: usize) -> usize {
    (run + 1) * count
}

/// Returns the value of these entries, or `None` if nothing is left. The longest entry and the largest
/// removal of each run count.
fn shown<'a>(live: impl Iterator<Item = &'a Said>) -> Option<i128> {
    let mut runs = BTreeMap::<usize, [usize; 2]>::new();
    for &(is_taken, run, count) in live {
        let longest = &mut runs.entry(run).or_default()[usize::from(is_taken)];
        *longest = (*longest).max(count);
    }
    let left = runs.into_iter().filter(|(_, [all, taken])| taken < all);
    left.map(|(run, [all, taken])| sum(run, all - taken) as i128).reduce(|sum, more| sum + more)
}

/// Edits a counter with many entries from different replicas. The edits must have the same effect as on any other
/// counter.
fn check_edits(sums: &Doc<OrMap<u8, PnCounter>>, shown: Option<i128>) {
    for id in [1, 7, 9] {
        let there = Doc::<OrMap<u8, PnCounter>>::decode(&sums.encode().unwrap(), &Limits::default());
        let (mut here, mut there) = (sums.clone(), there.unwrap());
        there.merge(here.update(&mut replica(id), |map| map.entry(&7).add(1)));
        assert_eq!(here.get(&7).map(PnCounter::value), Some(shown.unwrap_or(0) + 1));
        there.merge(here.update(&mut replica(id), |map| {
            map.entry(&7).add(5);
            assert_eq!(map.entry(&7).value(), shown.unwrap_or(0) + 6);
            map.remove(&7);
            assert!(map.is_empty());
            map.entry(&7).add(1);
            map.entry(&7).add(1);
            assert_eq!(map.entry(&7).value(), 2);
        }));
        assert_eq!(here.get(&7).map(PnCounter::value), Some(2));
        assert_eq!(here.fingerprint(), there.fingerprint());
        assert_eq!(there.get(&7).map(PnCounter::value), Some(2));
        there.merge(here.update(&mut replica(id), |map| map.remove(&7)));
        assert!(here.is_empty() && there.is_empty());
    }
}

proptest! {
    #![proptest_config(crate::size::cases(24))]

    #[test]
    fn counters_add_up_while_many_entries_come_and_go(
        entries in prop::collection::vec((any::<bool>(), 0usize..40, 0usize..4), 1..90),
        go in any::<u64>(),
    ) {
        let in_map = |&(is_taken, first, count): &Said| {
            let entry = if is_taken { taken } else { run };
            [vec![7], entry(first, count, sum(first, count))].concat()
        };
        let bytes = delta_of(&entries.iter().map(in_map).collect::<Vec<_>>());
        let mut sums = Doc::<OrMap<u8, PnCounter>>::decode(&bytes, &Limits::default()).unwrap();
        let transfers = entries.iter().map(|(_, to, amount)| transfer(*to, *amount));
        let bytes = delta_of(&transfers.collect::<Vec<_>>());
        let mut rights = Doc::<BoundedCounter>::decode(&bytes, &Limits::default()).unwrap();

        let mut live: Vec<usize> = (0..entries.len()).collect();
        live.sort_by_key(|at| (*at as u64 + 1).wrapping_mul(go | 1));
        while let Some(next) = live.last() {
            let shown = shown(live.iter().map(|at| &entries[*at]));
            prop_assert_eq!((sums.get(&7).map(PnCounter::value), sums.len()), (shown, usize::from(shown.is_some())));
            let mut held = BTreeMap::new();
            for (_, to, amount) in live.iter().map(|at| &entries[*at]).filter(|(.., amount)| *amount > 0) {
                let most = held.entry(receiver(*to)).or_insert(0);
                *most = (*amount as u128).max(*most);
            }
            prop_assert_eq!(rights.holders(), held.into_iter().collect::<Vec<_>>());
            if live.len() % 16 == 1 {
                check_edits(&sums, shown);
                let again = Doc::<BoundedCounter>::decode(&rights.encode().unwrap(), &Limits::default()).unwrap();
                prop_assert_eq!(again.holders(), rights.holders());
            }
            let gone = gone(*next, 1);
            sums.merge(Delta::decode(&gone, &Limits::default()).unwrap());
            rights.merge(Delta::decode(&gone, &Limits::default()).unwrap());
            live.pop();
        }
        prop_assert!(sums.is_empty() && sums.live_len() == 0 && rights.live_len() == 0);
    }
}

/// Creates a key with `size` writes that have these timestamps, and times their removal one by one.
fn fade_map(size: usize, stamp: fn(u32) -> u64) -> Duration {
    let writes: Vec<(u64, u32)> = (0..size as u32).map(|n| (stamp(n), (1 << 16) + n)).collect();
    let mut winners = writes.clone();
    (1..size).rev().for_each(|n| winners[n - 1] = winners[n - 1].max(winners[n]));
    let entry = |(stamp, value): &(u64, u32)| {
        [&[42][..], &stamp.to_be_bytes(), &[1, 0xce], &value.to_be_bytes()].concat()
    };
    let entries: Vec<_> = writes.iter().map(entry).collect();
    fade::<LwwMap<u8, u32>>(&entries, |map, first| {
        assert_eq!((map.get(&42), map.len()), (Some(&winners[first - 1].1), 1));
    })
}

#[test]
fn many_entries_of_a_key_take_linear_time_for_any_stamps() {
    no_square("falling stamps", |size| fade_map(size, |n| u64::from(u32::MAX - n)));
    no_square("rising stamps", |size| fade_map(size, u64::from));
    no_square("any stamps", |size| fade_map(size, |n| u64::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15)));
}

#[test]
fn many_entries_of_an_element_take_linear_time_for_any_order_of_removal() {
    no_square("a set", |size| fade::<OrSet<u8>>(&vec![vec![42]; size], |set, _| assert!(set.contains(&42))));
}

#[test]
fn many_entries_at_one_path_take_linear_time_for_every_type() {
    each(&mut Crowds);
}
