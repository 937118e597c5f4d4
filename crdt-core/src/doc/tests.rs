//! Model-based tests of the index against standard sets, and tests of set reconciliation.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::digest::Digest;
use super::index::Index;
use super::reconciliation::{Comparison, Past};
use super::state_transfer::DeadCursor;
use crate::clock::CausalContext;
use crate::dot::{Dot, ReplicaId};

const KEY: [u8; 16] = [7; 16];

/// Returns the slot of a dot. Some adjacent dots share a slot.
fn slot(seq: u64) -> u64 {
    seq / 5 * seq / 90
}

fn is_same(one: u64, other: u64) -> bool {
    one == other
}

/// Generates insertions and removals for two replicas, as `(replica position, sequence number, is insertion)`.
fn steps() -> impl Strategy<Value = Vec<(u32, u64, bool)>> {
    prop::collection::vec((0u32..2, 1u64..900, any::<bool>()), 0..400)
}

/// Works like `steps`, but also generates sparse blocks, which sometimes become empty.
fn sparse_steps() -> impl Strategy<Value = Vec<(u32, u64, bool)>> {
    prop_oneof![
        prop::collection::vec((0u32..2, (0u64..9).prop_map(|n| n * 150), any::<bool>()), 0..100),
        steps()
    ]
}

fn index() -> Index<u64> {
    let mut index = Index::with_key(KEY);
    [1, 2].map(ReplicaId::from_u128).into_iter().for_each(|id| index.push_replica(id));
    index
}

/// Applies the steps to an index and to a model of its live dots, and returns both.
fn apply_steps(steps: &[(u32, u64, bool)]) -> (Index<u64>, BTreeMap<u32, BTreeSet<u64>>) {
    let (mut index, mut live) = (index(), BTreeMap::from([(0, BTreeSet::new()), (1, BTreeSet::new())]));
    for &(position, seq, add) in steps {
        let live = live.get_mut(&position).unwrap();
        if add && live.insert(seq) {
            index.add(position, seq, slot(seq), is_same);
        } else if !add {
            assert_eq!(index.remove(position, seq), live.remove(&seq).then_some(slot(seq)));
        }
    }
    (index, live)
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    #[test]
    fn an_index_finds_every_live_dot_and_no_other(steps in steps(), first in 0u64..900, len in 0u64..400) {
        let (index, live) = apply_steps(&steps);
        prop_assert_eq!(index.live_len(), live.values().map(BTreeSet::len).sum::<usize>());
        for (&place, live) in &live {
            let replica = index.replica(place).unwrap();
            for seq in 0..900 {
                prop_assert_eq!(replica.slot(seq), live.contains(&seq).then_some(slot(seq)));
            }
            let last = first + len;
            let mut found = Vec::new();
replica.for_each_block(first, last, &mut |base, bits| found.extend(bits.iter().map(|bit| base + bit)));
            prop_assert_eq!(found, live.range(first..=last).copied().collect::<Vec<_>>());
            let mut dead = BTreeSet::new();
            replica.for_each_dead(first, last, |from, to| dead.extend(from..=to));
            prop_assert_eq!(dead, (first..=last).filter(|seq| !live.contains(seq)).collect::<BTreeSet<_>>());
        }
    }

    #[test]
    fn runs_come_and_go_as_their_dots_do(steps in steps(), first in 1u64..900, len in 0u64..256, count in 1u64..600) {
        let (mut index, mut live) = apply_steps(&steps);
        let last = (first + len).min(first | 255);
        let gone = index.remove_runs(0, first, last);
        let dots = gone.iter().flat_map(|(first, count, slot)| (*first..first + count).map(|seq| (seq, *slot)));
        let mine = live.get_mut(&0).unwrap();
        let expected: Vec<_> = mine.range(first..=last).map(|seq| (*seq, slot(*seq))).collect();
        prop_assert_eq!(dots.collect::<Vec<_>>(), expected);
        mine.retain(|seq| !(first..=last).contains(seq));

        index.add_run(0, (1_000, count), 7, is_same);
        mine.extend(1_000..1_000 + count);
        prop_assert_eq!(index.live_len(), live.values().map(BTreeSet::len).sum::<usize>());
        let slot = |seq| if seq < 1_000 { slot(seq) } else { 7 };
        for seq in 0..1_700 {
            let found = index.replica(0).unwrap().slot(seq);
            prop_assert_eq!(found, live[&0].contains(&seq).then(|| slot(seq)));
        }
        let mut fresh = self::index();
        for (&place, live) in &live {
            live.iter().for_each(|&seq| fresh.add(place, seq, 0, is_same));
        }
        prop_assert_eq!(index.fingerprint(), fresh.fingerprint());
    }

    /// The hash is stored in parts and updated lazily, which must not affect the result.
    #[test]
    fn a_fingerprint_depends_on_the_dots_alone(steps in sparse_steps()) {
        let (index, live) = apply_steps(&steps);
        let mut fresh = self::index();
        for (&place, live) in &live {
            live.iter().rev().for_each(|&seq| fresh.add(place, seq, 0, is_same));
        }
        prop_assert_eq!(index.fingerprint(), fresh.fingerprint());

        fresh.mark_seen(0, 5_000, 5_000);
        prop_assert_ne!(index.fingerprint(), fresh.fingerprint());
        let mut more = self::index();
        live.iter().for_each(|(&place, live)| live.iter().for_each(|&seq| more.add(place, seq, 0, is_same)));
        more.add(1, 5_000, 0, is_same);
        prop_assert_ne!(index.fingerprint(), more.fingerprint());
    }
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    /// A comparison of replica indexes skips most of their blocks. The indexes must still agree if and only if their
    /// dots do.
    #[test]
    fn indexes_agree_when_their_dots_do(steps in sparse_steps(), more in sparse_steps(), few in 0usize..40, backwards: bool) {
        let (here, live) = apply_steps(&steps);
        let mut again: Vec<_> = live.iter().flat_map(|(&place, live)| live.iter().map(move |&seq| (place, seq)))
            .map(|(place, seq)| (place, seq, true)).collect();
        if backwards {
            again.reverse();
        }
        again.extend(&more[..few.min(more.len())]);
        let (mut there, live_there) = apply_steps(&again);
        for place in [0, 1] {
            let (one, two) = (here.replica(place).unwrap(), there.replica(place).unwrap());
            prop_assert_eq!(one.agrees_with(two, &here.key()), live[&place] == live_there[&place]);
            prop_assert_eq!(two.agrees_with(one, &here.key()), live[&place] == live_there[&place]);
        }
        there.mark_seen(0, 5_000, 5_000);
        prop_assert!(!here.replica(0).unwrap().agrees_with(there.replica(0).unwrap(), &here.key()), "of a dot that is gone");
    }
}

