//! Tests the transfer of a whole state while it changes.

use crdt_core::codec::Wire;
use crdt_core::transfer::WalkOverflow;
use crdt_core::{Delta, Doc, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, RwSet};

use super::model::Model;
use super::sites::{Rng, Site, assert_same, both_orders, converged, every_order};

/// Merges a state transfer chunk by chunk, and calls `check` with the receiver after each chunk.
fn run_transfer<T: Wire>(donor: &Doc<T>, receiver: &mut Doc<T>, size: usize, check: impl Fn(&Doc<T>)) {
    let mut transfer = donor.walk(&receiver.context(), usize::MAX);
    while let Some(chunk) = transfer.next_chunk(donor, size, usize::MAX, |_| 0) {
        receiver.merge(chunk);
        check(receiver);
    }
}

/// Returns all chunks of a state transfer. The receiver does not change in between.
fn chunks<T: Wire>(donor: &Doc<T>, receiver: &Doc<T>, size: usize) -> Vec<Delta<T>> {
    let mut transfer = donor.walk(&receiver.context(), usize::MAX);
    std::iter::from_fn(|| transfer.next_chunk(donor, size, usize::MAX, |_| 0)).collect()
}

/// Wrong design: the donor sends its current state in chunks, and then its final version vector. If the donor
/// removes an entry that it has already sent, this creates no new dot. The receiver shows the entry forever,
/// and a comparison of vectors does not reveal it.
#[test]
fn a_transfer_sends_its_initial_state_and_later_changes_are_detected() {
    let (mut donor, mut receiver) = (Site::<OrSet<u8>>::new(1), Site::<OrSet<u8>>::new(2));
    let _ = donor.edit(|set| set.insert(7));
    let start = donor.doc.clone();
    let mut transfer = donor.doc.walk(&receiver.doc.context(), 10);
    receiver.merge(&transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0).unwrap());
    let removal = Doc::from(donor.doc.to_delta()).update(&mut donor.me, |set| set.remove(&7));
    transfer.before_merge(&donor.doc, &removal).unwrap();
    donor.merge(&removal);
    while let Some(chunk) = transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0) {
        receiver.merge(&chunk);
    }
    assert_same(&receiver.doc, &start, "the start is what the walk brings");

    // Both sides have seen the same dots but show different values.
    assert_eq!(receiver.doc.context(), donor.doc.context());
    assert!(receiver.doc.contains(&7) && !donor.doc.contains(&7));
    assert_ne!(receiver.doc.fingerprint(), donor.doc.fingerprint());
    assert_eq!(donor.doc.delta_since(&receiver.doc.digest()), removal);
}

/// Wrong design: each chunk is a range of dots, with the whole range as its context. The receiver's element
/// is removed with the first range. Its replacement arrives in a later one, or never.
#[test]
fn a_replaced_element_stays_visible_until_its_replacement_arrives() {
    let holder = Model::new(&[(('a', 1), "x")], &[]);
    let range_of_a = Model::new(&[], &[('a', 1)]);
    assert!(!holder.joined(&range_of_a).has("x"), "the wrong chunks hide it");

    every_order::<OrSet<u8>>(|mut a, mut donor, mut other| {
        let first = a.edit(|set| set.insert(7));
        donor.merge(&first);
        let again = donor.edit(|set| set.insert(7));
        assert_eq!(again.dead().len(), 1, "it replaces the first");
        let elsewhere = other.edit(|set| set.extend(1..4));
        donor.merge(&elsewhere);
        run_transfer(&donor.doc, &mut a.doc, 1, |set| assert!(set.contains(&7)));
        assert_same(&a.doc, &donor.doc, "after the walk");
    });
}

/// Wrong design: the donor sends the current entries first and the removed dots last. An entry can be
/// replaced twice before its turn. Neither part then contains it.
#[test]
fn an_entry_removed_during_a_transfer_is_still_sent() {
    // In the wrong transfer, b7 was replaced by c3, whose position was already passed.
    let holder = Model::new(&[(('a', 1), "x")], &[]);
    let donor_now = Model::new(&[(('c', 3), "x")], &[('a', 1), ('b', 7)]);
    let ahead_of_the_cursor = Model::new(&[], &[]);
    let dead_now = Model::new(&[], &donor_now.removed_dots());
    assert!(!holder.joined(&ahead_of_the_cursor).joined(&dead_now).has("x"), "the wrong walk loses it");

    every_order::<OrSet<u8>>(|mut a, mut donor, mut c| {
        let first = a.edit(|set| set.insert(7));
        donor.merge(&first);
        let _ = donor.edit(|set| set.insert(7));
        let others = c.edit(|set| set.extend(1..4));
        donor.merge(&others);
        c.merge_state(&donor);
        let mut transfer = donor.doc.walk(&a.doc.context(), 10);
        a.merge(&transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0).unwrap());
        let again = c.edit(|set| set.insert(7));
        transfer.before_merge(&donor.doc, &again).unwrap();
        donor.merge(&again);
        while let Some(chunk) = transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0) {
            a.merge(&chunk);
            assert!(a.doc.contains(&7), "lost on the way");
        }
        assert_eq!(a.doc.sorted(), [&1, &2, &3, &7]);
    });
}

