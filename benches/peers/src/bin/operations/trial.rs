//! Samples each operation of one contender, at one type and size.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::contender::{Contender, Make, Merge};
use crate::measure::{heap, median, nanos};
use crate::oracle::{Oracle, expect};
use crate::workload::{self, Key, Kind, Value};

/// A contender is too slow for a size if it would need longer to fill its state.
const FILL_BUDGET_NS: f64 = 10e9;
/// A cell takes no further sample after this time, which includes the preparation and the checks.
const CELL_BUDGET_NS: f64 = 0.2e9;
const SAMPLES_PER_TURN: usize = 5;
/// A sample repeats its call for about this time, so that reading the clock matters little.
const SAMPLE_NS: f64 = 100e3;
const MAX_CALLS: usize = 100;

/// The time that an empty measurement shows.
static CLOCK_NS: LazyLock<f64> = LazyLock::new(|| median((0..1_001).map(|_| nanos(|| ()).0).collect()));

/// A timed call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Insert,
    Overwrite,
    Remove,
    Read,
    MergeDelta,
    MergeCopy,
    Encode,
    Decode,
}

impl Operation {
    /// The order of measurement. Calls on the whole state come before those that lengthen its history. `Decode` creates
    /// the second replica for the merges.
    pub const ALL: [Self; 8] = [
        Self::Read,
        Self::Encode,
        Self::Decode,
        Self::MergeCopy,
        Self::MergeDelta,
        Self::Insert,
        Self::Remove,
        Self::Overwrite,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Overwrite => "overwrite",
            Self::Remove => "remove",
            Self::Read => "read",
            Self::MergeDelta => "merge a delta",
            Self::MergeCopy => "merge a copy",
            Self::Encode => "encode",
            Self::Decode => "decode",
        }
    }
}

/// The reason why a contender has no results.
#[derive(Clone, Copy, Debug)]
pub enum Skipped {
    NoSuchType,
    TooSlow,
}

/// The results of a trial.
pub struct Figures {
    pub heap_bytes: f64,
    /// The median time of a call.
    pub nanos: BTreeMap<Operation, f64>,
}

#[derive(Default)]
struct Cell {
    samples: Vec<f64>,
    spent_ns: f64,
}

/// A filled replica, its expected contents, and the samples so far.
pub struct Trial {
    make: Make,
    kind: Kind,
    oracle: Oracle,
    original: Box<dyn Contender>,
    /// The last result of `Encode`.
    encoded: Vec<u8>,
    /// The last result of `Decode`, which follows the original during the merges.
    copy: Option<Box<dyn Contender>>,
    heap_bytes: f64,
    cells: BTreeMap<Operation, Cell>,
}

impl Trial {
    pub fn start(make: Make, kind: Kind, size: usize) -> Result<Self, Skipped> {
        let (heap_bytes, original) = heap(|| fill(make(kind, 0).ok_or(Skipped::NoSuchType)?, kind, size));
        Ok(Self {
            make,
            kind,
            oracle: Oracle::filled(kind, size),
            original: original?,
            encoded: Vec::new(),
            copy: None,
            heap_bytes,
            cells: BTreeMap::new(),
        })
    }

    /// Takes some samples, if the contender has the operation and the cell has time left.
    pub fn take_turn(&mut self, operation: Operation) -> Result<(), String> {
        let is_supported = match operation {
            Operation::Insert | Operation::Remove => self.kind.has_keys(),
            Operation::MergeDelta | Operation::MergeCopy => self.original.as_replica().is_some(),
            _ => true,
        };
        if !is_supported {
            return Ok(());
        }
        let is_first_turn = !self.cells.contains_key(&operation);
        if is_first_turn && !matches!(operation, Operation::Encode | Operation::Decode) {
            self.warm_up(operation)?;
        }
        let mut cell = self.cells.remove(&operation).unwrap_or_default();
        for _ in 0..SAMPLES_PER_TURN {
            if cell.spent_ns > CELL_BUDGET_NS {
                break;
            }
            let calls = cell.samples.last().map_or(1, |last| (SAMPLE_NS / last) as usize);
            let (spent_ns, sample) = nanos(|| self.sample(operation, calls.clamp(1, MAX_CALLS)));
            cell.samples.push(sample?);
            cell.spent_ns += spent_ns;
        }
        self.cells.insert(operation, cell);
        Ok(())
    }

    /// Checks the contents after the last turn of an operation.
    pub fn finish(&mut self, operation: Operation) -> Result<(), String> {
        self.oracle.check_changes(&*self.original)?;
        let Some(copy) = &self.copy else { return Ok(()) };
        self.oracle.check_changes(&**copy)?;
        if operation == Operation::MergeDelta {
            // Each entry of the copy has passed through the fill, the codec and the merges.
            self.oracle.check(&**copy, 0..self.oracle.slots())?;
            self.copy = None;
        }
        Ok(())
    }

    pub fn into_figures(self) -> Figures {
        let nanos = self.cells.into_iter().map(|(operation, cell)| (operation, median(cell.samples)));
        Figures { heap_bytes: self.heap_bytes, nanos: nanos.collect() }
    }

