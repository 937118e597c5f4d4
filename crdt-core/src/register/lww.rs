//! The register in which the last write wins.

use super::Stamped;
use super::stamped::stamped_register;
use crate::clock::Stamp;
use crate::view::{Ids, LocalDot, Order, Place, PlaceEditor, view_through};

/// A single value. Of concurrent writes, the one with the larger timestamp shows. The larger dot decides a
/// tie.
///
/// | at the same time | result |
/// |---|---|
/// | `set(v)` and `set(w)` | the later by clock, on a tie the larger replica id; the other is in [`siblings`](LwwRegister::siblings) |
/// | `set(v)` and `clear()` | `v`: the clearing takes only what it saw |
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
    inner: Place<Stamped<V>, Latest>,
}

stamped_register!([V: Clone + 'static] LwwRegister, LwwRegisterEditor, Latest);

/// Sorts the larger timestamp first, then the larger dot.
#[derive(Clone, Copy, Debug)]
pub struct Latest;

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

/// Returns whether the first timestamp and dot win over the second ones. The order is timestamp, replica id,
/// sequence number.
pub(crate) fn outranks(ids: &Ids, new: (Stamp, LocalDot), old: (Stamp, LocalDot)) -> bool {
    new.0.cmp(&old.0).then_with(|| ids.dot(new.1).cmp(&ids.dot(old.1))).is_gt()
}
