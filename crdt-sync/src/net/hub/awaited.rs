//! Finds the configured addresses that keep a new member from concluding that its whole cluster is new.
//!
//! Two new members that reach only each other cannot prove that no data exists. An established member can run at each other
//! address, and a deployment would stop it as soon as they are ready. So a new member waits for every address, by clause 3 of
//! the [readiness rule](crate::proto::readiness::origin). The data of a complete member ends the wait.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::Hub;
use crate::net::link::peer_table::{DialPhase, DialTarget};
use crate::net::link::table::Links;
use crate::net::seam::HostLayer;
use crate::proto::MemberState;
use crate::proto::machine::Machine;
use crate::proto::readiness::dials::DialStatus;
use crate::proto::readiness::join::Unanswered;
use crate::proto::readiness::state::Standing;
use crate::proto::readiness::status_note::JoinBlocker;

/// A configured address that a join waits for.
pub(in crate::net) struct AwaitedAddress {
    /// The number of its dial target.
    pub(in crate::net) target: u64,
    /// The IP address with its port, or the host name while that has none.
    pub(in crate::net) address: String,
    pub(in crate::net) has_rejected: bool,
    state: Unanswered,
}

impl Hub {
    /// Returns whether the member has never been ready with its store, and lacks the data of a complete member.
    pub(crate) fn needs_responses(&self) -> bool {
        let Standing { lacks_donor, is_new, .. } = self.standing();
        lacks_donor && (is_new || self.join.lock().is_new())
    }

    /// Returns the progress of the dials to the configured peers.
    pub(crate) fn dial_status(&self) -> DialStatus {
        let unanswered = self.unanswered();
        let join = self.join.lock();
        let (awaits_root, root_blocker) = (join.is_waiting(), join.blocker());
        drop(join);
        let dial_blocker =
            if unanswered == Unanswered::Dialled { JoinBlocker::Address } else { JoinBlocker::None };
        let links = self.links();
        let was_linked =
            |name: &String| links.peers.known().get(name).is_some_and(|known_peer| known_peer.link_count > 0);
        let unreached = links.unlinked().filter(|target| !target.name.as_ref().is_some_and(was_linked));
        DialStatus {
            unreached: unreached.map(|target| target.name.as_ref().unwrap_or(&target.host).clone()).collect(),
            unlinked: links.unlinked().filter_map(|target| target.name.clone()).filter(was_linked).collect(),
            awaits_addresses: unanswered != Unanswered::None,
            may_reach_addresses: unanswered != Unanswered::None && self.has_new_unlisted_link(&links),
            blocker: dial_blocker.max(root_blocker),
            lists_itself: self.lists_itself(&links),
            awaits_root,
            awaits_peers: false,
            is_rejected: links.is_rejected(),
        }
    }

    /// Summarises the [awaited addresses](Self::awaited_addresses).
    pub(crate) fn unanswered(&self) -> Unanswered {
        self.awaited_addresses().iter().map(|awaited| awaited.state).max().unwrap_or_default()
    }

    /// Returns the addresses that the join waits for. There are none after the join, so a stale DNS record blocks nothing then.
    pub(in crate::net) fn awaited_addresses(&self) -> Vec<AwaitedAddress> {
        let needs_responses = self.needs_responses();
        // New nodes can be complete among themselves before a DNS name lists a member that rejects them.
        let is_new_node = self.join.lock().is_new();
        let may_wait = needs_responses || is_new_node && self.links().is_rejected();
        if !may_wait {
            return Vec::new();
        }

        let (relayed, retired) = self.read(|engine| (self.relayed_members(engine), engine.retired()));
        let links = self.links();
        let mut awaited = Vec::new();
        for (number, target) in links.peers.numbered() {
            let name = links.peers.last_name_at(target);
            let has_rejected = links.is_rejected_at(target);
            // A member that has stopped or is evicted does not settle its address, because it may run there behind a partition.
            let is_settled = name.is_some_and(|name| relayed.contains(name) || retired.contains(name));
            let is_silent = !is_settled && !self.is_local(target) && !links.is_connected(target);
            if has_rejected || needs_responses && is_silent {
                let is_postponed =
                    self.few_links && target.phase == DialPhase::Idle && target.failure.is_none();
                awaited.push(AwaitedAddress {
                    target: number,
                    address: target.address.as_ref().map_or(target.host.clone(), SocketAddr::to_string),
                    has_rejected,
                    state: if is_postponed { Unanswered::Postponed } else { Unanswered::Dialled },
                });
            }
        }
        awaited
    }

    /// Returns the running members to which a node with few links needs no link, once they have responded.
    fn relayed_members(&self, engine: &Machine) -> BTreeSet<String> {
        if !self.few_links {
            return BTreeSet::new();
        }
        let running = engine.members().into_iter().filter(|member| member.state == MemberState::Here);
        running.map(|member| member.name).collect()
    }

    /// Returns whether a member has connected recently that is at no configured address, as far as this node knows.
    pub(crate) fn has_new_unlisted_link(&self, links: &Links) -> bool {
        let is_listed = |name: &str| {
            links.peers.numbered().any(|(_, target)| links.peers.last_name_at(target) == Some(name))
        };
        // A dial that has begun before the link can time out first.
        let max_age = 2 * self.net.handshake_timeout;
        links.live.iter().any(|(name, link)| link.since.elapsed() < max_age && !is_listed(name))
    }

    /// Returns whether the node is the whole cluster: it knows no other member, and lists only itself and retired members.
    pub(crate) fn is_alone(&self) -> bool {
        let (others, retired) = self.read(|engine| (engine.other_members(), engine.retired()));
        let links = self.links();
        let is_retired = |target| links.peers.last_name_at(target).is_some_and(|name| retired.contains(name));
        others.is_empty()
            && links.peers.numbered().all(|(_, target)| self.is_local(target) || is_retired(target))
    }

    pub(crate) fn lists_itself(&self, links: &Links) -> bool {
        links.peers.numbered().any(|(_, target)| self.is_local(target))
    }

    fn is_local(&self, target: &DialTarget) -> bool {
        // The phase changes whenever the node checks its own address again.
        target.phase == DialPhase::Local || !target.is_name_stale && target.name.as_ref() == Some(&self.name)
    }
}
