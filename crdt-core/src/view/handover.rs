//! Moves or copies the parts of an entry into a view.

use core::mem;

/// How [`Crdt::replace_entry`](super::Crdt::replace_entry) gets the parts of its entry.
#[derive(Clone, Copy, Debug)]
pub enum Handover {
    /// The caller still has to send the entry.
    Copy,
    /// The caller drops the entry afterwards.
    Swap,
}

impl Handover {
    /// Stores a value. A copy does not reuse the old allocation, which can be much larger.
    #[inline]
    pub(crate) fn store<V: Clone>(self, to: &mut V, from: &mut V) {
        match self {
            Self::Copy => *to = from.clone(),
            Self::Swap => mem::swap(to, from),
        }
    }

    /// Stores a key over an equal one. The two can still differ, and all replicas must show the new one.
    #[inline]
    pub(crate) fn store_key<K: Clone>(self, to: &mut K, from: &mut K) {
        match self {
            Self::Copy => to.clone_from(from),
            Self::Swap => mem::swap(to, from),
        }
    }
}
