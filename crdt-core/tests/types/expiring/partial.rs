//! The collection beside absent replicas (I61). Each history fails if a plain collection takes its place.

use crdt_core::{
    Crdt, Doc, ExpiringLwwMap, ExpiringMap, GCounter, Garbage, List, LwwMap, OrMap, Quorum, RwSet,
};

use super::{Edit, Logins, live, logged_in, ms, time, writer};

/// Frees the keys that have expired at the time 100, without the other replicas.
fn collect_alone<T: Crdt>(doc: &mut Doc<T>) {
    let (mut me, mut garbage) = (writer(7, 100), Garbage::new(doc.context(), Quorum::Present));
    garbage.horizon = time(100);
    loop {
        while !doc.search_expired(&mut garbage, usize::MAX) {}
        if !doc.merge(doc.collect_partially(&mut me, &mut garbage, 100)) {
            return;
        }
    }
}

/// Runs `common`, then `absent` on one side, and later `present` on the other. Returns the merge after a collection there.
fn after_return<T: Crdt + Clone>(common: Edit<'_, T>, absent: Edit<'_, T>, present: Edit<'_, T>) -> Doc<T> {
    let (mut far_writer, mut far) = (writer(1, 0), Doc::<T>::new());
    let _ = far.update(&mut far_writer, common);
    let mut near = far.clone();
    let _ = far.update(&mut far_writer, absent);
    let _ = near.update(&mut writer(2, 10), present);
    collect_alone(&mut near);
    near.merge_from(&far);
    near
}

#[test]
fn a_key_that_only_the_absent_replica_has_extended_ends_early() {
    let logins = after_return::<Logins>(
        &|logins| logins.insert(1, ms(50)).set(10),
        &|logins| assert!(logins.touch(&1, ms(900)).is_some()),
        &|_| (),
    );
    assert_eq!((live(&logins, 100), logins.live_len()), (vec![], 1));
}

#[test]
fn a_removal_and_an_edit_without_its_key_stay() {
    let mut near = Doc::<Logins>::new();
    let _ = near.update(&mut writer(2, 10), |logins| {
        logins.edit(&1).set(11);
        logins.remove(&2);
    });
    collect_alone(&mut near);
    let mut far = logged_in();
    let _ = far.update(&mut writer(1, 0), |logins| logins.insert(2, ms(1000)).set(20));
    near.merge_from(&far);
    assert_eq!(live(&near, 100), [(1, 11, 1000)]);
}

#[test]
fn the_count_of_a_replaced_window_does_not_return() {
    let hits = after_return::<ExpiringMap<u8, GCounter>>(
        &|hits| hits.insert(1, ms(50)).add(100),
        &|hits| hits.touch(&1, ms(900)).unwrap().add(1),
        &|hits| hits.insert(1, ms(50)).add(2),
    );
    assert_eq!(hits.at(time(100)).get(&1).map(GCounter::value), Some(3));
}

#[test]
fn a_tombstone_in_the_value_keeps_an_expired_key() {
    #[derive(Crdt, Clone)]
    struct User {
        roles: RwSet<u8>,
        settings: LwwMap<u8, u8>,
        logins: Logins,
    }
    let removals: [Edit<'_, User>; 3] =
        [&|user| _ = user.roles.remove(&1), &|user| _ = user.settings.remove(&1), &|user| {
            _ = user.logins.remove(&1)
        }];
    for (at, removal) in removals.into_iter().enumerate() {
        let users = after_return::<ExpiringMap<u8, User>>(
            &|users| users.insert(1, ms(50)).roles.insert(0),
            &|users| {
                let user = users.touch(&1, ms(900)).unwrap();
                user.roles.insert(1);
                user.settings.insert(1, 1);
                user.logins.insert(1, ms(900)).set(1);
            },
            &|users| removal(users.edit(&1)),
        );
        let user = users.at(time(100)).get(&1).unwrap();
        let shown =
            [user.roles.contains(&1), user.settings.contains_key(&1), !live(&user.logins, 100).is_empty()];
        assert_eq!(shown, [0, 1, 2].map(|field| field != at));
    }
}

#[test]
fn a_nested_page_becomes_a_tombstone_that_beats_only_earlier_writes() {
    type Sites = OrMap<u8, ExpiringMap<u8, List<ExpiringLwwMap<u8, u16>>>>;
    let write = |doc: &mut Doc<Sites>, id, now, key, page, ttl| {
        let _ = doc.update(&mut writer(id, now), |sites| {
            sites.entry(&1).edit(&1).get(0).unwrap().insert(key, page, ms(ttl));
        });
    };
    let mut near = Doc::<Sites>::new();
    let _ = near
        .update(&mut writer(9, 0), |sites| sites.entry(&1).insert(1, ms(900)).push().insert(0, 200, ms(900)));
    let mut far = near.clone();
    for (key, far_id, far_time) in [(1, 11, 9), (2, 12, 11)] {
        write(&mut near, key.into(), 10, key, 503, 5);
        write(&mut far, far_id, far_time, key, 200, 900);
    }
    let keys = |doc: &Doc<Sites>, now| {
        let pages = doc[&1].at(time(now)).get(&1).unwrap().get(0).unwrap();
        Vec::from_iter(pages.at(time(now)).sorted().into_iter().map(|(key, _)| *key))
    };
    collect_alone(&mut near);
    assert_eq!(keys(&near, 0), [0]);
    near.merge_from(&far);
    assert_eq!(keys(&near, 100), [0, 2]);
}

#[test]
fn an_overwrite_from_a_slower_clock_survives_the_tombstone_of_its_page() {
    // The writer of the tombstone has the id 7, and ids break ties.
    for far_id in [1, 99] {
        let mut near = Doc::<ExpiringLwwMap<u8, u16>>::new();
        let _ = near.update(&mut writer(2, 10), |pages| pages.insert(1, 503, ms(5)));
        let mut far = near.clone();
        let _ = far.update(&mut writer(far_id, 0), |pages| pages.insert(1, 200, ms(900)));
        collect_alone(&mut near);
        near.merge_from(&far);
        assert_eq!(near.at(time(100)).get(&1), Some(&200), "writer {far_id}");
    }
}
