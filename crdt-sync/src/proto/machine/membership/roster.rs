//! Maintains the roster (the membership list), and retires members.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::proto::error::{PeerError, RecoverError, RetireError};
use crate::proto::event::Event;
use crate::proto::frame::{Frame, KEEPS_ROSTER, READ_ONLY};
use crate::proto::machine::{Content, Kind, Machine};
use crate::proto::membership::absences::{Contact, Observation};
use crate::proto::membership::list::{Member, MemberState};
use crate::proto::membership::name_set::NameSet;
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Batch;
use crate::proto::time::Now;

/// A new node learns of all earlier retirements at once. Above this number, their events would flood its queue and its log.
const MANY_RETIRED: usize = 256;

impl Machine {
    pub(crate) fn retire(&mut self, name: &str, now: Now) -> Result<(), RetireError> {
        self.now = now.mono;
        let name = name.to_owned();
        if !self.roster.is_enabled() {
            return Err(RetireError::Nameless);
        }
        if name == self.roster.local_name() {
            return Err(RetireError::Own { name });
        }
        if !self.roster.has(&name) {
            return Err(RetireError::Unknown { name });
        }
        if self.peers.values().any(|peer| peer.is_live() && peer.is_member() && peer.name == name) {
            return Err(RetireError::Linked { name });
        }
        self.roster.retire(&name, &self.config);
        self.reject_retired(now);
        Ok(())
    }

    /// Retires the members that are absent for longer than [`retire_after`](crate::proto::Config::retire_after).
    pub(in crate::proto::machine) fn retire_absent(&mut self, now: Now) {
        if self.membership.absences.as_ref().is_none_or(|absences| absences.due() > now.mono) {
            return;
        }
        self.observe_members(now);
        let Some((absences, limit)) = self.membership.absences.as_mut().zip(self.config.retire_after) else {
            return;
        };
        let mut verdict =
            absences.decide(limit, self.roster.has_returned(self.roster.local_name()), now.mono);
        // With few links, one node probes the others, a few at a time.
        if self.config.few_links && self.members.reachable().next() == Some(self.roster.local_name()) {
            for name in verdict.unproven.iter().take(self.config.dial_limit().div_ceil(2)) {
                self.members.request_link(name, now.mono);
            }
        }
        // The successor must be able to read the escrow rights.
        verdict
            .retired
            .retain(|name| self.content == Content::Readable || self.roster.ids_of(name).next().is_none());
        self.retire_all(&verdict.retired, now);
    }

