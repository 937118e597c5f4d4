//! Random histories of two builds. The oracle is a list of writes: a removal drops those that its writer has seen.

use std::collections::BTreeSet;

use crdt_core::clock::Clock;
use crdt_core::codec::Limits;
use crdt_core::view::Reset;
use crdt_core::{Delta, Fork, Observed, Replica, ReplicaId};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::{New, Old, Record, RecordEditor, Root, RootEditor, WIDE};
use crate::size::cases;
use crate::support::{pass, replica};

/// A field of a record. The `LwwMap` counts twice: for its keys, and for the values of the key 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field {
    Lww,
    Mv,
    Ranked,
    Resolved,
    Max,
    Min,
    Set,
    Rw,
    Counts,
    MapKeys,
    MapValues,
}

pub(super) const FIELDS: [Field; 11] = [
    Field::Lww,
    Field::Mv,
    Field::Ranked,
    Field::Resolved,
    Field::Max,
    Field::Min,
    Field::Set,
    Field::Rw,
    Field::Counts,
    Field::MapKeys,
    Field::MapValues,
];

/// The part of a record that a removal takes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Target {
    Field(Field),
    Record,
}

/// The path of a record in the document.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Nesting {
    Top,
    MapValue,
    ListItem,
}

const NESTINGS: [Nesting; 3] = [Nesting::Top, Nesting::MapValue, Nesting::ListItem];

/// The call that makes a removal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    UpdateObserved,
    Update,
    Fork,
}

const MODES: [Mode; 3] = [Mode::UpdateObserved, Mode::Update, Mode::Fork];

#[derive(Clone, Copy, Debug)]
enum Step {
    Remove(Mode),
    Deliver { by_file: bool },
    Write { is_decodable: bool },
}

fn targets() -> Vec<Target> {
    FIELDS.into_iter().map(Target::Field).chain([Target::Record]).collect()
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => select(&MODES).prop_map(Step::Remove),
        2 => any::<bool>().prop_map(|by_file| Step::Deliver { by_file }),
        1 => Just(Step::Write { is_decodable: true }),
        3 => Just(Step::Write { is_decodable: false }),
    ]
}

pub(super) fn write(record: &RecordEditor<'_, u16>, field: Field, value: u16) {
    match field {
        Field::Lww => record.lww.set(value),
        Field::Mv => record.mv.set(value),
        Field::Ranked => record.ranked.set((0, value)),
        Field::Resolved => record.resolved.set(value),
        Field::Max => _ = record.max.raise(value),
        Field::Min => _ = record.min.lower(value),
        Field::Set => record.set.insert(value),
        Field::Rw => record.rw.insert(value),
        Field::Counts => record.counts.entry(&value).add(1),
        Field::MapKeys => record.map.insert(value, 0),
        Field::MapValues => record.map.insert(0, value),
    }
}

fn remove(root: &RootEditor<'_, u8>, nesting: Nesting, target: Target) {
    let record = match nesting {
        Nesting::Top => &root.top,
        Nesting::MapValue if target == Target::Record => {
            root.by_key.remove(&0);
            return;
        }
        Nesting::MapValue => &root.by_key.entry(&0),
        Nesting::ListItem => &root.items.entry(0),
    };
    let Target::Field(field) = target else { return Record::reset(record) };
    match field {
        Field::Lww => record.lww.clear(),
        Field::Mv => record.mv.clear(),
        Field::Ranked => record.ranked.clear(),
        Field::Resolved => record.resolved.clear(),
        Field::Max => record.max.reset(),
        Field::Min => record.min.reset(),
        Field::Set => record.set.clear(),
        Field::Rw => record.rw.clear(),
        Field::Counts => record.counts.clear(),
        Field::MapKeys => record.map.clear(),
        Field::MapValues => _ = record.map.remove(&0),
    }
}

fn values(record: &Record<u16>, field: Field) -> BTreeSet<&u16> {
    match field {
        Field::Lww => record.lww.siblings().collect(),
        Field::Mv => record.mv.siblings().collect(),
        Field::Ranked => record.ranked.siblings().map(|(_, value)| value).collect(),
        Field::Resolved => record.resolved.siblings().collect(),
        Field::Max => record.max.get().into_iter().collect(),
        Field::Min => record.min.get().into_iter().collect(),
        Field::Set => record.set.iter().collect(),
        Field::Rw => record.rw.iter().collect(),
        Field::Counts => record.counts.keys().collect(),
        Field::MapKeys => record.map.keys().filter(|key| **key != 0).collect(),
        Field::MapValues => record.map.siblings(&0).flatten().collect(),
    }
}

/// A clock that is an hour further ahead for each write, so that no earlier tombstone hides the write.
struct FutureClock(u64);

impl Clock for FutureClock {
    fn now_millis(&mut self) -> u64 {
        (1 << 42) + self.0 * 3_600_000
    }
}

