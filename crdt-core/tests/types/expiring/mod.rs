//! The expiring map: its concurrent operations, its deadlines, and its forms as text and bytes.

mod collection;
mod histories;
mod partial;
mod plain;
mod values;

use std::time::Duration;

use crdt_core::clock::{Clock, Stamp};
use crdt_core::codec::{DecodeError, Limits};
use crdt_core::{Crdt, Doc, ExpiringMap, GCounter, LwwMap, LwwRegister, OrMap, Replica, ReplicaId};
use proptest::collection::vec;
use proptest::prelude::*;

use super::{Edit, concurrently};
use crate::size::cases;

type Logins = ExpiringMap<u16, LwwRegister<u16>>;
type Hits = ExpiringMap<u16, GCounter>;

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// Returns a writer whose clock stands at `now`.
fn writer(id: u128, now: u64) -> Replica {
    Replica::with_clock(ReplicaId::from_u128(id), FixedClock(now))
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn time(millis: u64) -> Stamp {
    Stamp::from_millis(millis)
}

/// Returns the key, the value and the deadline of each login that is live at `now`.
fn live(logins: &Logins, now: u64) -> Vec<(u16, u16, u64)> {
    let live = logins.at(time(now));
    let row =
        |(key, login): (&u16, &LwwRegister<u16>)| Some((*key, *login.get()?, live.expires_at(key)?.millis()));
    live.sorted().into_iter().map(|pair| row(pair).expect("a live key has a value and a deadline")).collect()
}

/// Returns a document in which key 1 has the value 10 until the time 1,000.
fn logged_in() -> Doc<Logins> {
    let mut logins = Doc::<Logins>::new();
    let _ = logins.update(&mut writer(9, 0), |logins| logins.insert(1, ms(1000)).set(10));
    logins
}

/// Runs two edits concurrently, after the insertion of [`logged_in`].
fn after_login(left: Edit<'_, Logins>, right: Edit<'_, Logins>) -> Vec<(u16, u16, u64)> {
    concurrently::<Logins, _>(&|logins| logins.insert(1, ms(1000)).set(10), left, right, |logins| {
        live(logins, 0)
    })
}

fn extend(ttl: u64) -> impl Fn(<Logins as Crdt>::Editor<'_>) {
    move |logins| assert!(logins.touch(&1, ms(ttl)).is_some())
}

fn demote(logins: <Logins as Crdt>::Editor<'_>) {
    logins.get(&1).expect("the key is live").set(11);
}

proptest! {
    #![proptest_config(cases(512))]

    #[test]
    fn no_collection_changes_the_live_keys_of_a_replica(bytes in vec(any::<u8>(), 240)) {
        histories::run(&bytes);
    }
}

#[test]
fn of_two_extensions_the_later_deadline_wins() {
    assert_eq!(after_login(&extend(3000), &extend(2000)), [(1, 10, 3000)]);
}

#[test]
fn an_extension_and_an_edit_both_count() {
    assert_eq!(after_login(&extend(3000), &demote), [(1, 11, 3000)]);
}

#[test]
fn an_edit_of_a_key_that_is_not_live_here_counts_if_it_is_live_elsewhere() {
    for mut here in [logged_in(), Doc::new()] {
        let mut there = logged_in();
        let _ = there.update(&mut writer(1, 900), extend(1000));
        let _ = here.update(&mut writer(2, 1500), |logins| logins.edit(&1).set(11));
        assert_eq!(live(&here, 1500), []);
        here.merge_from(&there);
        assert_eq!(live(&here, 1500), [(1, 11, 1900)]);
    }
}

#[test]
fn an_edit_does_not_undo_a_removal() {
    let mut logins = logged_in();
    let _ = logins.update(&mut writer(1, 0), |logins| logins.remove(&1));
    let _ = logins.update(&mut writer(2, 0), |logins| logins.edit(&1).set(11));
    assert_eq!(live(&logins, 0), []);
    logins.merge(logins.collect_expired(&logins.context(), time(0)));
    assert_eq!(logins.live_len(), 0);
}

#[test]
fn a_removal_wins_against_every_concurrent_write() {
    let writes: [Edit<'_, Logins>; 5] = [
        &extend(3000),
        &demote,
        &|logins| logins.touch(&1, ms(3000)).unwrap().set(11),
        &|logins| logins.entry(1, ms(3000)).set(11),
        &|logins| logins.insert(1, Duration::MAX).set(11),
    ];
    for write in writes {
        assert_eq!(after_login(&|logins| assert!(logins.remove(&1)), write), []);
    }
}

#[test]
fn a_removal_wins_although_its_replica_never_saw_the_key() {
    let keys =
        after_login(&|logins| assert!(!logins.remove(&2)), &|logins| logins.insert(2, ms(3000)).set(20));
    assert_eq!(keys, [(1, 10, 1000)]);
}

#[test]
fn concurrent_insertions_merge_their_values_and_take_the_later_deadline() {
    let read = |hits: &Hits| {
        let live = hits.at(time(0));
        (live.get(&1).map(GCounter::value), live.expires_at(&1))
    };
    let entries = concurrently::<Hits, _>(
        &|_| (),
        &|hits| hits.entry(1, ms(2000)).add(2),
        &|hits| hits.entry(1, ms(1000)).add(3),
        read,
    );
    assert_eq!(entries, (Some(5), Some(time(2000))));

    let insertions = concurrently::<Hits, _>(
        &|hits| hits.insert(1, ms(9000)).add(100),
        &|hits| hits.insert(1, ms(2000)).add(2),
        &|hits| hits.insert(1, ms(1000)).add(3),
        read,
    );
    assert_eq!(insertions, (Some(5), Some(time(2000))));
}

#[test]
fn an_expired_key_returns_when_its_extension_arrives() {
    let (mut here, mut there) = (logged_in(), logged_in());
    let extension = there.update(&mut writer(2, 999), extend(1000));
    let late = here.update(&mut writer(1, 1500), |logins| assert!(logins.touch(&1, ms(5000)).is_none()));
    assert!(late.is_empty() && live(&here, 1500).is_empty());
    here.merge(extension);
    assert_eq!(live(&here, 1500), [(1, 10, 1999)]);
}

#[test]
fn an_insertion_replaces_the_removal_and_the_deadline_that_it_saw() {
    let (mut me, mut logins) = (writer(1, 100), logged_in());
    let _ = logins.update(&mut me, |logins| logins.insert(1, ms(50)).set(11));
    assert_eq!(live(&logins, 100), [(1, 11, 150)]);
    let _ = logins.update(&mut me, |logins| logins.remove(&1));
    let _ = logins.update(&mut me, |logins| logins.entry(1, ms(20)).set(12));
    assert_eq!(live(&logins, 100), [(1, 12, 120)]);
}

#[test]
fn entry_continues_a_live_counter_and_restarts_an_expired_one() {
    let mut hits = Doc::<Hits>::new();
    for (now, count, deadline) in [(0, 1, 1000), (999, 2, 1000), (1000, 1, 2000), (1001, 2, 2000)] {
        let _ = hits.update(&mut writer(now.into(), now), |hits| hits.entry(1, ms(1000)).add(1));
        let live = hits.at(time(now));
        assert_eq!(
            (live.get(&1).map(GCounter::value), live.expires_at(&1)),
            (Some(count), Some(time(deadline)))
        );
    }
}

#[test]
fn an_extension_writes_only_if_it_gains_a_thirtieth_of_its_ttl() {
    // A TTL of 900 must gain 30. The last rows would shorten the lifetime or keep it.
    for (now, ttl, deadline) in
        [(129, 900, 1000), (130, 900, 1030), (0, 500, 1000), (990, 10, 1000), (0, 0, 1000)]
    {
        let mut logins = logged_in();
        let delta = logins.update(&mut writer(1, now), extend(ttl));
        assert_eq!(live(&logins, now), [(1, 10, deadline)]);
        assert_eq!(delta.entries().len(), usize::from(deadline != 1000), "at {now}");
    }
}

#[test]
fn a_key_is_hidden_from_the_millisecond_of_its_deadline() {
    for (now, is_live) in [(999, true), (1000, false)] {
        let mut logins = logged_in();
        let view = logins.at(time(now));
        let reads = [view.get(&1).is_some(), view.contains_key(&1), view.len() == 1, !view.is_empty()];
        assert_eq!(reads, [is_live; 4]);
        assert_eq!([view.keys().count(), view.values().count()], [usize::from(is_live); 2]);
        let _ = logins.update(&mut writer(1, now), |logins| {
            let reads = [logins.get(&1).is_some(), logins.contains_key(&1), logins.keys() == [1]];
            assert_eq!(reads, [is_live; 3]);
            assert_eq!([logins.touch(&1, ms(5)).is_some(), logins.remove(&1)], [is_live; 2]);
        });
    }
    assert!(logged_in().at(time(999).next()).contains_key(&1));
    assert!(!logged_in().at(std::time::UNIX_EPOCH + ms(1000)).contains_key(&1));
}

#[test]
fn a_key_with_a_ttl_of_zero_is_never_live() {
    let mut logins = logged_in();
    let _ = logins.update(&mut writer(1, 500), |logins| {
        logins.insert(1, Duration::ZERO).set(11);
        assert!(!logins.contains_key(&1));
    });
    assert_eq!(live(&logins, 500), []);
}

#[test]
fn the_largest_ttl_saturates_and_is_written_once() {
    let (mut me, mut logins) = (writer(1, 500), logged_in());
    let forever = |logins: <Logins as Crdt>::Editor<'_>| {
        assert!(logins.touch(&1, Duration::MAX).is_some() && logins.touch(&2, Duration::MAX).is_some());
    };
    let _ = logins.update(&mut me, |logins| logins.insert(2, Duration::MAX).set(20));
    assert_eq!(logins.update(&mut me, forever).entries().len(), 1);
    assert!(logins.update(&mut me, forever).is_empty());
    let last = Stamp::MAX.millis();
    assert_eq!(live(&logins, last - 1), [(1, 10, last), (2, 20, last)]);
}

