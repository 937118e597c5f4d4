//! The representation of a counter with many live entries: an unordered list with sorted indexes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::order::{Gap, SortedIndex, reserve_one};
use super::records::{Kind, Lists, Record, last_of_run};
use super::runs::Tally;
use super::sums::Sums;
use crate::dot::{Dot, ReplicaId};
use crate::sort;
use crate::view::LocalDot;

/// Finds, adds and removes a record by binary search, and maintains the counter's sums incrementally. It can list all
/// records, or those of one replica, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct OverflowTree {
    /// Each record once, in any order. Its index is its *slot*.
    records: Vec<PackedRecord>,
    /// The heap memory of large records. It spares `heap_bytes` a scan of the list.
    boxed_bytes: usize,
    by_dot: SortedIndex,
    /// The slots of each [`Kind`], in the order of [`Record`].
    by_run: [SortedIndex; 2],
    /// The cached sums. Each incarnation of a writer leaves a run, so summing them on every read would be too slow.
    sums: Sums,
    /// The slot that [`replace_sole_run`](Self::replace_sole_run) has last changed, until a record is added or removed. A
    /// writer's further steps then need no search.
    last_replaced: Option<u32>,
}

/// A record and its kind in 56 bytes. Only a record with huge numbers needs more.
#[derive(Clone, Debug)]
enum PackedRecord {
    Small { kind: Kind, dot: LocalDot, owner: ReplicaId, first: u32, count: u32, plus: u64, minus: u64 },
    Large(Kind, Box<Record>),
}

impl OverflowTree {
    /// Adds a record, unless its dot has one already.
    pub(super) fn add(&mut self, kind: Kind, record: Record) {
        let (gap, None) = self.seek_dot(record.dot) else { return };
        self.last_replaced = None;
        let slot = u32::try_from(self.len()).expect("four billion records do not fit into memory");
        let (without, with) = self.contributions(kind, &record);
        self.sums.remove(without);
        self.sums.add(with);
        self.by_dot.insert(gap, slot);
        let gap = self.seek_record(kind, &record);
        self.by_run[kind as usize].insert(gap, slot);
        reserve_one(&mut self.records);
        self.records.push(PackedRecord::new(kind, record));
        self.boxed_bytes += self.packed(slot).heap_bytes();
    }

    pub(super) fn remove(&mut self, dot: LocalDot) {
        let (gap, Some(slot)) = self.seek_dot(dot) else { return };
        self.last_replaced = None;
        let (kind, record) = self.packed(slot).unpack();
        self.by_dot.remove_before(gap);
        let gap = self.seek_record(kind, &record);
        self.by_run[kind as usize].remove_before(gap);
        let (without, with) = self.contributions(kind, &record);
        self.sums.remove(with);
        self.sums.add(without);

        // The last record moves into the free slot, so that the list can shrink.
        if let Some((kind, last)) = self.records[slot as usize + 1..].last().map(PackedRecord::unpack) {
            self.by_dot.replace_before(self.seek_dot(last.dot).0, slot);
            let gap = self.seek_record(kind, &last);
            self.by_run[kind as usize].replace_before(gap, slot);
        }
        self.boxed_bytes -= self.records.swap_remove(slot as usize).heap_bytes();
        if self.records.capacity() > self.len() + self.len() / 4 {
            self.records.shrink_to(self.len() + self.len() / 16);
        }
    }

    /// See [`Runs::sole_run`](super::records::Runs::sole_run).
    pub(super) fn sole_run(&self, owner: ReplicaId) -> Option<Record> {
        Some(self.packed(self.sole_slot(owner)?).record())
    }

