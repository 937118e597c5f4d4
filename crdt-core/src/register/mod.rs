//! Registers. They hold one value, and differ in their treatment of concurrent writes.

mod extreme;
mod lww;
mod mv;
mod ranked;
mod resolved;
mod stamped;
mod until;

pub use extreme::{Max, MaxEditor, Min, MinEditor};
pub use lww::{LwwRegister, LwwRegisterEditor};
pub use mv::{MvRegister, MvRegisterEditor};
pub use ranked::{Highest, Ranked, RankedRegister, RankedRegisterEditor};
pub use resolved::{Resolve, ResolvedRegister, ResolvedRegisterEditor};
pub use until::Until;

use crate::clock::Stamp;
use crate::view::{Ids, LocalDot, Order};

/// A value with a timestamp, as in last-write-wins entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Stamped<V> {
    /// The time of the write, by the hybrid logical clock of its writer.
    pub stamp: Stamp,
    /// The written value.
    pub value: V,
}

/// Sorts the larger timestamp first, then the larger dot.
#[derive(Clone, Copy, Debug)]
pub struct Latest;

/// Sorts the larger dot first. No value is preferred, and all replicas have the same order.
#[derive(Clone, Copy, Debug)]
pub struct Listed;

/// Returns whether the first timestamp and dot win over the second ones. The order is timestamp, replica id,
/// sequence number.
pub(crate) fn outranks(ids: &Ids, new: (Stamp, LocalDot), old: (Stamp, LocalDot)) -> bool {
    new.0.cmp(&old.0).then_with(|| ids.dot(new.1).cmp(&ids.dot(old.1))).is_gt()
}

impl<V> Order<Stamped<V>> for Latest {
    fn precedes(ids: &Ids, new: (LocalDot, &Stamped<V>), old: (LocalDot, &Stamped<V>)) -> bool {
        outranks(ids, (new.1.stamp, new.0), (old.1.stamp, old.0))
    }

    fn stamp(entry: &Stamped<V>) -> Option<Stamp> {
        Some(entry.stamp)
    }

    fn break_tie(entry: &mut Stamped<V>) {
        entry.stamp = entry.stamp.next();
    }
}

impl<V> Order<V> for Listed {
    const HAS_STAMPS: bool = false;

    fn precedes(ids: &Ids, new: (LocalDot, &V), old: (LocalDot, &V)) -> bool {
        ids.dot(new.0) > ids.dot(old.0)
    }
}
