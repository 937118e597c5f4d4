//! Values of each kind survive their encoding in an expiring map, and a collection frees all their entries.

use std::fmt::Debug;

use crdt_core::codec::{Limits, Wire};
use crdt_core::json::Value;
use crdt_core::view::Reset;
use crdt_core::{
    Crdt, Doc, ExpiringMap, GCounter, Json, List, LwwMap, LwwRegister, MvRegister, OrSet, PnCounter, RwSet,
    Text,
};

use super::{Logins, live, ms, time, writer};
use crate::size::EXHAUSTIVE;
use crate::support::{pass, through_bytes};

/// Two replicas write to three keys: `write` gets 1 on the first replica, and later 2 on the second one. Meanwhile, the
/// first replica removes the last key. Both others must then read `expected`, until they are collected.
fn check<V: Wire + Reset, R: PartialEq + Debug>(
    write: impl Fn(V::Editor<'_>, u16),
    read: impl Fn(&V) -> R,
    expected: &R,
) {
    let (mut me, mut here) = (writer(1, 0), Doc::<ExpiringMap<u8, V>>::new());
    let mut there = Doc::<ExpiringMap<u8, V>>::new();
    for (key, ttl) in [(1, 100), (2, 200), (3, 200)] {
        there.merge(through_bytes(&here.update(&mut me, |map| write(map.insert(key, ms(ttl)), 1))));
    }
    let edits =
        there.update(&mut writer(2, 0), |map| (1..=3).for_each(|key| write(map.entry(key, ms(900)), 2)));
    there.merge(through_bytes(&here.update(&mut me, |map| map.remove(&3))));
    here.merge(through_bytes(&edits));

    let shown = |map: &ExpiringMap<u8, V>| [1, 2, 3].map(|key| map.at(time(0)).get(&key).map(&read));
    for bytes in [here.encode(), here.encode_compact(), here.encode_content()] {
        let bytes = bytes.expect("plain values have bytes");
        let mut loaded =
            Doc::<ExpiringMap<u8, V>>::decode(&bytes, &Limits::default()).expect("own bytes decode");
        assert!(loaded == there);
        for (horizon, keys) in [(99, [true, true, false]), (100, [false, true, false]), (200, [false; 3])] {
            loaded.merge(through_bytes(&loaded.collect_expired(&loaded.context(), time(horizon))));
            let values = shown(&loaded);
            assert_eq!(values.each_ref().map(Option::as_ref), keys.map(|stays| stays.then_some(expected)));
        }
        assert!(loaded.live_len() == 0 && loaded.is_bottom());
    }
}

#[test]
fn registers_are_stored_and_freed() {
    check::<LwwRegister<u16>, _>(|name, n| name.set(n), |name| name.get().copied(), &Some(2));
    if EXHAUSTIVE {
        check::<MvRegister<u16>, _>(
            |name, n| name.set(n),
            |name| name.siblings().copied().collect(),
            &vec![2],
        );
    }
}

#[test]
fn counters_are_stored_and_freed_with_their_removed_steps() {
    let write = |count: <PnCounter as Crdt>::Editor<'_>, n: u16| {
        count.reset();
        count.sub(n.into());
    };
    check::<PnCounter, _>(write, PnCounter::value, &-2);
    if EXHAUSTIVE {
        check::<GCounter, _>(|count, n| count.add(n.into()), GCounter::value, &3);
    }
}

#[test]
fn sets_are_stored_and_freed_with_their_bans() {
    let write = |set: <RwSet<u16> as Crdt>::Editor<'_>, n: u16| {
        set.insert(n);
        set.remove(&(n - 1));
    };
    check::<RwSet<u16>, _>(write, |set| set.iter().copied().collect(), &vec![2]);
    if EXHAUSTIVE {
        check::<OrSet<u16>, _>(
            |set, n| set.insert(n),
            |set| set.sorted().into_iter().copied().collect(),
            &vec![1, 2],
        );
    }
}

