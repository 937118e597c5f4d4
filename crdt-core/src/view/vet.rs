//! Validation of single entries from untrusted client replicas.

use crate::dot::{Dot, ReplicaId};

/// The position depth that a client may always use in a text or list.
const BASE_DEPTH_LIMIT: usize = 4096;
/// Beyond the base limit, a position may be this much deeper than the deepest existing one in its text or list.
const MAX_DEPTH_INCREASE: usize = 64;

/// A validation error: the reason why a client's entry is rejected. See [`Crdt::vet`](super::Crdt::vet).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "validation error")]
pub enum Flaw {
    /// The entry refers to data that the document lacks. It may be accepted later.
    Unfounded,
    /// The entry removes data that is already gone, or has not arrived yet. It has no effect if the document has seen
    /// all dots that its change removes.
    Moot,
    /// No honest client writes such an entry. The text completes the message "a client replica cannot".
    Forbidden(&'static str),
}

/// The validation context of an entry, which describes the client's change. See [`Crdt::vet`](super::Crdt::vet).
#[derive(Clone, Copy)]
#[doc(alias = "validation context")]
pub struct Vetting<'a> {
    pub(crate) has_seen: &'a dyn Fn(Dot) -> bool,
    /// The replica ids of the client, ascending.
    pub(crate) client_ids: &'a [ReplicaId],
    pub(crate) is_removal: bool,
    /// Whether the entry is in the value of a map or a list.
    pub(crate) is_nested: bool,
}

impl Vetting<'_> {
    /// Returns true if the change removes the entry, and false if it adds the entry.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.is_removal
    }

    /// Returns whether the client writes under this id.
    #[must_use]
    pub fn is_own(&self, replica: ReplicaId) -> bool {
        self.client_ids.binary_search(&replica).is_ok()
    }

    /// Checks that an entry may refer to this dot. A reference to an unseen dot could affect another replica's later
    /// write.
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
    /// Unless the entry is being removed together with its key or item.
    pub fn unknown_field(&self) -> Result<(), Flaw> {
        let is_allowed = self.is_removal && self.is_nested;
        if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("change a field that the server does not know")) }
    }

    pub(crate) fn nested(self) -> Self {
        Self { is_nested: true, ..self }
    }

    /// Checks the depth of a position. The depth is limited because later insertions next to the position inherit it.
    pub(crate) fn check_depth(&self, depth: usize, deepest: usize) -> Result<(), Flaw> {
        let is_allowed = self.is_removal || depth <= BASE_DEPTH_LIMIT.max(deepest + MAX_DEPTH_INCREASE);
        if is_allowed {
            Ok(())
        } else {
            Err(Flaw::Forbidden("insert at a position that exceeds the depth limit of a text or list"))
        }
    }
}

impl core::fmt::Debug for Vetting<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Vetting").field("own", &self.client_ids).finish_non_exhaustive()
    }
}
