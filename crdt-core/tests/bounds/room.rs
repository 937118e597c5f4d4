//! The memory that states use and free.

use std::collections::BTreeSet;

use crdt_core::codec::Limits;
use crdt_core::{
    BoundedCounter, Crdt, Delta, Doc, GCounter, LwwMap, LwwRegister, OrMap, OrSet, Replica, ReplicaId,
};

use super::retained_bytes;

fn filled<T: Crdt>(fill: impl Fn(T::Editor<'_>)) -> Doc<T> {
    let mut doc = Doc::<T>::default();
    let _ = doc.update(&mut Replica::new(ReplicaId::from_u128(1)), fill);
    doc
}

#[derive(Crdt)]
struct Post {
    likes: GCounter,
    tags: OrSet<u64>,
}

#[test]
fn a_busy_counter_adds_little_memory_to_the_elements_between_its_steps() {
    const ELEMENTS: usize = 400;
    let bytes = |steps: usize| {
        let (bytes, post) = retained_bytes(|| {
            let (mut post, mut me) = (Doc::<Post>::new(), Replica::new(ReplicaId::from_u128(1)));
            for tag in 0..ELEMENTS {
                let _ = post.update(&mut me, |post| post.tags.insert(tag as u64));
                let _ = post.update(&mut me, |post| (0..steps).for_each(|_| post.likes.add(1)));
            }
            post
        });
        assert_eq!((post.tags.len(), post.likes.value()), (ELEMENTS, (ELEMENTS * steps) as u128));
        bytes / ELEMENTS
    };
    let alone = bytes(0);
    for steps in [30, 100, 300] {
        let extra = bytes(steps) - alone;
        assert!(extra <= 70, "{extra} more bytes for each element, with {steps} steps between them");
    }
}

/// The statistics must match the allocator's count to within a fifth.
#[test]
fn stats_report_the_memory_use_of_a_document() {
    fn check<T: Crdt>(name: &str, fill: impl Fn(T::Editor<'_>)) {
        let (held, doc) = retained_bytes(|| filled::<T>(fill));
        let reported = doc.stats().bytes;
        assert!(reported.abs_diff(held) * 5 <= held, "{name}: it says {reported} and holds {held}");
    }
    check::<OrSet<u64>>("OrSet", |set| set.extend(0..20_000));
    check::<LwwMap<u64, u64>>("LwwMap", |map| map.extend((0..20_000).map(|n| (n, n))));
    check::<OrMap<u64, GCounter>>("OrMap of counters", |map| (0..2_000).for_each(|n| map.entry(&n).add(1)));
    check::<OrMap<u64, OrSet<u64>>>("OrMap of sets", |map| {
        (0..2_000).for_each(|n| map.entry(&n).extend(0..3));
    });
    check::<OrMap<u64, LwwRegister<u64>>>("OrMap of registers", |map| {
        (0..2_000).for_each(|n| map.entry(&n).set(n));
    });
}

/// A counter with one writer has memory for its count and for the next one, not for more writers.
#[test]
fn counters_in_a_map_reserve_no_capacity_for_other_writers() {
    const KEYS: u64 = 2_000;
    fn check<T: Crdt>(name: &str, count: impl Fn(T::Editor<'_>)) {
        let mut me = Replica::new(ReplicaId::from_u128(1));
        let mut counters = Doc::<OrMap<u64, T>>::default();
        let mut count_all = || {
            let all = retained_bytes(|| {
                (0..KEYS).for_each(|n| _ = counters.update(&mut me, |map| count(map.entry(&n))))
            });
            all.0 / KEYS as usize
        };
        let (once, again) = (count_all(), count_all());
        assert!(once < 240 && once + again < 320, "{name}: {once} and {again} bytes a key");
    }
    check::<GCounter>("GCounter", |counter| counter.add(1));
    check::<BoundedCounter>("BoundedCounter", |counter| counter.add(1));
}

/// All but 1,000 of 30,000 keys are removed, in several patterns. The document must then use about as much
/// memory as one that never had more keys.
#[test]
fn mass_removal_gives_back_the_memory() {
    fn check<T: Crdt>(
        name: &str,
        max_tenths: usize,
        fill: impl Fn(T::Editor<'_>),
        remove_most: impl Fn(T::Editor<'_>),
        fill_few: impl Fn(T::Editor<'_>),
    ) {
        let (fresh, doc) = retained_bytes(|| filled::<T>(fill_few));
        let (left, thinned) = retained_bytes(|| {
            let mut doc = filled::<T>(fill);
            let _ = doc.update(&mut Replica::new(ReplicaId::from_u128(1)), remove_most);
            doc
        });
        assert_eq!(thinned.live_len(), doc.live_len());
        assert!(left * 10 <= fresh * max_tenths, "{name}: {left} held, where {fresh} would do");
    }
    const ALL: u64 = 30_000;
    let key = |n: u64| format!("user:{n:06}");
    let last = |n: u64| n >= ALL - 1_000;
    let scattered = |n: u64| n % 30 == 12;
    check::<OrSet<String>>(
        "the last of a set",
        12,
        |s| s.extend((0..ALL).map(key)),
        |s| s.retain(|k| last(k[5..].parse().unwrap())),
        |s| s.extend((0..1_000).map(key)),
    );
    check::<OrSet<String>>(
        "some of a set",
        20,
        |s| s.extend((0..ALL).map(key)),
        |s| s.retain(|k| scattered(k[5..].parse().unwrap())),
        |s| s.extend((0..1_000).map(key)),
    );
    check::<OrMap<u64, OrSet<u64>>>(
        "the last of a map",
        12,
        |m| (0..ALL).for_each(|n| m.entry(&n).insert(n)),
        |m| m.retain(|n, _| last(*n)),
        |m| (0..1_000).for_each(|n| m.entry(&n).insert(n)),
    );
    check::<OrMap<u64, OrSet<u64>>>(
        "some of a map",
        20,
        |m| (0..ALL).for_each(|n| m.entry(&n).insert(n)),
        |m| m.retain(|n, _| scattered(*n)),
        |m| (0..1_000).for_each(|n| m.entry(&n).insert(n)),
    );
}

/// Keys are added and removed, a hundred at a time and a thousand at once. The removed keys may leave at most
/// a tenth of their memory in use.
#[test]
fn removed_keys_leave_no_memory_behind() {
    let keys = |from: u64, many: u64| (from..from + many).map(|n| format!("user:{n:06}"));
    let (fresh, doc) = retained_bytes(|| filled::<OrSet<String>>(|set| set.extend(keys(20_000, 1_000))));
    let (left, busy) = retained_bytes(|| {
        let (mut me, mut doc) = (Replica::new(ReplicaId::from_u128(1)), Doc::<OrSet<String>>::default());
        for from in (0..21_000).step_by(100) {
            let _ = doc.update(&mut me, |set| set.extend(keys(from, 100)));
            let expired: BTreeSet<_> =
                from.checked_sub(1_000).into_iter().flat_map(|old| keys(old, 100)).collect();
            let _ = doc.update(&mut me, |set| set.retain(|key| !expired.contains(key)));
        }
        doc
    });
    assert_eq!(busy.sorted(), doc.sorted());
    assert!(left * 10 <= fresh * 11, "{left} held, where {fresh} would do");
}

/// The struct of a newer build. An older build cannot read half of it.
#[derive(Crdt)]
struct New {
    names: OrMap<u64, LwwMap<u8, u64>>,
    tags: OrSet<u64>,
}

#[derive(Crdt)]
struct Old {
    names: OrMap<u64, LwwMap<u8, u64>>,
}

/// The document moves its remaining entries when it frees memory. Conflicts and unreadable entries must
/// survive this, and must stay editable and removable.
#[test]
fn a_mass_removal_does_not_change_the_remaining_entries() {
    let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
    let (mut here, mut there) = (Doc::<New>::default(), Doc::<New>::default());
    let _ = here.update(&mut a, |doc| {
        (0..3_000).for_each(|n| doc.names.entry(&n).insert(0, n));
        doc.tags.extend(0..600);
    });
    let concurrent =
        there.update(&mut b, |doc| (0..10).for_each(|n| doc.names.entry(&n).insert(0, 1_000 + n)));
    here.merge(concurrent);
    let mut old = Doc::<Old>::decode(&here.encode_content().unwrap(), &Limits::default()).unwrap();
    assert_eq!(old.live_len(), 3_610);

    let removal = old.update(&mut b, |doc| doc.names.retain(|n, _| *n < 20));
    here.merge(Delta::decode(&removal.encode().unwrap(), &Limits::default()).unwrap());
    assert_eq!(
        (old.fingerprint(), old.encode_content().unwrap()),
        (here.fingerprint(), here.encode_content().unwrap())
    );
    assert_eq!((old.names.len(), here.names.len(), here.tags.len()), (20, 20, 600));
    assert_eq!((old.find_conflicts().len(), here.find_conflicts().len()), (10, 10));
    assert!(here.names.iter().all(|(n, names)| names.siblings(&0).count() == if *n < 10 { 2 } else { 1 }));

    let last = here.update(&mut a, |doc| {
        doc.names.entry(&5).insert(0, 7);
        doc.names.retain(|n, _| *n < 6);
        doc.tags.retain(|n| *n < 3);
        doc.tags.insert(9_999);
    });
    old.merge(Delta::decode(&last.encode().unwrap(), &Limits::default()).unwrap());
    assert_eq!(
        (old.fingerprint(), old.encode_content().unwrap()),
        (here.fingerprint(), here.encode_content().unwrap())
    );
    assert_eq!(here.names.get(&5).map(|names| names.siblings(&0).count()), Some(1));
    assert_eq!((old.names.len(), here.tags.sorted()), (6, vec![&0, &1, &2, &9_999]));
}
