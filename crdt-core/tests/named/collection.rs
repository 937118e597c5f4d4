//! Tests when tombstones can be garbage-collected.

use std::collections::BTreeSet;

use crdt_core::clock::{CausalContext, Clock, Stamp};
use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, LwwMap, OrMap, PnCounter, Replica, ReplicaId, RwSet};

use super::sites::{Rng, Site, assert_same, shuffle};

/// The effect of a write on its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Put(i128),
    Remove,
}

/// A write in the model: all writes that its writer had received, and the run that it continues. Increments
/// of one replica form a run.
struct ModelWrite {
    slot: u8,
    op: Op,
    /// The timestamp of its entry, if it has one. Of concurrent writes, the one with the highest timestamp wins.
    stamp: Option<Stamp>,
    writer: usize,
    received: BTreeSet<usize>,
    run: usize,
}

/// A type with tombstones, and its expected value.
trait Tombstoned: Wire + Clone {
    fn write(editor: &Self::Editor<'_>, slot: u8, op: Op);

    fn visible(&self, slot: u8) -> i128;

    /// Returns the visible value of the writes in one slot. Each write comes with its index.
    fn expected(writes: &[(usize, &ModelWrite)]) -> i128;
}

/// Returns the writes that no other write has seen.
fn newest<'a>(writes: &'a [(usize, &'a ModelWrite)]) -> impl Iterator<Item = &'a ModelWrite> {
    let is_seen = |number| writes.iter().any(|(_, other)| other.received.contains(number));
    writes.iter().filter(move |(number, _)| !is_seen(number)).map(|(_, write)| *write)
}

fn value(op: Op) -> i128 {
    if let Op::Put(value) = op { value } else { 0 }
}

impl Tombstoned for LwwMap<u8, i128> {
    fn write(editor: &Self::Editor<'_>, slot: u8, op: Op) {
        match op {
            Op::Put(value) => editor.insert(slot, value),
            Op::Remove => drop(editor.remove(&slot)),
        }
    }

    fn visible(&self, slot: u8) -> i128 {
        self.get(&slot).copied().unwrap_or_default()
    }

    fn expected(writes: &[(usize, &ModelWrite)]) -> i128 {
        let winner = newest(writes).max_by_key(|write| (write.stamp, write.writer));
        winner.map_or(0, |write| value(write.op))
    }
}

impl Tombstoned for RwSet<u8> {
    fn write(editor: &Self::Editor<'_>, slot: u8, op: Op) {
        match op {
            Op::Put(_) => editor.insert(slot),
            Op::Remove => drop(editor.remove(&slot)),
        }
    }

    fn visible(&self, slot: u8) -> i128 {
        self.contains(&slot).into()
    }

    fn expected(writes: &[(usize, &ModelWrite)]) -> i128 {
        let mut newest = newest(writes).peekable();
        i128::from(newest.peek().is_some() && newest.all(|write| write.op != Op::Remove))
    }
}

impl Tombstoned for OrMap<u8, PnCounter> {
    fn write(editor: &Self::Editor<'_>, slot: u8, op: Op) {
        match op {
            Op::Put(value) => editor.entry(&slot).add(value as u64),
            Op::Remove => drop(editor.remove(&slot)),
        }
    }

    fn visible(&self, slot: u8) -> i128 {
        self.get(&slot).map_or(0, PnCounter::value)
    }

    fn expected(writes: &[(usize, &ModelWrite)]) -> i128 {
        let left = writes.iter().filter(|(number, _)| !is_removed(writes, *number));
        left.map(|(_, write)| value(write.op)).sum()
    }
}

/// Whether a removal removed an increment. It must have seen the increment or a later one of the same run.
fn is_removed(writes: &[(usize, &ModelWrite)], number: usize) -> bool {
    let run = writes.iter().find(|(other, _)| *other == number).map(|(_, write)| write.run);
    let of_run = writes.iter().filter(|(later, write)| *later >= number && Some(write.run) == run);
    let of_run: BTreeSet<_> = of_run.map(|(later, _)| *later).collect();
    let mut removals = writes.iter().filter(|(_, write)| write.op == Op::Remove);
    removals.any(|(_, removal)| !removal.received.is_disjoint(&of_run))
}

/// A clock with its own speed.
struct SkewedClock(u64);

impl Clock for SkewedClock {
    fn now_millis(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// The rule by which sites merge and collect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Sites only merge whole states.
    States,
    /// Sites also merge single deltas, in any order.
    Deltas,
    /// Like `Deltas`, but each site collects everything that it has seen itself. This is wrong.
    Premature,
}

/// Sites that write, merge and collect.
struct World<T: Tombstoned> {
    mode: Mode,
    sites: Vec<Site<T>>,
    /// The writes that each site has received.
    received: Vec<BTreeSet<usize>>,
    /// For each site, its knowledge of the dots that the others have seen.
    acknowledged: Vec<Vec<CausalContext>>,
    writes: Vec<ModelWrite>,
    /// All sent deltas: writes and collections.
    sent: Vec<(Delta<T>, Option<usize>)>,
}

/// The results of many worlds.
#[derive(Default, Debug)]
struct Outcome {
    collected: u64,
    /// The number of slots with a wrong value during the run.
    transiently_wrong: usize,
    /// The number of slots with a wrong value after everything has arrived.
    wrong: usize,
}

const SLOTS: u8 = 2;

impl<T: Tombstoned> World<T> {
    fn new(mode: Mode, rng: &mut Rng) -> Self {
        let sites = [1, 2, 3].map(|id| {
            let clock = SkewedClock(1_000 + 20 * rng.below(5) as u64);
            let me = Replica::with_clock(ReplicaId::from_u128(id), clock);
            Site { doc: Doc::default(), me, deltas: Vec::new() }
        });
        let acknowledged = vec![vec![CausalContext::default(); sites.len()]; sites.len()];
        let received = vec![BTreeSet::new(); sites.len()];
        Self { mode, sites: sites.into(), received, acknowledged, writes: Vec::new(), sent: Vec::new() }
    }

    fn write(&mut self, at: usize, slot: u8, op: Op) {
        let delta = self.sites[at].edit(|editor| T::write(&editor, slot, op));
        if delta.is_empty() {
            return;
        }
        let number = self.writes.len();
        let stamp = delta.entries().iter().find_map(|(_, entry)| T::stamp(entry));
        let received = self.received[at].clone();
        let run = self.run_of(at, slot).unwrap_or(number);
        self.writes.push(ModelWrite { slot, op, stamp, writer: at, received, run });
        self.received[at].insert(number);
        self.sent.push((delta, Some(number)));
    }

    /// Returns the run that the next increment continues: the writer's last one in this slot. A writer that
    /// has seen the removal writes no such entry.
    fn run_of(&self, at: usize, slot: u8) -> Option<usize> {
        let in_slot = self.writes.iter().enumerate().filter(|(_, write)| write.slot == slot);
        let mut local = in_slot.clone().filter(|(_, write)| write.writer == at && write.op != Op::Remove);
        let run = local.next_back()?.1.run;
        let received = in_slot.filter(|(number, _)| self.received[at].contains(number));
        let mut removals = received.filter(|(_, write)| write.op == Op::Remove);
        let is_removed =
            removals.any(|(_, write)| write.received.iter().any(|&taken| self.writes[taken].run == run));
        (!is_removed).then_some(run)
    }

    fn merge_delta(&mut self, at: usize, sent: usize) {
        let (delta, write) = &self.sent[sent];
        self.sites[at].merge(delta);
        self.received[at].extend(write);
    }

    /// Merges the state of another site, and records the dots that it has seen.
    fn merge_state(&mut self, at: usize, other: usize) {
        let doc = self.sites[other].doc.clone();
        self.sites[at].doc.merge_from(&doc);
        let received = self.received[other].clone();
        self.received[at].extend(received);
        self.acknowledged[at][other].union_with(&doc.context());
    }

    /// Collects all tombstones that every site is known to have seen. Returns their number.
    fn collect(&mut self, at: usize) -> u64 {
        let mut stable = self.sites[at].doc.context();
        if self.mode != Mode::Premature {
            let others = (0..self.sites.len()).filter(|other| *other != at);
            others.for_each(|other| stable = stable.intersection(&self.acknowledged[at][other]));
        }
        let delta = self.sites[at].doc.collect_tombstones(&stable);
        self.sites[at].merge(&delta);
        let collected = delta.dead().len();
        self.sent.push((delta, None));
        collected
    }

    fn step(&mut self, rng: &mut Rng) -> Outcome {
        let mut outcome = Outcome::default();
        let at = rng.below(3);
        let other = (at + 1 + rng.below(2)) % 3;
        let slot = rng.below(SLOTS.into()) as u8;
        match rng.below(12) {
            0 | 1 => self.write(at, slot, Op::Put(1 + rng.below(9) as i128)),
            2 => self.write(at, slot, Op::Remove),
            3 | 4 if self.mode != Mode::States && !self.sent.is_empty() => {
                self.merge_delta(at, rng.below(self.sent.len()))
            }
            3..=9 => self.merge_state(at, other),
            _ => outcome.collected = self.collect(at),
        }
        outcome.transiently_wrong = self.count_wrong_slots(at);
        outcome
    }

    /// Returns the number of slots in which a site shows a wrong value for the writes that it has received.
    fn count_wrong_slots(&self, at: usize) -> usize {
        let is_wrong = |slot: &u8| {
            let received = self.received[at].iter().map(|&number| (number, &self.writes[number]));
            let writes: Vec<_> = received.filter(|(_, write)| write.slot == *slot).collect();
            T::visible(&self.sites[at].doc, *slot) != T::expected(&writes)
        };
        (0..SLOTS).filter(is_wrong).count()
    }

    /// Delivers everything to all sites, in a different order for each.
    fn deliver_all(&mut self, rng: &mut Rng) {
        for at in 0..self.sites.len() {
            let mut order: Vec<_> = (0..self.sent.len()).collect();
            shuffle(&mut order, rng.below(1_000) as u64);
            order.into_iter().for_each(|sent| self.merge_delta(at, sent));
        }
        for site in &self.sites[1..] {
            assert_same(&site.doc, &self.sites[0].doc, "after all has arrived");
        }
    }

    /// Removes everything, and collects the tombstones when they are causally stable. No entry may be left.
    fn remove_and_collect(&mut self, rng: &mut Rng) {
        (0..SLOTS).for_each(|slot| self.write(0, slot, Op::Remove));
        self.deliver_all(rng);
        (1..3).for_each(|other| self.merge_state(0, other));
        let _ = self.collect(0);
        assert_eq!(self.sites[0].doc.live_len(), 0, "{:?}", self.sites[0].doc.to_delta());
    }
}

fn outcome<T: Tombstoned>(mode: Mode) -> Outcome {
    let mut sum = Outcome::default();
    for seed in 0..60 {
        let mut rng = Rng::new(seed);
        let mut world = World::<T>::new(mode, &mut rng);
        for _ in 0..100 {
            let Outcome { collected, transiently_wrong: astray, .. } = world.step(&mut rng);
            sum.collected += collected;
            sum.transiently_wrong += astray;
        }
        world.deliver_all(&mut rng);
        sum.wrong += world.count_wrong_slots(0);
        world.remove_and_collect(&mut rng);
    }
    sum
}

/// A tombstone and the entries that it beat can be deleted under two conditions. All sites have seen them,
/// and the collecting site has all writes that the others had made by then. A site that considers only its
/// own knowledge brings removed data back.
fn collected_tombstones_do_not_bring_data_back<T: Tombstoned>() {
    let states = outcome::<T>(Mode::States);
    assert!(states.collected > 50 && (states.transiently_wrong, states.wrong) == (0, 0), "{states:?}");
    let deltas = outcome::<T>(Mode::Deltas);
    assert!(deltas.collected > 50 && deltas.wrong == 0, "{deltas:?}");
    let premature = outcome::<T>(Mode::Premature);
    assert!(premature.wrong > 0, "the wrong reading goes wrong: {premature:?}");
}

#[test]
fn map_tombstones_are_collected_when_causally_stable() {
    collected_tombstones_do_not_bring_data_back::<LwwMap<u8, i128>>();
}

#[test]
fn set_tombstones_are_collected_when_causally_stable() {
    collected_tombstones_do_not_bring_data_back::<RwSet<u8>>();
}

/// The records of removed increments must be deleted too. Otherwise, each key that ever had a counter would
/// stay.
#[test]
fn records_of_removed_increments_are_collected_when_all_have_seen_them() {
    collected_tombstones_do_not_bring_data_back::<OrMap<u8, PnCounter>>();
}

/// All sites have acknowledged the tombstone. One of them had made an older write before, which is still on
/// its way. The collecting site must have this write. Otherwise, the removed key returns when the write
/// arrives.
#[test]
fn a_tombstone_waits_for_older_writes_of_sites_that_acknowledged_it() {
    let mut late = Site::<LwwMap<u8, i128>>::new(1);
    late.me = Replica::with_clock(ReplicaId::from_u128(1), SkewedClock(3));
    let mut here = Site::<LwwMap<u8, i128>>::new(2);
    here.me = Replica::with_clock(ReplicaId::from_u128(2), SkewedClock(10));
    let written = late.edit(|map| map.insert(7, 1));
    let _ = here.edit(|map| map.insert(7, 2));
    let _ = here.edit(|map| map.remove(&7));
    late.merge_state(&here);
    assert_eq!((late.doc.get(&7), late.doc.live_len()), (None, 2), "it lost");

    let acknowledged = late.doc.context();
    let early = here.doc.collect_tombstones(&acknowledged);
    let mut wrong = here.doc.clone();
    wrong.merge(early);
    wrong.merge(written.clone());
    assert_eq!(wrong.get(&7), Some(&1), "without the write that lost");

    here.merge(&written);
    let collected = here.doc.collect_tombstones(&acknowledged);
    here.merge(&collected);
    late.merge(&collected);
    assert_eq!((here.doc.live_len(), late.doc.live_len()), (0, 0));
    assert_eq!(late.doc.get(&7), None);
}

/// During a transfer, a site can have an older entry of a run and the record that removes the run. Both must
/// be deleted together.
#[test]
fn the_record_of_a_removal_is_collected_together_with_the_removed_run() {
    type Stock = OrMap<u8, PnCounter>;
    let [mut owner, mut remover, mut here] = [1, 2, 3].map(Site::<Stock>::new);
    let first = owner.edit(|stock| stock.entry(&7).add(1));
    let second = owner.edit(|stock| stock.entry(&7).add(1));
    remover.merge_state(&owner);
    let removal = remover.edit(|stock| assert!(stock.remove(&7)));
    here.merge(&first);
    here.merge(&removal);
    assert_eq!((here.doc.get(&7).is_some(), here.doc.live_len()), (false, 2));
    let collected = here.doc.collect_tombstones(&here.doc.context());
    here.merge(&collected);
    assert_eq!((here.doc.get(&7).is_some(), here.doc.live_len()), (false, 0));
    here.merge(&second);
    assert!(here.doc.is_empty() && here.doc.live_len() == 0);
}