#[test]
fn a_key_without_a_value_is_not_live() {
    let mut logins = logged_in();
    let _ = logins.update(&mut writer(1, 0), |logins| {
        let _ = logins.insert(2, ms(1000));
        logins.get(&1).unwrap().clear();
        assert!(logins.keys().is_empty() && logins.touch(&2, ms(2000)).is_none());
    });
    assert_eq!(live(&logins, 0), []);
}

#[test]
fn retain_also_removes_an_expired_key_that_another_replica_has_extended() {
    let mut here = logged_in();
    let _ = here.update(&mut writer(1, 0), |logins| logins.insert(2, ms(9000)).set(20));
    let mut there = here.clone();
    let extension = there.update(&mut writer(2, 999), |logins| logins.touch(&1, ms(5000)).unwrap().set(11));
    let _ = here.update(&mut writer(3, 2000), |logins| {
        logins.insert(3, ms(9000)).set(10);
        logins.retain(|_, login| login.get() != Some(10));
    });
    here.merge(extension);
    assert_eq!(live(&here, 2000), [(2, 20, 9000)]);
}

#[test]
fn retain_allocates_nothing_for_the_keys_that_it_keeps() {
    let (mut me, mut logins) = (writer(1, 0), Doc::<Logins>::new());
    let _ = logins.update(&mut me, |logins| (0..2_000).for_each(|key| logins.insert(key, ms(1000)).set(key)));
    let heap = allocation_counter::measure(|| {
        let _ = logins.stage(&mut me, |logins| {
            logins.retain(|key, _| *key != 7);
            assert!(logins.contains_key(&6) && !logins.contains_key(&7));
            Ok::<(), ()>(())
        });
    });
    assert!(heap.bytes_total < 10_000, "{} bytes", heap.bytes_total);
}

