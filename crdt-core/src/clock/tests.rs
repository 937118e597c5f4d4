//! Property tests that compare interval sets, bitmaps and causal contexts with a `BTreeSet` model.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use proptest::prelude::*;

use super::{BLOCK, Bits, CausalContext, Hlc, Intervals, Stamp};
use crate::dot::{Dot, ReplicaId};

fn ranges() -> impl Strategy<Value = Vec<(u64, u64)>> {
    prop::collection::vec((0u64..600, 0u64..40).prop_map(|(first, len)| (first, first + len)), 0..24)
}

fn model(ranges: &[(u64, u64)]) -> BTreeSet<u64> {
    ranges.iter().flat_map(|&(first, last)| first.max(1)..=last).collect()
}

fn set(ranges: &[(u64, u64)]) -> Intervals {
    let mut set = Intervals::default();
    for &(first, last) in ranges {
        set.insert_range(first, last);
    }
    set
}

fn members(set: &Intervals) -> BTreeSet<u64> {
    set.iter().flat_map(|(first, last)| first..=last).collect()
}

/// An operation on one of three contexts. The other operand is a dot, a replica or another context.
#[derive(Clone, Debug)]
enum Step {
    Insert(Dot),
    Extend(Vec<Dot>),
    Pack { from: u128 },
    Copy(usize),
    Share(usize),
    Union(usize),
    Intersect(usize),
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let dot = || (0u128..6, 1u64..5).prop_map(|(id, seq)| Dot::new(ReplicaId::from_u128(id), seq));
    let step = prop_oneof![
        3 => dot().prop_map(Step::Insert),
        1 => prop::collection::vec(dot(), 0..5).prop_map(Step::Extend),
        2 => (0u128..4).prop_map(|from| Step::Pack { from }),
        1 => (0usize..3).prop_map(Step::Copy),
        2 => (0usize..3).prop_map(Step::Share),
        1 => (0usize..3).prop_map(Step::Union),
        1 => (0usize..3).prop_map(Step::Intersect),
    ];
    prop::collection::vec((0usize..3, step), 0..40)
}

fn dots<'a>(sets: impl Iterator<Item = (ReplicaId, &'a Intervals)>) -> Vec<Dot> {
    sets.flat_map(|(id, seen)| members(seen).into_iter().map(move |seq| Dot::new(id, seq))).collect()
}

/// A context, and the dots that it must have.
type Modelled = (CausalContext, BTreeSet<Dot>);

fn apply_step((context, model): &mut Modelled, step: Step, all: &[Modelled]) {
    match step {
        Step::Insert(dot) => assert_eq!(context.insert(dot), model.insert(dot)),
        Step::Extend(dots) => {
            context.extend(dots.iter().map(|dot| (dot.replica, Intervals::from_run(dot.seq, dot.seq))));
            model.extend(dots);
        }
        Step::Pack { from } => context.pack(&|id, _| id.as_u128() >= from),
        Step::Copy(other) => (*context, *model) = all[other].clone(),
        Step::Share(other) => context.share(&all[other].0),
        Step::Union(other) => {
            assert_eq!(context.union_with(&all[other].0), !model.is_superset(&all[other].1));
            model.extend(&all[other].1);
        }
        Step::Intersect(other) => {
            (*context, *model) = (context.intersection(&all[other].0), &*model & &all[other].1);
        }
    }
}

