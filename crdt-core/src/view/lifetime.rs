//! The lifetime of one key of an [`ExpiringMap`](crate::ExpiringMap): its deadline, or the mark of its removal.
//!
//! The lifetime is a register beside the value. So an extension writes no value, and cannot undo a concurrent edit.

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

/// Sorts removals first, and then later deadlines.
#[derive(Clone, Copy, Debug)]
pub struct LastExpiry;

impl Order<Expiry> for LastExpiry {
    const HAS_STAMPS: bool = false;

    fn precedes(ids: &Ids, new: (LocalDot, &Expiry), old: (LocalDot, &Expiry)) -> bool {
        (new.1, ids.dot(new.0)) > (old.1, ids.dot(old.0))
    }
}

/// The register that holds the [`Expiry`] of one key. See [`Crdt::lifetimes`](super::Crdt::lifetimes).
#[derive(Clone, Default)]
pub struct Lifetime {
    pub(crate) inner: Place<Expiry, LastExpiry>,
}

impl Lifetime {
    /// Returns the deadline. A removed key has none. Nor has an edit whose key has not arrived, or has been collected.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Stamp> {
        self.inner.first()?.deadline()
    }

    /// Returns whether a removal hides the key.
    pub(crate) fn is_removed(&self) -> bool {
        self.inner.first() == Some(&Expiry::Removed)
    }

    /// Returns the time from which the key is hidden. Without a deadline, it is hidden at all times.
    pub(crate) fn end(&self) -> Stamp {
        self.deadline().unwrap_or_default()
    }

    fn is_empty(&self) -> bool {
        self.deadline().is_none()
    }
}

impl fmt::Debug for Lifetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.first().fmt(f)
    }
}

view_through!([] Lifetime, LifetimeEditor<>, Place<Expiry, LastExpiry>; {});

/// Changes a [`Lifetime`] within one update.
pub struct LifetimeEditor<'a> {
    pub(crate) inner: PlaceEditor<'a, Expiry, LastExpiry>,
}

impl LifetimeEditor<'_> {
    /// Works like [`Lifetime::deadline`], with the changes of this update.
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