#[test]
fn retain_removes_a_key_whose_value_has_only_fields_of_a_newer_build() {
    #[derive(Crdt)]
    struct Before {
        #[crdt(tag = 1)]
        user: LwwRegister<u8>,
    }
    #[derive(Crdt)]
    struct After {
        #[crdt(tag = 2)]
        role: LwwRegister<u8>,
    }
    let mut new = Doc::<ExpiringMap<u8, After>>::new();
    let _ = new.update(&mut writer(1, 0), |logins| logins.insert(1, ms(1000)).role.set(1));
    let mut old = Doc::<ExpiringMap<u8, Before>>::decode(&new.encode().unwrap(), &Limits::default()).unwrap();
    assert!(old.at(time(0)).contains_key(&1));
    let _ = old.update(&mut writer(2, 0), |logins| logins.retain(|_, _| false));
    assert!(old.at(time(0)).is_empty());
}

#[test]
fn clear_wins_for_the_keys_that_it_saw_and_keeps_the_others() {
    let write: Edit<'_, Logins> = &|logins| {
        logins.touch(&1, ms(3000)).unwrap().set(11);
        logins.insert(2, ms(3000)).set(20);
    };
    let clear: Edit<'_, Logins> = &|logins| {
        // `clear` must also see the changes of its own update.
        logins.insert(3, ms(3000)).set(30);
        logins.get(&1).unwrap().clear();
        logins.clear();
    };
    assert_eq!(after_login(clear, write), [(2, 20, 3000)]);
}

#[test]
fn the_removal_of_an_enclosing_key_wins_against_an_extension_with_an_edit() {
    let shown = concurrently::<OrMap<u8, Logins>, _>(
        &|users| users.entry(&7).insert(1, ms(1000)).set(10),
        &|users| assert!(users.remove(&7)),
        &|users| {
            users.entry(&7).touch(&1, ms(3000)).unwrap().set(11);
            users.entry(&7).insert(2, ms(3000)).set(20);
        },
        |users| live(&users[&7], 0),
    );
    assert_eq!(shown, [(2, 20, 3000)]);
}

