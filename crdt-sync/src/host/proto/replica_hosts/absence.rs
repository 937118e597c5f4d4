//! Fails a wait early if it cannot succeed without unreachable members.
//!
//! A member is *unreachable* if it has no link, is not relayed, and has sent nothing for ten seconds. Safety does not
//! depend on these decisions: they only end a wait before its timeout.

use std::collections::BTreeSet;

use super::barrier::SyncBarrier;
use super::context::HostContext;
use super::review::review;
use super::view::{ClusterView, Member};
use super::{owner, shares};
use crate::host::proto::deletion::MemberFlags;
use crate::host::proto::multidoc::probe_results::Freshness;
use crate::proto::readiness::state::Silent;

/// The condition that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need {
    /// The changes from all replica hosts of the document.
    All,
    /// Like `All`, for all documents with this name prefix.
    AllBelow,
    /// The state of a session token.
    Session,
    /// The removal of an expired document.
    ExpiredName,
    /// The data that a new or restored host needs before its copy of the document is known to be complete.
    Certainty,
    /// The confirmation that this host is the document's only replica host.
    SoleHolder,
    /// The decision of the name's owner.
    Owner,
    /// The escrow rights that the document's last edit lacked. Check directly after each rejected attempt.
    Rights,
}

/// Detects that a wait is blocked by unreachable members. Use one check for each wait.
#[derive(Debug)]
#[doc(alias = "unreachable")]
pub struct AbsenceCheck {
    name: String,
    need: Need,
    /// Fetches the data of the linked replica hosts. Polled only while another one is unreachable.
    barrier: SyncBarrier,
    /// The document's count of rejected edits before the attempt.
    refusals: Option<u64>,
}

/// The reason why a member blocks some calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The member has no link.
    Unlinked,
    /// The member has no link, and has never announced its features. It can be a former name of a host.
    Unknown,
    /// The member's store keeps no tombstones.
    Outdated,
    /// A configured peer that has never responded.
    Unreached,
}

impl AbsenceCheck {
    /// Begins the check for a name, or for a prefix.
    #[must_use]
    pub fn new(name: &str, need: Need) -> Self {
        Self { name: name.to_owned(), need, barrier: SyncBarrier::for_document(name), refusals: None }
    }

    /// Prepares an attempt to spend escrow rights. Call this before each attempt, because other edits can run between
    /// the attempt and [`poll`](Self::poll).
    pub(crate) fn begin_attempt(&mut self, host: &mut impl HostContext) {
        if host.input(&self.name, |engine, _| engine.escrow().has_open_deliveries()) == Some(true) {
            shares::take(host, &self.name);
        }
        self.refusals = host.input(&self.name, |engine, _| engine.escrow().shortage_count());
    }

    /// Checks that the wait can still succeed. Call this repeatedly during the wait.
    ///
    /// # Errors
    /// Returns the unreachable members if the reachable ones have no more data to send. Their last data may have just
    /// arrived, so test the awaited condition once more.
    pub(crate) fn poll(&mut self, host: &mut impl HostContext) -> Result<(), Silent> {
        let view = ClusterView::capture(host);
        let unreachable = view.unreachable(host);
        if unreachable.is_empty() {
            return Ok(());
        }
        let (absent, others): (Vec<_>, Vec<_>) =
            self.required_members(host, &view).into_iter().partition(|member| unreachable.contains(member));
        if absent.is_empty() {
            return Ok(());
        }
        let has_link = |name: &String| view.members.get(name).is_some_and(|member| member.link.is_some());
        let is_blocked = match self.need {
            Need::All | Need::AllBelow | Need::SoleHolder | Need::Owner => true,
            Need::Certainty => others.is_empty(),
            Need::Session => others.iter().all(has_link) && self.is_synced(host, has_link),
            // A linked replica host can have a later deadline, or the deletion.
            Need::ExpiredName => self.is_synced(host, has_link),
            Need::Rights => self.is_synced(host, has_link) && self.lacks_rights(host, &others),
        };
        if is_blocked { Silent::check(&absent) } else { Ok(()) }
    }

