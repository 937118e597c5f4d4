//! Escrow: distributes the rights of bounded counters among nodes.
//!
//! Rights move by ordinary updates, so a reader of the gossip can skip this module. The machine calls [`Escrow`] after
//! writes, inputs and timeouts, and passes it the content of the frames *writer* and *want*.
//!
//! Only this module can change the [`EscrowState`], and it reaches the rest of the node only through [`Context`].
//!
//! A *right* permits one replica to subtract one unit without coordination, as in the bounded counter of Balegas et al.
//! (2015). A *stock* is such a counter in a `Json` document.
//!
//! **Moving rights never changes the sum of all balances.** For example, A holds 8 of 10 rights and B holds 2, so B
//! cannot subtract 5. If A transfers 3, A loses them at once, and B gains them when the update arrives. The counter
//! limits each such transfer to the sender's balance (I25). So a lost, duplicated or outdated request can make a
//! subtraction fail, but cannot cause overselling.
//!
//! A takeover bypasses that limit, because it moves the rights of other ids. `takeover.rs` explains why it is safe.

mod clones;
mod context;
mod deliveries;
mod rights;
mod shortage;
mod state;
mod stock;
mod stranded;
mod takeover;

use std::ops::{Deref, DerefMut};

pub(crate) use self::context::{Change, Context, View, ViewMut};
use self::rights::TRANSFER;
pub(super) use self::state::{EscrowState, PredecessorRights};
use crate::proto::document::RightsDemand;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The escrow protocol of one document. `N` is a shared or a mutable reference to the node's [`Context`].
pub(crate) struct Escrow<N> {
    node: N,
}

impl<N> Escrow<N> {
    pub(super) fn new(node: N) -> Self {
        Self { node }
    }
}

/// The hooks of the gossip loop.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    pub(super) fn after_hello(&mut self, peer: PeerId, features: u64, now: Now) {
        self.accepted_by(peer, now);
        self.negotiate(peer, features, now);
    }

    /// The roster of a peer can show that another incarnation runs from a clone of this store.
    pub(super) fn after_roster(&mut self, peer: PeerId, now: Now) {
        self.forget_harmless_clones();
        self.accepted_by(peer, now);
    }

    /// Any update can bring rights. This hook writes nothing, because a write can be in progress.
    pub(super) fn after_change(&mut self, now: Now) {
        self.state_mut().has_changed = true;
        self.detect_first_rights(now);
    }

    /// Runs after a frame or a thaw, when the machine may write again.
    pub(super) fn after_input(&mut self, now: Now) {
        self.move_new_rights(now);
    }

    /// `demands` has the rights that the edit has used or lacked.
    pub(super) fn after_write(&mut self, demands: Vec<RightsDemand>, is_committed: bool, now: Now) {
        if is_committed && self.needs_id_registration() {
            // No peer may see rights under an id that the next incarnation would not know.
            self.withhold_until_durable();
        }
        self.handle_usage(demands, now);
    }

    /// Runs the timers of handovers, requests and grants.
    pub(super) fn handle_timeout(&mut self, now: Now) {
        self.move_new_rights(now);
        self.request_rights(now);
        self.grant_rights(now);
    }

    /// Finds the rights whose takeover needs a stability round.
    pub(super) fn before_stability_round(&mut self, now: Now) {
        self.close_retirements();
        self.count_stranded(now);
    }

    /// This node now has each sale that any member has, so the rights of ended incarnations can move.
    pub(super) fn after_stability_round(&mut self, now: Now) {
        self.take_over_all_retired(now);
        self.take_over_stranded(now);
    }

    /// Restores the result of [`EscrowState::park`] when an evicted document is loaded again.
    pub(super) fn after_reload(&mut self, inherited: Option<Box<PredecessorRights>>) {
        self.state_mut().defers_id_registration = inherited.is_none() && self.doc().gains_rights();
        self.state_mut().inherited = inherited;
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns the largest shortfall of an edit at one counter, if this node can request it from peers.
    pub(super) fn units_elsewhere(&self, demands: &[RightsDemand]) -> Option<u64> {
        let lacking = demands.iter().map(|(_, lacking)| *lacking).filter(|lacking| *lacking != TRANSFER);
        let units = lacking.max()?;
        (units > 0 && self.moves_rights()).then_some(units)
    }

    /// Returns whether evicting the document would lose rights or abort their takeover.
    pub(super) fn blocks_eviction(&self) -> bool {
        let is_unlisted = self.moves_rights() && self.state().inherited.is_none();
        is_unlisted || !self.state().retirements.is_empty() || self.state().is_reclaiming()
    }

    /// Returns whether another process may run from a copy of this store.
    pub(super) fn is_store_cloned(&self) -> bool {
        self.has_running_clone() || self.state().is_duplicate
    }
}

impl EscrowState {
    /// Removes and returns the takeover state, which must survive the document's eviction.
    pub(super) fn park(&mut self) -> Option<Box<PredecessorRights>> {
        self.inherited.take()
    }

    /// Notes that a peer may soon deliver transfers to earlier incarnations.
    pub(super) fn expect_late_transfers(&mut self, now: Now) {
        if let Some(inherited) = &mut self.inherited {
            inherited.expect_late_transfers(now.mono);
        }
    }

    /// Returns whether a later incarnation can take over rights from this node's store.
    pub(super) fn may_be_inherited(&self) -> bool {
        self.inherited.is_some() || self.defers_id_registration || !self.retirements.is_empty()
    }

    /// Returns whether stranded rights wait for a stability round.
    pub(super) fn is_reclaiming(&self) -> bool {
        self.stranded.is_pending()
    }

    pub(super) fn needs_rebalance(&self) -> bool {
        self.needs_rebalance
    }

    pub(super) fn stranded_rights(&self) -> u64 {
        self.stranded.rights
    }
}
