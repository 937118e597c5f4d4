//! The member list and its exchange with peers.

use std::time::Duration;

#[cfg(any(feature = "quic", feature = "sim"))]
use crate::proto::backoff::Backoff;
use crate::proto::error::PeerError;
use crate::proto::event::Event;
use crate::proto::frame::{FEW_LINKS, Frame, KEEPS_MEMBERS};
use crate::proto::machine::Machine;
#[cfg(any(feature = "quic", feature = "sim"))]
use crate::proto::membership::dial_plan::DialSchedule;
use crate::proto::membership::list::{Member, MemberState};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// In a cluster with more members, changes of the member list and the roster are batched.
const MANY_MEMBERS: usize = 8;
/// The batching delay. Without it, 1,000 members that start at once would cause 2,000 frames on each link.
const BATCH_DELAY: Duration = Duration::from_millis(100);

impl Machine {
    pub(crate) fn members(&self) -> Vec<Member> {
        self.members.others()
    }

    /// Returns the members to which this node should have links. With `few_links`, at least `min_reachable` of them are
    /// probably reachable.
    pub(crate) fn wanted_members(&self, min_reachable: usize) -> Vec<Member> {
        self.members.wanted(min_reachable, &self.config)
    }

    /// Returns the schedule for dialling members. Only the first call uses `backoff`.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(crate) fn dial_plan(&mut self, backoff: Backoff) -> &mut DialSchedule {
        self.members.dial_schedule.get_or_insert_with(|| Box::new(DialSchedule::new(&self.config, backoff)))
    }

    /// Returns whether no peer has sent its member list yet. A list includes its sender.
    pub(crate) fn lacks_member_list(&self) -> bool {
        self.members.is_enabled() && self.members.len() == 1
    }

    /// Returns whether a discovered member awaits its first dial, or a peer has yet to send its member list.
    #[cfg(feature = "quic")]
    pub(crate) fn has_untried_members(&self) -> bool {
        let Some(schedule) = &self.members.dial_schedule else { return false };
        // A linked member is on the list once its own list has arrived.
        self.peers.values().any(|peer| peer.is_member() && !self.members.has(&peer.name))
            || self.wanted_members(0).iter().any(|member| schedule.is_untried(member))
    }

    /// Returns the links that neither side needs. No state transfer uses them.
    pub(crate) fn spare_links(&self, min_reachable: usize) -> Vec<PeerId> {
        let mut spare = self.members.spare(min_reachable, &self.config);
        spare.retain(|peer| {
            self.replication.running_donor() != Some(*peer) && self.state.outgoing(*peer).is_none()
        });
        spare
    }

    pub(crate) fn set_addresses(&mut self, addresses: Vec<String>, now: Now) {
        self.members.set_listen_addresses(addresses, now.mono, &self.config);
    }

    pub(crate) fn observe_address(&mut self, peer: PeerId, address: String, now: Now) {
        self.members.observe_address(peer, address, now.mono, &self.config);
        self.after_membership_change();
    }

    /// Records that a peer has closed its link in a graceful shutdown.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(crate) fn peer_stopped(&mut self, peer: PeerId, now: Now) {
        self.now = now.mono;
        // The close is the last frame of the peer. Only members that join after it can replace the peer.
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.has_recent_input = true;
        }
        self.observe_members(now);
        let Some(name) = self.peers.get(&peer).map(|peer| &peer.name) else { return };
        let has_departed = self.roster.departed().contains(name);
        self.members.on_peer_shutdown(peer, has_departed, now.mono, &self.config);
        self.after_membership_change();
    }

    /// Makes a node with `few_links` connect to these members temporarily.
    pub(crate) fn seek_members(&mut self, names: &[String], now: Now) {
        for name in names {
            self.members.request_link(name, now.mono);
        }
    }

    /// Returns the hello's feature flags for the member list.
    pub(super) fn member_features(&self, id: PeerId) -> u64 {
        // The other side of a temporary link cannot know that the link is needed. Omitting the flag keeps it from
        // closing the link.
        let is_temporary = self.peers.get(&id).is_some_and(|peer| self.members.is_link_requested(&peer.name));
        let few_links = if self.config.few_links && !is_temporary { FEW_LINKS } else { 0 };
        if self.members.is_enabled() { KEEPS_MEMBERS | few_links } else { 0 }
    }

    pub(in crate::proto::machine) fn handle_member_hello(
        &mut self,
        peer: PeerId,
        name: &str,
        features: u64,
        now: Now,
    ) {
        let is_supported = features & KEEPS_MEMBERS != 0;
        self.members.on_hello(peer, name, is_supported, now.mono, &self.config);
        if features & FEW_LINKS != 0 {
            self.members.set_few_links(peer);
        }
        self.after_membership_change();
    }

    pub(in crate::proto::machine) fn handle_members(
        &mut self,
        peer: PeerId,
        body: &[u8],
        now: Now,
    ) -> Result<bool, PeerError> {
        let has_new_data = self.members.handle(peer, body, now.mono, &self.config);
        self.after_membership_change();
        Ok(has_new_data?)
    }

    pub(in crate::proto::machine) fn members_frame(&mut self, peer: PeerId) -> Option<Vec<u8>> {
        if !self.members.has_pending(peer) || self.is_batching_members(peer) {
            return None;
        }
        let body = self.members.next_body(peer, self.config.batch_bytes)?;
        self.start_batching_members(peer);
        Some(Frame::Members(&body).encode())
    }

    /// Returns whether changes of the member list and the roster are being batched for this peer.
    pub(super) fn is_batching_members(&self, peer: PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.batch_until.is_some())
    }

    /// Starts batching the next changes, if the cluster is large and the peer has been sent the table and all changes.
    pub(super) fn start_batching_members(&mut self, id: PeerId) {
        let should_batch = self.members.len() > MANY_MEMBERS
            && self.membership.shutdown_vector.is_none()
            && !self.members.awaits_first_table(id)
            && !self.members.has_pending(id)
            && !self.roster.has_pending(id);
        if should_batch && let Some(peer) = self.peers.get_mut(&id) {
            peer.batch_until = Some(self.now.saturating_add(BATCH_DELAY));
        }
    }

    pub(in crate::proto::machine) fn check_members(&mut self, now: Now) {
        if self.members.due().is_some_and(|due| due <= now.mono) {
            self.members.check(now.mono, &self.config);
            self.members.relay(now.mono, &mut self.rng);
        } else if self.replication.is_in_mesh() {
            // Each received update causes a timeout. Updates can start a mesh, but do not end one, so the links need no review.
            return self.publish_members();
        }
        self.after_membership_change();
    }

    /// Handles a change of the member list or of the links.
    pub(in crate::proto::machine) fn after_membership_change(&mut self) {
        self.review_mesh();
        let in_mesh =
            self.replication.is_in_mesh() && self.members.is_enabled() || self.members.are_all_linked();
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
        for member in self.members.take_changes() {
            self.roster.record_addresses(&member.name, &member.addresses);
            self.fence_other_incarnations(&member);
            self.emit(Event::Member(member));
        }
        self.roster.prune_addresses(self.members.len().saturating_sub(1), |name| self.members.has(name));
        self.roster.flush_addresses(self.now);
    }
}
