//! Bugs in the registers and maps of other libraries.

use crdt_core::clock::{Clock, Stamp};
use crdt_core::codec::Wire;
use crdt_core::{Crdt, Doc, LwwMap, LwwRegister, OrMap, Replica, ReplicaId};

use super::sites::{Rng, Site, assert_same, both_orders, converged, every_order};

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// Makes a site with a stopped clock.
fn at_millis<T: Wire>(id: u128, millis: u64) -> Site<T> {
    let mut site = Site::new(id);
    site.me = Replica::with_clock(ReplicaId::from_u128(id), FixedClock(millis));
    site
}

/// Bug in other libraries: with equal timestamps, each replica kept its local value.
#[test]
fn equal_timestamps_converge_to_one_value() {
    every_order::<LwwRegister<u128>>(|mut a, mut b, mut c| {
        for site in [&mut a, &mut b, &mut c] {
            let id = site.me.id().as_u128();
            let _ = site.edit(|register| register.set(id));
        }
        let all = converged(&[&a, &b, &c]);
        assert_eq!(all.siblings().collect::<Vec<_>>(), [&3, &2, &1], "by id, the losers readable");
        for site in [&mut a, &mut b, &mut c] {
            site.doc.merge_from(&all);
            assert_eq!(site.doc.get(), Some(&3));
        }
        let _ = a.edit(|register| register.set(9));
        assert_eq!(
            converged(&[&a, &b, &c]).siblings().collect::<Vec<_>>(),
            [&9],
            "the next write settles it"
        );
    });
}

/// Bug in another library: ties were decided by only 16 bits of the ids. Different ids could then be equal.
#[test]
fn a_tie_is_decided_by_the_whole_id() {
    let ids = [1, 1 | 1 << 16, 1 | 1 << 64, 1 | 1 << 127];
    for (low, high) in [(0, 1), (1, 2), (2, 3), (0, 3)].map(|(low, high)| (ids[low], ids[high])) {
        let (mut a, mut b) = (Site::<LwwRegister<u8>>::new(low), Site::<LwwRegister<u8>>::new(high));
        let _ = b.edit(|register| register.set(2));
        let _ = a.edit(|register| register.set(1));
        assert_eq!(converged(&[&a, &b]).get(), Some(&2));
    }
}

/// Bugs in other libraries: a map showed the highest tag of a key but kept overwritten values. After the next
/// merge, an overwritten value of another replica won again.
#[test]
fn an_overwrite_removes_all_observed_values() {
    both_orders::<LwwMap<u8, u8>>(|mut a, mut b| {
        let _ = b.edit(|map| map.insert(1, 1));
        let stale = b.doc.to_delta();
        a.merge_state(&b);
        let overwrite = a.edit(|map| map.insert(1, 2));
        assert_eq!((overwrite.entries().len(), overwrite.dead().len()), (1, 1));
        assert!(!a.merge(&stale));
        b.merge(&overwrite);
        assert_eq!((a.doc.get(&1), b.doc.get(&1)), (Some(&2), Some(&2)));
        assert_eq!(converged(&[&a, &b]).siblings(&1).collect::<Vec<_>>(), [Some(&2)]);
        let _ = a.edit(|map| map.remove(&1));
        assert!(!a.merge(&stale));
        let removed = converged(&[&a, &b]);
        assert_eq!((removed.get(&1), removed.len(), removed.live_len()), (None, 0, 1));
    });
    both_orders::<OrMap<u8, LwwRegister<u8>>>(|mut a, mut b| {
        let _ = b.edit(|map| map.entry(&1).set(1));
        let stale = b.doc.to_delta();
        a.merge_state(&b);
        let _ = a.edit(|map| map.entry(&1).set(2));
        assert!(!a.merge(&stale));
        assert_eq!(converged(&[&a, &b]).get(&1).unwrap().get(), Some(&2));
        let _ = a.edit(|map| map.remove(&1));
        assert!(!a.merge(&stale));
        assert_eq!(converged(&[&a, &b]).live_len(), 0);
    });
}