    /// Returns the members that can end the wait, alone or together.
    fn required_members(&self, host: &mut impl HostContext, view: &ClusterView) -> Vec<String> {
        let name = self.name.as_str();
        let exchanged = host.input(name, |engine, _| engine.other_members()).unwrap_or_default();
        let members: Vec<_> = match self.need {
            Need::Certainty => return review(host).check_complete_for(name).err().unwrap_or_default().names,
            Need::SoleHolder => {
                let review = review(host);
                if review.check_complete_for(name).is_err() {
                    return Vec::new();
                }
                return review.is_sole_holder(host, name).err().unwrap_or_default().names;
            }
            Need::Owner => return owner::find(host, name).needed_members().to_vec(),
            Need::ExpiredName if !is_expired(host, name) => return Vec::new(),
            Need::ExpiredName if view.links().next().is_none() => {
                // The host also needs the clock of one other host.
                let clocks = view
                    .members
                    .iter()
                    .filter(|(_, member)| member.flags.has(MemberFlags::GUARANTEES) && !member.is_device());
                let unreachable = view.unreachable(host);
                let lacks_clock = clocks.clone().all(|(other, _)| unreachable.contains(other));
                let keepers = view.replica_hosts(host, name, Some(&exchanged));
                if lacks_clock { keepers.chain(clocks).collect() } else { keepers.collect() }
            }
            Need::ExpiredName | Need::Rights => view.replica_hosts(host, name, Some(&exchanged)).collect(),
            Need::All | Need::Session => view.replica_hosts(host, name, None).collect(),
            Need::AllBelow => view.hosts_for_prefix(name).collect(),
        };
        members.into_iter().map(|(member, _)| member).chain(&view.unreached).cloned().collect()
    }

    /// Returns whether this host has the data of all linked replica hosts.
    fn is_synced(&mut self, host: &mut impl HostContext, has_link: impl Fn(&String) -> bool) -> bool {
        !self.barrier.catch_up(host).is_err_and(|silent| silent.names.iter().any(has_link))
    }

    /// Returns whether these members have too few rights for the rejected decrement.
    fn lacks_rights(&mut self, host: &mut impl HostContext, members: &[String]) -> bool {
        host.input(&self.name, |engine, now| engine.escrow_mut().lacks_supply(members, self.refusals, now))
            == Some(true)
    }
}

/// Returns whether all these members are unreachable.
pub(crate) fn are_unreachable(host: &mut impl HostContext, silent: &Silent) -> bool {
    let view = ClusterView::capture(host);
    let unreachable = view.unreachable(host);
    silent.names.iter().all(|name| unreachable.contains(name))
}

/// Returns whether a document's other replica hosts can have newer data, because this host is starting, partitioned
/// from them or lagging.
pub(crate) fn is_isolated(host: &mut impl HostContext, name: &str) -> bool {
    if is_settled(host) {
        return false;
    }
    let keepers = review(host).replica_hosts(host, name);
    host.completeness(|ours| ours.bootstrap.is_isolated(|other| keepers.contains(other)))
}

/// Returns whether the host is ready, and either has a link to a replica host of a document or is the only one.
#[cfg(feature = "quic")]
pub(crate) fn can_look_up(host: &mut impl HostContext, name: &str) -> bool {
    let review = review(host);
    let others = review.assigned_hosts(host, name);
    review.state.is_ready()
        && (others.is_empty() || review.view.links().any(|(peer, _)| others.contains(peer)))
}

