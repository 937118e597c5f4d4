//! Chooses the writes for one contender, and knows the contents that they must produce.

use std::collections::HashMap;

use crate::contender::Contender;
use crate::workload::{self, Key, Kind, Value};

/// A prime above all sizes. Consecutive multiples therefore visit each slot once before any repeats.
const STRIDE: usize = 15_485_863;

/// The expected contents: one key and value in each slot.
pub struct Oracle {
    kind: Kind,
    slots: usize,
    /// The slots that differ from the first write with their number.
    changed: HashMap<usize, (Key, Value)>,
    /// Numbers the writes, so that each has a new value.
    writes: usize,
    visits: usize,
}

impl Oracle {
    /// Returns the contents after the writes with the numbers below `size`.
    pub fn filled(kind: Kind, size: usize) -> Self {
        let slots = if kind.has_keys() { size } else { 1 };
        let mut changed = HashMap::new();
        if kind.is_counter() {
            let sum = (0..size).map(|number| kind.value(number).amount()).sum();
            changed.insert(0, (workload::key(0), Value::Count(sum)));
        }
        Self { kind, slots, changed, writes: size, visits: 0 }
    }

    /// Returns the next slots of a scattered tour.
    pub fn visit(&mut self, count: usize) -> Vec<usize> {
        let first = self.visits;
        self.visits += count;
        (first..self.visits).map(|visit| visit * STRIDE % self.slots).collect()
    }

    /// Records and returns a write to the key of a slot.
    pub fn overwrite(&mut self, slot: usize) -> (Key, Value) {
        let (key, before) = self.entry(slot);
        let value = self.next_value();
        let after = match before {
            Value::Count(sum) => Value::Count(sum + value.amount()),
            _ => shown(value.clone()),
        };
        self.changed.insert(slot, (key.clone(), after));
        (key, value)
    }

    /// Records and returns a write of a new key, which takes the place of the slot's key.
    pub fn replace(&mut self, slot: usize) -> (Key, Value) {
        let key = workload::key(self.writes);
        let value = self.next_value();
        self.changed.insert(slot, (key.clone(), shown(value.clone())));
        (key, value)
    }

    /// Records and returns a write of a new key in a new slot.
    pub fn append(&mut self) -> (Key, Value) {
        self.slots += 1;
        self.replace(self.slots - 1)
    }

    fn next_value(&mut self) -> Value {
        self.writes += 1;
        self.kind.value(self.writes - 1)
    }

    pub fn slots(&self) -> usize {
        self.slots
    }

    /// Returns the key of a slot, and the value that a read must return.
    pub fn entry(&self, slot: usize) -> (Key, Value) {
        let first = || (workload::key(slot), shown(self.kind.value(slot)));
        self.changed.get(&slot).cloned().unwrap_or_else(first)
    }

    /// Checks the number of keys, and each slot that has changed.
    pub fn check_changes(&self, replica: &dyn Contender) -> Result<(), String> {
        let count = replica.count();
        if count != self.slots {
            return Err(format!("{count} keys instead of {}", self.slots));
        }
        self.check(replica, self.changed.keys().copied())
    }

    pub fn check(
        &self,
        replica: &dyn Contender,
        slots: impl IntoIterator<Item = usize>,
    ) -> Result<(), String> {
        for (key, value) in slots.into_iter().map(|slot| self.entry(slot)) {
            expect(&key, replica.read(&key), Some(value))?;
        }
        Ok(())
    }
}

/// Compares the result of a read.
pub fn expect(key: &Key, found: Option<Value>, expected: Option<Value>) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{key} is {found:?} instead of {expected:?}")) }
}

/// Returns what a read shows after this value was written to a new key.
fn shown(value: Value) -> Value {
    if let Value::Member(_) = value { Value::PRESENT } else { value }
}