#[test]
fn a_map_is_stored_and_freed_with_its_tombstones() {
    let write = |map: <LwwMap<u16, u16> as Crdt>::Editor<'_>, n: u16| {
        map.insert(n, 10 * n);
        map.remove(&(n - 1));
    };
    check::<LwwMap<u16, u16>, _>(write, |map| map.iter().map(|(k, v)| (*k, *v)).collect(), &vec![(2, 20)]);
}

#[test]
fn a_text_is_stored_and_freed() {
    let write = |text: <Text as Crdt>::Editor<'_>, n: u16| {
        text.push_str(&format!("line {n}, "));
        text.remove(0..1);
    };
    check::<Text, _>(write, Text::to_string, &"ne 1, line 2, ".to_owned());
}

#[test]
fn a_list_is_stored_and_freed_with_its_moves() {
    let write = |list: <List<LwwRegister<u16>> as Crdt>::Editor<'_>, n: u16| {
        list.insert(0).set(n);
        list.insert(0).set(10 * n);
        list.move_to(list.len() - 1, 0);
    };
    let read = |list: &List<LwwRegister<u16>>| list.iter().filter_map(LwwRegister::get).copied().collect();
    check::<List<LwwRegister<u16>>, _>(write, read, &vec![10, 20, 2, 1]);
}

#[test]
fn json_is_stored_and_freed() {
    let write = |json: <Json as Crdt>::Editor<'_>, n: u16| {
        if n == 1 {
            json.set(Value::from(serde_json::json!({"name": "an", "tags": [1, {"a": 2}]}))).unwrap();
        } else {
            json.at("/name").unwrap().text().unwrap().push_str("n");
            json.remove_at("/tags/0").unwrap();
        }
        json.at("/hits").unwrap().add(i64::from(n)).unwrap();
    };
    let expected = serde_json::json!({"name": "ann", "tags": [{"a": 2}], "hits": 3});
    check::<Json, _>(write, |json| serde_json::json!(json), &expected);
}

#[test]
fn a_nested_expiring_map_is_freed_with_its_outer_key() {
    let write = |logins: <Logins as Crdt>::Editor<'_>, n: u16| {
        logins.insert(n, ms(9000)).set(10 * n);
        logins.remove(&(n - 1));
    };
    check::<Logins, _>(write, |logins| live(logins, 0), &vec![(2, 20, 9000)]);
}

#[test]
fn an_inner_key_is_freed_before_its_outer_key() {
    let mut users = Doc::<ExpiringMap<u8, Logins>>::new();
    let _ = users.update(&mut writer(1, 0), |users| {
        let logins = users.insert(7, ms(9000));
        logins.insert(1, ms(100)).set(10);
        logins.insert(2, ms(200)).set(20);
    });
    users.merge(users.collect_expired(&users.context(), time(100)));
    assert_eq!(users.at(time(0)).get(&7).map(|logins| live(logins, 0)), Some(vec![(2, 20, 200)]));
    assert_eq!(users.live_len(), 3);
}

#[test]
fn a_map_in_a_list_item_is_freed_and_the_item_stays() {
    let (mut me, mut tabs) = (writer(1, 0), Doc::<List<Logins>>::new());
    let _ = tabs.update(&mut me, |tabs| {
        for ttl in [100, 200, 9000] {
            tabs.insert(tabs.len()).insert(1, ms(ttl)).set(10);
        }
    });
    let _ = tabs.update(&mut me, |tabs| tabs.remove(2));
    let mut tabs = Doc::<List<Logins>>::decode(&tabs.encode().unwrap(), &Limits::default()).unwrap();
    tabs.merge(tabs.collect_expired(&tabs.context(), time(100)));
    assert_eq!(tabs.iter().map(|logins| live(logins, 0)).collect::<Vec<_>>(), [vec![], vec![(1, 10, 200)]]);

    // Only the positions of the two items remain.
    tabs.merge(tabs.collect_expired(&tabs.context(), time(200)));
    assert_eq!((tabs.len(), tabs.live_len()), (2, 2));
}

