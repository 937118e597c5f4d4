//! The collection of expired and removed keys, at once and in pages.

use std::ops::Range;

use crdt_core::{Census, Crdt, Doc, ExpiringMap, Garbage, RwSet};

use super::{Edit, Logins, demote, extend, live, logged_in, ms, time, writer};

/// A page of one dot visits one block of one replica.
const PAGE: usize = 1;

type Sets = Doc<ExpiringMap<u8, RwSet<u16>>>;

/// Inserts keys that end at `deadline`. Each has itself as its value.
fn insert(logins: &mut Doc<Logins>, id: u128, keys: Range<u16>, deadline: u64) {
    let _ = logins
        .update(&mut writer(id, 0), |logins| keys.for_each(|key| logins.insert(key, ms(deadline)).set(key)));
}

/// Begins a collection in which all present dots are stable.
fn garbage_of<T: Crdt>(doc: &Doc<T>, horizon: u64) -> Garbage {
    let mut garbage = Garbage::from(doc.context());
    garbage.horizon = time(horizon);
    garbage
}

/// Completes the search, and merges batches of about `most` dots. Returns the number of batches.
fn finish<T: Crdt>(doc: &mut Doc<T>, garbage: &mut Garbage, most: usize) -> usize {
    let mut batches = 0;
    loop {
        while !doc.search_expired(garbage, PAGE) {}
        if !doc.merge(doc.collect_next(garbage, most)) {
            return batches;
        }
        batches += 1;
    }
}

#[test]
fn a_key_is_collected_when_the_horizon_reaches_its_deadline() {
    let mut logins = logged_in();
    assert!(logins.collect_expired(&logins.context(), time(999)).is_empty());
    logins.merge(logins.collect_expired(&logins.context(), time(1000)));
    assert_eq!(logins.live_len(), 0);
}

#[test]
fn a_removal_stays_until_it_is_stable() {
    let (mut here, mut there) = (logged_in(), logged_in());
    let stable = here.context();
    let _ = here.update(&mut writer(1, 0), |logins| logins.remove(&1));
    assert!(here.collect_expired(&stable, time(5000)).is_empty());

    here.merge(there.update(&mut writer(2, 0), |logins| logins.touch(&1, ms(9000)).unwrap().set(11)));
    assert_eq!(live(&here, 0), []);
    here.merge(here.collect_expired(&here.context(), time(0)));
    assert_eq!(here.live_len(), 0);
}