    /// Makes one call without timing it, because a crate can defer work to its first call.
    fn warm_up(&mut self, operation: Operation) -> Result<(), String> {
        // A repeated insertion does not change the contents of a set, so only a new element shows that a merge works.
        match (self.kind, operation) {
            (Kind::Set, Operation::MergeDelta) => {
                let write = self.oracle.append();
                self.merge_deltas(vec![write]);
            }
            (Kind::Set, Operation::MergeCopy) => {
                let (key, value) = self.oracle.append();
                self.original.write(&key, value);
                self.merge_copy();
            }
            _ => _ = self.sample(operation, 1)?,
        }
        Ok(())
    }

    /// Returns the time of one call, as the mean of at most `calls` calls.
    fn sample(&mut self, operation: Operation, calls: usize) -> Result<f64, String> {
        match operation {
            Operation::Insert => Ok(self.replace_keys(calls)?.0),
            Operation::Remove => Ok(self.replace_keys(calls)?.1),
            Operation::Read => self.read(calls),
            Operation::Overwrite => {
                let writes = self.overwrites(calls);
                Ok(time_each(writes, |(key, value)| self.original.write(&key, value)))
            }
            Operation::MergeDelta => {
                let writes = self.overwrites(calls);
                Ok(self.merge_deltas(writes))
            }
            Operation::MergeCopy => {
                self.write_once();
                Ok(self.merge_copy())
            }
            Operation::Encode => {
                // Otherwise a crate could return the bytes of its last call.
                self.write_once();
                self.encoded = Vec::new();
                Ok(time_each([()], |()| self.encoded = self.original.encode()))
            }
            Operation::Decode => Ok(self.decode()),
        }
    }

    fn overwrites(&mut self, count: usize) -> Vec<(Key, Value)> {
        self.oracle.visit(count).into_iter().map(|slot| self.oracle.overwrite(slot)).collect()
    }

    fn write_once(&mut self) {
        for (key, value) in self.overwrites(1) {
            self.original.write(&key, value);
        }
    }

    /// Inserts new keys, and removes as many old ones. Returns the time of an insertion and of a removal.
    fn replace_keys(&mut self, calls: usize) -> Result<(f64, f64), String> {
        let slots = self.oracle.visit(calls.min(self.oracle.slots()));
        let old: Vec<_> = slots.iter().map(|&slot| self.oracle.entry(slot).0).collect();
        let new: Vec<_> = slots.iter().map(|&slot| self.oracle.replace(slot)).collect();
        let insert = time_each(new, |(key, value)| self.original.write(&key, value));
        let remove = time_each(&old, |key| self.original.remove(key));
        self.oracle.check(&*self.original, slots)?;
        old.iter().try_for_each(|key| expect(key, self.original.read(key), None))?;
        Ok((insert, remove))
    }

    fn read(&mut self, calls: usize) -> Result<f64, String> {
        let entries: Vec<_> =
            self.oracle.visit(calls).into_iter().map(|slot| self.oracle.entry(slot)).collect();
        let mut found = Vec::with_capacity(calls);
        let time = time_each(&entries, |(key, _)| found.push(self.original.read(key)));
        for ((key, value), found) in entries.into_iter().zip(found) {
            expect(&key, found, Some(value))?;
        }
        Ok(time)
    }

    /// The time includes one read, because `loro` defers the decoding until then.
    fn decode(&mut self) -> f64 {
        let copy = self.copy.insert((self.make)(self.kind, usize::MAX).expect("it made the original"));
        time_each([self.oracle.entry(0).0], |key| {
            copy.decode(&self.encoded);
            std::hint::black_box(copy.read(&key));
        })
    }

    fn merge_deltas(&mut self, writes: Vec<(Key, Value)>) -> f64 {
        let sender = self.original.as_replica().expect("`take_turn` checked it");
        let deltas: Vec<_> = writes.into_iter().map(|(key, value)| sender.send(&key, value)).collect();
        let receiver = receiver(&mut self.copy);
        time_each(&deltas, |delta| receiver.receive(delta))
    }

    fn merge_copy(&mut self) -> f64 {
        let receiver = receiver(&mut self.copy);
        time_each([&*self.original], |original| receiver.merge(original))
    }
}

fn receiver(copy: &mut Option<Box<dyn Contender>>) -> &mut dyn Merge {
    copy.as_mut().and_then(|copy| copy.as_replica()).expect("`Decode` made a replica")
}

/// Returns the mean time of a call.
fn time_each<I>(items: impl IntoIterator<Item = I, IntoIter: ExactSizeIterator>, call: impl FnMut(I)) -> f64 {
    let items = items.into_iter();
    let calls = items.len() as f64;
    let (spent, ()) = nanos(|| items.for_each(call));
    (spent - *CLOCK_NS).max(1.0) / calls
}

/// Makes the writes with the numbers below `size`, unless they would exceed the budget.
fn fill(mut replica: Box<dyn Contender>, kind: Kind, size: usize) -> Result<Box<dyn Contender>, Skipped> {
    let batch = if kind.is_counter() { 1 } else { 1_000 };
    let mut spent_ns = 0.0;
    for first in (0..size).step_by(batch) {
        let end = size.min(first + batch);
        let (batch_ns, ()) = nanos(|| {
            if kind.is_counter() {
                replica.write_as(first, &workload::key(0), kind.value(first));
            } else {
                replica
                    .fill((first..end).map(|number| (workload::key(number), kind.value(number))).collect());
            }
        });
        spent_ns += batch_ns;
        // The first second is too short for an extrapolation.
        if spent_ns > 1e9 && spent_ns * size as f64 / end as f64 > FILL_BUDGET_NS {
            return Err(Skipped::TooSlow);
        }
    }
    Ok(replica)
}
