//! The check of one entry from a writer that nobody trusts.

use crate::dot::{Dot, ReplicaId};

/// A position of a guest may always have this many steps.
const FREE_DEPTH: usize = 4096;
/// Beyond that, it may have this many more than the deepest one of its text or list.
const FURTHER_DEPTH: usize = 64;

/// The reason why an entry of a guest cannot enter a document: see [`Crdt::vet`](super::Crdt::vet).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flaw {
    /// It names something that the document lacks. It may pass later.
    Unfounded,
    /// It takes away something that is gone already, or that the document still lacks. It has no effect if the document has
    /// seen all that its change removes.
    Moot,
    /// No honest guest does this. The text continues the words "a guest cannot".
    Forbidden(&'static str),
}

/// The change to which an entry belongs: see [`Crdt::vet`](super::Crdt::vet).
#[derive(Clone, Copy)]
pub struct Vetting<'a> {
    pub(crate) has_seen: &'a dyn Fn(Dot) -> bool,
    /// The replica ids of the guest, ascending.
    pub(crate) own: &'a [ReplicaId],
    pub(crate) is_removal: bool,
    /// Whether the entry is in the value of a map or a list.
    pub(crate) is_nested: bool,
}

impl Vetting<'_> {
    /// Returns whether the change removes the entry. Otherwise it adds it.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.is_removal
    }

    /// Returns whether the guest writes under this id.
    #[must_use]
    pub fn is_own(&self, replica: ReplicaId) -> bool {
        self.own.binary_search(&replica).is_ok()
    }

    /// Checks that an entry may name this dot. Otherwise it could affect a later write of another replica.
    ///
    /// # Errors
    /// If the dot belongs to another writer, and the document has not seen it.
    pub fn names(&self, dot: Dot) -> Result<(), Flaw> {
        let is_known = self.is_removal || self.is_own(dot.replica) || (self.has_seen)(dot);
        if is_known { Ok(()) } else { Err(Flaw::Unfounded) }
    }

    /// Checks an entry of a field that this build does not know.
    ///
    /// # Errors
    /// Unless it goes with a removed key or item.
    pub fn unknown_field(&self) -> Result<(), Flaw> {
        let is_allowed = self.is_removal && self.is_nested;
        if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("change a field that the server does not know")) }
    }

    pub(crate) fn nested(self) -> Self {
        Self { is_nested: true, ..self }
    }

    /// Checks the length of a path. New neighbours inherit it.
    pub(crate) fn depth(&self, depth: usize, deepest: usize) -> Result<(), Flaw> {
        let is_allowed = self.is_removal || depth <= FREE_DEPTH.max(deepest + FURTHER_DEPTH);
        if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("use such a deep position in a text or a list")) }
    }
}

impl core::fmt::Debug for Vetting<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Vetting").field("own", &self.own).finish_non_exhaustive()
    }
}