#[test]
fn a_record_with_an_unstable_extension_or_edit_stays_whole() {
    let writes: [Edit<'_, Logins>; 2] = [&extend(2000), &demote];
    for write in writes {
        let mut expired = logged_in();
        let stable = expired.context();
        let late = expired.update(&mut writer(1, 0), write);
        assert!(expired.collect_expired(&stable, time(5000)).is_empty());

        // The write can also be concurrent with a stable removal.
        let mut removed = logged_in();
        let _ = removed.update(&mut writer(2, 0), |logins| logins.remove(&1));
        let stable = removed.context();
        removed.merge(late);
        assert!(removed.collect_expired(&stable, time(5000)).is_empty());
    }
}

#[test]
fn an_insertion_survives_a_concurrent_collection() {
    let (mut here, mut there) = (logged_in(), logged_in());
    let garbage = here.collect_expired(&here.context(), time(1000));
    let insertion = there.update(&mut writer(1, 1000), |logins| logins.entry(1, ms(1000)).set(11));
    for deltas in [[garbage.clone(), insertion.clone()], [insertion, garbage]] {
        here = logged_in();
        here.merge(deltas.into_iter().collect());
        assert_eq!(live(&here, 1000), [(1, 11, 2000)]);
    }
}

#[test]
fn an_edit_that_arrives_after_the_collection_stays_hidden_and_is_collected() {
    let (mut here, mut there) = (logged_in(), logged_in());
    here.merge(here.collect_expired(&here.context(), time(1000)));
    here.merge(there.update(&mut writer(1, 0), demote));
    assert_eq!((live(&here, 0), here.live_len()), (vec![], 1));
    here.merge(here.collect_expired(&here.context(), time(0)));
    assert_eq!(here.live_len(), 0);
}

#[test]
fn a_census_counts_each_ended_record_once_in_pages_of_any_size() {
    let mut logins = Doc::<Logins>::new();
    insert(&mut logins, 3, 0..300, 100);
    let before = logins.context();
    insert(&mut logins, 1, 300..600, 700);
    insert(&mut logins, 2, 600..610, 900);
    let watched = logins.context().difference(&before);
    let _ = logins.update(&mut writer(4, 0), |logins| logins.remove(&600));

    for (page, pages) in [(PAGE, 8), (usize::MAX, 1)] {
        let (mut census, mut calls) = (Census::default(), 0);
        while !census.is_complete() {
            logins.continue_census(&mut census, time(100), Some(&watched), page);
            calls += 1;
        }
        assert_eq!((census.records, census.entries, calls), (301, 601, pages));
        assert_eq!((census.first_end, census.first_watched_end), (Some(time(0)), Some(time(700))));
    }
}

#[test]
fn a_key_that_is_inserted_again_between_pages_or_batches_stays() {
    let mut logins = Doc::<Logins>::new();
    insert(&mut logins, 1, 0..600, 100);
    let mut garbage = garbage_of(&logins, 100);
    assert!(!logins.search_expired(&mut garbage, PAGE));
    // The search has passed the first key, and has not reached the second one.
    insert(&mut logins, 2, 0..1, 900);
    insert(&mut logins, 3, 599..600, 900);
    while !logins.search_expired(&mut garbage, PAGE) {}
    logins.merge(logins.collect_next(&mut garbage, 10));
    insert(&mut logins, 4, 300..301, 900);

    assert!(finish(&mut logins, &mut garbage, 100) > 10);
    assert_eq!(live(&logins, 0), [(0, 0, 900), (300, 300, 900), (599, 599, 900)]);
    assert_eq!(logins.live_len(), 6);
}

#[test]
fn a_concurrent_insertion_that_arrives_after_the_search_keeps_its_record() {
    let mut logins = logged_in();
    let mut garbage = garbage_of(&logins, 1000);
    assert!(logins.search_expired(&mut garbage, usize::MAX));
    // Its deadline is earlier, so the record keeps its name.
    logins.merge(Doc::<Logins>::new().update(&mut writer(1, 0), |logins| logins.insert(1, ms(500)).set(11)));
    assert_eq!(finish(&mut logins, &mut garbage, 100), 0);
}

#[test]
fn a_repack_between_pages_makes_no_search_skip_or_repeat_a_record() {
    // The first writer has the largest id, and loses all its entries. So the positions of the other writers change.
    let mut logins = Doc::<Logins>::new();
    insert(&mut logins, 9, 1000..3000, 50);
    insert(&mut logins, 2, 0..300, 100);
    insert(&mut logins, 1, 300..310, 900);
    let (mut garbage, mut census) = (garbage_of(&logins, 100), Census::default());
    for _ in 0..2 {
        assert!(!logins.search_expired(&mut garbage, PAGE));
        logins.continue_census(&mut census, time(100), None, PAGE);
    }

    let bytes = logins.stats().bytes;
    logins.merge(logins.collect_expired(&logins.context(), time(50)));
    assert!(logins.stats().bytes < bytes / 3, "the document was repacked");

    while !census.is_complete() {
        logins.continue_census(&mut census, time(100), None, PAGE);
    }
    assert_eq!((census.records, census.entries), (300, 600));
    finish(&mut logins, &mut garbage, 100);
    assert_eq!((live(&logins, 0).len(), logins.live_len()), (10, 20));
}

#[test]
fn a_removed_record_that_is_larger_than_a_batch_stays_hidden_until_it_is_gone() {
    let (mut here, mut there) = (Sets::new(), Sets::new());
    let _ = here.update(&mut writer(1, 0), |sets| sets.remove(&1));
    here.merge(there.update(&mut writer(2, 0), |sets| sets.insert(1, ms(9000)).extend(0..100)));
    let mut garbage = garbage_of(&here, 0);
    while !here.search_expired(&mut garbage, PAGE) {}
    while here.live_len() > 0 {
        let before = here.live_len();
        assert!(here.merge(here.collect_next(&mut garbage, 10)));
        assert!(before - here.live_len() <= 11 && here.at(time(0)).is_empty());
    }
}

#[test]
fn a_partly_collected_record_shows_no_banned_element_after_a_concurrent_insertion() {
    // Each element has an insertion and a concurrent ban. The bans have the larger dots.
    let (mut start, mut other) = (Sets::new(), Sets::new());
    let _ = start.update(&mut writer(1, 0), |sets| sets.insert(1, ms(100)).extend(0..20));
    start.merge(other.update(&mut writer(2, 0), |sets| {
        let set = sets.insert(1, ms(100));
        for element in 0..20 {
            set.remove(&element);
        }
    }));
    let insertion = start.clone().update(&mut writer(3, 100), |sets| sets.insert(1, ms(100)).insert(77));

    let mut garbage = garbage_of(&start, 100);
    while !start.search_expired(&mut garbage, PAGE) {}
    assert!(start.merge(start.collect_next(&mut garbage, 10)));
    start.merge(insertion);
    finish(&mut start, &mut garbage, 10);
    assert_eq!(start.at(time(100)).get(&1).map(RwSet::sorted), Some(vec![&77]));
}

#[test]
fn a_search_in_several_passes_frees_whole_records_behind_those_that_must_stay() {
    // The records that must stay fill the first pass. The two entries of each record have different writers.
    const KEPT: u16 = 5_000;
    const KEYS: u16 = 12_000;
    let mut logins = Doc::<Logins>::new();
    insert(&mut logins, 1, 0..KEYS, 100);
    let edit = |logins: &mut Doc<Logins>, id, keys: Range<u16>| {
        let _ = logins.update(&mut writer(id, 0), |logins| keys.for_each(|key| logins.edit(&key).set(0)));
    };
    edit(&mut logins, 2, KEPT..KEYS);
    let mut garbage = garbage_of(&logins, 100);
    edit(&mut logins, 3, 0..KEPT);

    let at_once = logins.collect_expired(&garbage.stable, time(100));
    assert_eq!(at_once.dead().len(), 2 * u64::from(KEYS - KEPT));
    finish(&mut logins, &mut garbage, 1_000);
    assert_eq!(live(&logins, 0), Vec::from_iter((0..KEPT).map(|key| (key, 0, 100))));
    assert_eq!(logins.live_len(), 2 * usize::from(KEPT));
}

#[test]
fn a_search_takes_at_most_a_fifth_of_the_memory_of_its_document() {
    let mut logins = Doc::<Logins>::new();
    insert(&mut logins, 1, 0..30_000, 100);
    let mut garbage = garbage_of(&logins, 100);
    let heap = allocation_counter::measure(|| while !logins.search_expired(&mut garbage, usize::MAX) {});
    let bytes = logins.stats().bytes as u64;
    assert!(heap.bytes_max <= bytes / 5, "{} bytes for a document of {bytes}", heap.bytes_max);
}
