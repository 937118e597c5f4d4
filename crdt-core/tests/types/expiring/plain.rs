//! The expiring map of plain values. The laws, the histories and the conformance cases cover its merge.

use crdt_core::codec::{DecodeError, Limits, Wire};
use crdt_core::{Crdt, Doc, ExpiringLwwMap, ExpiringMap, LwwMap, OrMap};

use super::{ms, time, writer};

type Pages = ExpiringLwwMap<u8, u16>;

/// Returns a copy that has written page 1 at `now`.
fn cached(id: u128, now: u64, page: u16, ttl: u64) -> Doc<Pages> {
    let mut pages = Doc::<Pages>::new();
    let _ = pages.update(&mut writer(id, now), |pages| pages.insert(1, page, ms(ttl)));
    pages
}

fn load<T: Wire, U: Wire>(doc: &Doc<T>) -> Doc<U> {
    Doc::decode(&doc.encode().expect("it has bytes"), &Limits::default()).expect("the types fit")
}

#[test]
fn a_page_is_hidden_from_the_millisecond_of_its_deadline() {
    for (now, page) in [(999, Some(200)), (1000, None)] {
        let mut pages = cached(1, 0, 200, 1000);
        let (live, is_live) = (pages.at(time(now)), page.is_some());
        assert_eq!((live.get(&1).copied(), live.len()), (page, usize::from(is_live)));
        let _ = pages.update(&mut writer(2, now), |pages| {
            assert_eq!((pages.get(&1), pages.expires_at(&1)), (page, page.and(Some(time(1000)))));
            assert_eq!([pages.contains_key(&1), pages.keys() == [1], pages.remove(&1)], [is_live; 3]);
        });
    }
}

#[test]
fn an_expired_winner_hides_the_loser_and_is_freed_only_with_it() {
    let mut pages = cached(1, 10, 503, 5);
    let without_loser = pages.context();
    pages.merge_from(&cached(2, 0, 200, 300));
    assert_eq!([14, 15].map(|now| pages.at(time(now)).get(&1).copied()), [Some(503), None]);
    assert!(pages.collect_expired(&without_loser, time(15)).is_empty());
    assert!(pages.collect_expired(&pages.context(), time(14)).is_empty());
    pages.merge(pages.collect_expired(&pages.context(), time(15)));
    assert_eq!(pages.live_len(), 0);
}

#[test]
fn retain_asks_only_about_live_keys() {
    let (mut pages, mut asked) = (cached(1, 0, 200, 10), Vec::new());
    let _ = pages.update(&mut writer(2, 10), |pages| {
        pages.insert(2, 200, ms(10));
        pages.insert(3, 503, ms(10));
        pages.retain(|key, page| {
            asked.push(*key);
            *page == 200
        });
        assert_eq!(format!("{pages:?}"), "{2: 200}");
    });
    asked.sort_unstable();
    assert_eq!(asked, [2, 3]);
    assert_eq!(serde_json::to_string(&pages.at(time(10))).unwrap(), r#"{"2":200}"#);
}

#[test]
fn maps_are_equal_if_they_have_the_same_pages_and_deadlines() {
    assert_eq!(*cached(1, 0, 200, 10), *cached(2, 5, 200, 5));
    for other in [cached(1, 0, 503, 10), cached(1, 0, 200, 11), Doc::new()] {
        assert_ne!(*other, *cached(1, 0, 200, 10));
    }
}

#[test]
fn only_the_removal_of_an_absent_page_is_invisible() {
    let pages = cached(1, 0, 200, 10);
    let is_invisible =
        |key| pages.is_invisible(&pages.clone().update(&mut writer(2, 0), |pages| pages.remove(&key)));
    assert_eq!([is_invisible(1), is_invisible(2)], [false, true]);
}

#[test]
fn nested_pages_are_freed_by_their_own_deadline_or_by_an_outer_one() {
    let mut sites = Doc::<OrMap<u8, ExpiringMap<u8, Pages>>>::new();
    let _ = sites.update(&mut writer(1, 0), |sites| {
        let pages = sites.entry(&1).insert(1, ms(20));
        pages.insert(1, 503, ms(10));
        pages.insert(2, 200, ms(30));
    });
    for (horizon, entries) in [(9, 3), (10, 2), (20, 0)] {
        sites.merge(sites.collect_expired(&sites.context(), time(horizon)));
        assert_eq!(sites.live_len(), entries);
    }
}

#[test]
fn a_build_that_cannot_decode_the_loser_keeps_the_expired_winner() {
    let mut new = cached(1, 10, 7, 5);
    new.merge_from(&cached(2, 0, 503, 300));
    let old: Doc<ExpiringLwwMap<u8, u8>> = load(&new);
    assert_eq!(old.unreadable_len(), 1);
    assert!(old.collect_expired(&old.context(), time(100)).is_empty());
}

#[test]
fn a_build_without_the_field_neither_loses_nor_revives_a_page() {
    #[derive(Crdt)]
    struct Before {
        #[crdt(tag = 1)]
        settings: LwwMap<u8, u8>,
    }
    #[derive(Crdt)]
    struct After {
        #[crdt(tag = 1)]
        settings: LwwMap<u8, u8>,
        #[crdt(tag = 2)]
        pages: Pages,
    }
    let (mut early, mut late) = (Doc::<After>::new(), Doc::<After>::new());
    let _ =
        early.update(&mut writer(1, 0), |app| (1..=3).for_each(|key| app.pages.insert(key, 200, ms(300))));
    let _ = late.update(&mut writer(2, 10), |app| {
        app.pages.insert(1, 503, ms(5));
        app.pages.remove(&2);
    });
    let mut old: Doc<Before> = load(&late);
    old.merge(old.collect_tombstones(&old.context()));
    old.merge(old.collect_expired(&old.context(), time(100)));
    early.merge_from(&load(&old));
    assert_eq!(early.pages.at(time(100)).sorted(), [(&3, &200)]);
}

#[test]
fn the_bytes_of_an_lww_map_are_rejected() {
    let bytes = cached(1, 0, 200, 10).encode().unwrap();
    let error = Doc::<LwwMap<u8, (u64, u16)>>::decode(&bytes, &Limits::default()).err();
    assert!(matches!(error, Some(DecodeError::OtherType { .. })), "{error:?}");
}

#[test]
fn only_clear_keeps_a_spent_code_hidden_from_an_insertion_on_the_way() {
    type Users = OrMap<u8, Pages>;
    let after = |end: fn(<Users as Crdt>::Editor<'_>)| {
        let (mut here, mut there) = (Doc::<Users>::new(), Doc::<Users>::new());
        let issued = there.update(&mut writer(1, 0), |users| users.entry(&0).insert(1, 7, ms(300)));
        let _ = here.update(&mut writer(2, 10), |users| {
            users.entry(&0).remove(&1);
            users.entry(&0).insert(2, 8, ms(300));
        });
        let _ = here.update(&mut writer(3, 20), end);
        here.merge(issued);
        here.get(&0).and_then(|codes| codes.at(time(30)).get(&1).copied())
    };
    assert_eq!(after(|users| users.entry(&0).clear()), None);
    // The removal of the outer key drops all that it has observed, and that includes the tombstone.
    assert_eq!(after(|users| _ = users.remove(&0)), Some(7));
}