/// Checks that `count` other members can store a change to a document.
///
/// # Errors
/// Returns the achievable number of copies, and the unreachable replica hosts. The caller should wait for only that
/// many copies.
pub(crate) fn check_copies(
    host: &mut impl HostContext,
    name: &str,
    count: usize,
) -> Result<(), (usize, Silent)> {
    let view = ClusterView::capture(host);
    let unreachable = view.unreachable(host);
    let mut holders: BTreeSet<_> =
        view.members.keys().filter(|other| view.placement.holds(other, name)).collect();
    if holders.len() < count {
        holders.extend(&view.dialling.unreached);
    }
    let (absent, others): (Vec<_>, Vec<_>) =
        holders.into_iter().partition(|other| unreachable.contains(*other));
    if others.len() >= count { Ok(()) } else { Silent::check(absent).map_err(|away| (others.len(), away)) }
}

/// Returns whether the host knows of no other host: it has no member, and no configured peer.
pub(crate) fn is_standalone(host: &mut impl HostContext) -> bool {
    let view = ClusterView::capture(host);
    view.members.is_empty() && view.dialling.unreached.is_empty()
}

/// Returns whether the host still compares its documents with a linked one, or gets those that differed.
pub(crate) fn is_catching_up(host: &mut impl HostContext) -> bool {
    let mut is_behind = false;
    host.each_link(|link| {
        let has_arrived = link.backlog.is_compared() && link.backlog.missing() == 0;
        is_behind |= link.mux.peer_keeps_all() == Some(true) && !has_arrived;
    });
    is_behind
}

/// Returns whether the host may report a document that it lacks as not found. Until then a call waits, with
/// [`Need::Certainty`].
pub(crate) fn may_report_not_found(host: &mut impl HostContext, name: &str) -> bool {
    let mut unknown = if is_settled(host) { None } else { Some(review(host).replica_hosts(host, name)) };
    let key = host.key_of(name);
    let resumed = host.completeness(|ours| ours.bootstrap.resumed());
    let mut is_expected = false;
    host.each_link(|link| {
        if link.backlog.freshness(&key, resumed, None) != Freshness::Current || link.backlog.is_failed(&key) {
            // A document that a comparison or a probe has found exists, even if its transfer is slow.
            let exists = link.backlog.is_expected(&key) || link.backlog.probes.is_found(&key);
            is_expected |= link.mux.peer_keeps_all() == Some(true) && exists;
        } else if let Some(keepers) = &mut unknown {
            keepers.remove(link.name);
        }
    });
    let knows_name = unknown.is_none_or(|keepers| {
        host.completeness(|ours| ours.bootstrap.knows_names(|other| keepers.contains(other)))
    });
    if knows_name && !is_expected {
        return true;
    }
    let Some(quorum) = review(host).quorum(host, name, None) else { return false };
    !host.completeness(|ours| ours.bootstrap.expects_link(|other| !quorum.contains(other)))
}

pub(super) fn is_settled(host: &mut impl HostContext) -> bool {
    let now = host.now().mono;
    host.completeness(|ours| ours.bootstrap.is_settled(now, !ours.placement().is_empty()))
}

/// Returns the members that block some calls now, and the configured peers that count as members.
pub(crate) fn obstacles(view: &ClusterView) -> Vec<(String, Obstacle)> {
    let peers = view.unreached.iter().filter(|peer| !view.members.contains_key(*peer));
    view.members
        .iter()
        .filter_map(|(name, member)| obstacle_of(member).map(|obstacle| (name.clone(), obstacle)))
        .chain(peers.map(|peer| (peer.clone(), Obstacle::Unreached)))
        .collect()
}

fn obstacle_of(member: &Member) -> Option<Obstacle> {
    match &member.link {
        None if member.is_relayed => None,
        None if member.flags == MemberFlags::default() => Some(Obstacle::Unknown),
        None => Some(Obstacle::Unlinked),
        Some(link) if !link.is_compared => None,
        Some(link) if link.flags()?.has(MemberFlags::GUARANTEES) && link.takes_shares() => None,
        Some(_) => Some(Obstacle::Outdated),
    }
}

fn is_expired(host: &mut impl HostContext, name: &str) -> bool {
    let key = host.key_of(name);
    let now = host.now();
    host.tombstones(|table| table.is_due(&key, table.earliest_now(now)))
}
