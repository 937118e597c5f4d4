//! The register in which the last write wins.

use super::stamped::stamped_register;
use super::{Latest, Stamped};
use crate::view::{Place, PlaceEditor, view_through};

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
