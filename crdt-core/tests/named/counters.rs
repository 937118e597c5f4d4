//! Designs of counters that are wrong, and bugs in the counters of other libraries.

use std::collections::BTreeMap;

use crdt_core::entry::RunEntry;
use crdt_core::{Doc, Dot, GCounter, OrMap, OrSet, PnCounter, Replica, ReplicaId};

use super::model::Model;
use super::sites::{Rng, Site, assert_same, both_orders, converged, every_order};

type Stock = OrMap<u8, PnCounter>;

fn value(stock: &Doc<Stock>) -> Option<i128> {
    stock.get(&1).map(PnCounter::value)
}

/// The value is 10. One replica adds 5 while another one removes the key, so 5 must be left. Wrong design:
/// the increments of a replica are one entry, and a removal names only the entry that it saw. The result is
/// then 15. In other libraries, the concurrent increment is lost unless a special call protects it.
#[test]
fn a_removal_takes_exactly_the_increments_that_it_saw() {
    let coalesced = Model::new(&[(('a', 2), "15")], &[('a', 1)]);
    assert!(coalesced.joined(&Model::new(&[], &[('a', 1)])).has("15"), "the wrong removal takes nothing");

    every_order::<Stock>(|mut a, mut b, mut c| {
        let ten = a.edit(|stock| stock.entry(&1).add(10));
        b.merge(&ten);
        let _ = b.edit(|stock| assert!(stock.remove(&1)));
        let _ = a.edit(|stock| stock.entry(&1).add(5));
        assert_eq!(value(&converged(&[&a, &b])), Some(5), "by who wrote the ten");
        let _ = c.edit(|stock| stock.entry(&1).sub(2));
        assert_eq!(value(&converged(&[&a, &b, &c])), Some(3), "and by who had written nothing");
    });
}

/// Wrong design: one entry per increment. A million increments would be a million live entries.
#[test]
fn a_run_of_increments_is_one_live_entry() {
    let (mut counter, mut set) = (Site::<PnCounter>::new(1), Site::<OrSet<u16>>::new(1));
    for n in 0..1_000 {
        let _ = counter.edit(|counter| counter.add(1));
        let _ = set.edit(|set| set.insert(n));
    }
    assert_eq!((set.doc.live_len(), counter.doc.live_len()), (1_000, 1));
    assert_eq!((counter.doc.value(), counter.doc.context().runs()), (1_000, 1));
    assert!(counter.doc.encode_content().unwrap().len() < 40);
}

/// Runs three sites that count, remove and merge at random.
fn run_random_history(
    steps: usize,
    seed: u64,
    mut after_step: impl FnMut(&[Site<Stock>]),
) -> [Site<Stock>; 3] {
    let (mut sites, mut rng) = ([1, 2, 3].map(Site::<Stock>::new), Rng::new(seed));
    for _ in 0..steps {
        let at = rng.below(3);
        match rng.below(6) {
            0 | 1 => drop(sites[at].edit(|stock| stock.entry(&1).add(3))),
            2 => drop(sites[at].edit(|stock| stock.entry(&1).sub(1))),
            3 => drop(sites[at].edit(|stock| stock.remove(&1))),
            _ => {
                let state = Doc::from(sites[rng.below(3)].doc.to_delta());
                sites[at].doc.merge_from(&state);
            }
        }
        after_step(&sites);
    }
    sites
}

/// Wrong design: "stable" increments are merged into an existing entry. One dot then means 15 on one replica
/// and 5 on another. This stays forever, because a merge does not compare the payloads of common dots.
#[test]
fn an_entry_never_changes_under_its_dot() {
    let mut known: BTreeMap<Dot, RunEntry> = BTreeMap::new();
    for seed in 0..20 {
        known.clear();
        let _ = run_random_history(60, seed, |sites| {
            let entries = sites.iter().flat_map(|site| site.doc.to_delta().entries().to_vec());
            entries.for_each(|(dot, (_, entry))| assert_eq!(*known.entry(dot).or_insert(entry), entry));
        });
    }
    assert!(known.len() > 20);
}