/// Writes all keys twice in random order, so that about every second dot is dead.
fn overwrite_keys(donor: &mut Site<LwwMap<u16, u8>>, keys: u16) {
    let mut rng = Rng::new(1);
    for round in 0..2 {
        let mut order: Vec<u16> = (0..keys).collect();
        (1..order.len()).rev().for_each(|end| order.swap(end, rng.below(end + 1)));
        let _ = donor.edit(|map| order.into_iter().for_each(|key| map.insert(key, round)));
        let _ = donor.edit(|map| (0..keys).step_by(3).for_each(|key| map.insert(key, round)));
    }
}

/// Wrong assumption: the whole context fits into the last chunk. After all keys were written twice, there are
/// nearly half as many runs of dead dots as keys.
#[test]
fn dead_dots_that_the_receiver_never_saw_come_in_chunks() {
    let (mut donor, mut fresh) = (Site::new(1), Site::new(2));
    overwrite_keys(&mut donor, 3_000);
    let chunks = chunks(&donor.doc, &fresh.doc, 64);
    let dead: Vec<usize> = chunks.iter().map(|chunk| chunk.dead().runs()).filter(|runs| *runs > 0).collect();
    assert!(dead.iter().sum::<usize>() > 500, "there are many: {dead:?}");
    assert!(dead.iter().all(|runs| *runs <= 64), "{dead:?}");
    assert!(chunks.iter().all(|chunk| chunk.entries().len() <= 64));
    chunks.iter().for_each(|chunk| {
        fresh.merge(chunk);
    });
    assert_same(&fresh.doc, &donor.doc, "after the walk");
}

/// The removals of entries that the receiver may show must all arrive in the last chunk.
#[test]
fn dead_dots_that_the_receiver_saw_come_last_and_at_once() {
    both_orders::<LwwMap<u16, u8>>(|mut donor, mut old| {
        overwrite_keys(&mut donor, 300);
        old.merge_state(&donor);
        overwrite_keys(&mut donor, 300);
        let chunks = chunks(&donor.doc, &old.doc, 10);
        let (last, before) = chunks.split_last().unwrap();
        let seen = old.doc.context();
        assert!(before.iter().all(|chunk| chunk.dead().intersection(&seen).is_empty()));
        assert!(last.entries().is_empty() && seen.is_superset(last.dead()) && last.dead().len() > 290);
        run_transfer(&donor.doc, &mut old.doc, 10, |map| assert_eq!(map.len(), 300));
        assert_same(&old.doc, &donor.doc, "after the walk");
    });
}

/// The receiver shows a value, and has a removal that lost to it. The donor has neither, but a newer write with a
/// smaller timestamp. If the old value were removed first, the old removal would win for a moment. It would hide a key
/// that is present before and after the transfer.
#[test]
fn removals_of_a_transfer_arrive_together_and_uncover_no_hidden_entry() {
    every_order::<OrMap<u8, LwwMap<u8, u8>>>(|mut a, mut b, mut c| {
        let first = a.edit(|map| map.entry(&1).insert(1, 1));
        b.merge(&first);
        let removal = b.edit(|map| map.entry(&1).remove(&1));
        (0..5).for_each(|_| {
            let _ = a.edit(|map| map.entry(&1).insert(1, 2));
        });
        a.merge(&removal);
        assert_eq!(a.doc.get(&1).unwrap().siblings(&1).collect::<Vec<_>>(), [Some(&2), None]);

        let mut donor = Site::new(9);
        donor.merge_state(&a);
        let _ = donor.edit(|map| map.remove(&1));
        let new = c.edit(|map| map.entry(&1).insert(1, 3));
        donor.merge(&new);
        run_transfer(&donor.doc, &mut a.doc, 1, |map| {
            assert!(map.contains_key(&1), "the key is absent on the way")
        });
        assert_eq!(a.doc.get(&1).unwrap().get(&1), Some(&3));
        assert_same(&a.doc, &donor.doc, "after the walk");
    });
}

