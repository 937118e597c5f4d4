//! Escrow: the rights of bounded counters, and the units of stocks.
//!
//! Rights move by ordinary updates, so the gossip loop needs no knowledge of them. It calls the hooks in this file, and
//! passes on the frames *writer* and *want*. Only this module can change the [`Escrow`].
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
mod deliveries;
pub(in crate::proto) mod handover;
mod rights;
mod shortage;
mod state;
mod stock;
mod stranded;
mod takeover;

use self::rights::TRANSFER;
pub(super) use self::state::{Escrow, InheritedRights};
use super::Machine;
use crate::proto::document::Drawn;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The hooks of the gossip loop.
impl Machine {
    pub(super) fn escrow_after_hello(&mut self, peer: PeerId, features: u64, now: Now) {
        self.accepted_by(peer, now);
        self.agree_on_rights(peer, features, now);
    }

    /// The roster of a peer can show that another incarnation runs from a clone of this store.
    pub(super) fn escrow_after_roster(&mut self, peer: PeerId, now: Now) {
        self.forget_harmless_clones();
        self.accepted_by(peer, now);
    }

    /// Any update can bring rights. This hook writes nothing, because a write can be in progress.
    pub(super) fn escrow_after_change(&mut self, now: Now) {
        self.escrow.grown = true;
        self.gain_rights(now);
    }

    /// Runs after a frame or a thaw, when the machine may write again.
    pub(super) fn escrow_after_input(&mut self, now: Now) {
        self.hand_on_rights(now);
    }

    /// `drawn` has the rights that the edit has used or lacked.
    pub(super) fn escrow_after_write(&mut self, drawn: Vec<Drawn>, is_committed: bool, now: Now) {
        if is_committed && self.needs_listing() {
            // No peer may see rights under an id that the next incarnation would not know.
            self.await_durable();
        }
        self.drew(drawn, now);
    }

    /// Runs the timers around `agree`, which advances the stability round. Rebalancing comes last, because a round can
    /// release held units.
    pub(super) fn escrow_around_timeout(&mut self, agree: fn(&mut Self, Now), now: Now) {
        self.hand_on_rights(now);
        self.ask_for_rights(now);
        self.give_rights(now);
        agree(self, now);
        self.share_stock(now);
    }

    /// Finds the rights whose takeover needs a stability round.
    pub(super) fn escrow_before_agreement(&mut self, now: Now) {
        self.close_retirements();
        self.count_stranded(now);
    }

    /// This node now has each sale that any member has, so the rights of ended incarnations can move.
    pub(super) fn escrow_after_agreement(&mut self, now: Now) {
        self.take_over_all_retired(now);
        self.take_over_stranded(now);
    }

    /// Takes back the result of [`Escrow::park`] when the document returns to memory.
    pub(super) fn escrow_after_rest(&mut self, inherited: Option<Box<InheritedRights>>) {
        self.escrow.lists_later = inherited.is_none() && self.state.doc().gains_rights();
        self.escrow.inherited = inherited;
    }
}

/// The queries of the gossip loop.
impl Machine {
    /// Returns the units that an edit lacks, if this node can ask for them.
    pub(super) fn units_elsewhere(&self, drawn: &[Drawn]) -> Option<u64> {
        let lacking = drawn.iter().map(|(_, lacking)| *lacking).filter(|lacking| *lacking != TRANSFER);
        let units = lacking.max()?;
        (units > 0 && self.moves_rights()).then_some(units)
    }

    /// Returns whether rights, or their takeover, would end with this machine.
    pub(super) fn escrow_needs_memory(&self) -> bool {
        let is_unlisted = self.moves_rights() && self.escrow.inherited.is_none();
        is_unlisted || !self.escrow.retirements.is_empty() || self.escrow.is_reclaiming()
    }

    /// Returns whether another process may run from a copy of this store.
    pub(super) fn is_store_cloned(&self) -> bool {
        self.has_running_clone() || self.escrow.is_double
    }

    /// Returns whether the store lists the incarnations of this document, for the sake of its rights.
    pub(crate) fn lists_starts(&self) -> bool {
        self.moves_rights()
    }
}

impl Escrow {
    /// Takes the rights of earlier incarnations out of a machine that leaves memory.
    pub(super) fn park(&mut self) -> Option<Box<InheritedRights>> {
        self.inherited.take()
    }

    /// Notes that a peer may soon deliver transfers to earlier incarnations.
    pub(super) fn expect_late(&mut self, now: Now) {
        if let Some(inherited) = &mut self.inherited {
            inherited.expect_late(now.mono);
        }
    }

    /// Returns whether stranded rights wait for a stability round.
    pub(super) fn is_reclaiming(&self) -> bool {
        self.stranded.is_moving()
    }

    pub(super) fn may_be_uneven(&self) -> bool {
        self.may_be_uneven
    }

    pub(super) fn stranded_rights(&self) -> u64 {
        self.stranded.rights
    }
}
