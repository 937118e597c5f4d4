//! Edits based on an earlier view of the document (`Observed`).

use crdt_core::{BoundedCounter, Doc, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, RwSet};

use super::replica;

#[test]
fn a_removal_from_a_stale_view_keeps_newer_entries() {
    let (mut me, mut other) = (replica(1), replica(2));
    let mut carts = Doc::<OrMap<String, OrSet<&str>>>::default();
    let _ = carts.update(&mut me, |carts| carts.entry("alice").insert("apple"));
    let view = carts.observe();
    let _ = carts.update(&mut me, |carts| carts.entry("alice").insert("pear"));
    let _ = carts.update(&mut other, |carts| carts.entry("alice").insert("plum"));
    let delta = carts.update_observed(&mut me, &view, |carts| carts.remove("alice"));
    assert_eq!(delta.dead().len(), 1);
    let mut left = carts.get("alice").map(OrSet::sorted).unwrap_or_default();
    left.sort_unstable();
    assert_eq!(left, [&"pear", &"plum"]);
}

#[test]
fn a_failed_edit_from_a_stale_view_changes_nothing_and_uses_no_dot() {
    let mut me = replica(1);
    let mut set = Doc::<OrSet<&str>>::default();
    let _ = set.update(&mut me, |set| set.insert("seen"));
    let view = set.observe();
    let _ = set.update(&mut me, |set| set.insert("since"));

    let take = |name: &'static str| {
        move |set: crdt_core::OrSetEditor<'_, &'static str>| {
            set.insert("note");
            if set.remove(name) { Ok(name) } else { Err(name) }
        }
    };
    let rejected = set.try_update_observed(&mut me, &view, take("since"));
    assert_eq!(rejected.unwrap_err(), "since", "it is not on the screen");
    assert_eq!((set.sorted(), set.last_seen(me.id())), (vec![&"seen", &"since"], 2));

    let (taken, delta) = set.try_update_observed(&mut me, &view, take("seen")).expect("it is on the screen");
    assert_eq!((taken, delta.dead().len()), ("seen", 1));
    assert_eq!((set.sorted(), set.last_seen(me.id())), (vec![&"note", &"since"], 3));
}

#[test]
fn an_element_added_again_since_survives_its_removal() {
    let (mut me, mut other) = (replica(1), replica(2));
    let mut set = Doc::<OrSet<&str>>::default();
    let _ = set.update(&mut me, |set| set.insert("x"));
    let view = set.observe();
    let _ = set.update(&mut other, |set| set.insert("x"));
    let removal = set.update_observed(&mut me, &view, |set| assert!(!set.remove("x"), "what it saw is gone"));
    assert!(removal.is_empty() && set.contains("x"));
}

#[test]
fn a_form_that_overwrites_an_unseen_value_makes_a_conflict_and_loses_nothing() {
    let (mut clerk, mut other) = (replica(1), replica(2));
    let mut email = Doc::<LwwRegister<&str>>::default();
    let _ = email.update(&mut clerk, |email| email.set("first"));
    let form = email.observe();
    let _ = email.update(&mut other, |email| email.set("unseen"));
    let _ = email.update_observed(&mut clerk, &form, |email| email.set("typed"));
    assert_eq!(email.siblings().collect::<Vec<_>>(), [&"typed", &"unseen"]);

    let mut profile = Doc::<LwwMap<&str, &str>>::default();
    let form = profile.observe();
    let _ = profile.update(&mut other, |profile| profile.insert("email", "unseen"));
    let _ = profile.update_observed(&mut clerk, &form, |profile| profile.insert("email", "typed"));
    assert_eq!(profile.siblings("email").collect::<Vec<_>>(), [Some(&"typed"), Some(&"unseen")]);
}

#[test]
fn a_reset_from_a_stale_view_keeps_unobserved_increments() {
    let mut me = replica(1);
    let mut counter = Doc::<PnCounter>::default();
    let _ = counter.update(&mut me, |counter| counter.add(10));
    let view = counter.observe();
    let _ = counter.update(&mut replica(2), |counter| counter.add(5));
    let _ = counter.update_observed(&mut me, &view, |counter| counter.reset());
    assert_eq!(counter.value(), 5);
    let _ = counter.update_observed(&mut me, &view, |counter| counter.add(1));
    assert_eq!(counter.value(), 6);
}

