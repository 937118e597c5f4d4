//! Compares the tree of a large counter with plain lists.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::overflow_tree::OverflowTree;
use super::records::{Kind, Lists, Record, Runs};
use super::runs::Tally;
use crate::dot::{Dot, ReplicaId};
use crate::view::LocalDot;

type Model = BTreeMap<LocalDot, (Kind, Record)>;

const IDS: [u128; 5] = [256, 0, u128::MAX, 1, 1 << 64];

/// Generates records from few runs and dots, so that collisions are likely. The tallies lie on both sides of the limits
/// of the packed format.
fn records() -> impl Strategy<Value = (Kind, Record)> {
    let sum = || select(vec![0, 1, 2, 7, (1 << 64) - 1, 1 << 64, u128::MAX]);
    let count = select(vec![0, 1, 2, (1 << 32) - 1, 1 << 32, u64::MAX]);
    let tally = (count, sum(), sum()).prop_map(|(count, plus, minus)| Tally { count, plus, minus });
    let prefix_of = prop::option::of(0..5u32);
    (prefix_of, 0..5u32, select(vec![1, 2, 5, (1 << 32) - 1, 1 << 32]), 1..30u64, tally).prop_map(
        |(prefix_of, writer, first, seq, tally)| {
            let kind = if prefix_of.is_some() { Kind::Taken } else { Kind::Run };
            let owner = ReplicaId::from_u128(IDS[prefix_of.unwrap_or(writer) as usize]);
            (kind, Record { run: Dot::new(owner, first), tally, dot: LocalDot::new(writer, seq) })
        },
    )
}

fn sorted(model: &Model, kind: Kind, keep: impl Fn(Dot) -> bool) -> Vec<Record> {
    let kept = model.values().filter(|(other, record)| *other == kind && keep(record.run));
    let mut records: Vec<_> = kept.map(|(_, record)| *record).collect();
    records.sort();
    records
}

fn assert_matches_model(tree: &OverflowTree, model: &Model, changed: Record) {
    assert_eq!(tree.len(), model.len());
    for dot in model.keys().chain([&changed.dot]) {
        assert_eq!(tree.get(*dot).as_ref(), model.get(dot));
    }
    for kind in [Kind::Run, Kind::Taken] {
        let longest = sorted(model, kind, |run| run == changed.run).pop().map(|record| record.tally);
        assert_eq!(tree.max_tally(kind, changed.run), longest);
    }
    let dots = changed.dot..=LocalDot::new(changed.dot.replica(), changed.dot.seq() + 9);
    assert!(tree.owners(dots.clone()).eq(model.range(dots).map(|(_, (_, record))| record.run.replica)));

    let lists = |owner: Option<ReplicaId>| {
        [Kind::Run, Kind::Taken]
            .map(|kind| sorted(model, kind, |run| owner.is_none_or(|id| run.replica == id)))
    };
    for owner in [None, Some(changed.run.replica)] {
        let Lists { runs, taken } = tree.to_lists(owner);
        assert_eq!([runs, taken], lists(owner));
    }
    let reads = |runs: Runs| {
        let mut dots = Vec::new();
        runs.each_dot(&mut |dot| dots.push(dot));
        (runs.totals(), runs.is_empty(), dots, tombstones(&runs))
    };
    let [runs, taken] = lists(None);
    assert_eq!(reads(Runs::Many(Box::new(tree.clone()))), reads(Runs::Few(Lists { runs, taken })));
}

fn tombstones(runs: &Runs) -> Vec<Vec<LocalDot>> {
    let mut groups = Vec::new();
    runs.tombstones(&mut |dots| groups.push(dots.to_vec()));
    groups
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..crate::laws::seeded() })]

    #[test]
    fn a_total_that_is_replaced_in_place_reads_like_a_removal_and_an_addition(
        steps in prop::collection::vec((records(), any::<Index>(), prop::bool::weighted(0.8)), 1..40),
    ) {
        let mut tree = OverflowTree::default();
        let mut model = Model::new();
        for ((kind, record), index, is_step) in steps {
            let totals = sorted(&model, Kind::Run, |_| true);
            if !is_step || totals.is_empty() {
                tree.add(kind, record);
                model.entry(record.dot).or_insert((kind, record));
                continue;
            }
            let old = *index.get(&totals);
            let owned = [Kind::Run, Kind::Taken].map(|kind| sorted(&model, kind, |run| run.replica == old.run.replica));
            let is_sole = owned.concat().len() == 1;
            prop_assert_eq!(tree.sole_run(old.run.replica), is_sole.then_some(old));

            let writer = old.dot.replica();
            let last = model.keys().filter(|dot| dot.replica() == writer).map(|dot| dot.seq()).max().unwrap();
            let new = Record { tally: record.tally, dot: LocalDot::new(writer, last + 1), ..old };
            let is_replaced = tree.replace_sole_run(old.dot, new);
            prop_assert_eq!(is_replaced, is_sole && old.dot.seq() == last);
            if is_replaced {
                model.remove(&old.dot);
                model.insert(new.dot, (Kind::Run, new));
            }
            assert_matches_model(&tree, &model, new);
        }
    }

    #[test]
    fn a_tree_reads_like_plain_lists_while_records_come_and_go(
        steps in prop::collection::vec((records(), prop::option::weighted(0.3, any::<Index>())), 1..100),
    ) {
        let mut tree = OverflowTree::default();
        let mut model = Model::new();
        for &((kind, record), removal) in &steps {
            tree.add(kind, record);
            model.entry(record.dot).or_insert((kind, record));
            if let Some(index) = removal {
                let ((_, removed), _) = index.get(&steps);
                tree.remove(removed.dot);
                model.remove(&removed.dot);
            }
            assert_matches_model(&tree, &model, record);
        }
        for ((_, record), _) in steps {
            tree.remove(record.dot);
            model.remove(&record.dot);
            assert_matches_model(&tree, &model, record);
        }
        prop_assert_eq!(tree.heap_bytes(), size_of::<OverflowTree>());
    }
}

#[test]
fn the_prefixes_of_one_run_are_one_tombstone() {
    let dots = [1, 2, 3].map(|seq| LocalDot::new(0, seq));
    let prefix =
        |first, dot| Record { run: Dot::new(ReplicaId::from_u128(1), first), tally: Tally::default(), dot };
    let mut runs = Runs::default();
    runs.add(Kind::Taken, prefix(1, dots[0]));
    runs.add(Kind::Taken, prefix(2, dots[1]));
    assert_eq!(tombstones(&runs), [[dots[0]], [dots[1]]]);
    runs.add(Kind::Taken, prefix(2, dots[2]));
    assert_eq!(tombstones(&runs), [&dots[..1], &dots[1..]]);
}