/// Wrong design: of two removals, the one with the larger net amount counts. Suppose that 5 was added and
/// then 3 subtracted. The removal of the 5 beats the removal of the remaining 2. The subtraction of 3 is then
/// left alone, and the value is -3.
#[test]
fn removals_take_a_prefix_and_are_not_compared_by_their_net() {
    let (plus, minus) = (5i128, 3i128);
    let (first_removal, second_removal) = ((5i128, 0i128), (5i128, 3i128));
    let by_net = |(plus, minus): &(i128, i128)| plus - minus;
    let taken = [first_removal, second_removal].into_iter().max_by_key(by_net).unwrap();
    assert_eq!((plus - taken.0).max(0) - (minus - taken.1).max(0), -3, "the wrong reading");

    every_order::<Stock>(|mut a, mut b, mut c| {
        let five = a.edit(|stock| stock.entry(&1).add(5));
        b.merge(&five);
        let _ = b.edit(|stock| assert!(stock.remove(&1)));
        let three = a.edit(|stock| stock.entry(&1).sub(3));
        c.merge(&five);
        c.merge(&three);
        assert_eq!(value(&c.doc), Some(2));
        let _ = c.edit(|stock| assert!(stock.remove(&1)));
        let all = converged(&[&a, &b, &c]);
        assert_eq!((value(&all), all.is_empty()), (None, true));
        let _ = a.edit(|stock| stock.entry(&1).add(4));
        assert_eq!(value(&converged(&[&a, &b, &c])), Some(4));
    });
}

/// During a state transfer, a receiver can have two entries of one run. Both include the earlier increments,
/// so their sum would count these twice.
#[test]
fn of_two_live_entries_of_a_run_the_newest_counts() {
    let (mut donor, mut receiver) = (Site::<PnCounter>::new(1), Site::<PnCounter>::new(2));
    let five = donor.edit(|counter| counter.add(5));
    receiver.merge(&five);
    let _ = donor.edit(|counter| counter.add(3));
    let mut transfer = donor.doc.walk(&receiver.doc.context(), 0);
    receiver.merge(&transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0).unwrap());
    assert_eq!(receiver.doc.live_len(), 2);
    assert_eq!(receiver.doc.value(), 8, "not 5 + 8");
    receiver.merge(&transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0).unwrap());
    assert_same(&receiver.doc, &donor.doc, "after the walk");
}

/// During a state transfer, the owner can have its run and the record that removes it. If the owner continued
/// the run and deleted the record, the removed increments would return.
#[test]
fn an_increment_during_a_state_transfer_starts_a_new_run() {
    both_orders::<PnCounter>(|mut owner, mut remover| {
        remover.merge(&owner.edit(|counter| counter.add(10)));
        let _ = remover.edit(|counter| counter.reset());
        let mut transfer = remover.doc.walk(&owner.doc.context(), 0);
        while owner.doc.live_len() == 1 {
            owner.merge(&transfer.next_chunk(&remover.doc, 1, usize::MAX, |_| 0).unwrap());
        }
        assert_eq!((owner.doc.live_len(), owner.doc.value()), (2, 0), "the run and what takes it");
        let _ = owner.edit(|counter| counter.add(5));
        assert_eq!(owner.doc.value(), 5);
        while let Some(chunk) = transfer.next_chunk(&remover.doc, 1, usize::MAX, |_| 0) {
            owner.merge(&chunk);
            assert_eq!(owner.doc.value(), 5);
        }
        let all = converged(&[&owner, &remover]);
        assert_eq!((all.value(), all.live_len()), (5, 1));
    });
}

/// The removal can arrive before the increments that it removes.
#[test]
fn an_early_removal_does_not_make_a_counter_negative() {
    let not_clipped = |plus: i128, taken: i128| plus - taken;
    assert_eq!(not_clipped(0, 10), -10, "the wrong reading");

    every_order::<Stock>(|mut a, mut b, mut c| {
        let ten = a.edit(|stock| stock.entry(&1).add(10));
        b.merge(&ten);
        let removal = b.edit(|stock| stock.remove(&1));
        let five = a.edit(|stock| stock.entry(&1).add(5));
        assert!(c.merge(&removal));
        assert_eq!((value(&c.doc), c.doc.len()), (None, 0));
        assert!(!c.merge(&ten), "it is gone already");
        assert_eq!(value(&c.doc), None);
        c.merge(&five);
        assert_eq!(value(&c.doc), Some(5));
        assert_same(&c.doc, &converged(&[&a, &b]), "by the removal first");
    });
}

/// Two replicas remove the same increments. The owner deletes its run after the first removal. Then the
/// record of the second one arrives. Only the owner can delete this record.
#[test]
fn the_owner_deletes_records_about_a_deleted_run() {
    every_order::<Stock>(|mut a, mut b, mut c| {
        let ten = a.edit(|stock| stock.entry(&1).add(10));
        b.merge(&ten);
        c.merge(&ten);
        let one = b.edit(|stock| stock.remove(&1));
        let two = c.edit(|stock| stock.remove(&1));
        a.merge(&one);
        let _ = a.edit(|stock| stock.entry(&1).add(1));
        assert_eq!((value(&a.doc), a.doc.live_len()), (Some(1), 1), "the first record went with its run");
        a.merge(&two);
        assert_eq!((value(&a.doc), a.doc.live_len()), (Some(1), 2));
        let _ = a.edit(|stock| stock.entry(&1).add(1));
        let all = converged(&[&a, &b, &c]);
        assert_eq!((value(&all), all.live_len()), (Some(2), 1));
    });
}