    /// Replaces a writer's sole running total, under the dot `old`, by one with a later dot. Returns false if an index would
    /// change.
    pub(super) fn replace_sole_run(&mut self, old: LocalDot, new: Record) -> bool {
        let Some(slot) = self.sole_slot(new.run.replica) else { return false };
        let previous = self.packed(slot).record();
        // The writer can also have prefixes of other runs, whose dots could lie between the two.
        let has_later_dot = || {
            let next = self.by_dot.after(self.seek_dot(old).0).next();
            next.is_some_and(|next| self.packed(next).record().dot.replica() == old.replica())
        };
        if previous.dot != old || self.last_replaced != Some(slot) && has_later_dot() {
            return false;
        }
        self.sums.remove((previous.tally, Tally::default()));
        self.sums.add((new.tally, Tally::default()));
        let packed = PackedRecord::new(Kind::Run, new);
        self.boxed_bytes = self.boxed_bytes + packed.heap_bytes() - self.packed(slot).heap_bytes();
        self.records[slot as usize] = packed;
        self.last_replaced = Some(slot);
        true
    }

    fn sole_slot(&self, owner: ReplicaId) -> Option<u32> {
        if let Some(slot) = self.last_replaced.filter(|slot| self.packed(*slot).record().run.replica == owner)
        {
            return Some(slot);
        }
        let mut runs = self.slots(Kind::Run, Some(owner));
        let slot = runs.next()?;
        runs.chain(self.slots(Kind::Taken, Some(owner))).next().is_none().then_some(slot)
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn sums(&self) -> &Sums {
        &self.sums
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let indexes: usize = self.by_run.iter().chain([&self.by_dot]).map(SortedIndex::heap_bytes).sum();
        size_of::<Self>() + indexes + self.records.capacity() * size_of::<PackedRecord>() + self.boxed_bytes
    }

    pub(super) fn get(&self, dot: LocalDot) -> Option<(Kind, Record)> {
        // If each writer of the document has one record here, its local number is usually the slot.
        let guess = self.records.get(dot.replica() as usize).filter(|stored| stored.record().dot == dot);
        guess.or_else(|| Some(self.packed(self.seek_dot(dot).1?))).map(PackedRecord::unpack)
    }

    /// Returns the highest tally among a run's records of this kind.
    #[inline]
    pub(super) fn max_tally(&self, kind: Kind, run: Dot) -> Option<Tally> {
        let order = &self.by_run[kind as usize];
        let last = self.packed(
            order.before(order.seek(|slot| sort_key(self.packed(slot).record().run) <= sort_key(run)))?,
        );
        (last.record().run == run).then(|| last.record().tally)
    }

    /// Returns the owner of the run of each record whose dot is in this range.
    pub(super) fn owners(&self, dots: RangeInclusive<LocalDot>) -> impl Iterator<Item = ReplicaId> + '_ {
        let start = self.by_dot.seek(|slot| self.packed(slot).record().dot < *dots.start());
        let records = self.by_dot.after(start).map(|slot| self.packed(slot));
        records
            .take_while(move |stored| stored.record().dot <= *dots.end())
            .map(|stored| stored.record().run.replica)
    }