#[derive(Crdt)]
struct OldLogin {
    user: LwwRegister<u8>,
}

#[derive(Crdt)]
struct Login {
    user: LwwRegister<u16>,
    note: Text,
}

type OldBuild = Doc<ExpiringMap<u8, OldLogin>>;
type NewBuild = Doc<ExpiringMap<u8, Login>>;

#[test]
fn an_older_build_keeps_extends_and_frees_a_field_that_it_does_not_know() {
    let (mut new, mut old) = (NewBuild::new(), OldBuild::new());
    old.merge(pass(&new.update(&mut writer(1, 0), |logins| {
        (1..=3).for_each(|key| logins.insert(key, ms(100)).note.push_str("hello"));
    })));
    assert_eq!(old.at(time(0)).len(), 3);
    new.merge(pass(&old.update(&mut writer(2, 0), |logins| {
        logins.entry(1, ms(900)).user.set(5);
        assert!(logins.touch(&1, ms(200)).is_some());
        logins.insert(2, ms(200)).user.set(6);
    })));

    let mut old = OldBuild::decode(&old.encode().unwrap(), &Limits::default()).unwrap();
    let garbage = old.collect_expired(&old.context(), time(100));
    new.merge(pass(&garbage));
    old.merge(garbage);
    let logins = new.at(time(0)).sorted().into_iter();
    let shown: Vec<_> = logins.map(|(key, login)| (*key, login.user.get(), login.note.to_string())).collect();
    assert_eq!(shown, [(1, Some(&5), "hello".to_owned()), (2, Some(&6), String::new())]);

    let garbage = old.collect_expired(&old.context(), time(200));
    new.merge(pass(&garbage));
    old.merge(garbage);
    assert!(new.live_len() == 0 && old.live_len() == 0 && old.is_bottom());
}

#[test]
fn a_value_that_the_collector_cannot_decode_is_freed_by_a_build_that_can() {
    let (mut new, mut old) = (NewBuild::new(), OldBuild::new());
    old.merge(pass(&new.update(&mut writer(1, 0), |logins| logins.insert(1, ms(100)).user.set(300))));
    assert_eq!(old.unreadable_len(), 1);
    let garbage = old.collect_expired(&old.context(), time(100));
    new.merge(pass(&garbage));
    old.merge(garbage);
    assert!(new.at(time(0)).is_empty() && old.at(time(0)).is_empty());

    old.merge(pass(&new.collect_expired(&new.context(), time(100))));
    assert!(old.unreadable_len() == 0 && old.is_bottom());
}

#[test]
fn a_record_keeps_the_fields_that_its_update_sets_before_the_required_one() {
    #[derive(Crdt)]
    struct Visit {
        #[crdt(required)]
        user: LwwRegister<u16>,
        pages: GCounter,
    }

    let mut visits = Doc::<ExpiringMap<u8, Visit>>::new();
    let mut visit = |now, is_logged_out| {
        let _ = visits.update(&mut writer(u128::from(now) + 1, now), |visits| {
            visits.entry(1, ms(100)).pages.add(3);
            if is_logged_out {
                visits.remove(&1);
            }
            visits.entry(1, ms(900)).user.set(7);
        });
        let live = visits.at(time(now));
        (live.get(&1).map(|visit| (visit.user.get().copied(), visit.pages.value())), live.expires_at(&1))
    };
    assert_eq!(visit(0, false), (Some((Some(7), 3)), Some(time(900))));
    assert_eq!(visit(900, false), (Some((Some(7), 3)), Some(time(1_800))), "an expired record starts empty");
    assert_eq!(visit(1_800, true), (Some((Some(7), 0)), Some(time(2_700))), "so does a removed one");
}
