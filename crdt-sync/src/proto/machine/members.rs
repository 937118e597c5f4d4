//! The member list and its exchange with peers.

use std::time::Duration;

use super::Machine;
#[cfg(any(feature = "quic", feature = "sim"))]
use crate::proto::backoff::Backoff;
use crate::proto::error::PeerError;
use crate::proto::event::Event;
use crate::proto::frame::{FEW_LINKS, Frame, KEEPS_MEMBERS};
#[cfg(any(feature = "quic", feature = "sim"))]
use crate::proto::membership::dial_plan::Calls;
use crate::proto::membership::list::{Member, MemberState};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// In a cluster with more members, changes of the member list and the roster are batched.
const MANY_MEMBERS: usize = 8;
/// The batching delay. Without it, 1,000 members that start at once would cause 2,000 frames on each link.
const GATHER: Duration = Duration::from_millis(100);

impl Machine {
    pub(crate) fn members(&self) -> Vec<Member> {
        self.members.others()
    }

    /// Returns the members to which this node should have links. With `few_links`, at least `min_reachable` of them are
    /// probably reachable.
    pub(crate) fn wanted_members(&self, least: usize) -> Vec<Member> {
        self.members.wanted(least, &self.config)
    }

    /// Returns the schedule for dialling members. Only the first call uses `backoff`.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(crate) fn calls(&mut self, backoff: Backoff) -> &mut Calls {
        self.members.calls.get_or_insert_with(|| Box::new(Calls::new(&self.config, backoff)))
    }

    /// Returns the links that neither side needs. No state transfer uses them.
    pub(crate) fn spare_links(&self, least: usize) -> Vec<PeerId> {
        let mut spare = self.members.spare(least, &self.config);
        spare.retain(|peer| self.receiver.running() != Some(*peer) && self.state.outgoing(*peer).is_none());
        spare
    }

    pub(crate) fn set_addresses(&mut self, addresses: Vec<String>, now: Now) {
        self.members.listens(addresses, now.mono, &self.config);
    }

    pub(crate) fn saw(&mut self, peer: PeerId, address: String, now: Now) {
        self.members.saw(peer, address, now.mono, &self.config);
        self.tell_members();
    }

    /// Records that a peer has closed its link in a graceful shutdown.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(crate) fn peer_stopped(&mut self, peer: PeerId, now: Now) {
        self.now = now.mono;
        // The close is the last frame of the peer. Only members that join after it can replace the peer.
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.is_heard = true;
        }
        self.observe_members(now);
        let Some(name) = self.peers.get(&peer).map(|peer| &peer.name) else { return };
        let has_departed = self.roster.departed().contains(name);
        self.members.stopped(peer, has_departed, now.mono, &self.config);
        self.tell_members();
    }

    /// Makes a node with `few_links` connect to these members temporarily.
    pub(crate) fn seek_members(&mut self, names: &[String], now: Now) {
        for name in names {
            self.members.seek(name, now.mono);
        }
    }

    /// Returns the hello's feature flags for the member list.
    pub(super) fn member_features(&self, id: PeerId) -> u64 {
        // The other side of a temporary link cannot know that the link is needed. Omitting the flag keeps it from
        // closing the link.
        let is_visit = self.peers.get(&id).is_some_and(|peer| self.members.is_sought(&peer.name));
        let few = if self.config.few_links && !is_visit { FEW_LINKS } else { 0 };
        if self.members.is_kept() { KEEPS_MEMBERS | few } else { 0 }
    }

    pub(super) fn greet_member(&mut self, peer: PeerId, name: &str, features: u64, now: Now) {
        let is_supported = features & KEEPS_MEMBERS != 0;
        self.members.greeted(peer, name, is_supported, now.mono, &self.config);
        if features & FEW_LINKS != 0 {
            self.members.has_few(peer);
        }
        self.tell_members();
    }

    pub(super) fn handle_members(&mut self, peer: PeerId, body: &[u8], now: Now) -> Result<bool, PeerError> {
        let brought = self.members.handle(peer, body, now.mono, &self.config);
        self.tell_members();
        Ok(brought?)
    }

    pub(super) fn members_frame(&mut self, peer: PeerId) -> Option<Vec<u8>> {
        if !self.members.waits(peer) || self.gathers_for(peer) {
            return None;
        }
        let body = self.members.next_body(peer, self.config.batch_bytes)?;
        self.gather_for(peer);
        Some(Frame::Members(&body).encode())
    }

    /// Returns whether changes of the member list and the roster are being batched for this peer.
    pub(super) fn gathers_for(&self, peer: PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.gathers_until.is_some())
    }

    /// Starts batching the next changes, if the cluster is large and all earlier changes were sent to the peer.
    pub(super) fn gather_for(&mut self, id: PeerId) {
        let gathers = self.members.len() > MANY_MEMBERS && !self.members.waits(id) && !self.roster.waits(id);
        if gathers && let Some(peer) = self.peers.get_mut(&id) {
            peer.gathers_until = Some(self.now.saturating_add(GATHER));
        }
    }

    pub(super) fn check_members(&mut self, now: Now) {
        if self.members.due().is_some_and(|due| due <= now.mono) {
            self.members.check(now.mono, &self.config);
            self.members.relay(now.mono, &mut self.rng);
        } else if self.mesh.is_some() {
            // Each received update causes a timeout. Updates can start a mesh, but do not end one, so the links need no review.
            return self.publish_members();
        }
        self.tell_members();
    }

    /// Handles a change of the member list or of the links.
    pub(super) fn tell_members(&mut self) {
        self.review_mesh();
        let in_mesh = self.mesh.is_some() && self.members.is_kept() || self.members.are_all_linked();
        for peer in self.peers.values_mut() {
            peer.relay.in_mesh = in_mesh && peer.is_member();
        }
        self.publish_members();
    }

    /// Drops the updates from other incarnations of a running member, until they respond to a rewind. A dead
    /// incarnation never responds. Its parked or delayed update could otherwise become visible after a stability round
    /// has missed it.
    fn fence_other_incarnations(&mut self, member: &Member) {
        if member.state != MemberState::Here {
            return;
        }
        let Some(listed) = self.members.known_incarnation(&member.name) else { return };
        let links = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_live() && peer.is_member() && peer.name == member.name);
        let stale: Vec<PeerId> =
            links.filter(|(_, peer)| peer.capabilities.incarnation != listed).map(|(id, _)| *id).collect();
        for id in stale {
            self.start_dropping(id);
        }
    }

    /// Passes the changes of the member list to the application and the roster.
    fn publish_members(&mut self) {
        for member in self.members.take_news() {
            self.roster.note_addresses(&member.name, &member.addresses);
            self.fence_other_incarnations(&member);
            self.tell(Event::Member(member));
        }
        self.roster.prune_addresses(self.members.len().saturating_sub(1), |name| self.members.has(name));
        self.roster.flush_addresses(self.now);
    }
}
