//! Each removal of each type, against a write that has not arrived at the remover.

use std::time::Duration;

use crdt_core::clock::Clock;
use crdt_core::codec::Wire;
use crdt_core::value::Resolve;
use crdt_core::{
    Crdt, Doc, DwFlag, EwFlag, ExpiringMap, GCounter, Json, List, LwwMap, LwwRegister, Max, Min, MvRegister,
    OrMap, OrSet, PnCounter, RankedRegister, Replica, ReplicaId, ResolvedRegister, RwSet, Text, UndoLog,
};

use super::{Edit, assert_convergence};

const TTL: Duration = Duration::from_secs(3_600);

type Roles = LwwMap<u8, u8>;

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// Returns a new writer whose clock stands at `now`.
fn at(now: u64) -> Replica {
    Replica::with_clock(ReplicaId::from_u128(now.into()), FixedClock(now))
}

/// The documented winner between a write and a concurrent removal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Winner {
    Write,
    Removal,
    Later,
}

/// Runs a write and a removal on two empty documents, in both orders of time.
fn winner<T: Wire + Clone>(write: Edit<'_, T>, remove: Edit<'_, T>) -> Winner {
    let is_removed = [(1_000, 2_000), (2_000, 1_000)].map(|(written_at, removed_at)| {
        let mut docs = [Doc::<T>::new(), Doc::<T>::new()];
        let written = docs[0].update(&mut at(written_at), write);
        let removed = docs[1].update(&mut at(removed_at), remove);
        assert!(!T::is_empty(&docs[0]) && T::is_empty(&docs[1]));
        assert_convergence(&Doc::new(), &docs, [written, removed], &T::is_empty)
    });
    match is_removed {
        [false, false] => Winner::Write,
        [true, true] => Winner::Removal,
        [true, false] => Winner::Later,
        [false, true] => unreachable!("only the earlier removal wins"),
    }
}

/// Checks rows of a type, a write, and its removals with their winners.
macro_rules! check {
    ($($type:ty: |$it:ident| $write:expr => [$($remove:expr => $winner:ident),+];)+) => {$($(
        let found = winner::<$type>(&|$it| _ = $write, &|$it| _ = $remove);
        assert_eq!(found, Winner::$winner, "{} of {}", stringify!($remove), stringify!($type));
    )+)+};
}

#[derive(Clone)]
struct First;

impl Resolve<u8> for First {
    fn resolve(siblings: &[&u8]) -> u8 {
        *siblings[0]
    }
}

#[derive(Clone, Crdt)]
struct User {
    #[crdt(required)]
    name: LwwRegister<u8>,
    roles: Roles,
}

#[test]
fn the_removals_of_registers_flags_and_counters_follow_their_rules() {
    check! {
        LwwRegister<u8>: |it| it.set(1) => [it.clear() => Write];
        MvRegister<u8>: |it| it.set(1) => [it.clear() => Write];
        RankedRegister<(u8, u8)>: |it| it.set((1, 1)) => [it.clear() => Write];
        ResolvedRegister<u8, First>: |it| it.set(1) => [it.clear() => Write];
        Max<u8>: |it| it.raise(1) => [it.reset() => Write];
        Min<u8>: |it| it.lower(1) => [it.reset() => Write];
        EwFlag: |it| it.enable() => [it.disable() => Write, it.set(false) => Write];
        DwFlag: |it| it.enable() => [it.disable() => Removal, it.set(false) => Removal];
        GCounter: |it| it.add(1) => [it.reset() => Write];
        PnCounter: |it| it.sub(1) => [it.reset() => Write];
    }
}

#[test]
fn the_removals_of_collections_follow_their_rules() {
    check! {
        OrSet<u8>: |it| it.insert(1) => [it.remove(&1) => Write, it.retain(|_| false) => Write, it.clear() => Write];
        RwSet<u8>: |it| it.insert(1) => [it.remove(&1) => Removal, it.retain(|_| false) => Write, it.clear() => Write];
        Roles: |it| it.insert(1, 1) => [it.remove(&1) => Later, it.retain(|_, _| false) => Write, it.clear() => Write];
        OrMap<u8, User>: |it| it.entry(&1).name.set(1) =>
            [it.remove(&1) => Write, it.retain(|_, _| false) => Write, it.clear() => Write];
        ExpiringMap<u8, GCounter>: |it| it.insert(1, TTL).add(1) =>
            [it.remove(&1) => Removal, it.retain(|_, _| false) => Write, it.clear() => Write];
        List<GCounter>: |it| it.push() => [it.truncate(0) => Write, it.retain(|_| false) => Write, it.clear() => Write];
        Text: |it| it.push_str("a") => [it.remove(..) => Write, it.clear() => Write];
        Json: |it| it.at("/a").unwrap().set(1).unwrap() =>
            [it.remove("a") => Write, it.remove_at("/a") => Write, it.clear() => Write];
    }
}

#[test]
fn a_nested_removal_follows_its_rule_although_the_outer_key_has_not_arrived() {
    check! {
        OrMap<u8, Roles>: |it| it.entry(&0).insert(1, 1) => [it.entry(&0).remove(&1) => Later, it.remove(&0) => Write];
        OrMap<u8, RwSet<u8>>: |it| it.entry(&0).insert(1) => [it.entry(&0).remove(&1) => Removal];
        OrMap<u8, DwFlag>: |it| it.entry(&0).enable() => [it.entry(&0).disable() => Removal];
        OrMap<u8, ExpiringMap<u8, GCounter>>: |it| it.entry(&0).insert(1, TTL).add(1) =>
            [it.entry(&0).remove(&1) => Removal];
        ExpiringMap<u8, Roles>: |it| it.insert(0, TTL).insert(1, 1) => [
            it.edit(&0).remove(&1) => Later,
            // The second `entry` must not replace the value that has only the first tombstone.
            [1, 2].map(|role| it.entry(0, TTL).remove(&role)) => Later
        ];
    }
}

#[test]
fn a_repeated_removal_wins_against_an_insertion_between_the_two_and_takes_no_more_memory() {
    let (mut here, mut there) = (Doc::<Roles>::new(), Doc::<Roles>::new());
    let grant = there.update(&mut at(1_500), |roles| roles.insert(1, 7));
    for now in [1_000, 1_001, 2_000] {
        there.merge(here.update(&mut at(now), |roles| assert!(!roles.remove(&1) && !roles.remove(&1))));
        assert_eq!((here.live_len(), there.get(&1)), (1, (now < 1_500).then_some(&7)));
    }
    here.merge(grant);
    assert!(here.is_empty());
    here.merge(here.collect_tombstones(&here.context()));
    assert_eq!(here.live_len(), 0);
}

#[test]
fn the_undo_of_a_removal_shows_the_insertion_that_arrived_after_it() {
    let (mut roles, mut log, mut me) = (Doc::<Roles>::new(), UndoLog::new(), at(2_000));
    let _ = log.update(&mut roles, &mut me, |roles| roles.remove(&1));
    roles.merge(Doc::<Roles>::new().update(&mut at(1_000), |roles| roles.insert(1, 7)));
    assert_eq!(roles.get(&1), None);
    log.undo(&mut roles, &mut me);
    assert_eq!(roles.get(&1), Some(&7));
    log.redo(&mut roles, &mut me);
    assert_eq!(roles.get(&1), None);
}
