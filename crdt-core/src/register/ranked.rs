//! The register in which the higher rank wins.

use core::cmp::Ordering;

use super::stamped::stamped_register;
use super::{Stamped, outranks};
use crate::clock::Stamp;
use crate::view::{Ids, LocalDot, Order, Place, PlaceEditor, view_through};

/// A value with a rank. The rank decides between concurrent writes.
///
/// The first field of a pair is its rank.
pub trait Ranked {
    /// The type of the rank.
    type Rank: Ord;

    /// Returns the rank. It must depend on the value alone.
    fn rank(&self) -> Self::Rank;
}

impl<R: Ord + Clone, V> Ranked for (R, V) {
    type Rank = R;

    fn rank(&self) -> R {
        self.0.clone()
    }
}

/// A register in which the highest rank wins among concurrent writes. If the ranks are equal, the later write wins.
///
/// | concurrent operations | result |
/// |---|---|
/// | `set(v)` and `set(w)` | the one with the higher rank, else the later by clock, else by replica id; the other is in [`siblings`](RankedRegister::siblings) |
/// | `set(v)` and `clear()` | `v`, because `clear()` removes only the values that it has observed |
///
/// The rank decides between concurrent writes only. A writer that has seen a value can replace it by a value
/// of lower rank. Example: an entry by a person wins over an imported one, and the head office wins over a
/// branch.
///
/// ```
/// use crdt_core::{Doc, RankedRegister, Replica, ReplicaId};
///
/// #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
/// enum By { Import, Person }
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// type City = RankedRegister<(By, &'static str)>;
/// let (mut here, mut there) = (Doc::<City>::default(), Doc::<City>::default());
/// let typed = here.update(&mut a, |city| city.set((By::Person, "Kyoto")));
/// let imported = there.update(&mut b, |city| city.set((By::Import, "Tokyo")));
/// here.merge(imported);
/// there.merge(typed);
/// assert_eq!(here.get(), Some(&(By::Person, "Kyoto")));
/// assert_eq!(there.get(), here.get());
/// ```
#[derive(Clone)]
pub struct RankedRegister<V> {
    pub(crate) inner: Place<Stamped<V>, Highest>,
}

/// Sorts the larger rank first, then the larger timestamp, then the larger dot.
#[derive(Clone, Copy, Debug)]
pub struct Highest;

impl<V: Ranked> Order<Stamped<V>> for Highest {
    fn precedes(ids: &Ids, new: (LocalDot, &Stamped<V>), old: (LocalDot, &Stamped<V>)) -> bool {
        match new.1.value.rank().cmp(&old.1.value.rank()) {
            Ordering::Equal => outranks(ids, (new.1.stamp, new.0), (old.1.stamp, old.0)),
            order => order.is_gt(),
        }
    }

    fn stamp(entry: &Stamped<V>) -> Option<Stamp> {
        Some(entry.stamp)
    }
}

stamped_register!([V: Ranked + Clone + 'static] RankedRegister, RankedRegisterEditor, Highest);
