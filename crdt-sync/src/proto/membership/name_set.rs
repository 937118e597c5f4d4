//! A set of member names with an incrementally maintained hash.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::ops::Deref;

use siphasher::sip::SipHasher24;

/// A cluster can have a hundred thousand former members, so periodic tasks share such a set and never scan it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NameSet {
    sum: u64,
    names: BTreeSet<String>,
}

impl NameSet {
    /// Returns the wrapping sum of the [`hash`] of each name.
    pub(crate) fn sum(&self) -> u64 {
        self.sum
    }

    pub(crate) fn insert(&mut self, name: &str) {
        if self.names.insert(name.to_owned()) {
            self.sum = self.sum.wrapping_add(hash(name));
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if self.names.remove(name) {
            self.sum = self.sum.wrapping_sub(hash(name));
        }
    }
}

impl Deref for NameSet {
    type Target = BTreeSet<String>;

    fn deref(&self) -> &BTreeSet<String> {
        &self.names
    }
}

pub(crate) fn hash(name: &str) -> u64 {
    let mut hasher = SipHasher24::new();
    hasher.write(name.as_bytes());
    hasher.finish()
}
