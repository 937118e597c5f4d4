//! The actions that an engine requests from its driver.

use std::time::Duration;

use crate::proto::{PeerError, PeerId};

/// The actions that an engine requests after one input.
pub(crate) struct Effects {
    /// The peers that the driver must disconnect, each with the reason.
    pub(crate) rejected_peers: Vec<(PeerId, PeerError)>,
    /// The peers for which the engine may have a frame or a datagram.
    pub(crate) ready_peers: Vec<PeerId>,
    /// The engine's next timeout, as the time since the start of the host.
    pub(crate) timeout: Option<Duration>,
    /// Whether an update or a state transfer was applied.
    pub(crate) is_changed: bool,
    /// The members that are not connected to the engine, although its stability round needs all members (I35).
    pub(crate) missing_members: Vec<String>,
    /// The members that a round for expired keys may soon skip.
    pub(crate) absent_members: Vec<String>,
    /// Set if a named document has data that its store lacks.
    pub(crate) store_request: Option<Urgency>,
    /// Whether a write to a named document needed more escrow rights than the engine's current peers could supply.
    pub(crate) lacks_peers: bool,
}

/// How soon the store must get the changes of a document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The commit may be delayed, so that later changes can share it.
    Deferrable,
    /// A caller, a peer or a task waits for the commit.
    Urgent,
}

impl Urgency {
    pub(crate) fn urgent_if(is_urgent: bool) -> Self {
        if is_urgent { Self::Urgent } else { Self::Deferrable }
    }
}