#[test]
fn the_key_and_the_replica_change_the_fingerprint() {
    let fingerprint = |key, position| {
        let mut index = Index::with_key(key);
        [1, 2].map(ReplicaId::from_u128).into_iter().for_each(|id| index.push_replica(id));
        index.add(position, 1, 0u64, is_same);
        index.fingerprint()
    };
    let fingerprints = BTreeSet::from([
        fingerprint(KEY, 0),
        fingerprint(KEY, 1),
        fingerprint([8; 16], 0),
        fingerprint([8; 16], 1),
    ]);
    assert_eq!(fingerprints.len(), 4);
}

#[test]
fn dead_dots_come_in_parts_and_each_once() {
    let mut index = index();
    assert!(index.mark_seen(0, 1, 600) && index.mark_seen(1, 1, 600));
    (1..=600).filter(|seq| seq % 3 == 0).for_each(|seq| index.add(0, seq, 0, is_same));
    let (start, [one, two]) = (index.digest(), [1, 2].map(ReplicaId::from_u128));
    let mut wanted = CausalContext::default();
    for (id, first, last) in [(one, 4, 300), (one, 310, 310), (two, 7, 7), (two, 250, 600)] {
        wanted.insert_range(id, first, last);
    }
    let live = (1..=600).filter(|seq| seq % 3 == 0).map(|seq| Dot::new(one, seq));
    let expected = wanted.difference(&live.collect());
    for max in [1, 2, 7, 1_000] {
        let (mut dead, mut got) =
            (DeadCursor { dots: wanted.clone(), last_sent: None }, CausalContext::default());
        loop {
            let part = dead.next(&start, max);
            if part.is_empty() {
                break;
            }
            assert!(part.runs() <= max && part.intersection(&got).is_empty());
            got.union_with(&part);
        }
        assert_eq!(got, expected, "in parts of {max}");
    }
}

/// Runs set reconciliation to completion. Returns the differing dots that the donor finds, and the number of round
/// trips.
fn compare(
    dots: &CausalContext,
    (donor, receiver): (&Digest, &Digest),
    (pieces, max_spans): (usize, usize),
) -> (CausalContext, usize) {
    let past = Past::new(dots.clone(), 7);
    let (mut comparison, mut requests) = Comparison::begin(dots.clone(), 7, donor, pieces);
    let mut rounds = 0;
    while !requests.is_empty() {
        assert!(requests.len() <= max_spans.max(pieces), "{} questions", requests.len());
        let responses = past.respond(receiver, &requests, pieces, max_spans);
        assert!(responses.len() <= max_spans + requests.len(), "{} answers", responses.len());
        requests = comparison.narrow(donor, &responses, pieces, max_spans);
        rounds += 1;
    }
    (comparison.different(), rounds)
}

