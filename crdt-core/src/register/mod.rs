//! Register CRDTs. Each holds one value, and they differ in how they resolve concurrent writes.

mod extreme;
mod lww;
mod mv;
mod ranked;
mod resolved;
mod stamped;
mod until;

pub use extreme::{Max, MaxEditor, Min, MinEditor};
pub(crate) use lww::outranks;
pub use lww::{Latest, LwwRegister, LwwRegisterEditor};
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

/// Sorts the larger dot first. No value is preferred, and all replicas have the same order.
#[derive(Clone, Copy, Debug)]
pub struct Listed;

impl<V> Order<V> for Listed {
    const HAS_STAMPS: bool = false;

    fn precedes(ids: &Ids, new: (LocalDot, &V), old: (LocalDot, &V)) -> bool {
        ids.dot(new.0) > ids.dot(old.0)
    }
}