#[test]
fn a_state_transfer_never_hides_the_enclosing_key_of_a_replaced_login() {
    let (mut me, mut donor) = (writer(1, 0), Doc::<OrMap<u8, Logins>>::new());
    let _ = donor.update(&mut me, |users| users.entry(&7).insert(1, ms(1000)).set(10));
    let mut receiver = donor.clone();
    let _ = donor.update(&mut me, |users| users.entry(&7).remove(&1));
    let _ = donor.update(&mut me, |users| users.entry(&7).insert(2, ms(1000)).set(20));
    let mut transfer = donor.walk(&receiver.context(), usize::MAX);
    while let Some(chunk) = transfer.next_chunk(&donor, 1, usize::MAX, |_| 0) {
        receiver.merge(chunk);
        assert!(receiver.contains_key(&7));
    }
    assert_eq!(live(&receiver[&7], 0), [(2, 20, 1000)]);
}

#[test]
fn a_state_transfer_never_hides_a_key_whose_value_has_a_tombstone() {
    let (mut me, mut donor) = (writer(1, 0), Doc::<ExpiringMap<u8, LwwMap<u16, u16>>>::new());
    let _ = donor.update(&mut me, |carts| carts.insert(7, ms(1000)).insert(1, 10));
    let mut receiver = donor.clone();
    let _ = donor.update(&mut me, |carts| {
        let cart = carts.get(&7).unwrap();
        cart.remove(&1);
        cart.insert(2, 20);
    });
    let mut transfer = donor.walk(&receiver.context(), usize::MAX);
    while let Some(chunk) = transfer.next_chunk(&donor, 1, usize::MAX, |_| 0) {
        receiver.merge(chunk);
        assert!(receiver.at(time(0)).contains_key(&7));
    }
    assert!(receiver == donor);
}

#[test]
fn the_view_at_a_time_prints_live_keys_and_the_map_prints_all_records() {
    let mut logins = logged_in();
    let _ = logins.update(&mut writer(1, 0), |logins| {
        logins.insert(3, ms(2000)).set(30);
        logins.insert(2, Duration::MAX).set(20);
        logins.remove(&4);
    });
    let _ = logins.update(&mut writer(2, 2000), |logins| {
        assert_eq!(format!("{logins:?}"), "{2: LwwRegisterEditor(Some(20))}")
    });
    assert_eq!(serde_json::to_string(&logins.at(time(1000))).unwrap(), r#"{"2":20,"3":30}"#);
    assert_eq!(format!("{:?}", logins.at(time(2000))), "{2: LwwRegister(Some(20))}");

    let by_system_clock = logins.serialize_live(serde_json::value::Serializer).unwrap();
    assert_eq!(by_system_clock.to_string(), r#"{"2":20}"#);

    let all = format!("{:?}", *logins);
    assert!(all.contains("1: Expiring { value: LwwRegister(Some(10)), lifetime: Some(At(1000)) }"), "{all}");
    assert!(all.contains("4: Expiring { value: LwwRegister(None), lifetime: Some(Removed) }"), "{all}");
}

#[test]
fn maps_are_equal_if_they_have_the_same_values_and_deadlines() {
    let edited = |edit: Edit<'_, Logins>| {
        let mut logins = logged_in();
        let _ = logins.update(&mut writer(1, 0), edit);
        logins
    };
    assert!(*edited(&|logins| logins.insert(1, ms(1000)).set(10)) == *logged_in());
    assert!(*edited(&|logins| assert!(!logins.remove(&2))) == *logged_in());
    let changes: [Edit<'_, Logins>; 4] =
        [&extend(2000), &demote, &|logins| logins.clear(), &|logins| logins.insert(2, ms(1)).set(20)];
    for change in changes {
        let (changed, unchanged) = (edited(change), logged_in());
        assert_ne!(*changed, *unchanged);
        assert_ne!(*unchanged, *changed);
    }
}

#[test]
fn the_bytes_of_another_type_are_rejected() {
    type Plain = OrMap<u16, LwwRegister<u16>>;
    let mut plain = Doc::<Plain>::new();
    let _ = plain.update(&mut writer(1, 0), |plain| plain.entry(&1).set(10));
    let (plain, logins) = (plain.encode().unwrap(), logged_in().encode().unwrap());
    let errors = [
        Doc::<Logins>::decode(&plain, &Limits::default()).err(),
        Doc::<Plain>::decode(&logins, &Limits::default()).err(),
        Doc::<Hits>::decode(&logins, &Limits::default()).err(),
    ];
    for error in errors {
        assert!(matches!(error, Some(DecodeError::OtherType { .. })), "{error:?}");
    }
}
