//! The parts of a node that escrow may use. Escrow has no access to timers, events or the receiver of state transfers.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};
use rand::rngs::ChaCha12Rng;

use super::{Escrow, EscrowState};
use crate::proto::config::Config;
use crate::proto::document::{Document, RightsDemand};
use crate::proto::error::UpdateError;
use crate::proto::membership::list::Members;
use crate::proto::membership::roster::Roster;
use crate::proto::peer::Peer;
use crate::proto::peer_id::ByPeer;
use crate::proto::state::State;
use crate::proto::status::Counters;
use crate::proto::time::Now;

/// The content of a write by escrow. It decides whether the update must be durable before a peer receives it.
pub(crate) enum Change {
    /// Transfers, also from predecessors, with the rights that the edit used or lacked. They are withheld if a takeover
    /// can follow.
    Rights(Vec<RightsDemand>),
    /// The takeover of a retired member's rights or of stranded ones. It is always withheld, even if the store lists no
    /// incarnations.
    Takeover(Vec<RightsDemand>),
    /// Shares of deliveries, which are always withheld.
    Shares,
    /// Marks of a takeover. They change no balance, so they are sent at once.
    Marks,
}

/// The node on which escrow runs.
///
/// The node also stores the [`EscrowState`], because every write calls the hooks of escrow, even a write by escrow itself.
pub(crate) trait Context {
    fn view(&self) -> View<'_>;
    fn view_mut(&mut self) -> ViewMut<'_>;
    /// Advances the node's clock, for a call that comes directly from the driver.
    fn set_time(&mut self, now: Now);

    /// Ensures that this incarnation has a replica id.
    fn ensure_writer(&mut self, now: Now);
    /// Prepares a write. Fails if the node is frozen.
    fn begin_write(&mut self, now: Now) -> Result<(), UpdateError>;
    /// Commits the staged delta, and withholds it as the [`Change`] requires. Returns its update id, or `None` if it is empty.
    fn finish_write(&mut self, change: Change, now: Now) -> Result<Option<Dot>, UpdateError>;
    /// Returns whether the node is a member that can write now, and whose updates reach the others.
    fn may_write_internally(&self) -> bool;
    /// Returns a value that changes whenever the document does.
    fn doc_version(&self) -> (u64, u64);

    /// Withholds the latest update from peers until it is durable.
    fn store_before_sending(&mut self);
    /// Returns the durable updates, if the node has a store.
    fn durable(&self) -> Option<&CausalContext>;
    /// Returns whether the store, if there is one, has these updates.
    fn stores(&self, updates: &CausalContext) -> bool;
    /// Returns whether the store, if there is one, has all updates.
    fn is_stored(&self) -> bool;

    /// Returns the names of the other members, sorted.
    fn other_members(&self) -> Vec<String>;
    /// Schedules the next step of the stability round no later than `delay` from now.
    fn check_stability_within(&mut self, delay: Duration, now: Now);
}

/// The data that escrow reads.
pub(crate) struct View<'a> {
    pub(in crate::proto) escrow: &'a EscrowState,
    pub(in crate::proto) config: &'a Config,
    pub(in crate::proto) state: &'a State,
    pub(in crate::proto) peers: &'a ByPeer<Peer>,
    pub(in crate::proto) roster: &'a Roster,
    pub(in crate::proto) has_store: bool,
    /// Whether the node knows the type of its document.
    pub(in crate::proto) is_readable: bool,
}

/// The data that escrow changes.
pub(crate) struct ViewMut<'a> {
    pub(in crate::proto) escrow: &'a mut EscrowState,
    pub(in crate::proto) config: &'a Config,
    /// For staging a delta.
    pub(in crate::proto) state: &'a mut State,
    /// For the escrow state and the send queue of each peer.
    pub(in crate::proto) peers: &'a mut ByPeer<Peer>,
    /// For listing the ids that can hold rights.
    pub(in crate::proto) roster: &'a mut Roster,
    /// For dialling a member that has rights.
    pub(in crate::proto) members: &'a mut Members,
    pub(in crate::proto) counters: &'a mut Counters,
    pub(in crate::proto) rng: &'a mut ChaCha12Rng,
}

impl<N: Deref<Target: Context>> Escrow<N> {
    pub(super) fn view(&self) -> View<'_> {
        self.node.view()
    }

    pub(super) fn state(&self) -> &EscrowState {
        self.view().escrow
    }

    pub(super) fn doc(&self) -> &dyn Document {
        self.view().state.doc()
    }

    pub(super) fn replica(&self) -> Option<ReplicaId> {
        self.view().state.replica()
    }
}

impl<N: DerefMut<Target: Context>> Escrow<N> {
    pub(super) fn state_mut(&mut self) -> &mut EscrowState {
        self.node.view_mut().escrow
    }
}
