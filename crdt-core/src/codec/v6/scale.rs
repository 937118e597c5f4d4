//! Estimates the encoded size of a version 6 tree incrementally, while a caller selects its entries.

use super::Tree;
use crate::codec::Wire;
use crate::dot::{Dot, ReplicaId};

/// A size estimator that sums the bytes which entries will take in version 6, without their paths.
#[doc(hidden)]
#[derive(Debug)]
pub struct Scale(Tree);

impl Default for Scale {
    fn default() -> Self {
        Self(Tree::without_positions())
    }
}

impl Scale {
    /// Adds an entry, and returns its approximate size in bytes, without its keys and its path.
    pub fn add<T: Wire>(&mut self, entry: &T::Entry) -> usize {
        let before = self.0.content_bytes();
        // Ignoring an error is safe: the entry was decoded or validated earlier, and the real encoder reports any
        // remaining error.
        let _ = T::encode_part(entry, self.0.begin(Dot::new(ReplicaId::from_u128(0), 1), 1));
        self.0.content_bytes() - before
    }

    /// Returns the sum of the sizes that `add` has returned.
    #[must_use]
    pub fn content(&self) -> usize {
        self.0.content_bytes()
    }

    /// Returns the approximate size of all entries in bytes, including their keys.
    #[must_use]
    pub fn total(&self) -> usize {
        self.0.estimated_size()
    }
}
