//! The read quorum of a document (I57).
//!
//! Any two majorities share a host. A host that has caught up with a majority of the replica hosts therefore has each
//! write that had reached a majority, and need not wait for a slow or hung minority.

use std::collections::BTreeSet;
use std::time::Duration;

use super::context::HostContext;
use super::review::Review;
use crate::host::proto::multidoc::probe_results::Freshness;
use crate::proto::readiness::status_note::prefix_hash;

impl Review {
    /// Returns the other hosts that can have a document.
    pub(super) fn replica_hosts(&self, host: &impl HostContext, name: &str) -> BTreeSet<String> {
        let members = self.view.replica_hosts(host, name, Some(&[])).map(|(other, _)| other);
        members.chain(&self.view.unreached).cloned().collect()
    }

    /// Returns the replica hosts by placement. Any rejoining host can have a misplaced copy, but it must neither
    /// complete nor prevent a majority.
    pub(super) fn assigned_hosts(&self, host: &impl HostContext, name: &str) -> BTreeSet<String> {
        let differing = self.view.last_differing();
        let mut hosts = self.replica_hosts(host, name);
        hosts.retain(|other| self.view.placement.holds(other, name) || differing.contains(other));
        hosts
    }

    /// Returns the peers with which this host has caught up on a document, if they and this host are a majority. Their
    /// state counts as of `since`, or else as of the start of each link.
    ///
    /// A relayed member has no vote, because it can be on the far side of the link that is catching up.
    pub(super) fn quorum(
        &self,
        host: &mut impl HostContext,
        name: &str,
        since: Option<Duration>,
    ) -> Option<BTreeSet<String>> {
        if !self.state.is_ready() || self.check_complete_for(name).is_err() {
            return None;
        }
        let key = host.key_of(name);
        let resumed = host.completeness(|ours| ours.bootstrap.resumed());
        let mut current = BTreeSet::new();
        host.each_link(|link| {
            if link.backlog.freshness(&key, resumed, since) == Freshness::Current
                && !link.backlog.is_failed(&key)
            {
                current.insert(link.name.to_owned());
            }
        });
        let others = self.assigned_hosts(host, name);
        let votes = 1 + others.intersection(&current).filter(|peer| self.may_vote(peer, name)).count();
        (2 * votes > 1 + others.len()).then_some(current)
    }

    /// A peer with an empty or restored store can have lost a write, and one with another placement can withhold it.
    fn may_vote(&self, peer: &str, name: &str) -> bool {
        let Some(link) = self.view.members.get(peer).and_then(|member| member.link.as_ref()) else {
            return false;
        };
        let rule = prefix_hash(self.view.placement.matching_prefix(name));
        // The peer's status message may not have arrived.
        link.has_same_placement
            && link.trust().map_or(link.is_compared, |theirs| !theirs.incomplete.contains(&rule))
    }
}
