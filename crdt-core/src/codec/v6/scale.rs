//! Estimates the size of a tree while its entries are chosen.

use super::Tree;
use crate::codec::Wire;
use crate::dot::{Dot, ReplicaId};

/// Adds up the bytes that entries will take in version 6, without their paths.
#[doc(hidden)]
#[derive(Debug)]
pub struct Scale(Tree);

impl Default for Scale {
    fn default() -> Self {
        Self(Tree::without_positions())
    }
}

impl Scale {
    /// Adds an entry. Returns about how many bytes it takes, without its keys and its path.
    pub fn add<T: Wire>(&mut self, entry: &T::Entry) -> usize {
        let before = self.0.content();
        // The entry was decoded, or checked when it was written. Its encoder reports any other error.
        let _ = T::encode_part(entry, self.0.begin(Dot::new(ReplicaId::from_u128(0), 1), 1));
        self.0.content() - before
    }

    /// Returns the sum of these results.
    #[must_use]
    pub fn content(&self) -> usize {
        self.0.content()
    }

    /// Returns about how many bytes all entries take with their keys.
    #[must_use]
    pub fn total(&self) -> usize {
        self.0.estimate()
    }
}