    /// Notes the state of each member for [`retire_absent`](Self::retire_absent), and marks the replaced ones.
    pub(super) fn observe_members(&mut self, now: Now) {
        let Some(absences) = &mut self.membership.absences else { return };
        let mut linked = BTreeMap::<&str, (PeerId, bool)>::new();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_live() && peer.is_member()) {
            let is_heard = std::mem::take(&mut peer.has_recent_input);
            linked.entry(peer.name.as_str()).or_insert((*id, false)).1 |= is_heard;
        }
        let observe = |name: &str| Observation {
            contact: match linked.get(name) {
                Some(&(id, is_heard)) => {
                    Contact::Linked { has_sent_frame: is_heard, has_roster: self.roster.is_shared_with(id) }
                }
                None => self.members.contact(name),
            },
            incarnation: self.members.incarnation(name),
            has_returned: self.roster.has_returned(name),
        };
        absences.observe(self.roster.others().map(|name| (name, observe(name))), now.mono);
        while let Some(name) = absences.replace_next(self.config.few_links) {
            self.members.mark_replaced(&name, now.mono);
        }
        if absences.awaits_acks() {
            for (id, _) in linked.values() {
                self.roster.poll_in_sync(*id);
            }
        }
    }

    /// Returns the absent members that [`retire_after`](crate::proto::Config::retire_after) cannot retire, for lack of a majority.
    #[cfg(feature = "quic")]
    pub(crate) fn unretirable(&self) -> Vec<String> {
        self.membership.absences.as_ref().map(|absences| absences.blocked.clone()).unwrap_or_default()
    }

    /// Retires each member in `retired` that is on the roster.
    pub(crate) fn retire_all(&mut self, retired: &[String], now: Now) {
        self.now = now.mono;
        let listed: Vec<&String> = retired.iter().filter(|name| self.roster.has(name)).collect();
        for name in listed {
            self.roster.retire(name, &self.config);
        }
        self.reject_retired(now);
    }

    /// Returns whether the store has the roster.
    pub(crate) fn is_roster_stored(&self) -> bool {
        self.roster.is_saved()
    }

    /// Returns whether the roster has a change that is in no batch yet.
    #[cfg(feature = "quic")]
    pub(crate) fn has_roster_change(&self) -> bool {
        self.roster.is_unsaved()
    }

    /// Returns the current roster for the store. It may be stored ahead of the updates.
    #[cfg(feature = "quic")]
    pub(crate) fn encode_roster(&self) -> Vec<u8> {
        self.roster.encode()
    }

    /// Returns the other members on the roster that are not retired, sorted. It includes the departed ones.
    pub(crate) fn other_members(&self) -> Vec<String> {
        let mut names = self.present_members();
        names.extend(self.departed().iter().cloned());
        names.sort();
        names
    }

    /// Returns the other members on the roster that are neither retired nor departed.
    pub(crate) fn present_members(&self) -> Vec<String> {
        self.roster.others().map(str::to_owned).collect()
    }

    /// Returns the unreachable members that stability rounds must wait for.
    pub(crate) fn unreachable_members(&self) -> Vec<String> {
        self.roster.others().filter(|name| !self.members.is_reachable(name)).map(str::to_owned).collect()
    }

    /// Returns the members without a store that have shut down gracefully.
    pub(crate) fn departed(&self) -> Arc<NameSet> {
        self.roster.departed()
    }

    /// Announces that this node shuts down, and keeps no data and no rights. Returns whether the connected members know
    /// that.
    pub(crate) fn depart(&mut self) -> bool {
        self.roster.set_departed(&self.config.name, true, &self.config);
        let mut is_known = true;
        for (id, peer) in self.peers.iter() {
            is_known &= if peer.is_live() {
                !self.roster.is_supported(*id) || self.roster.poll_in_sync(*id)
            } else {
                // The hello on a new link would revoke the departure.
                !peer.is_member() || peer.has_failed()
            };
        }
        is_known
    }

    /// Returns all retired members.
    pub(crate) fn retired(&self) -> Arc<NameSet> {
        self.roster.retired()
    }

    /// Returns the next batch for the store of a machine without a document. It has the roster only.
    pub(crate) fn poll_roster(&mut self) -> Option<Batch> {
        self.roster.save().map(|members| Batch { members: Some(members), ..Batch::default() })
    }

    pub(crate) fn retire_unlisted(&mut self, now: Now) {
        self.now = now.mono;
        self.roster.mark_complete();
        self.check_stability_soon(now);
    }

    pub(crate) fn restore_roster(&mut self, bytes: &[u8]) -> Result<(), RecoverError> {
        if bytes.is_empty() || !self.roster.is_enabled() {
            return Ok(());
        }
        self.roster.load(bytes, &self.config)?;
        for name in self.roster.retired().iter() {
            self.members.retire(name);
        }
        for (name, addresses) in self.roster.addresses() {
            self.members.add_from_store(name, addresses, &self.config);
        }
        self.check_shape()
    }

    pub(in crate::proto::machine) fn roster_after_hello(
        &mut self,
        peer: PeerId,
        name: &str,
        features: u64,
        now: Now,
    ) {
        // A peer that lets this node only read accepts no roster from it.
        let is_supported = features & (KEEPS_ROSTER | READ_ONLY) == KEEPS_ROSTER;
        self.roster.on_hello(peer, name, is_supported, &self.config);
        // The unnamed document decides whether peers accept the store. A named one can first be loaded long after that.
        if self.kind != Kind::Named {
            self.roster.announce_former_names(peer);
        }
        self.check_stability_soon(now);
    }

    pub(in crate::proto::machine) fn handle_roster(
        &mut self,
        peer: PeerId,
        body: &[u8],
        now: Now,
    ) -> Result<bool, PeerError> {
        let was_shared = self.roster.is_shared_with(peer);
        let has_new_data = self.roster.handle(peer, body, &self.config);
        let is_ack = !was_shared && self.roster.is_shared_with(peer);
        self.escrow_mut().after_roster(peer, now);
        self.reject_retired(now);
        // A deployment can stop the next pod before the next regular check.
        if self.membership.absences.as_ref().is_some_and(|absences| {
            absences.other_count() < self.roster.others().count() || is_ack && absences.awaits_acks()
        }) {
            self.observe_members(now);
        }
        has_new_data
    }

    pub(in crate::proto::machine) fn roster_frame(&mut self, peer: PeerId) -> Option<Vec<u8>> {
        if !self.roster.has_pending(peer) || self.is_batching_members(peer) && !self.has_other_frames(peer) {
            return None;
        }
        let body = self.roster.next_body(peer, self.config.batch_bytes)?;
        self.start_batching_members(peer);
        Some(Frame::Roster(&body).encode())
    }

    /// Returns whether frames other than membership changes are ready for the peer. The roster must precede them: a
    /// successor must know each id of a retired member whose updates it has, or it takes over rights that are already
    /// spent.
    fn has_other_frames(&mut self, id: PeerId) -> bool {
        let is_stopping = self.is_stopping();
        let undurable_from = self.undurable_from();
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        peer.await_durable(undurable_from);
        peer.is_ready(self.state.log(), self.state.generation(), self.now, is_stopping)
            || self.state.outgoing(id).is_some()
    }

    /// Closes the links to newly retired members, and emits their events.
    fn reject_retired(&mut self, now: Now) {
        let names = self.roster.take_retired();
        let is_history = names.len() > MANY_RETIRED;
        for name in names {
            let should_emit = !is_history || self.members.has(&name);
            self.members.retire(&name);
            let connections = self.peers.iter().filter(|(_, peer)| peer.is_member() && peer.name == name);
            let linked: Vec<PeerId> = connections.map(|(id, _)| *id).collect();
            for id in linked {
                self.reject(id, PeerError::Retired { name: name.clone() }, now);
            }
            if should_emit {
                let member =
                    Member { name, addresses: Vec::new(), state: MemberState::Retired, has_stopped: false };
                self.emit(Event::Member(member));
            }
            self.check_stability_soon(now);
        }
    }

    /// Returns whether each member that can have data is linked.
    pub(crate) fn is_linked_to_all(&self) -> bool {
        let is_linked =
            |name| self.peers.values().any(|peer| peer.is_live() && peer.is_member() && peer.name == name);
        self.roster.others().all(is_linked)
    }
}
