//! The lifetime of one expiring key: its deadline, or the mark of its removal.
//!
//! In an [`ExpiringMap`](crate::ExpiringMap), the lifetime is a register beside the value. So an extension writes no value, and
//! cannot undo a concurrent edit. In an [`ExpiringLwwMap`](crate::ExpiringLwwMap), it is the winning write.

use core::fmt;

use super::{Ids, LocalDot, Order, Place, PlaceEditor, view_through};
use crate::clock::Stamp;

/// An entry that tells when a key of an [`ExpiringMap`](crate::ExpiringMap) ends. Of concurrent entries, the largest
/// one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Expiry {
    /// The key expires at this time, in milliseconds since the Unix epoch.
    At(u64),
    /// The key was removed.
    Removed,
}

impl Expiry {
    fn deadline(self) -> Option<Stamp> {
        match self {
            Self::At(millis) => Some(Stamp::from_millis(millis)),
            Self::Removed => None,
        }
    }
}

/// Tells garbage collection when an expiring key ends.
pub trait KeyLifetime {
    /// Returns the entry that decides the end, with its dot. An edit has none if its key has not arrived, or has been
    /// collected.
    fn winner(&self) -> Option<(LocalDot, Expiry)>;

    /// Returns whether that entry also has the value. It then hides all earlier writes, even after its deadline.
    fn is_whole_write(&self) -> bool {
        false
    }
}

/// The lifetime of a key in any expiring map. See [`Crdt::lifetimes`](super::Crdt::lifetimes).
pub type Lifetime = dyn KeyLifetime;

impl Lifetime {
    /// Returns whether a removal hides the key.
    pub(crate) fn is_removed(&self) -> bool {
        matches!(self.winner(), Some((_, Expiry::Removed)))
    }

    /// Returns the deadline, unless the key is hidden at all times.
    pub(crate) fn deadline(&self) -> Option<Stamp> {
        self.winner()?.1.deadline()
    }

    /// Returns the time from which the key is hidden.
    pub(crate) fn end(&self) -> Stamp {
        self.deadline().unwrap_or_default()
    }
}

/// Sorts removals first, and then later deadlines.
#[derive(Clone, Copy, Debug)]
pub struct LastExpiry;

impl Order<Expiry> for LastExpiry {
    const HAS_STAMPS: bool = false;

    fn precedes(ids: &Ids, new: (LocalDot, &Expiry), old: (LocalDot, &Expiry)) -> bool {
        (new.1, ids.dot(new.0)) > (old.1, ids.dot(old.0))
    }
}

/// The register that holds the [`Expiry`] of one key.
#[derive(Clone, Default)]
pub struct LifetimeRegister {
    pub(crate) inner: Place<Expiry, LastExpiry>,
}

impl LifetimeRegister {
    /// Returns the deadline. A removed key has none. Nor has an edit whose key has not arrived, or has been collected.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Stamp> {
        self.inner.first()?.deadline()
    }

    fn is_empty(&self) -> bool {
        self.deadline().is_none()
    }
}

impl KeyLifetime for LifetimeRegister {
    fn winner(&self) -> Option<(LocalDot, Expiry)> {
        self.inner.first_dot().zip(self.inner.first().copied())
    }
}

impl fmt::Debug for LifetimeRegister {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.first().fmt(f)
    }
}

view_through!([] LifetimeRegister, LifetimeEditor<>, Place<Expiry, LastExpiry>; {});

/// Changes a [`LifetimeRegister`] within one update.
pub struct LifetimeEditor<'a> {
    pub(crate) inner: PlaceEditor<'a, Expiry, LastExpiry>,
}

impl LifetimeEditor<'_> {
    /// Works like [`LifetimeRegister::deadline`], with the changes of this update.
    pub(crate) fn deadline(&self) -> Option<Stamp> {
        self.inner.first()?.deadline()
    }

    fn is_empty(&self) -> bool {
        self.deadline().is_none()
    }
}

impl fmt::Debug for LifetimeEditor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.first().fmt(f)
    }
}
