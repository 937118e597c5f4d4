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
use super::samples::{Visit, visit_all};
use crate::timing::{assert_linear, time};

struct SamePathEntries;

impl Visit for SamePathEntries {
    fn visit<T: Wire + Debug>(&mut self, name: &str, one: &Delta<T>) {
        let bytes = one.encode().unwrap();
        // The version, one id, one live run of length one, no removed run, then the entry.
        let (header, entry) = bytes.split_at(22);
        assert_eq!(header[18..], [1, 0, 0, 0], "{name}");
        let entries = |size: usize| [&header[..20], &number(size - 1), &[0], &entry.repeat(size)].concat();
        let removal = |size: usize| [&header[..18], &[0, 1, 0], &number(size - 1)].concat();
        assert_linear(name, |size| time_lifecycle::<T>(&entries(size), &removal(size), size));
    }
}

/// Times decoding `size` entries, transferring their state, encoding them, and merging their removal.
fn time_lifecycle<T: Wire>(encoded: &[u8], removal: &[u8], size: usize) -> Duration {
    time(|| {
        let mut doc = Doc::<T>::decode(encoded, &Limits::default()).unwrap();
        let chunk = doc.walk(&CausalContext::default(), 0).next_chunk(&doc, size, usize::MAX, |_| 0).unwrap();
        assert_eq!(chunk.entries().len(), size);
        assert_round_trip(&doc, encoded);
        doc.merge(Delta::decode(removal, &Limits::default()).unwrap());
        assert_eq!(doc.live_len(), 0);
    })
}

/// Checks the encoding of a document. As a delta, it must equal `original`. As a document, it may differ if there are
/// keys, but must decode to an equal document.
fn assert_round_trip<T: Wire>(doc: &Doc<T>, original: &[u8]) {
    assert_eq!(doc.to_delta().encode().unwrap(), original);
    let bytes = doc.encode_content().unwrap();
    let limits = Limits { max_bytes: usize::MAX, ..Limits::default() };
    let decoded = Doc::<T>::decode(&bytes, &limits).unwrap();
    assert!(decoded == *doc && decoded.fingerprint() == doc.fingerprint());
    assert!(bytes == original || bytes.len() < original.len() * 2);
}

/// Times decoding, encoding and copying the entries, and removing them one by one, oldest first. `check` gets the first
/// dot that is still live.
fn time_gradual_removal<T: Wire + Debug>(entries: &[Vec<u8>], check: impl Fn(&T, usize)) -> Duration {
    let encoded = delta_of(entries);
    time(|| {
        let mut doc = Doc::<T>::decode(&encoded, &Limits::default()).unwrap();
        assert_round_trip(&doc, &encoded);
        let mut copy = Doc::<T>::default();
        copy.merge_from(&doc);
        assert_eq!(copy.encode_content().unwrap(), doc.encode_content().unwrap());
        for first in 1..=entries.len() {
            check(&doc, first);
            let removal = [&encoded[..18], &[0, 1], &number(first - 1), &[0]].concat();
            doc.merge(Delta::decode(&removal, &Limits::default()).unwrap());
        }
        assert_eq!(doc.live_len(), 0);
    })
}

/// Returns the bytes of a delta that removes `count` dots after the first `skipped` ones.
fn removal_delta(skipped: usize, count: usize) -> Vec<u8> {
    [&[1, 1][..], &[7; 16], &[0, 1], &number(skipped), &number(count - 1)].concat()
}

/// Times decoding, encoding and reading the entries, and removing them in one step.
fn time_bulk_removal<T: Wire>(entries: &[Vec<u8>], read: impl Fn(&Doc<T>)) -> Duration {
    let encoded = delta_of(entries);
    time(|| {
        let mut doc = Doc::<T>::decode(&encoded, &Limits::default()).unwrap();
        assert_round_trip(&doc, &encoded);
        read(&doc);
        doc.merge(Delta::decode(&removal_delta(0, entries.len()), &Limits::default()).unwrap());
        assert_eq!(doc.live_len(), 0);
    })
}

/// Returns a position below `size`, in an order unrelated to that of the dots.
fn shuffled_index(at: usize, size: usize) -> usize {
    // The factor is a prime, so each position occurs once.
    at * 7_919 % size
}

#[test]
fn many_entries_of_a_register_take_linear_time_for_any_stamps() {
    assert_linear("a register", |size| {
        let entries =
            (0..size).map(|at| [&(shuffled_index(at, size) as u64).to_be_bytes()[..], &[7]].concat());
        time_bulk_removal::<LwwRegister<u8>>(&entries.collect::<Vec<_>>(), |register| {
            assert_eq!(register.stamp().map(Stamp::to_bits), Some(size as u64 - 1));
        })
    });
}

#[test]
fn many_entries_of_a_counter_take_linear_time_for_any_runs() {
    // A map checks after each change if the value shows anything.
    assert_linear("hidden runs in a map", |size| {
        let entries = (0..size).map(|at| [&[7][..], &run(shuffled_index(at, size), 0, 0)].concat());
        time_bulk_removal::<OrMap<u8, PnCounter>>(&entries.collect::<Vec<_>>(), |map| assert!(map.is_empty()))
    });
    assert_linear("rights", |size| {
        let entries = (0..size).map(|at| transfer(shuffled_index(at, size), 1));
        time_bulk_removal::<BoundedCounter>(&entries.collect::<Vec<_>>(), |counter| {
            assert_eq!(counter.holders().len(), size);
        })
    });
    assert_linear("edits", |size| time_edits(&mut counter_with_runs(size), size));
}

