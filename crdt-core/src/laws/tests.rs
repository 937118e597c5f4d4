//! Mutation tests for the laws: each deliberately broken merge must be caught.

use std::collections::BTreeMap;

use super::oracle::check_values_of;
use super::world::Merges;
use super::{Histories, Law, check_merges};
use crate::clock::{CausalContext, Intervals};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::set::OrSet;
use crate::view::Crdt;

/// Bugs in a merge. Each one occurred in a published library.
#[derive(Clone, Copy, PartialEq, Debug)]
#[repr(u8)]
enum Mutation {
    None,
    /// Entries stay although the other side has removed them.
    RemovalIsIgnored,
    /// An old delta restores removed entries.
    OldEntryComesBack,
    /// A gap in a context counts as seen.
    GapIsClosed,
    /// A dot counts as seen if a later one of its replica was seen.
    VectorInPlaceOfIntervals,
    /// The merge returns early if this side has seen all dots of the other one.
    DominatingContextSkips,
    /// A removal that arrives before its entry is forgotten.
    EarlyRemovalIsForgotten,
}

use Mutation::*;

const MUTATIONS: [Mutation; 6] = [
    RemovalIsIgnored,
    OldEntryComesBack,
    GapIsClosed,
    VectorInPlaceOfIntervals,
    DominatingContextSkips,
    EarlyRemovalIsForgotten,
];

/// The reference merge on plain maps, with the given mutation.
fn reference_merge<T: Crdt, const MUTATION: u8>(doc: &mut Doc<T>, delta: Delta<T>) -> bool {
    let is_active = |mutation: Mutation| mutation as u8 == MUTATION;
    let (local, local_seen) = (doc.to_delta(), doc.context());
    let remote_seen = delta.context();
    if is_active(DominatingContextSkips) && local_seen.is_superset(&remote_seen) {
        return false;
    }
    let saw = |context: &CausalContext, dot: Dot| {
        let is_below_max = is_active(VectorInPlaceOfIntervals) && dot.seq <= context.max(dot.replica);
        is_below_max || context.contains(dot)
    };
    let left: BTreeMap<Dot, T::Entry> = local.entries().iter().cloned().collect();
    let right: BTreeMap<Dot, T::Entry> = delta.entries().iter().cloned().collect();
    let mut live = BTreeMap::new();
    for (dot, entry) in &left {
        if right.contains_key(dot) || !saw(&remote_seen, *dot) || is_active(RemovalIsIgnored) {
            live.insert(*dot, entry.clone());
        }
    }
    for (dot, entry) in right {
        if !saw(&local_seen, dot) || is_active(OldEntryComesBack) {
            live.insert(dot, entry);
        }
    }
    let mut context = local_seen;
    context.union_with(&remote_seen);
    if is_active(EarlyRemovalIsForgotten) {
        let early = delta.dead.difference(&doc.context());
        context = context.difference(&early);
    }
    if is_active(GapIsClosed) {
        let closed = |(id, seen): (ReplicaId, &Intervals)| {
            seen.iter().next().map(|(first, _)| (id, first, seen.max()))
        };
        let closed: Vec<_> = context.iter().filter_map(closed).collect();
        closed.into_iter().for_each(|(id, first, last)| {
            context.insert_range(id, first, last);
        });
    }
    let dead = context.difference(&live.keys().copied().collect());
    let joined = Doc::from(Delta::new(live.into_iter().collect::<Vec<_>>(), dead));
    let changed = joined != *doc;
    *doc = joined;
    changed
}

fn reference_merge_from<T: Crdt, const MUTATION: u8>(doc: &mut Doc<T>, other: &Doc<T>) -> bool {
    reference_merge::<T, MUTATION>(doc, other.to_delta())
}

fn merges<T: Crdt>(mutation: Mutation) -> Merges<T> {
    macro_rules! with {
        ($($fault:ident),+) => {
            match mutation {
                $($fault => Merges {
                    merge: reference_merge::<T, { $fault as u8 }>,
                    merge_from: reference_merge_from::<T, { $fault as u8 }>,
                },)+
            }
        };
    }
    with!(
        None,
        RemovalIsIgnored,
        OldEntryComesBack,
        GapIsClosed,
        VectorInPlaceOfIntervals,
        DominatingContextSkips,
        EarlyRemovalIsForgotten
    )
}

/// Returns the checks that fail, each with the length of its trace.
fn failing_checks(mutation: Mutation) -> impl Iterator<Item = (String, usize)> {
    type Set = OrSet<u8>;
    // The laws that catch most mutations come first, because a law that holds runs all its histories.
    let mut laws = Law::ALL;
    laws.sort_by_key(|law| !matches!(law, Law::SetAlgebra | Law::AnyOrder | Law::DeadStaysDead));
    let laws = laws
        .into_iter()
        .map(move |law| (law.to_string(), check_merges::<Set>(law, merges(mutation), Histories::default())));
    let values = move || {
        (
            "values are as specified".to_owned(),
            check_values_of::<Set>(merges(mutation), Histories::default()).map(drop),
        )
    };
    let checks = laws.map(|(law, checked)| (law, checked.map(drop))).chain(core::iter::once_with(values));
    checks.filter_map(|(law, checked)| Some((law, checked.err()?.story().len())))
}

#[test]
fn a_plain_merge_of_sets_of_dots_obeys_every_law() {
    assert_eq!(failing_checks(None).collect::<Vec<_>>(), []);
}

/// Two laws must catch each mutation, and one trace must be short. More checks would take too long to shrink.
#[test]
fn every_merge_that_is_wrong_on_purpose_is_caught() {
    for mutation in MUTATIONS {
        let mut found = Vec::new();
        let enough = failing_checks(mutation).any(|(law, lines)| {
            found.push((law, lines));
            found.len() >= 2 && found.iter().any(|(_, lines)| *lines <= 8)
        });
        assert!(enough, "{mutation:?} was caught by {found:?} only");
    }
}

#[test]
fn a_failure_is_told_as_a_story_of_replicas() {
    let broken =
        check_merges::<OrSet<u8>>(Law::DeadStaysDead, merges(OldEntryComesBack), Histories::default())
            .unwrap_err();
    let text = broken.to_string();
    println!("{text}");
    assert!(text.starts_with("OrSet<u8> breaks the law \"a dead dot stays dead\":\n"), "{text}");
    assert!(broken.story().iter().any(|line| line.starts_with("a writes as ")), "{text}");
    assert!(broken.story().iter().any(|line| line.contains(": Insert(")), "{text}");
    assert!(broken.story().iter().any(|line| line.contains(" <- ")), "{text}");
    assert!(broken.reason().ends_with("has reappeared"), "{text}");
}

#[test]
fn a_check_plays_48_histories_or_the_chosen_number() {
    type Set = OrSet<u8>;
    let played = [
        super::check::<Set>(Law::Walk),
        super::check_coverage::<Set>(),
        super::check_values::<Set>(),
        Histories::new(3).check::<Set>(Law::Walk),
        Histories::new(20).check_coverage::<Set>(),
        Histories::new(5).check_values::<Set>(),
    ];
    let overridden = std::env::var("PROPTEST_CASES").ok().map(|cases| cases.parse().unwrap());
    let expected = [48, 48, 48, 3, 20, 5].map(|count| overridden.unwrap_or(count));
    assert_eq!(played.map(|coverage| coverage.unwrap().histories), expected);
}

#[test]
#[should_panic(expected = "at least one history")]
fn a_check_without_histories_is_refused() {
    let _ = Histories::new(0);
}