/// An overwrite must also remove the concurrent values that had lost.
#[test]
fn an_overwrite_removes_all_siblings() {
    every_order::<LwwMap<u8, u8>>(|mut a, mut b, mut c| {
        for site in [&mut a, &mut b, &mut c] {
            let _ = site.edit(|map| map.insert(1, 1));
        }
        c.merge_state(&a);
        c.merge_state(&b);
        assert_eq!((c.doc.siblings(&1).count(), c.doc.conflicts().count()), (3, 1));
        let overwrite = c.edit(|map| map.insert(1, 2));
        assert_eq!((overwrite.entries().len(), overwrite.dead().len()), (1, 3));
        let all = converged(&[&a, &b, &c]);
        assert_eq!((all.siblings(&1).count(), all.conflicts().count()), (1, 0));
    });
}

/// An edit without an effect must produce an empty delta.
#[test]
fn removing_an_absent_value_sends_only_the_tombstone_of_an_lww_key() {
    let mut site = Site::<OrMap<u8, LwwMap<u8, u8>>>::new(1);
    assert!(site.edit(|map| map.entry(&1).clear()).is_empty());
    assert!(site.edit(|map| map.remove(&1)).is_empty());
    let _ = site.edit(|map| map.entry(&1).insert(1, 1));
    for _ in 0..2 {
        assert_eq!(site.edit(|map| map.entry(&1).remove(&1)).entries().len(), 1, "a removal is a write");
    }
    assert!(site.edit(|map| map.remove(&1)).is_empty());
    assert_eq!((site.doc.len(), site.doc.live_len(), site.doc.context().len()), (0, 1, 3));
}

/// Bug in another library: the clocks of values in a map contained dots of other keys, and were reduced in
/// the order of merges. Overwritten values then returned on some replicas. Short random histories reveal this
/// at once.
#[test]
fn no_order_of_merges_brings_back_an_overwritten_value() {
    for seed in 0..crate::size::scaled(150) {
        let (mut sites, mut rng) =
            ([1, 2, 3].map(Site::<OrMap<u8, LwwRegister<usize>>>::new), Rng::new(seed));
        for step in 0..10 {
            let (at, key) = (rng.below(3), u8::try_from(rng.below(2)).unwrap());
            match rng.below(5) {
                0 | 1 => drop(sites[at].edit(|map| map.entry(&key).set(step))),
                2 => drop(sites[at].edit(|map| map.remove(&key))),
                _ => {
                    let state = Doc::from(sites[rng.below(3)].doc.to_delta());
                    sites[at].doc.merge_from(&state);
                }
            }
        }
        let [a, b, c] = &sites;
        let all = converged(&[a, b, c]);
        for order in [[a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]] {
            assert_same(&converged(&order), &all, "another order");
        }
    }
}

/// In a map whose removals remove only seen writes, an older write can become visible again. A user may not
/// expect this from "last write wins". Here, the user chooses between two types with documented behaviour.
#[test]
fn an_older_write_that_a_removal_had_not_seen_shows_in_one_map_and_not_in_the_other() {
    both_orders::<LwwMap<u8, u8>>(|mut a, mut b| {
        let _ = b.edit(|map| map.insert(1, 1));
        (2..5).for_each(|value| drop(a.edit(|map| map.insert(1, value))));
        let _ = a.edit(|map| map.remove(&1));
        assert_eq!(converged(&[&a, &b]).get(&1), None, "the removal is a write, and later");
    });
    both_orders::<OrMap<u8, LwwRegister<u8>>>(|mut a, mut b| {
        let _ = b.edit(|map| map.entry(&1).set(1));
        (2..5).for_each(|value| drop(a.edit(|map| map.entry(&1).set(value))));
        let _ = a.edit(|map| map.remove(&1));
        assert_eq!(converged(&[&a, &b]).get(&1).unwrap().get(), Some(&1), "the removal had not seen it");
    });
}

