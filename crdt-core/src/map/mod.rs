//! Map CRDTs (last-write-wins, observed-remove and expiring), and the trait implementations that they share.

#[cfg(feature = "derive")]
mod expiring;
#[cfg(feature = "derive")]
mod expiring_lww;
#[cfg(feature = "derive")]
mod live_keys;
mod lww;
mod or;

#[cfg(all(feature = "derive", feature = "codec"))]
pub(crate) use expiring::Expiring;
#[cfg(feature = "derive")]
pub use expiring::{ExpiringEntry, ExpiringMap, ExpiringMapEditor};
#[cfg(all(feature = "derive", feature = "codec"))]
pub(crate) use expiring_lww::Timed;
#[cfg(feature = "derive")]
pub use expiring_lww::{ExpiringLwwMap, ExpiringLwwMapEditor};
#[cfg(feature = "derive")]
pub(crate) use live_keys::Deadlines;
#[cfg(feature = "derive")]
pub use live_keys::LiveKeys;
pub use lww::{LwwMap, LwwMapEditor};
pub use or::{OrMap, OrMapEditor};

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::hash::Hash;
use core::ops::{Index, RangeBounds};

use crate::view::Crdt;

/// Implements `for (key, value) in &map`.
macro_rules! into_iterator {
    ($([$($params:tt)*] $map:ident);+) => {$(
        impl<'a, $($params)*> IntoIterator for &'a $map<K, V> {
            type Item = (&'a K, &'a V);
            type IntoIter = Box<dyn Iterator<Item = (&'a K, &'a V)> + 'a>;

            fn into_iter(self) -> Self::IntoIter {
                Box::new(self.iter())
            }
        }
    )+};
}

into_iterator!([K, V] LwwMap; [K, V: Crdt] OrMap);

/// Implements `map[key]`.
macro_rules! index {
    ($([$($params:tt)*] $map:ident);+) => {$(
        impl<$($params)*, Q: Hash + Eq + ?Sized> Index<&Q> for $map<K, V>
        where
            K: Hash + Eq + Borrow<Q>,
        {
            type Output = V;

            /// Returns the value of a key.
            ///
            /// # Panics
            /// If the key is missing. [`get`](Self::get) returns `None` instead.
            #[track_caller]
            fn index(&self, key: &Q) -> &V {
                self.get(key).expect("an indexed key is in the map")
            }
        }
    )+};
}

index!([K, V] LwwMap; [K, V: Crdt] OrMap);

/// Implements `map.range(a..b)`.
macro_rules! range {
    ($([$($params:tt)*] $map:ident);+) => {$(
        impl<$($params)*> $map<K, V> {
            /// Returns the keys in a range and their values, in the order of the keys.
            ///
            /// The map is not ordered, so this looks at every key. A `Node` can keep an index instead.
            #[must_use]
            pub fn range<Q: Ord + ?Sized>(&self, range: impl RangeBounds<Q>) -> Vec<(&K, &V)>
            where
                K: Ord + Borrow<Q>,
            {
                let mut pairs: Vec<_> = self.iter().filter(|(key, _)| range.contains::<Q>((*key).borrow())).collect();
                pairs.sort_unstable_by_key(|(key, _)| *key);
                pairs
            }
        }
    )+};
}

range!([K, V] LwwMap; [K, V: Crdt] OrMap);
