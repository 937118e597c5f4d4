//! Random histories of two builds. The oracle is a list of writes: a removal drops those that its writer has seen.

use std::collections::BTreeSet;

use crdt_core::clock::Clock;
use crdt_core::codec::Limits;
use crdt_core::view::Reset;
use crdt_core::{Delta, Fork, Observed, Replica, ReplicaId};
use proptest::collection::vec;
use proptest::prelude::*;

use super::{New, Old, Record, RecordEditor, Root, RootEditor, WIDE};
use crate::size::cases;
use crate::support::{pass, replica};

/// The fields of a record. The `LwwMap` counts twice: for its keys, and for the values of the key 0.
pub(super) const FIELDS: u8 = 11;
const MAP_KEYS: u8 = 9;
const MAP_VALUES: u8 = 10;
/// In place of a field, the whole record.
const ALL: u8 = FIELDS;

pub(super) fn write(record: &RecordEditor<'_, u16>, field: u8, value: u16) {
    match field {
        0 => record.lww.set(value),
        1 => record.mv.set(value),
        2 => record.ranked.set((0, value)),
        3 => record.resolved.set(value),
        4 => _ = record.max.raise(value),
        5 => _ = record.min.lower(value),
        6 => record.set.insert(value),
        7 => record.rw.insert(value),
        8 => record.counts.entry(&value).add(1),
        MAP_KEYS => record.map.insert(value, 0),
        _ => record.map.insert(0, value),
    }
}

fn remove(root: &RootEditor<'_, u8>, nesting: u8, field: u8) {
    let record = match nesting {
        0 => &root.top,
        1 if field == ALL => {
            root.by_key.remove(&0);
            return;
        }
        1 => &root.by_key.entry(&0),
        _ => &root.items.entry(0),
    };
    match field {
        0 => record.lww.clear(),
        1 => record.mv.clear(),
        2 => record.ranked.clear(),
        3 => record.resolved.clear(),
        4 => record.max.reset(),
        5 => record.min.reset(),
        6 => record.set.clear(),
        7 => record.rw.clear(),
        8 => record.counts.clear(),
        MAP_KEYS => record.map.clear(),
        MAP_VALUES => _ = record.map.remove(&0),
        _ => Record::reset(record),
    }
}

fn values(record: &Record<u16>, field: u8) -> BTreeSet<&u16> {
    match field {
        0 => record.lww.siblings().collect(),
        1 => record.mv.siblings().collect(),
        2 => record.ranked.siblings().map(|(_, value)| value).collect(),
        3 => record.resolved.siblings().collect(),
        4 => record.max.get().into_iter().collect(),
        5 => record.min.get().into_iter().collect(),
        6 => record.set.iter().collect(),
        7 => record.rw.iter().collect(),
        8 => record.counts.keys().collect(),
        MAP_KEYS => record.map.keys().filter(|key| **key != 0).collect(),
        _ => record.map.siblings(&0).flatten().collect(),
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
    nesting: u8,
    field: u8,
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

    fn write(&mut self, nesting: u8, field: u8, value: u16) {
        let mut writer =
            Replica::with_clock(ReplicaId::from_u128(value.into()), FutureClock((value % WIDE).into()));
        let staged = self.start.stage(&mut writer, |root| {
            let records = [root.top, root.by_key.entry(&0), root.items.entry(0)];
            write(&records[usize::from(nesting)], field, value);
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

    fn remove(&mut self, nesting: u8, field: u8, mode: u8) {
        if [MAP_KEYS, MAP_VALUES].contains(&field) && mode == 0 {
            // The tombstone from a stale view hides later values by its timestamp, which the oracle does not model.
            self.deliver(true);
        }
        let edit = |root: RootEditor<'_, u8>| remove(&root, nesting, field);
        let delta: Delta<Root<u8>> = match mode {
            0 => self.old.update_observed(&mut self.remover, &self.observed, edit),
            1 => self.old.update(&mut self.remover, edit),
            _ => {
                let mut fork = Fork::of(&self.old);
                fork.update(edit);
                fork.into_delta()
            }
        };
        self.new.merge(pass(&delta));
        self.old.merge(delta);
        self.oracle.retain(|write| {
            let is_seen = if mode == 0 { write.is_observed } else { write.is_delivered };
            let is_named =
                [write.field, ALL].contains(&field) || (field, write.field) == (MAP_KEYS, MAP_VALUES);
            !(is_seen && is_named && write.nesting == nesting)
        });
    }

    fn check(&self) {
        for (nesting, record) in
            (0..).zip([Some(&self.new.top), self.new.by_key.get(&0), self.new.items.get(0)])
        {
            for field in 0..FIELDS {
                let writes =
                    self.oracle.iter().filter(|write| (write.nesting, write.field) == (nesting, field));
                let written = writes.map(|write| &write.value);
                let expected: BTreeSet<_> = match field {
                    4 => written.max().into_iter().collect(),
                    5 => written.min().into_iter().collect(),
                    _ => written.collect(),
                };
                let shown = record.map(|record| values(record, field)).unwrap_or_default();
                assert_eq!(shown, expected, "field {field} in nesting {nesting}");
            }
        }
    }
}

#[test]
fn each_removal_takes_the_seen_values_and_no_others() {
    for (nesting, mode) in (0..9).map(|case| (case / 3, case % 3)) {
        for removed in 0..=ALL {
            let mut world = World::new();
            for field in 0..FIELDS {
                world.write(nesting, field, WIDE + u16::from(field));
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
        fields in [0..FIELDS, 0..ALL + 1],
        steps in vec((0..9u8, 0..3u8, 0..2usize), 1..40),
    ) {
        let mut world = World::new();
        for (number, (kind, nesting, field)) in (1..).zip(steps) {
            let field = fields[field];
            match kind {
                0..=2 => world.remove(nesting, field, kind),
                3 | 4 => world.deliver(kind == 3),
                5 => world.write(nesting, field % FIELDS, number),
                _ => world.write(nesting, field % FIELDS, WIDE + number),
            }
            world.check();
        }
    }
}