struct Write {
    nesting: Nesting,
    field: Field,
    value: u16,
    is_delivered: bool,
    is_observed: bool,
}

struct World {
    /// Each write starts from this state, so all writes are concurrent.
    start: New,
    new: New,
    old: Old,
    remover: Replica,
    observed: Observed,
    oracle: Vec<Write>,
}

impl World {
    fn new() -> Self {
        let mut start = New::new();
        let item = start.update(&mut replica(1_000), |root| _ = root.items.push());
        let old = Old::from(pass(&item));
        Self {
            start,
            new: item.into(),
            observed: old.observe(),
            old,
            remover: replica(1_001),
            oracle: Vec::new(),
        }
    }

    fn write(&mut self, nesting: Nesting, field: Field, value: u16) {
        let mut writer =
            Replica::with_clock(ReplicaId::from_u128(value.into()), FutureClock((value % WIDE).into()));
        let staged = self.start.stage(&mut writer, |root| {
            let records = [root.top, root.by_key.entry(&0), root.items.entry(0)];
            write(&records[nesting as usize], field, value);
            Ok::<_, ()>(())
        });
        self.new.merge(staged.unwrap().1);
        self.oracle.push(Write { nesting, field, value, is_delivered: false, is_observed: false });
    }

    fn deliver(&mut self, by_file: bool) {
        if by_file {
            self.old = Old::decode(&self.new.encode().unwrap(), &Limits::default()).unwrap();
            self.observed = self.old.observe();
        } else {
            self.old.merge(pass(&self.new.to_delta()));
        }
        for write in &mut self.oracle {
            write.is_delivered = true;
            write.is_observed |= by_file;
        }
    }

    fn remove(&mut self, nesting: Nesting, target: Target, mode: Mode) {
        if matches!(target, Target::Field(Field::MapKeys | Field::MapValues)) && mode == Mode::UpdateObserved
        {
            // The tombstone from a stale view hides later values by its timestamp, which the oracle does not model.
            self.deliver(true);
        }
        let edit = |root: RootEditor<'_, u8>| remove(&root, nesting, target);
        let delta: Delta<Root<u8>> = match mode {
            Mode::UpdateObserved => self.old.update_observed(&mut self.remover, &self.observed, edit),
            Mode::Update => self.old.update(&mut self.remover, edit),
            Mode::Fork => {
                let mut fork = Fork::of(&self.old);
                fork.update(edit);
                fork.into_delta()
            }
        };
        self.new.merge(pass(&delta));
        self.old.merge(delta);
        self.oracle.retain(|write| {
            let is_seen = if mode == Mode::UpdateObserved { write.is_observed } else { write.is_delivered };
            let is_named = match target {
                Target::Field(field) => {
                    field == write.field || (field, write.field) == (Field::MapKeys, Field::MapValues)
                }
                Target::Record => true,
            };
            !(is_seen && is_named && write.nesting == nesting)
        });
    }

    fn check(&self) {
        for (nesting, record) in
            NESTINGS.into_iter().zip([Some(&self.new.top), self.new.by_key.get(&0), self.new.items.get(0)])
        {
            for field in FIELDS {
                let writes =
                    self.oracle.iter().filter(|write| (write.nesting, write.field) == (nesting, field));
                let written = writes.map(|write| &write.value);
                let expected: BTreeSet<_> = match field {
                    Field::Max => written.max().into_iter().collect(),
                    Field::Min => written.min().into_iter().collect(),
                    _ => written.collect(),
                };
                let shown = record.map(|record| values(record, field)).unwrap_or_default();
                assert_eq!(shown, expected, "{field:?} in {nesting:?}");
            }
        }
    }
}

#[test]
fn each_removal_takes_the_seen_values_and_no_others() {
    for (nesting, mode) in NESTINGS.into_iter().flat_map(|nesting| MODES.map(|mode| (nesting, mode))) {
        for removed in targets() {
            let mut world = World::new();
            for field in FIELDS {
                world.write(nesting, field, WIDE + field as u16);
            }
            world.deliver(true);
            world.remove(nesting, removed, mode);
            world.check();
        }
    }
}

proptest! {
    #![proptest_config(cases(800))]

    #[test]
    fn a_removal_removes_whether_or_not_the_build_can_decode(
        first in select(&FIELDS),
        second in select(targets()),
        steps in vec((step(), select(&NESTINGS), any::<bool>()), 1..40),
    ) {
        let mut world = World::new();
        for (number, (step, nesting, is_second)) in (1..).zip(steps) {
            let target = if is_second { second } else { Target::Field(first) };
            let field = if let Target::Field(field) = target { field } else { Field::Lww };
            match step {
                Step::Remove(mode) => world.remove(nesting, target, mode),
                Step::Deliver { by_file } => world.deliver(by_file),
                Step::Write { is_decodable: true } => world.write(nesting, field, number),
                Step::Write { is_decodable: false } => world.write(nesting, field, WIDE + number),
            }
            world.check();
        }
    }
}
