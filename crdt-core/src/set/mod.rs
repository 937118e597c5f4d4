//! Set CRDTs (grow-only, add-wins and remove-wins), and the read methods that they share.

mod grow;
mod or;
mod rw;

pub use grow::{GSet, GSetEditor};
pub use or::{OrSet, OrSetEditor};
pub use rw::{RwSet, RwSetEditor};

use alloc::boxed::Box;
use core::hash::Hash;

/// Implements `for element in &set`, and the comparisons of two sets.
macro_rules! set_reads {
    ($($set:ident),+) => {$(
        impl<K: Hash + Eq> $set<K> {
            /// Returns whether `other` has all elements of this set.
            #[must_use]
            pub fn is_subset(&self, other: &Self) -> bool {
                self.iter().all(|element| other.contains(element))
            }

            /// Returns whether this set has all elements of `other`.
            #[must_use]
            pub fn is_superset(&self, other: &Self) -> bool {
                other.is_subset(self)
            }

            /// Returns whether the sets have no common element.
            #[must_use]
            pub fn is_disjoint(&self, other: &Self) -> bool {
                !self.iter().any(|element| other.contains(element))
            }
        }

        impl<'a, K> IntoIterator for &'a $set<K> {
            type Item = &'a K;
            type IntoIter = Box<dyn Iterator<Item = &'a K> + 'a>;

            fn into_iter(self) -> Self::IntoIter {
                Box::new(self.iter())
            }
        }
    )+};
}

set_reads!(GSet, OrSet, RwSet);