/// Returns the blocks of the dots, each as a replica and a number.
fn blocks(dots: impl IntoIterator<Item = Dot>) -> BTreeSet<(ReplicaId, u64)> {
    dots.into_iter().map(|dot| (dot.replica, dot.seq / 256)).collect()
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    #[test]
    fn a_comparison_finds_all_that_differs_and_little_else(
        (here, there) in (steps(), steps()),
        alike in any::<bool>(),
        pieces in 2usize..20,
        few in any::<bool>(),
        from in 1u64..400,
    ) {
        let there = if alike { [&here[..], &there[..5.min(there.len())]].concat() } else { there };
        let ids = [1, 2].map(ReplicaId::from_u128);
        let [mut dots, mut seen] = [(); 2].map(|()| CausalContext::default());
        ids.iter().for_each(|id| { seen.insert_range(*id, 1, 899); });
        dots.insert_range(ids[0], 1, 899);
        for (first, last) in [(from, from + 30), (from + 40, 700)] {
            dots.insert_range(ids[1], first, last);
        }
        let digest = |steps: &[_]| {
            let (mut index, live) = apply_steps(steps);
            index.mark_seen(0, 1, 899);
            index.mark_seen(1, 1, 899);
            let live = live.iter().flat_map(|(&place, live)| {
                live.iter().map(move |&seq| Dot::new(ids[place as usize], seq))
            });
            (index.digest(), live.filter(|dot| dots.contains(*dot)).collect::<BTreeSet<_>>())
        };
        let ((here, live_here), (there, live_there)) = (digest(&here), digest(&there));

        let most = if few { 4 } else { 1_000 };
        let (found, asked) = compare(&dots, (&here, &there), (pieces, most));
        for dot in live_there.difference(&live_here) {
            prop_assert!(found.contains(*dot), "{dot:?} is live there alone");
        }
        prop_assert!(dots.is_superset(&found));
        let different = blocks(live_here.symmetric_difference(&live_there).copied());
        let sent = blocks(live_here.iter().copied().filter(|dot| found.contains(*dot)));
        if asked > 0 && !few {
            prop_assert!(sent.len() <= different.len(), "{sent:?} for {different:?}");
        }
    }
}

/// Checks the cost for a large document: few ranges for few differences, in few messages.
#[test]
fn a_few_differences_among_many_blocks_cost_a_few_ranges() {
    let one = ReplicaId::from_u128(1);
    let (mut donor, mut receiver) = (index(), index());
    for index in [&mut donor, &mut receiver] {
        index.mark_seen(0, 1, 1_000_000);
        (1..=1_000_000).step_by(4).for_each(|seq| index.add(0, seq, seq, is_same));
    }
    (1..=100).for_each(|n| {
        donor.remove(0, 1 + n * 9_996);
    });
    let mut dots = CausalContext::default();
    dots.insert_range(one, 1, 1_000_000);
    let (found, asked) = compare(&dots, (&donor.digest(), &receiver.digest()), (16, 10_000));
    assert!((1..=100).all(|n| found.contains(Dot::new(one, 1 + n * 9_996))));
    assert!(found.len() <= 100 * 256, "{} dots", found.len());
    assert!(asked <= 2, "{asked} questions");
}

/// The block count of these contexts overflows `u64`. There must be no panic, and no skipped range may count as equal.
#[test]
fn a_past_beyond_counting_differs() {
    let (mut dots, mut seen) = (CausalContext::default(), index());
    for id in 0..5_000u128 {
        dots.insert_range(ReplicaId::from_u128(id), 1, Dot::MAX_SEQ);
    }
    seen.mark_seen(0, 1, Dot::MAX_SEQ);
    [10, 100_000].into_iter().for_each(|seq| seen.add(0, seq, 0, is_same));
    let (digest, last) = (seen.digest(), ReplicaId::from_u128(4_999));
    let (found, rounds) = compare(&dots, (&digest, &digest), (16, 1_000));
    assert!(rounds > 0 && found.contains(Dot::new(last, 3)) && !found.contains(Dot::new(last, 0)));
    assert!(!found.contains(Dot::new(ReplicaId::from_u128(1), 3)), "what can be compared is equal");
}