/// The receiver shows a key because of one value below it. The donor has removed this value with a later timestamp, and
/// has another value below the key. If the removal arrived in an earlier chunk than the other value, the key would
/// disappear for a moment.
#[test]
fn a_removal_does_not_overtake_another_value_of_its_key() {
    every_order::<OrMap<u8, LwwMap<u8, u8>>>(|mut donor, mut other, mut receiver| {
        let _ = receiver.edit(|map| map.entry(&1).insert(1, 1));
        let _ = donor.edit(|map| map.entry(&1).insert(1, 2));
        let _ = donor.edit(|map| map.entry(&1).remove(&1));
        let kept = other.edit(|map| map.entry(&1).insert(2, 3));
        donor.merge(&kept);
        let whole = converged(&[&receiver, &donor, &other]);
        run_transfer(&donor.doc, &mut receiver.doc, 1, |map| {
            assert!(map.contains_key(&1), "the key is absent on the way")
        });
        assert_same(&receiver.doc, &whole, "after the walk");
    });
}

/// Both sides have a remove-wins tombstone. The receiver also has an insertion that the donor lacks. The donor has
/// replaced the tombstone by a new one. If the old one were removed first, the element would appear for a moment.
#[test]
fn replacing_a_tombstone_does_not_reveal_its_element_during_a_transfer() {
    every_order::<RwSet<u8>>(|mut donor, mut receiver, _| {
        let _ = receiver.edit(|set| set.insert(1));
        receiver.merge(&donor.edit(|set| set.remove(&1)));
        let _ = donor.edit(|set| set.remove(&1));
        run_transfer(&donor.doc, &mut receiver.doc, 1, |set| assert!(!set.contains(&1), "lifted on the way"));
    });
}

/// The donor must send all visible data before any removal.
#[test]
fn removals_are_sent_after_all_visible_data() {
    let mut donor = Site::<LwwMap<u16, u8>>::new(1);
    let _ = donor.edit(|map| (0..500).for_each(|key| map.insert(key, 1)));
    let _ = donor.edit(|map| (0..500).filter(|key| key % 5 != 0).for_each(|key| assert!(map.remove(&key))));
    let _ = donor.edit(|map| (500..510).for_each(|key| map.insert(key, 1)));
    let mut receiver = Doc::<LwwMap<u16, u8>>::default();
    for chunk in chunks(&donor.doc, &receiver, 7) {
        assert!(chunk.entries().len() <= 7, "one key is one entry here");
        let removes = chunk.entries().iter().any(|(_, (_, written))| written.value.is_none());
        receiver.merge(chunk);
        assert!(
            !removes || receiver.len() == 110,
            "a removal came when {} of 110 keys were there",
            receiver.len()
        );
    }
    assert_same(&receiver, &donor.doc, "after the walk");
}

/// The entries that were kept for a transfer must also be sent in chunks. One chunk could be as large as all
/// entries that died.
#[test]
fn entries_kept_for_a_transfer_are_sent_in_chunks() {
    let (mut donor, mut receiver) = (Site::<OrSet<u16>>::new(1), Site::<OrSet<u16>>::new(2));
    let _ = donor.edit(|set| set.extend(0..100));
    let start = donor.doc.clone();
    let mut transfer = donor.doc.walk(&receiver.doc.context(), 100);
    let removal = start.clone().update(&mut donor.me, |set| set.clear());
    transfer.before_merge(&donor.doc, &removal).unwrap();
    donor.merge(&removal);
    while let Some(chunk) = transfer.next_chunk(&donor.doc, 10, usize::MAX, |_| 0) {
        assert!(chunk.entries().len() <= 10);
        receiver.merge(&chunk);
    }
    assert_same(&receiver.doc, &start, "the start is what the walk brings");
    receiver.merge(&removal);
    assert_same(&receiver.doc, &donor.doc, "and what came later comes after it");
}

#[test]
fn a_transfer_fails_if_more_entries_are_removed_than_it_may_keep() {
    let mut donor = Site::<OrSet<u16>>::new(1);
    let _ = donor.edit(|set| set.extend(0..100));
    let receiver = Doc::<OrSet<u16>>::default();
    let mut removed = |count: u16| donor.doc.clone().update(&mut donor.me, |set| set.retain(|n| *n >= count));
    let (five, six) = (removed(5), removed(6));
    let (mut enough, mut too_little) =
        (donor.doc.walk(&receiver.context(), 5), donor.doc.walk(&receiver.context(), 5));
    assert_eq!(enough.before_merge(&donor.doc, &five), Ok(()));
    assert_eq!(enough.before_merge(&donor.doc, &five), Ok(()), "they are kept once");
    assert_eq!(too_little.before_merge(&donor.doc, &six), Err(WalkOverflow));
}