/// Wrong design: a merge reads the clock. It then rejects a future timestamp on one replica and accepts it on another.
/// Or it accepts the timestamp, and the next local write silently loses against it.
#[test]
fn a_future_timestamp_merges_immediately_and_can_be_overwritten() {
    let year = 365 * 24 * 3_600_000;
    let now = 50 * year;
    for (ahead, behind) in [(1, 2), (2, 1)] {
        let mut a = at_millis::<LwwMap<u8, u8>>(ahead, now + year);
        let (mut b, mut c) = (at_millis::<LwwMap<u8, u8>>(behind, now), at_millis(3, now + 2 * year));
        let future = a.edit(|map| map.insert(1, 1));
        assert!(b.merge(&future) && c.merge(&future));
        assert_same(&b.doc, &c.doc, "whatever their clocks say");
        assert_eq!(b.doc.stamp(&1), Some(Stamp::from_millis(now + year)));
        let _ = b.edit(|map| map.insert(1, 2));
        assert_eq!((b.doc.get(&1), converged(&[&a, &b]).get(&1)), (Some(&2), Some(&2)));
        let _ = b.edit(|map| map.insert(2, 2));
        assert_eq!(b.doc.stamp(&2), Some(Stamp::from_millis(now).next()), "its own clock was not moved");
    }
}

/// Bugs in other libraries: the largest possible timestamp froze the register, or the next timestamp wrapped around to
/// zero.
#[test]
fn a_value_with_the_maximum_timestamp_can_be_overwritten() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut a = at_millis::<LwwRegister<u8>>(first, u64::MAX);
        let mut b = at_millis::<LwwRegister<u8>>(second, 7);
        let last = a.edit(|register| register.set(1));
        assert_eq!(last.stamps().collect::<Vec<_>>(), [Stamp::MAX]);
        b.merge(&last);
        let over = b.edit(|register| register.set(2));
        assert_eq!(over.stamps().collect::<Vec<_>>(), [Stamp::MAX], "it does not wrap");
        a.merge(&over);
        assert_eq!((a.doc.get(), b.doc.get()), (Some(&2), Some(&2)), "it saw what it writes over");
        let _ = a.edit(|register| register.set(3));
        let _ = b.edit(|register| register.set(4));
        let larger = if first > second { 3 } else { 4 };
        assert_eq!(converged(&[&a, &b]).get(), Some(&larger), "and ties at the end are ties");
    }
}

/// Timestamps must increase if there are more writes per millisecond than the counter can hold, and if the clock goes
/// back.
#[test]
fn stamps_increase_although_the_clock_steps_back() {
    struct Stepping(Vec<u64>);
    impl Clock for Stepping {
        fn now_millis(&mut self) -> u64 {
            self.0.pop().unwrap_or(0)
        }
    }
    let hour = 3_600_000;
    let mut me = Replica::with_clock(ReplicaId::from_u128(1), Stepping(vec![hour, 2 * hour, 3 * hour]));
    let mut doc = Doc::<LwwRegister<u32>>::default();
    let mut last = Stamp::default();
    for value in 0..70_000 {
        let delta = doc.update(&mut me, |register| register.set(value));
        let stamp = delta.stamps().next().unwrap();
        assert!(stamp > last, "write {value}");
        last = stamp;
    }
    assert_eq!(doc.get(), Some(&69_999));
    assert_eq!(last.millis(), 3 * hour + 1, "the counter carried into the next millisecond");
}

/// In another library, users had to pass (time, id) as the timestamp, but many passed only the time. Here, the caller
/// passes no timestamp.
#[test]
fn entries_contain_their_stamps() {
    #[derive(Crdt)]
    struct User {
        name: LwwRegister<u8>,
        roles: LwwMap<u8, u8>,
    }
    let mut site = Site::<OrMap<u8, User>>::new(1);
    site.me.observe(Stamp::from_bits(100));
    let delta = site.edit(|users| {
        users.entry(&1).name.set(1);
        users.entry(&1).roles.insert(1, 1);
    });
    assert_eq!(delta.stamps().collect::<Vec<_>>(), [101, 102].map(Stamp::from_bits));
}
