//! An interning table.

use std::hash::{BuildHasher, Hash};
use std::ops::Index;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// Assigns each distinct value an id, starting at 0. Whole values are compared, so a hash collision cannot merge two of
/// them.
pub(crate) struct Table<T> {
    values: Vec<T>,
    numbers: HashTable<u32>,
}

impl<T: Hash + Eq> Table<T> {
    pub(crate) fn new() -> Self {
        Self { values: Vec::new(), numbers: HashTable::new() }
    }

    /// Returns the number of the value, and whether the value is new.
    pub(crate) fn insert(&mut self, value: T) -> (u32, bool) {
        let hash = |value: &T| FixedState::default().hash_one(value);
        let at = |number: &u32| &self.values[*number as usize];
        match self.numbers.entry(hash(&value), |number| *at(number) == value, |number| hash(at(number))) {
            Entry::Occupied(entry) => (*entry.get(), false),
            Entry::Vacant(entry) => {
                let number = u32::try_from(self.values.len()).expect("the bounds keep a table small");
                entry.insert(number);
                self.values.push(value);
                (number, true)
            }
        }
    }

    pub(crate) fn into_values(self) -> Vec<T> {
        self.values
    }
}

impl<T> Index<u32> for Table<T> {
    type Output = T;

    fn index(&self, number: u32) -> &T {
        &self.values[number as usize]
    }
}