fn assert_matches_model((context, model): &Modelled, (other, other_model): &Modelled) {
    let flat: CausalContext = model.iter().copied().collect();
    assert_eq!(dots(context.iter()), Vec::from_iter(model.iter().copied()));
    assert!(context.iter().rev().eq(flat.iter().rev()));
    assert_eq!((context.len(), context.runs()), (model.len() as u64, flat.runs()));
    assert_eq!((context.replicas(), context.iter().len()), (flat.replicas(), flat.replicas()));
    let middle = ReplicaId::from_u128(2)..=ReplicaId::from_u128(4);
    assert!(context.range(middle.clone()).eq(flat.range(middle)));
    let hasher = std::hash::RandomState::new();
    assert_eq!(hasher.hash_one(context), hasher.hash_one(&flat));
    assert_eq!(dots(context.difference(other).iter()), Vec::from_iter(model - other_model));
    assert_eq!(context.is_superset(other), model.is_superset(other_model));
    assert_eq!(context == other, model == other_model);
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    #[test]
    fn packed_and_shared_contexts_are_the_sets_of_their_dots(steps in steps()) {
        let mut all: [Modelled; 3] = Default::default();
        for (at, step) in steps {
            let before = all.clone();
            apply_step(&mut all[at], step, &before);
            assert_matches_model(&all[at], &all[(at + 1) % 3]);
            assert_matches_model(&all[(at + 2) % 3], &all[at]);
        }
    }

    #[test]
    fn an_interval_set_is_the_set_of_its_numbers(ranges in ranges(), probe in 0u64..700) {
        let (set, model) = (set(&ranges), model(&ranges));
        prop_assert_eq!(members(&set), model.clone());
        prop_assert_eq!(set.contains(probe), model.contains(&probe));
        prop_assert_eq!(set.len(), model.len() as u64);
        prop_assert_eq!(set.max(), model.last().copied().unwrap_or(0));
        prop_assert_eq!(set.prefix(), (1..).take_while(|n| model.contains(n)).count() as u64);
        let runs: Vec<_> = set.iter().collect();
        prop_assert!(runs.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0), "runs are maximal: {:?}", runs);
    }

    #[test]
    fn insertion_reports_growth(ranges in ranges(), first in 0u64..600, len in 0u64..60) {
        let (mut set, mut model) = (set(&ranges), model(&ranges));
        let before = model.len();
        model.extend(first.max(1)..=first + len);
        prop_assert_eq!(set.insert_range(first, first + len), model.len() > before);
        prop_assert_eq!(members(&set), model);
    }

    #[test]
    fn set_algebra_on_intervals(left in ranges(), right in ranges()) {
        let (a, b) = (set(&left), set(&right));
        let (x, y) = (model(&left), model(&right));
        prop_assert_eq!(members(&a.difference(&b)), &x - &y);
        prop_assert_eq!(members(&a.intersection(&b)), &x & &y);
        prop_assert_eq!(a.is_superset(&b), x.is_superset(&y));
        let mut union = a.clone();
        prop_assert_eq!(union.union_with(&b), !x.is_superset(&y));
        prop_assert_eq!(members(&union), &x | &y);
        prop_assert_eq!(union, set(&[left, right].concat()));
    }

    #[test]
    fn the_mask_of_a_block_is_its_members(ranges in ranges(), block in 0u64..3) {
        let set = set(&ranges);
        let mask = set.mask(block);
        for bit in 0..BLOCK {
            prop_assert_eq!(mask.contains(bit), set.contains(block * BLOCK + bit));
        }
    }

    #[test]
    fn a_bitmap_is_the_set_of_its_bits(bits in prop::collection::btree_set(0u64..BLOCK, 0..80), at in 0u64..BLOCK) {
        let mut map = Bits::default();
        bits.iter().for_each(|&bit| map.set(bit));
        prop_assert_eq!(map.iter().collect::<BTreeSet<_>>(), bits.clone());
        prop_assert_eq!(map.rank(at), bits.range(..at).count());
        prop_assert_eq!(map.len(), bits.len());
        prop_assert_eq!(map.last(), bits.last().copied());
        map.clear(at);
        prop_assert!(!map.contains(at));
    }

    #[test]
    fn a_context_is_the_set_of_its_dots(dots in prop::collection::vec((1u128..4, 0u64..30), 0..60)) {
        let dots: Vec<_> = dots.into_iter().map(|(id, seq)| Dot::new(ReplicaId::from_u128(id), seq)).collect();
        let context: CausalContext = dots.iter().copied().collect();
        // No dot has the sequence number 0.
        let model: BTreeSet<_> = dots.iter().copied().filter(|dot| dot.seq > 0).collect();
        prop_assert_eq!(context.len(), model.len() as u64);
        let ids: BTreeSet<_> = model.iter().map(|dot| dot.replica).collect();
        prop_assert!(context.iter().map(|(id, _)| id).eq(ids));
        for replica in (1..4).map(ReplicaId::from_u128) {
            for dot in (0..30).map(|seq| Dot::new(replica, seq)) {
                prop_assert_eq!(context.contains(dot), model.contains(&dot));
            }
        }
    }
}

#[test]
fn the_memory_of_a_context_includes_its_loose_and_its_packed_replicas() {
    const REPLICAS: usize = 1_000;
    let mut context: CausalContext =
        (0..REPLICAS as u128).map(|id| Dot::new(ReplicaId::from_u128(id), 1)).collect();
    let loose_bytes = context.heap_bytes();
    assert!(loose_bytes >= REPLICAS * size_of::<(ReplicaId, Intervals)>(), "{loose_bytes} bytes");

    // Packed replicas share their equal sets, but each still has its id.
    context.pack(&|_, _| true);
    let packed_bytes = context.heap_bytes();
    assert!((REPLICAS * size_of::<ReplicaId>()..loose_bytes).contains(&packed_bytes), "{packed_bytes} bytes");
}

#[test]
fn ranges_at_the_end_of_numbers_do_not_overflow() {
    let mut set = set(&[(u64::MAX, u64::MAX), (1, 3)]);
    assert!(set.insert_range(5, u64::MAX - 1));
    assert_eq!(set.iter().collect::<Vec<_>>(), [(1, 3), (5, u64::MAX)]);
    assert!(set.insert(4));
    assert_eq!(set.len(), u64::MAX);
    assert_eq!(set.mask(u64::MAX / BLOCK).len(), BLOCK as usize);
}

#[test]
fn zero_is_not_a_number() {
    let mut set = Intervals::default();
    assert!(!set.insert(0));
    assert!(set.is_empty() && !set.contains(0));
}

#[test]
fn stamps_grow_through_a_frozen_clock_and_a_step_back() {
    let mut clock = Hlc::default();
    let mut last = Stamp::default();
    for now in core::iter::repeat_n(1_000, 70_000).chain([1_000 - 500; 100]) {
        let stamp = clock.tick(now);
        assert!(stamp > last);
        last = stamp;
    }
    clock.observe(Stamp::MAX);
    assert_eq!(clock.tick(2_000), Stamp::MAX);
}
