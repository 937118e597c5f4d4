//! What a member knows about its store at startup, and the readiness rule of nodes and hosts.
//!
//! A member is ready if one of these clauses holds. Until then it is *new*.
//!
//! | | clause | failure that it prevents |
//! |---|---|---|
//! | 1 | its store has been ready before; a restored backup or a copy has not | a network fault keeps a cluster with all its data from restarting |
//! | 2 | it has the data of a [complete](crate::proto::readiness::state::Certainty) member | a stale address blocks each new pod |
//! | 3 | every listed address has responded, it has the data that the linked members announced, and none of them is *held back* | new pods behind a blocked port become ready, and a deployment stops the others |
//!
//! The member's own address counts as a response, and a name without an address is silent. A member that is only on the roster
//! is not awaited, because it may never return. With `must_join`, clause 3 also needs a link.
//!
//! A member that is not ready announces its [blocker](crate::proto::readiness::status_note::JoinBlocker), by which its peers know
//! whether it is held back. It does not pass on the blocker of another member, so no two members wait for each other.
//!
//! [`join`](super::join) applies the rule to the unnamed document, and the host's `bootstrap` to named documents.
//! Readiness does not imply completeness, which guards escrow rights, request keys and placement.

use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::ReadinessMark;

/// The condition of a member's store at startup, and the settings for its join.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreOrigin {
    pub(crate) is_empty: bool,
    /// Whether the store is marked as complete, and is not a restored copy.
    pub(crate) is_confirmed: bool,
    /// Whether the store lacks the confirmation that its `mark` states. Only that tells an empty backup from its original,
    /// because no empty store counts as confirmed.
    pub(crate) is_copy: bool,
    /// Whether the store, or its original, was ever confirmed.
    pub(crate) was_confirmed: bool,
    /// Whether the store has only a part of the documents of a join.
    pub(crate) is_joining: bool,
    /// Whether the store lists updates of the unnamed document that a join still awaited.
    pub(crate) awaits_updates: bool,
    /// `None` in a new store, in one of version 0.1.9 or earlier, and in one that keeps no member list.
    pub(crate) mark: Option<ReadinessMark>,
    /// Whether the operator has declared that a new store belongs to an existing cluster.
    pub(crate) must_join: bool,
    /// Whether the member starts with a list of peers.
    pub(crate) has_peers: bool,
}

impl StoreOrigin {
    /// Adds the facts about the unnamed document. `has_confirmation` is whether the store is marked as complete.
    pub(crate) fn with_root(self, engine: &Machine, has_confirmation: bool) -> Self {
        let mark = engine.readiness_mark();
        let is_empty = self.is_empty && engine.vector().is_empty();
        // A custom store can claim to be confirmed from the start.
        let is_confirmed = has_confirmation && mark != Some(ReadinessMark::Waiting) && !is_empty;
        Self {
            is_empty,
            is_confirmed,
            is_copy: mark == Some(ReadinessMark::Complete) && !has_confirmation,
            was_confirmed: is_confirmed,
            awaits_updates: engine.awaits_stored_updates(),
            mark,
            ..self
        }
    }

    /// Returns whether the store is neither intact nor restored.
    pub(crate) fn is_new(self) -> bool {
        self.is_empty || !self.is_confirmed && !self.was_confirmed
    }

    /// Returns whether clause 1 holds.
    pub(crate) fn was_ready(self, keeps_all: bool) -> bool {
        match self.mark {
            _ if self.is_confirmed => true,
            Some(ReadinessMark::Waiting) => false,
            Some(ReadinessMark::Ready) => true,
            // The mark is that of the original. A copy would report each later document as missing, and a write from its stale
            // data could bring back a removed key.
            _ if self.is_copy || keeps_all && !self.is_new() => false,
            Some(ReadinessMark::Complete) => true,
            None => !self.is_empty && !self.is_joining && !self.awaits_updates,
        }
    }

    /// Returns whether the member needs clause 2 or 3. A first member without peers does not, even if it gets one later.
    pub(crate) fn needs_responses(self, keeps_all: bool) -> bool {
        !self.was_ready(keeps_all) && (self.has_peers || self.must_join)
    }
}