/// Without a call of `before_merge`, a state transfer cannot send the entries that a change removed. It still
/// completes. The receiver then has the initial state without these entries.
#[test]
fn a_transfer_that_misses_a_change_omits_the_removed_entries() {
    let (mut donor, mut receiver) = (Site::<OrSet<u8>>::new(1), Site::<OrSet<u8>>::new(2));
    let _ = donor.edit(|set| set.extend(0..3));
    let mut transfer = donor.doc.walk(&receiver.doc.context(), 10);
    let _ = donor.edit(|set| set.remove(&1));
    while let Some(chunk) = transfer.next_chunk(&donor.doc, 10, usize::MAX, |_| 0) {
        receiver.merge(&chunk);
    }
    assert_eq!(receiver.doc.sorted(), [&0, &2]);
    assert_eq!(receiver.doc.context().len(), 2, "it does not say that the third is gone");
    receiver.merge_state(&donor);
    assert_same(&receiver.doc, &donor.doc, "the next exchange repairs it");
}

/// If a losing value arrives one chunk before the winner, the receiver shows it for a moment.
#[test]
fn a_loser_never_comes_without_its_winner() {
    every_order::<LwwRegister<u8>>(|mut a, mut b, c| {
        let _ = a.edit(|register| register.set(1));
        let _ = b.edit(|register| register.set(2));
        let _ = b.edit(|register| register.set(3));
        a.merge_state(&b);
        let chunks = chunks(&a.doc, &c.doc, 1);
        assert_eq!(chunks[0].entries().len(), 2);
        run_transfer(&a.doc, &mut Doc::default(), 1, |register| assert_eq!(register.get(), Some(&3)));
    });
}

/// A removal must not overtake another value of its key, even if the donor has dropped it and keeps it only for the
/// transfer.
#[test]
fn a_removal_that_was_kept_does_not_overtake_either() {
    every_order::<OrMap<u8, LwwMap<u8, u8>>>(|mut donor, mut other, mut receiver| {
        let _ = receiver.edit(|map| map.entry(&1).insert(1, 1));
        let _ = donor.edit(|map| map.entry(&1).insert(1, 2));
        let _ = donor.edit(|map| map.entry(&1).remove(&1));
        donor.merge(&other.edit(|map| map.entry(&1).insert(2, 3)));
        let mut transfer = donor.doc.walk(&receiver.doc.context(), 10);
        let mut copy = Doc::<OrMap<u8, LwwMap<u8, u8>>>::from(donor.doc.to_delta());
        let removal = copy.update(&mut donor.me, |map| map.remove(&1));
        transfer.before_merge(&donor.doc, &removal).unwrap();
        donor.merge(&removal);
        while let Some(chunk) = transfer.next_chunk(&donor.doc, 1, usize::MAX, |_| 0) {
            receiver.merge(&chunk);
            assert!(receiver.doc.contains_key(&1), "the key is absent on the way");
        }
        assert_eq!(receiver.doc.get(&1).unwrap().sorted(), [(&2, &3)]);
    });
}

/// The same must be true for counters: the removal of one counter must not arrive before another one that
/// keeps their common key.
#[test]
fn the_removal_of_a_counter_does_not_overtake_another_value_of_its_key() {
    every_order::<OrMap<u8, OrMap<u8, PnCounter>>>(|mut donor, mut other, mut receiver| {
        let ten = receiver.edit(|map| map.entry(&1).entry(&1).add(10));
        donor.merge(&ten);
        let _ = donor.edit(|map| assert!(map.entry(&1).remove(&1)));
        let kept = other.edit(|map| map.entry(&1).entry(&2).add(5));
        donor.merge(&kept);
        let whole = converged(&[&receiver, &donor, &other]);
        run_transfer(&donor.doc, &mut receiver.doc, 1, |map| {
            assert!(map.contains_key(&1), "absent on the way")
        });
        assert_same(&receiver.doc, &whole, "after the walk");
        assert_eq!(receiver.doc.get(&1).unwrap().len(), 1);
    });
}

/// A run of increments and the record that removes it must be deleted together. If the record were deleted
/// first, the removed increments would count again for a moment.
#[test]
fn removed_increments_do_not_count_again_during_a_transfer() {
    both_orders::<PnCounter>(|mut donor, mut remover| {
        let mut receiver = Site::<PnCounter>::new(3);
        remover.merge(&donor.edit(|counter| counter.add(10)));
        donor.merge(&remover.edit(|counter| counter.reset()));
        receiver.merge_state(&donor);
        let _ = receiver.edit(|counter| counter.add(1));
        receiver.merge_state(&remover);
        let _ = donor.edit(|counter| counter.add(5));
        run_transfer(&donor.doc, &mut receiver.doc, 1, |counter| assert_eq!(counter.value(), 6));
        assert_eq!(receiver.doc.live_len(), 2);
    });
}
