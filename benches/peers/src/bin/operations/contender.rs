//! The calls that the benchmark makes on each crate.

use std::any::Any;

use crate::workload::{Key, Kind, Value};

/// Creates an empty replica with this number, if the crate has the type.
pub type Make = fn(Kind, usize) -> Option<Box<dyn Contender>>;

/// One replica of a type in one crate.
pub trait Contender: Any {
    /// Inserts, overwrites or adds, as a transaction of its own.
    fn write(&mut self, key: &Key, value: Value);

    /// Makes many writes, in one transaction if the crate has them.
    fn fill(&mut self, writes: Vec<(Key, Value)>) {
        for (key, value) in writes {
            self.write(&key, value);
        }
    }

    /// Adds to a single counter as another replica.
    fn write_as(&mut self, _replica: usize, key: &Key, value: Value) {
        self.write(key, value);
    }

    fn remove(&mut self, key: &Key);

    /// Returns an owned copy of the value.
    fn read(&self, key: &Key) -> Option<Value>;

    /// Returns the number of keys. A single counter or register has one.
    fn count(&self) -> usize;

    fn encode(&self) -> Vec<u8>;

    /// Loads an encoded state into this empty replica.
    fn decode(&mut self, bytes: &[u8]);

    /// Returns the calls for replication, which the standard collections lack.
    fn as_replica(&mut self) -> Option<&mut dyn Merge>;
}

/// The exchange of data between two replicas.
pub trait Merge {
    /// Writes, and returns the encoded delta.
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8>;

    /// Decodes and merges a delta.
    fn receive(&mut self, delta: &[u8]);

    /// Merges the state of another replica, which keeps its state.
    fn merge(&mut self, other: &dyn Contender);
}

/// Returns the other side of a merge as its concrete type.
pub fn same<C: Contender>(other: &dyn Contender) -> &C {
    (other as &dyn Any).downcast_ref().expect("both replicas come from one `Make`")
}
