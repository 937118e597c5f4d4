//! Checks for each type if edits read the clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdt_core::clock::Clock;
use crdt_core::value::Ranked;
use crdt_core::{
    BoundedCounter, Crdt, Doc, DwFlag, EwFlag, GCounter, GSet, LwwMap, LwwRegister, Max, Min, MvRegister,
    OrMap, OrSet, PnCounter, RankedRegister, Replica, ReplicaId, RwSet,
};

struct CountingClock(Arc<AtomicU64>);

impl Clock for CountingClock {
    fn now_millis(&mut self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

/// Returns the number of clock reads of an edit, and whether its entries have timestamps.
fn clock_usage<T: Crdt>(edit: impl FnOnce(T::Editor<'_>)) -> (u64, bool) {
    let readings = Arc::new(AtomicU64::new(0));
    let mut me = Replica::with_clock(ReplicaId::from_u128(1), CountingClock(Arc::clone(&readings)));
    let delta = Doc::<T>::default().update(&mut me, edit);
    assert!(!delta.is_empty());
    (readings.load(Ordering::Relaxed), delta.stamps().next().is_some())
}

#[derive(Clone)]
struct Size(u8);

impl Ranked for Size {
    type Rank = u8;

    fn rank(&self) -> u8 {
        self.0
    }
}

#[derive(Crdt)]
struct Poll {
    votes: OrMap<u8, PnCounter>,
    open: EwFlag,
}

#[derive(Crdt)]
struct Titled {
    title: LwwRegister<u8>,
    poll: Poll,
}

#[test]
fn types_without_stamps_read_no_clock() {
    let without = [
        clock_usage::<OrSet<u8>>(|set| set.insert(1)),
        clock_usage::<GSet<u8>>(|set| _ = set.insert(1)),
        clock_usage::<RwSet<u8>>(|set| set.insert(1)),
        clock_usage::<GCounter>(|count| count.add(1)),
        clock_usage::<PnCounter>(|count| count.sub(1)),
        clock_usage::<BoundedCounter>(|count| count.add(1)),
        clock_usage::<EwFlag>(|flag| flag.enable()),
        clock_usage::<DwFlag>(|flag| flag.enable()),
        clock_usage::<MvRegister<u8>>(|register| register.set(1)),
        clock_usage::<Max<u8>>(|most| _ = most.raise(1)),
        clock_usage::<Min<u8>>(|least| _ = least.lower(1)),
        clock_usage::<OrMap<u8, OrMap<u8, OrSet<u8>>>>(|map| map.entry(&1).entry(&2).insert(3)),
        clock_usage::<Poll>(|poll| poll.votes.entry(&1).add(1)),
    ];
    assert_eq!(without, [(0, false); 13]);
}

#[test]
fn types_with_stamps_read_the_clock_once_per_edit() {
    let with = [
        clock_usage::<LwwRegister<u8>>(|register| {
            register.set(1);
            register.set(2);
        }),
        clock_usage::<RankedRegister<Size>>(|register| register.set(Size(1))),
        clock_usage::<LwwMap<u8, u8>>(|map| {
            map.insert(1, 1);
            map.remove(&2);
        }),
        clock_usage::<OrMap<u8, LwwRegister<u8>>>(|map| map.entry(&1).set(1)),
        clock_usage::<Titled>(|titled| titled.title.set(1)),
    ];
    assert_eq!(with, [(1, true); 5]);
    let other_field = clock_usage::<Titled>(|titled| titled.poll.open.enable());
    assert_eq!(other_field, (1, false), "whether it will be asked is known of the type, not of the edit");
}