/// The size of a counter must depend on the concurrent edits, not on its age.
#[test]
fn a_counter_that_lives_long_stays_small() {
    let most = (0..5).map(|seed| {
        let mut most = 0;
        let _ = run_random_history(1_000, seed, |sites| {
            most = sites.iter().map(|site| site.doc.live_len()).chain([most]).max().unwrap();
        });
        most
    });
    let most: Vec<usize> = most.collect();
    assert!(most.iter().all(|entries| *entries <= 20), "{most:?}");
}

/// Bug in another library: the largest count per replica won. After a removal and a new, smaller count, an
/// outdated copy restored the old total.
#[test]
fn a_counter_that_starts_again_is_not_overtaken_by_a_stale_copy() {
    let by_maximum = |fresh: u64, stale: u64| fresh.max(stale);
    assert_eq!(by_maximum(3, 10), 10, "the wrong merge");

    both_orders::<Stock>(|mut a, mut b| {
        let _ = a.edit(|stock| stock.entry(&1).add(10));
        b.merge_state(&a);
        let _ = a.edit(|stock| assert!(stock.remove(&1)));
        let _ = a.edit(|stock| stock.entry(&1).add(3));
        let stale = b.doc.to_delta();
        assert!(!a.merge(&stale), "there is nothing new in it");
        assert_eq!(value(&converged(&[&a, &b])), Some(3));
    });
}

/// Bug in another library: a merge lost negative amounts. One replica showed 2, and its peer kept 5.
#[test]
fn subtractions_replicate_and_zero_amounts_give_an_empty_delta() {
    both_orders::<PnCounter>(|mut a, mut b| {
        b.merge(&a.edit(|counter| counter.add(5)));
        let three = a.edit(|counter| counter.sub(3));
        let nothing = a.edit(|counter| {
            counter.add(0);
            counter.sub(0);
        });
        assert!(nothing.is_empty());
        assert!(b.merge(&three));
        assert!(!b.merge(&nothing));
        assert_eq!((a.doc.value(), b.doc.value(), converged(&[&a, &b]).value()), (2, 2, 2));
        assert_eq!(a.doc.context().len(), 2, "zero takes no number");
    });
}

/// Bug in other libraries: a 64-bit sum panicked in debug builds and wrapped around in release builds.
#[test]
fn the_widest_amounts_add_up_exactly() {
    every_order::<GCounter>(|mut a, mut b, mut c| {
        for site in [&mut a, &mut b, &mut c] {
            let _ = site.edit(|counter| counter.add(u64::MAX));
            let _ = site.edit(|counter| counter.add(u64::MAX));
        }
        assert_eq!(converged(&[&a, &b, &c]).value(), 6 * u128::from(u64::MAX));
    });
    both_orders::<PnCounter>(|mut a, mut b| {
        let _ = a.edit(|counter| counter.add(u64::MAX));
        let _ = b.edit(|counter| counter.sub(u64::MAX));
        let _ = b.edit(|counter| counter.sub(u64::MAX));
        assert_eq!(converged(&[&a, &b]).value(), -i128::from(u64::MAX));
    });
}

/// A reset at the root must work like the removal of a key in a map: it keeps unseen edits.
#[test]
fn a_reset_keeps_unseen_increments() {
    every_order::<PnCounter>(|mut a, mut b, mut c| {
        let ten = a.edit(|counter| counter.add(10));
        b.merge(&ten);
        c.merge(&ten);
        let _ = b.edit(|counter| counter.reset());
        let _ = c.edit(|counter| counter.sub(4));
        let all = converged(&[&a, &b, &c]);
        assert_eq!((all.value(), all.is_empty()), (-4, false));
    });
}

/// A counter with many writers keeps its sums, and an editor corrects them by its changes.
#[test]
fn a_counter_of_many_writers_has_the_right_value_in_and_after_each_edit() {
    let mut doc = Doc::<PnCounter>::default();
    let mut writers: Vec<_> = (1..=90).map(|id| Replica::new(ReplicaId::from_u128(id))).collect();
    let mut rng = Rng::new(1);
    let mut expected = 0;
    for _ in 0..1_000 {
        let _ = doc.update(&mut writers[rng.below(90)], |counter| {
            for _ in 0..3 {
                let amount = rng.below(200) as i64 - 100;
                if rng.below(400) == 0 {
                    counter.reset();
                    expected = 0;
                } else {
                    counter.add_signed(amount);
                    expected += i128::from(amount);
                }
                assert_eq!(counter.value(), expected);
            }
        });
        assert_eq!(doc.value(), expected);
    }
}