/// Returns a counter with `size` runs of one replica.
fn counter_with_runs(size: usize) -> Doc<PnCounter> {
    let entries: Vec<_> = (0..size).map(|at| run(shuffled_index(at, size), 1, 1)).collect();
    Doc::decode(&delta_of(&entries), &Limits::default()).unwrap()
}

/// Times increments by the replica that wrote the runs, and a reset by another one.
fn time_edits(counter: &mut Doc<PnCounter>, size: usize) -> Duration {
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
    assert_linear("counting on", |size| time_increments(&mut counter_with_runs(size), size));
}

/// Times `size / 10` increments by another replica.
fn time_increments(counter: &mut Doc<PnCounter>, size: usize) -> Duration {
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
fn removed_prefix(first: usize, count: usize, plus: usize) -> Vec<u8> {
    [&[1][..], &[7; 16], &number(first), &number(count), &number(plus), &[0]].concat()
}

fn transfer(to: usize, amount: usize) -> Vec<u8> {
    [&[1][..], receiver(to).as_bytes(), &number(amount)].concat()
}

fn receiver(to: usize) -> ReplicaId {
    ReplicaId::from_u128(1_000 + to as u128)
}

/// An entry of a counter: whether it removes increments, its run, and the number of increments.
type CounterEntry = (bool, usize, usize);

/// Returns the sum of the first `count` increments of a run. So two entries of one run never contradict each
/// other.
fn sum(run: usize, count: usize) -> usize {
    (run + 1) * count
}

/// Returns the value of these entries, or `None` if nothing is left. The longest entry and the largest
/// removal of each run count.
fn expected_value<'a>(live: impl Iterator<Item = &'a CounterEntry>) -> Option<i128> {
    let mut runs = BTreeMap::<usize, [usize; 2]>::new();
    for &(is_removal, run, count) in live {
        let longest = &mut runs.entry(run).or_default()[usize::from(is_removal)];
        *longest = (*longest).max(count);
    }
    let left = runs.into_iter().filter(|(_, [all, taken])| taken < all);
    left.map(|(run, [all, taken])| sum(run, all - taken) as i128).reduce(|sum, more| sum + more)
}

/// Edits a counter with many entries from different replicas. The edits must have the same effect as on any other
/// counter.
fn check_edits(sums: &Doc<OrMap<u8, PnCounter>>, expected: Option<i128>) {
    for id in [1, 7, 9] {
        let there = Doc::<OrMap<u8, PnCounter>>::decode(&sums.encode().unwrap(), &Limits::default());
        let (mut here, mut there) = (sums.clone(), there.unwrap());
        there.merge(here.update(&mut replica(id), |map| map.entry(&7).add(1)));
        assert_eq!(here.get(&7).map(PnCounter::value), Some(expected.unwrap_or(0) + 1));
        there.merge(here.update(&mut replica(id), |map| {
            map.entry(&7).add(5);
            assert_eq!(map.entry(&7).value(), expected.unwrap_or(0) + 6);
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
        let in_map = |&(is_taken, first, count): &CounterEntry| {
            let entry = if is_taken { removed_prefix } else { run };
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
            let shown = expected_value(live.iter().map(|at| &entries[*at]));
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
            let gone = removal_delta(*next, 1);
            sums.merge(Delta::decode(&gone, &Limits::default()).unwrap());
            rights.merge(Delta::decode(&gone, &Limits::default()).unwrap());
            live.pop();
        }
        prop_assert!(sums.is_empty() && sums.live_len() == 0 && rights.live_len() == 0);
    }
}

/// Creates a key with `size` writes that have these timestamps, and times their removal one by one.
fn time_map_removal(size: usize, stamp: fn(u32) -> u64) -> Duration {
    let writes: Vec<(u64, u32)> = (0..size as u32).map(|n| (stamp(n), (1 << 16) + n)).collect();
    let mut winners = writes.clone();
    (1..size).rev().for_each(|n| winners[n - 1] = winners[n - 1].max(winners[n]));
    let entry = |(stamp, value): &(u64, u32)| {
        [&[42][..], &stamp.to_be_bytes(), &[1, 0xce], &value.to_be_bytes()].concat()
    };
    let entries: Vec<_> = writes.iter().map(entry).collect();
    time_gradual_removal::<LwwMap<u8, u32>>(&entries, |map, first| {
        assert_eq!((map.get(&42), map.len()), (Some(&winners[first - 1].1), 1));
    })
}

#[test]
fn many_entries_of_a_key_take_linear_time_for_any_stamps() {
    assert_linear("falling stamps", |size| time_map_removal(size, |n| u64::from(u32::MAX - n)));
    assert_linear("rising stamps", |size| time_map_removal(size, u64::from));
    assert_linear("any stamps", |size| {
        time_map_removal(size, |n| u64::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    });
}

#[test]
fn many_entries_of_an_element_take_linear_time_for_any_order_of_removal() {
    assert_linear("a set", |size| {
        time_gradual_removal::<OrSet<u8>>(&vec![vec![42]; size], |set, _| assert!(set.contains(&42)))
    });
}

#[test]
fn many_entries_at_one_path_take_linear_time_for_every_type() {
    visit_all(&mut SamePathEntries);
}
