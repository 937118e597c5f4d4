//! The last-write-wins register, and the total order that defines "last".
//!
//! A write supersedes the values that its replica has seen, regardless of their timestamps. [`Place`], the register
//! cell, implements that rule. Clocks therefore decide only between concurrent writes, which all stay in the cell.
//!
//! This file decides which of those is visible: the one with the largest timestamp, and on a tie the one with the
//! largest *dot*, the unique id of a write. No two writes have the same dot, so the order is total. It uses nothing
//! that differs between replicas, so all of them pick the same winner (I3).

use super::Stamped;
use super::stamped::stamped_register;
use crate::clock::Stamp;
use crate::view::{Ids, LocalDot, Order, Place, PlaceEditor, view_through};

/// A last-write-wins register. Among concurrent writes, the largest timestamp wins, and the larger dot breaks a tie.
///
/// | concurrent operations | result |
/// |---|---|
/// | `set(v)` and `set(w)` | the later by clock, on a tie the larger replica id; the other is in [`siblings`](LwwRegister::siblings) |
/// | `set(v)` and `clear()` | `v`, because `clear()` removes only the values that it has observed |
///
/// The other values stay readable until the next write. There is at most one per replica. A write is always
/// visible to its writer, even if its clock is behind, because it supersedes the values that the writer saw.
/// (Shapiro et al. 2011, spec 8.)
///
/// A feature flag whose parts must change together:
///
/// ```
/// use crdt_core::{Doc, LwwRegister, Replica};
///
/// #[derive(Clone, Debug, PartialEq)]
/// enum Rollout { Off, Percent(u8) }
///
/// let (mut ann, mut bob) = (Replica::random(), Replica::random());
/// let (mut tokyo, mut london) = (Doc::<LwwRegister<Rollout>>::new(), Doc::<LwwRegister<Rollout>>::new());
/// let wider = tokyo.update(&mut ann, |flag| flag.set(Rollout::Percent(50)));
/// tokyo.merge(london.update(&mut bob, |flag| flag.set(Rollout::Off)));
/// london.merge(wider);
/// assert_eq!(tokyo.get(), london.get(), "both regions show the later write");
/// assert_eq!(tokyo.siblings().count(), 2, "and neither has lost the other one");
/// ```
#[doc(alias("last-write-wins register", "LWWReg"))]
#[derive(Clone)]
pub struct LwwRegister<V> {
    /// The winning value, followed by the concurrent values that lost.
    pub(crate) inner: Place<Stamped<V>, Latest>,
}

// All timestamped registers share their reads, their editor and their `Crdt` implementation. `get` returns the first
// value in the cell, and `set` writes a value with a timestamp above all existing ones.
stamped_register!([V: Clone + 'static] LwwRegister, LwwRegisterEditor, Latest);

/// Sorts the larger timestamp first, then the larger dot.
#[derive(Clone, Copy, Debug)]
pub struct Latest;

impl<V> Order<Stamped<V>> for Latest {
    fn precedes(
        ids: &Ids,
        (new_dot, new): (LocalDot, &Stamped<V>),
        (old_dot, old): (LocalDot, &Stamped<V>),
    ) -> bool {
        outranks(ids, (new.stamp, new_dot), (old.stamp, old_dot))
    }

    fn stamp(entry: &Stamped<V>) -> Option<Stamp> {
        Some(entry.stamp)
    }

    fn break_tie(entry: &mut Stamped<V>) {
        // Take the smallest step, because the entry must still lose against later concurrent writes (I40).
        entry.stamp = entry.stamp.next();
    }
}

/// Returns whether the first write wins over the second one. Each is given by its timestamp and its dot.
///
/// The larger timestamp wins, then the larger replica id, then the larger sequence number.
pub(crate) fn outranks(
    ids: &Ids,
    (stamp, dot): (Stamp, LocalDot),
    (other_stamp, other_dot): (Stamp, LocalDot),
) -> bool {
    if stamp != other_stamp {
        return stamp > other_stamp;
    }
    // A `LocalDot` names its replica by a position in this document's table of ids, and other documents have
    // other positions. Only the whole dots compare the same everywhere.
    ids.dot(dot) > ids.dot(other_dot)
}
