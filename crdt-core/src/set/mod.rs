//! Set CRDTs (grow-only, add-wins and remove-wins), and the read methods that they share.

mod grow;
mod or;
mod rw;

pub use grow::{GSet, GSetEditor};
pub use or::{OrSet, OrSetEditor};
pub use rw::{RwSet, RwSetEditor};

use alloc::boxed::Box;
use core::hash::Hash;

/// Implements `for element in &set`, and the comparisons and combinations of two sets.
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

            /// Iterates over the elements that both sets have.
            pub fn intersection<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
                self.iter().filter(|element| other.contains(*element))
            }

            /// Iterates over the elements that either set has, each once.
            pub fn union<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
                self.iter().chain(other.difference(self))
            }

            /// Iterates over the elements of this set that `other` lacks.
            ///
            /// If the set is a whole document, write `(*doc).difference(&other)`. [`Doc::difference`](crate::Doc::difference)
            /// returns a delta.
            pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
                self.iter().filter(|element| !other.contains(*element))
            }

            /// Iterates over the elements that only one of the sets has.
            pub fn symmetric_difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a K> {
                self.difference(other).chain(other.difference(self))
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
