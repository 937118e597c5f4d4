//! Implements `HostContext`, through which the sans-I/O logic in `host::proto` accesses the host and all its links.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use crate::host::net::document::access::Access;
use crate::host::net::link::substreams::Substream;
use crate::host::proto::deletion::Tombstones;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::replica_hosts::completeness::Completeness;
use crate::host::proto::replica_hosts::context::{HostContext, LinkParts};
use crate::host::proto::replica_hosts::review::{Review, review};
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::net::hub::Hub;
use crate::net::link::peer_table::DialPhase;
use crate::net::seam::HostLayer;
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::readiness::dials::DialStatus;
use crate::proto::{MemberState, Now};

/// Do not call these methods while holding a document's lock.
impl Hub {
    pub(crate) fn view(&self) -> ClusterView {
        ClusterView::capture(&mut &*self)
    }

    pub(crate) fn review(&self) -> Review {
        review(&mut &*self)
    }

    /// Edits the tombstones, and schedules a commit if their header has changed.
    pub(crate) fn edit_tombstones<R>(&self, change: impl FnOnce(&mut Tombstones) -> R) -> R {
        let has_documents = self.host.keeps_all || self.host.documents.len() > 0;
        let (result, is_unsaved) = self
            .host
            .tombstones
            .edit(|tombstones| (change(tombstones), tombstones.take_header_change(has_documents)));
        if is_unsaved {
            self.host.dirty.wake();
        }
        result
    }
}

impl<H: Deref<Target = Hub>> HostContext for H {
    type Peer = Arc<Substream>;

    fn now(&self) -> Now {
        Hub::now(self)
    }

    fn completeness<R>(&mut self, change: impl FnOnce(&mut Completeness) -> R) -> R {
        let mut completeness = self.host.placement.completeness.write();
        let from = completeness.bootstrap.state();
        let result = change(&mut completeness);
        let to = completeness.bootstrap.state();
        drop(completeness);
        if from != to && self.host.keeps_all {
            tracing::info!(node = %self.name, %from, %to, "state changed");
            self.needs_review.notify_one();
        }
        result
    }

    fn tombstones<R>(&mut self, change: impl FnOnce(&mut Tombstones) -> R) -> R {
        self.edit_tombstones(change)
    }

    fn root<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        self.read(read)
    }

    fn root_input(&mut self, input: impl FnOnce(&mut Machine, Now)) {
        Hub::input(self, input);
    }

    fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine, Now) -> R) -> Option<R> {
        self.find(name).map(|document| document.input(self, input))
    }

    fn each_link(&mut self, mut each: impl FnMut(LinkParts<'_, Self::Peer>)) {
        Hub::each_link(self, |link| {
            let mut mux = link.named.mux();
            let mut backlog = link.named.backlog.lock();
            each(LinkParts { id: link.peer.0, name: &link.name, mux: &mut mux, backlog: &mut backlog });
            if mux.has_frames() {
                link.named.wake.notify_one();
            }
        });
    }

    fn each_lost_link(&mut self, mut each: impl FnMut(&str, &mut Backlog)) {
        for (peer, backlog) in self.host.offline_backlogs.lock().iter_mut() {
            each(peer, backlog);
        }
    }

    fn open_substreams(&mut self, name: &str) {
        Hub::open_substreams(self, name);
    }

    fn dialling(&self) -> DialStatus {
        // Bound the startup wait, because a dead member never responds.
        let is_starting = self.host.keeps_all && self.started.elapsed() < self.net.handshake_timeout;
        let members =
            if is_starting && self.net.dial_members { self.read(Machine::members) } else { Vec::new() };
        let is_empty = self.host.documents.len() == 0;
        let lacks_donor = is_starting && {
            let completeness = self.host.placement.completeness.read();
            completeness.bootstrap.started_empty() && !completeness.is_complete()
        };
        let lacks_member_list = lacks_donor && self.read(Machine::lacks_member_list);
        let dials = self.dial_status();
        let links = self.links();
        // A peer may briefly reject a new host while it still has a link to the previous incarnation with that name.
        let has_untried_peer =
            is_starting && links.unlinked().any(|target| is_empty || target.failure.is_none());
        // `targets` omits the silent addresses of a host name as soon as one responds, even if that one is this host.
        let has_untried_address = lacks_donor
            && links
                .peers
                .numbered()
                .any(|(_, target)| target.phase != DialPhase::Local && !links.is_connected(target));
        // `members` is empty unless the host is starting.
        let awaits_member = members
            .iter()
            .any(|member| member.state == MemberState::Here && !links.live.contains_key(&member.name));
        // A seed that is joining itself can finish its comparison before it has named the members with the data.
        let awaits_member_list = lacks_member_list && !links.live.is_empty();
        let awaits_peers = has_untried_peer || has_untried_address || awaits_member || awaits_member_list;
        DialStatus { awaits_peers, ..dials }
    }

    fn silence(&self, member: &str) -> Option<Duration> {
        Some(self.links().peers.known().get(member)?.last_received?.elapsed())
    }

    fn may_write(&self, member: &str, name: &str) -> bool {
        self.apply_access_rule(member, name) == Access::Write
    }

    fn key_of(&self, name: &str) -> Key {
        Hub::key_of(self, name)
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        let name = self.host.documents.name_of(key)?;
        self.host.documents.contains(key).then_some(name)
    }

    fn has(&self, name: &str) -> bool {
        self.host.documents.contains(&Hub::key_of(self, name))
    }

    fn state_hash_of(&self, name: &str) -> Option<u64> {
        Hub::state_hash_of(self, name)
    }

    fn document_count(&self) -> usize {
        self.host.documents.len()
    }
}
