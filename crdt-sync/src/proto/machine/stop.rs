//! The updates that a node must deliver before it stops.

use std::sync::Arc;

use crdt_core::clock::CausalContext;

use super::Machine;
use crate::proto::time::Now;
use crate::proto::token::Token;
use crate::proto::wire::vector;

impl Machine {
    pub(crate) fn leave(&mut self, now: Now) {
        self.now = now.mono;
        if self.left_with.is_none() {
            self.left_with = Some(self.state.held().clone());
            self.handoff_leave();
        }
        self.escrow_leave(now);
    }

    /// Takes back [`leave`](Self::leave).
    pub(crate) fn stay(&mut self, now: Now) {
        self.now = now.mono;
        self.left_with = None;
        self.escrow_stay();
    }

    /// Returns whether a stop has begun. A host hands its stock over before it calls [`leave`](Self::leave).
    pub(super) fn is_stopping(&self) -> bool {
        self.left_with.is_some() || self.escrow.is_leaving()
    }

    /// Returns the updates that depend on this node. Before a stop, these are all.
    ///
    /// Other members keep writing, so a stop that waited for each update would never end. A later update therefore counts only
    /// if it is an own one, or if no linked member has it: its sender is a guest, or has gone.
    pub(crate) fn owed(&self) -> Token {
        let held = self.state.held();
        let Some(left_with) = &self.left_with else { return Token::new(Arc::clone(held)) };
        let mut later = held.difference(left_with);
        for peer in self.peers.values().filter(|peer| peer.is_live() && peer.is_member()) {
            later = later.difference(peer.holdings.applied());
        }
        let mut owed = CausalContext::clone(left_with);
        owed.union_with(&later);
        owed.union_with(&vector::of_writers(held, self.state.replica().into_iter()));
        Token::new(owed)
    }

    /// Returns the owed updates without those that a frozen node has deferred.
    pub(crate) fn owed_and_applied(&self) -> Token {
        Token::new(self.owed().updates().intersection(self.vector()))
    }

    /// Returns whether each connected member has applied these updates.
    pub(crate) fn is_received_by_all(&self, token: &Token) -> bool {
        let mut members = self.peers.values().filter(|peer| peer.is_member() && !peer.has_failed());
        members.all(|peer| peer.is_live() && peer.holdings.applied().is_superset(token.updates()))
    }

    /// Returns whether the store, if there is one, has the [owed](Self::owed) updates.
    pub(crate) fn has_stored_owed(&self) -> bool {
        !self.is_converting() && self.disk.as_ref().is_none_or(|disk| disk.holds(self.owed().updates()))
    }
}