#[test]
fn a_reset_from_a_stale_view_keeps_later_local_increments() {
    let mut me = replica(1);
    let mut counter = Doc::<PnCounter>::default();
    let _ = counter.update(&mut me, |counter| counter.add(10));
    let view = counter.observe();
    let _ = counter.update(&mut me, |counter| counter.add(5));
    let reset = counter.update_observed(&mut me, &view, |counter| counter.reset());
    assert!(reset.is_empty());
    assert_eq!(counter.value(), 15);
}

#[test]
fn a_stale_view_creates_no_escrow_rights() {
    let mut me = replica(1);
    let mut stock = Doc::<BoundedCounter>::default();
    let view = stock.observe();
    let _ = stock.update(&mut me, |stock| stock.add(10));
    let _ = stock.try_update(&mut me, |stock| stock.sub(7)).unwrap();
    let _ = stock.update_observed(&mut me, &view, |stock| {
        assert_eq!(stock.rights(), 3);
        stock.add(1);
    });
    assert_eq!((stock.value(), stock.live_len()), (4, 1));
}

#[test]
fn an_edit_from_the_current_view_is_an_ordinary_update() {
    let mut me = replica(1);
    let mut set = Doc::<OrSet<u8>>::default();
    let _ = set.update(&mut me, |set| set.insert(1));
    let now = set.observe();
    let _ = set.update_observed(&mut me, &now, |set| {
        set.remove(&1);
        set.insert(2);
        set.remove(&2);
        set.insert(3);
    });
    assert_eq!(set.sorted(), [&3]);
}

#[test]
fn a_stale_view_lists_exactly_the_observed_keys() {
    let (mut me, mut other) = (replica(1), replica(2));
    const SHOWN: u8 = 1;
    const GONE: u8 = 2;
    let (mut here, mut there) = (Doc::<LwwMap<u8, u8>>::default(), Doc::<LwwMap<u8, u8>>::default());
    let _ = here.update(&mut me, |map| map.extend([(SHOWN, 1), (GONE, 1)]));
    let _ = here.update(&mut me, |map| map.remove(&GONE));
    let view = here.observe();
    // The concurrent writes of the other replica have later timestamps: a removal of one key, and a value for the
    // other.
    (2..5).for_each(|n| _ = there.update(&mut other, |map| map.extend([(SHOWN, n), (GONE, n)])));
    let _ = there.update(&mut other, |map| map.remove(&SHOWN));
    here.merge_from(&there);
    assert_eq!(here.sorted(), [(&GONE, &4)]);

    let _ = here.update_observed(&mut me, &view, |map| {
        assert_eq!((map.get(&SHOWN), map.get(&GONE)), (Some(1), None));
        assert_eq!((map.keys(), map.is_empty()), (vec![SHOWN], false));
        map.clear();
        assert!(map.is_empty());
    });
    assert_eq!(here.sorted(), [(&GONE, &4)], "what the screen did not show is still there");
}

#[test]
fn a_stale_view_lists_a_concurrently_removed_element() {
    let (mut me, mut other, mut third) = (replica(1), replica(2), replica(3));
    let (mut here, mut there) = (Doc::<RwSet<u8>>::default(), Doc::<RwSet<u8>>::default());
    let _ = here.update(&mut me, |set| set.insert(1));
    let view = here.observe();
    let _ = there.update(&mut other, |set| set.remove(&1));
    here.merge_from(&there);
    let mut elsewhere = here.clone();
    let _ = here.update_observed(&mut me, &view, |set| {
        assert_eq!((set.contains(&1), set.to_vec(), set.is_empty()), (true, vec![1], false));
        set.clear();
    });
    // The clear is a removal like any other. It wins over an insertion that has not seen it.
    let _ = elsewhere.update(&mut third, |set| set.insert(1));
    here.merge_from(&elsewhere);
    assert!(!here.contains(&1));
}

#[test]
fn an_increment_from_a_remote_view_restores_no_removed_increments() {
    let (mut me, mut other) = (replica(1), replica(2));
    let mut here = Doc::<PnCounter>::default();
    let _ = here.update(&mut me, |counter| counter.add(100));
    let mut there = here.clone();
    let _ = here.update(&mut me, |counter| counter.add(7));
    let _ = there.update(&mut other, |counter| counter.reset());
    // The view includes the reset, but not yet the increment by seven.
    let view = there.observe();
    here.merge_from(&there);
    assert_eq!(here.value(), 7);
    there.merge(here.update_observed(&mut me, &view, |counter| counter.add(1)));
    there.merge_from(&here);
    assert_eq!((here.value(), there.value()), (8, 8));
}