    /// Returns the records of one kind in order: all of them, or those for the runs of one replica.
    fn iter(&self, kind: Kind, replica: Option<ReplicaId>) -> impl Iterator<Item = Record> + '_ {
        self.slots(kind, replica).map(|slot| self.packed(slot).record())
    }

    /// Returns the slots of the records of [`iter`](Self::iter).
    fn slots(&self, kind: Kind, replica: Option<ReplicaId>) -> impl Iterator<Item = u32> + '_ {
        let order = &self.by_run[kind as usize];
        let first = replica.map_or(0, ReplicaId::as_u128);
        let start = order.seek(|slot| self.packed(slot).record().run.replica.as_u128() < first);
        let slots = order.after(start);
        slots.take_while(move |slot| replica.is_none_or(|id| self.packed(*slot).record().run.replica == id))
    }

    pub(super) fn each(&self, each: &mut dyn FnMut(Record)) {
        for slot in self.by_run.iter().flat_map(|order| order.after((0, 0))) {
            each(self.packed(slot).record());
        }
    }

    /// Copies all records, or those for the runs of one replica.
    #[cold]
    pub(super) fn to_lists(&self, replica: Option<ReplicaId>) -> Lists {
        let copy = |kind| self.iter(kind, replica).collect();
        Lists { runs: copy(Kind::Run), taken: copy(Kind::Taken) }
    }

    /// Copies the prefixes, their runs, and the runs of their writers, which may have restored them.
    ///
    /// Nodes search for tombstones regularly under their lock, and no other record affects that search.
    pub(super) fn tombstone_candidates(&self) -> Lists {
        let taken: Vec<_> = self.iter(Kind::Taken, None).collect();
        if taken.is_empty() {
            return Lists::default();
        }
        let mut writers: Vec<_> = taken.iter().map(|prefix| prefix.dot.replica()).collect();
        sort::ascending(&mut writers);
        let runs = self.iter(Kind::Run, None).filter(|record| {
            writers.binary_search(&record.dot.replica()).is_ok() || last_of_run(&taken, record.run).is_some()
        });
        Lists { runs: runs.collect(), taken }
    }

    fn packed(&self, slot: u32) -> &PackedRecord {
        &self.records[slot as usize]
    }

    /// Returns the gap after a dot, and the slot of its record.
    fn seek_dot(&self, dot: LocalDot) -> (Gap, Option<u32>) {
        let gap = self.by_dot.seek(|slot| self.packed(slot).record().dot <= dot);
        (gap, self.by_dot.before(gap).filter(|slot| self.packed(*slot).record().dot == dot))
    }

    /// Returns the gap after a record.
    fn seek_record(&self, kind: Kind, record: &Record) -> Gap {
        self.by_run[kind as usize].seek(|slot| {
            let other = self.packed(slot);
            let by_run = sort_key(other.record().run).cmp(&sort_key(record.run));
            by_run.then_with(|| other.record().cmp(record)).is_le()
        })
    }

    /// Returns a run's contribution to the sums, first without and then with `record`, which must not be indexed. A
    /// contribution consists of the newest tally and the longest removed prefix.
    #[inline]
    fn contributions(&self, kind: Kind, record: &Record) -> ((Tally, Tally), (Tally, Tally)) {
        let newest = self.max_tally(Kind::Run, record.run).unwrap_or_default();
        let removed = self.max_tally(Kind::Taken, record.run).unwrap_or_default();
        match kind {
            Kind::Run => ((newest, removed), (newest.max(record.tally), removed)),
            Kind::Taken => ((newest, removed), (newest, removed.max(record.tally))),
        }
    }
}

impl PackedRecord {
    fn new(kind: Kind, record: Record) -> Self {
        let Record { run, tally, dot } = record;
        match (run.seq.try_into(), tally.count.try_into(), tally.plus.try_into(), tally.minus.try_into()) {
            (Ok(first), Ok(count), Ok(plus), Ok(minus)) => {
                Self::Small { kind, dot, owner: run.replica, first, count, plus, minus }
            }
            _ => Self::Large(kind, Box::new(record)),
        }
    }

    #[inline]
    fn unpack(&self) -> (Kind, Record) {
        match *self {
            Self::Small { kind, dot, owner, first, count, plus, minus } => {
                let tally = Tally { count: count.into(), plus: plus.into(), minus: minus.into() };
                (kind, Record { run: Dot::new(owner, first.into()), tally, dot })
            }
            Self::Large(kind, ref record) => (kind, **record),
        }
    }

    #[inline]
    fn record(&self) -> Record {
        self.unpack().1
    }

    fn heap_bytes(&self) -> usize {
        if matches!(self, Self::Large(..)) { size_of::<Record>() } else { 0 }
    }
}

/// Returns a key with the order of dots. Numbers compare faster than the bytes of an id.
fn sort_key(run: Dot) -> (u128, u64) {
    (run.replica.as_u128(), run.seq)
}
