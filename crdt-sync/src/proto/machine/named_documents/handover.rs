//! The handover of a document to other hosts, at a placement change or a graceful shutdown.

use std::collections::BTreeMap;

use crdt_core::clock::CausalContext;

use crate::proto::machine::Machine;
use crate::proto::membership::name_set::NameSet;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::token::Token;

/// The state of one handover attempt.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    is_announced: bool,
    /// The catch-up requests sent to the replica hosts after the announcement.
    catch_up_requests: BTreeMap<PeerId, u64>,
    /// The updates that the replica hosts must store. Later ones come from those hosts, so a busy document can move
    /// too.
    token: Option<Token>,
}

/// The state of a document's stability rounds, for its host.
#[derive(Debug)]
pub(crate) struct StabilityNeeds {
    /// Whether the host must name the [keepers](Machine::set_replica_hosts).
    pub(crate) keepers: bool,
    /// The members that stability rounds leave out.
    pub(crate) excused: Vec<String>,
    /// The names on the roster, if the document was restored as new.
    pub(crate) restored: Vec<String>,
    /// The names on the roster that have departed from the cluster.
    pub(crate) departed: Vec<String>,
}

impl Machine {
    /// Transfers the rights to one of the replica `hosts`, and asks all to store the document. Returns whether they
    /// have.
    ///
    /// The application must not use the document during the attempt. Call [`cancel_leave`](Self::cancel_leave) to
    /// abort.
    pub(crate) fn hand_over_to(&mut self, handover: &mut Handover, hosts: &[String], now: Now) -> bool {
        let ids: Option<Vec<PeerId>> = hosts.iter().map(|name| self.live_member_named(name)).collect();
        let Some(ids) = ids else { return false };
        if self.peers.values().any(|peer| !peer.is_member()) {
            handover.token = None;
            return false;
        }
        if self.escrow().moves_rights() {
            if !std::mem::replace(&mut handover.is_announced, true) {
                self.escrow_mut().relinquish_rights(now);
            }
            // Held units can become rights of an earlier incarnation, which no other host takes over.
            self.escrow_mut().take_over_predecessors(now);
            if self.state.doc().json().is_some_and(|json| json.has_held_units()) {
                return false;
            }
            // A host may have sent rights before it received the announcement.
            if handover.token.is_none() && !self.catch_up(None, &mut handover.catch_up_requests) {
                return false;
            }
            if self.escrow().holds_rights() {
                return false;
            }
        }
        let token = self.store_handover(handover, now);
        ids.into_iter().all(|id| self.has_stored(id, token.updates()) == Some(true))
    }

    /// Advances the handover at shutdown. Returns whether it has ended: a peer has stored it, or none of the `linked` hosts
    /// takes the units. The document needs substreams with these hosts.
    pub(crate) fn hand_over_stock(&mut self, handover: &mut Handover, linked: &[String], now: Now) -> bool {
        self.escrow_mut().begin_shutdown(now);
        if !self.escrow().is_handing_over_stock() {
            return true;
        }
        if self.escrow().holds_rights() {
            return self.escrow().has_no_recipient(linked);
        }
        // A peer can have sent units before it got the announcement.
        let may_respond = |peer: &Peer| !peer.escrow.is_withheld || linked.contains(&peer.name);
        if !self.catch_up_with(may_respond, &mut handover.catch_up_requests) {
            return false;
        }
        let token = self.store_handover(handover, now);
        self.replicas_covering(token) > 0 || !self.peers.values().any(Peer::is_member)
    }

    /// Returns the first live connection to the member with this name.
    fn live_member_named(&self, name: &str) -> Option<PeerId> {
        let mut members = self.peers.iter().filter(|(_, peer)| peer.is_live() && peer.is_member());
        members.find(|(_, peer)| peer.name == name).map(|(id, _)| *id)
    }

    /// Asks all stores to persist the updates up to the last local one. Returns their token.
    fn store_handover<'a>(&mut self, handover: &'a mut Handover, now: Now) -> &'a Token {
        handover.token.take_if(|token| self.has_written_since(token));
        let token = handover.token.get_or_insert_with(|| self.token());
        self.flush_store(token, now);
        self.ask_to_save(token, now);
        token
    }

    /// Returns whether nothing depends on this machine, after [`hand_over_to`](Self::hand_over_to) has succeeded.
    pub(crate) fn is_handed_over(&self, handover: &Handover) -> bool {
        let is_complete = handover.token.as_ref().is_some_and(|token| !self.has_written_since(token));
        is_complete && !self.escrow().holds_rights() && !self.escrow().awaits_rights()
    }

    /// Returns the data from which the host selects the participants of this document's stability rounds.
    pub(crate) fn stability_needs(&self, departed: &NameSet) -> StabilityNeeds {
        let excused = self.roster.excused.clone();
        let restored = self.roster.restored().cloned().collect();
        let departed = self.roster.members_among(departed);
        StabilityNeeds { keepers: self.needs_replica_hosts(), excused, restored, departed }
    }

    fn has_written_since(&self, token: &Token) -> bool {
        self.last_local_range(self.vector()) != self.last_local_range(token.updates())
    }

    /// Returns the last range of this incarnation's update numbers in `updates`.
    fn last_local_range(&self, updates: &CausalContext) -> Option<(u64, u64)> {
        let (_, numbers) = updates.iter().find(|(id, _)| Some(*id) == self.state.replica())?;
        numbers.iter().last()
    }
}
