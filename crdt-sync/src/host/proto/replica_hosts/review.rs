//! Reviews a host's links to decide its completeness, readiness and escrow admission.

use std::collections::BTreeSet;
use std::time::Duration;

use super::bootstrap::{Event, LinkSummary, Proof, Reachability};
use super::completeness::Completeness;
use super::context::HostContext;
use super::shares;
use super::view::{ClusterView, LinkState, MAX_LISTED_DEPARTED, Member};
use crate::host::proto::deletion::{Horizon, HostRecord, MemberFlags};
use crate::host::proto::placement::Placement;
use crate::proto::error::PeerError;
use crate::proto::machine::{Donor, Machine};
use crate::proto::readiness::state::{Certainty, HostState, Silent};
use crate::proto::readiness::status_note::{JoinBlocker, StatusNote, Times, prefix_hash};
use crate::proto::time::Now;

/// The result of a [`review`].
#[derive(Debug)]
pub(crate) struct Review {
    pub(crate) view: ClusterView,
    pub(crate) state: HostState,
    /// The largest number of documents that are still to arrive from one linked host.
    pub(crate) missing: usize,
    /// The prefixes of the placement rules for which the host may be incomplete. While it assumes that it is the first
    /// host, these are only the [moved ones](moved_prefixes).
    pub(crate) incomplete: BTreeSet<String>,
    /// The members whose data would make the host complete.
    pub(crate) awaited: Silent,
}

impl Review {
    /// Checks that the host may rely on its local copy of a document, for example to recognise a retried request.
    pub(crate) fn check_complete_for(&self, name: &str) -> Result<(), Silent> {
        let is_incomplete = self.state == HostState::Refused
            || self.incomplete.contains(self.view.placement.matching_prefix(name));
        if is_incomplete { Err(self.awaited.clone()) } else { Ok(()) }
    }

    /// Returns whether the host is complete for all its placement rules.
    pub(crate) fn is_complete(&self) -> bool {
        self.state != HostState::Refused && self.incomplete.is_empty()
    }
}

/// Updates the host's completeness from its links, and announces the result to the peers. Call this before a new link
/// reads its first frame, after a peer's status message, about once a second, and before each use of the result.
pub(crate) fn review(host: &mut impl HostContext) -> Review {
    let view = ClusterView::capture(host);
    let now = host.now();
    let donors = host.root(Machine::donors);
    let retired = host.root(Machine::retired);
    let has_retired = !retired.is_empty();
    // Each handshake carries the record, so it must not grow with the history of a fleet.
    for former in [&view.departed, &retired] {
        if !view.keeps_all && former.len() > MAX_LISTED_DEPARTED {
            host.record(|record| record.forget_among_devices(former));
        }
    }
    let mut links = summarise(&view, host.document_count() == 0);
    let hosts = reachabilities(&view, &view.unreachable(host));
    let (review, became_complete) = host.completeness(|ours| {
        let was_complete = ours.is_complete();
        update_last_seen(ours, &view, now.mono);
        ours.differing = view.last_differing();
        update_early_donors(ours, &view, &donors);
        update_announcers(ours, &view);
        links.awaits_announced = !ours.announcers.is_empty();
        links.awaits_responses |= ours.must_join && links.hosts == 0;
        let (proof, awaited) = resolve(ours, &view, &donors, links, has_retired);
        ours.bootstrap.advance(Event::Reviewed { now: now.mono, links, proof, hosts });
        ours.blocker = own_blocker(ours, &view, links, &awaited);
        let incomplete =
            if ours.bootstrap.is_first() { moved_prefixes(ours, &view) } else { ours.incomplete.clone() };
        let review =
            Review { view, state: ours.bootstrap.state(), missing: links.missing, incomplete, awaited };
        (review, ours.is_complete() && !was_complete)
    });
    if became_complete {
        host.root_input(|engine, _| engine.set_complete(true));
    }
    if host.completeness(|ours| ours.bootstrap.is_half_joined()) {
        host.record(HostRecord::begin_join);
    }
    shares::review(host, &review.view, &donors, review.is_complete());
    exchange_status(host, &review.view, links.is_empty, now);
    review
}

/// Records a heartbeat, so that the state machine can detect a process pause. Call this every second. Returns the end
/// of the last pause.
pub(crate) fn tick(host: &mut impl HostContext) -> Option<Duration> {
    let now = host.now().mono;
    host.completeness(|ours| {
        ours.bootstrap.advance(Event::Tick { now });
        ours.bootstrap.resumed()
    })
}

/// Records the flags and clocks of the linked members, and sends them this host's status if it has changed.
fn exchange_status(host: &mut impl HostContext, view: &ClusterView, is_empty: bool, now: Now) {
    let ours = local_status(host, view, Times::default());
    let has_deadlines = host.tombstones(|table| {
        for (name, link) in view.links() {
            if let Some(flags) = link.flags() {
                table.host_record_mut().add_member(name, flags);
            }
        }
        let clocks = view.links().filter_map(|(name, link)| Some((name, link.status.as_ref()?.1)));
        table.record_clocks(clocks, |name| view.members.contains_key(name), view.keeps_all, now);
        if ours.trust.is_complete && view.links().any(|(_, link)| link.shares_deletions) {
            table.start_coverage(now);
        }
        table.len() > 0
    });
    let needs_clock = has_deadlines || view.keeps_all || !is_empty;
    let horizon = host.tombstones(|table| table.is_enabled().then(|| table.horizon()));
    // A link keeps the first placement that it announces, and a placement change closes only the existing links. Another
    // thread can make such a change during the review, so the placement is read after the links that get it.
    let placement = host.completeness(|ours| ours.placement().clone());
    host.each_link(|link| {
        let captured = view.members.get(link.name).and_then(|member| member.link.as_ref());
        if captured.is_none_or(|captured| captured.comparison.link != link.id) {
            return;
        }
        // A peer lists this host as a member at once. If the link closed before this frame, the peer would assume that
        // this host cannot delete.
        if let Some(horizon) = horizon {
            link.mux.announce_deletions(horizon);
        }
        link.mux.send_placement(&placement);
        if link.mux.notes.needs_status(&ours, needs_clock, now) {
            link.mux.send_status(&ours, now);
        }
    });
}

/// Checks a peer's purge horizon against this host's current one, and records it.
///
/// An empty store inherits the age of its sources. Its other peers then check it again, before any document of the
/// source can reach them. Otherwise it would carry deleted documents from an old backup to them.
///
/// # Errors
/// If one of the two stores has missed purged tombstones. The link must end.
pub(crate) fn record_horizon(
    host: &mut impl HostContext,
    peer: &str,
    theirs: Horizon,
) -> Result<(), PeerError> {
    if let Some(ours) = host.tombstones(|table| table.record_horizon(peer, theirs))? {
        host.each_link(|link| link.mux.update_horizon(ours));
    }
    Ok(())
}

/// Returns the status message that this host sends to its peers.
pub(crate) fn local_status(host: &mut impl HostContext, view: &ClusterView, times: Times) -> StatusNote {
    let trust = host.completeness(|ours| ours.trust());
    StatusNote { wall_ms: host.now().wall_ms, times, roster: view.roster, trust }
}

/// Returns the incomplete prefixes that a former placement, or a linked host's placement, does not assign to this host.
///
/// Other members withhold such documents, so they can exist although the comparison was empty. Stability rounds have
/// also excluded this host. They may have dropped the receipt of a request, and a retry here would count twice.
fn moved_prefixes(ours: &Completeness, view: &ClusterView) -> BTreeSet<String> {
    if !view.keeps_all || view.members.is_empty() {
        return BTreeSet::new();
    }
    let mut others = ours.former_placements();
    for (_, link) in view.links() {
        if link.keeps_all == Some(true) && !link.has_same_placement {
            others.push(Placement::clone(&link.placement));
        }
    }
    let is_held_in_all = |name: &str| others.iter().all(|other| other.holds(&view.local_name, name));
    &view.placement.gained_prefixes(&view.local_name, &others, is_held_in_all) & &ours.incomplete
}

fn update_last_seen(ours: &mut Completeness, view: &ClusterView, at: Duration) {
    let unreached = &view.dialling.unreached;
    ours.last_seen.retain(|name, _| view.members.contains_key(name) || unreached.contains(name));
    for name in view.members.keys().chain(unreached) {
        let member = view.members.get(name);
        if member.is_some_and(|member| member.link.is_some()) || !ours.last_seen.contains_key(name) {
            ours.last_seen.insert(name.clone(), at);
        }
    }
}

fn update_early_donors(ours: &mut Completeness, view: &ClusterView, donors: &[Donor]) {
    if ours.bootstrap.certainty() != Certainty::Unknown {
        ours.early_donors.clear();
        return;
    }
    ours.early_donors.retain(|name| view.members.contains_key(name));
    for (name, member) in view.members.iter().filter(|(_, member)| member.link.is_some()) {
        if delivered_donor(view, donors, name, member).is_none() {
            ours.early_donors.remove(name);
        } else if view.dialling.awaits_addresses {
            ours.early_donors.insert(name.clone());
        }
    }
}

fn update_announcers(ours: &mut Completeness, view: &ClusterView) {
    if !ours.lacks_donor() {
        ours.announcers.clear();
        return;
    }
    ours.announcers.retain(|name| view.members.contains_key(name));
    for (name, link) in view.links() {
        if link.has_arrived() {
            ours.announcers.remove(name);
        } else if link.found_new && !link.is_recheck || link.is_complete_host() {
            ours.announcers.insert(name.clone());
        }
    }
}

/// Returns the blocker that the host announces. `awaited` has the members that have not delivered their data.
///
/// A host that waits only for the blockers of its peers has none. Otherwise two hosts that have lost their donor would hold
/// each other back forever. A recheck is no blocker either, because each change of a blocker makes the peers recheck.
fn own_blocker(ours: &Completeness, view: &ClusterView, links: LinkSummary, awaited: &Silent) -> JoinBlocker {
    let is_rechecked = |name: &String| {
        let link = view.members.get(name).and_then(|member| member.link.as_ref());
        link.is_some_and(|link| link.is_recheck && view.has_announced_handover(link))
    };
    let is_resolved = ours.is_current(&view.placement) && !ours.is_refused();
    let expects_members = view.dialling.awaits_addresses || ours.bootstrap.is_discovering(links);
    let has_all_deliveries =
        is_resolved && !expects_members && !links.awaits_announced && awaited.names.iter().all(is_rechecked);
    if ours.bootstrap.lacks_announced(links) && !has_all_deliveries {
        JoinBlocker::Data
    } else {
        view.dialling.blocker
    }
}

/// Marks the placement rules whose data has arrived as complete. Returns the resulting proof, and the members that have
/// not delivered their data.
fn resolve(
    ours: &mut Completeness,
    view: &ClusterView,
    donors: &[Donor],
    links: LinkSummary,
    has_retired: bool,
) -> (Proof, Silent) {
    let mut proof = Proof { certainty: ours.bootstrap.certainty(), knows_members: false };
    if !ours.is_current(&view.placement) || ours.is_refused() {
        return (proof, Silent::default());
    }
    let mut has_complete_donor = false;
    for (name, member) in &view.members {
        let Some(donor) = delivered_donor(view, donors, name, member) else { continue };
        let Some(link) = &member.link else { continue };
        if donor.has_root && (link.keeps_all == Some(true) || !view.keeps_all) {
            has_complete_donor |= inherit_certainty(ours, view, (name, link), donor, &mut proof);
        }
    }
    let is_awaited = |name: &str, member: &Member| {
        !member.is_relayed
            && !ours.early_donors.contains(name)
            && delivered_donor(view, donors, name, member).is_none()
    };
    let hosts = view.members.iter().filter(|(_, member)| view.keeps_all && !member.is_device());
    let awaited_hosts = hosts
        .filter(|&(name, member)| is_awaited(name, member) || may_have_misplaced(view, member))
        .map(|(name, _)| name);
    // A host that has met no member assumes that it is the first one only if it expects no peers. A node that lists only
    // itself expects them until it is ready, because a cached DNS result can lack them.
    let expects_peers = view.dialling.awaits_root
        || ours.must_join
        || ours.bootstrap.roster_in_doubt() && !view.dialling.unreached.is_empty();
    let is_outside =
        proof.certainty == Certainty::Unknown && expects_peers && view.members.is_empty() && !has_retired;
    let awaits_unreached = ours.must_join || is_outside || view.dialling.awaits_addresses;
    let awaited_peers: &[String] = if awaits_unreached { &view.unreached } else { &[] };
    let awaited = Silent::check(awaited_hosts.chain(awaited_peers)).err();
    // A departed node has no data, and a fleet has many of them.
    let is_exempt = |name: &String| !view.keeps_all && view.departed.contains(name);
    let all_delivered =
        !view.members.iter().any(|(name, member)| is_awaited(name, member) && !is_exempt(name));
    // A complete member knows the cluster, so a further address cannot lead to an older one (J9).
    let is_held_back = ours.bootstrap.is_new() && view.held_back().next().is_some();
    let awaits_responses = (view.dialling.awaits_addresses || is_held_back) && !has_complete_donor;
    let knows_peers = !is_outside && !awaits_responses && !ours.bootstrap.is_discovering(links);
    if awaited.is_none() && knows_peers && (view.keeps_all || all_delivered) {
        ours.incomplete.clear();
        if all_delivered {
            proof.certainty = Certainty::Complete;
        }
        if !view.links().any(|(_, link)| link.has_failed) {
            ours.clear_history();
        }
    }
    if ours.incomplete.is_empty() {
        proof.certainty = proof.certainty.max(Certainty::Joined);
    }
    // Each configured peer has had a link, so none of them is an unknown member.
    proof.knows_members |= proof.certainty >= Certainty::Joined && view.dialling.unreached.is_empty();
    (proof, awaited.unwrap_or_default())
}

/// Inherits the certainty of a peer that has delivered its data, and that keeps all documents that this host does. Returns
/// whether the peer is complete.
fn inherit_certainty(
    ours: &mut Completeness,
    view: &ClusterView,
    (name, link): (&str, &LinkState),
    donor: &Donor,
    proof: &mut Proof,
) -> bool {
    ours.incomplete.retain(|prefix| {
        let is_peer_complete = match &link.compared {
            _ if !view.placement.holds(name, prefix) => false,
            Some(theirs) => !theirs.incomplete.contains(&prefix_hash(prefix)),
            // Without its status message, the donor's newly assigned rules are unknown.
            None => donor.is_complete && view.placement.is_empty(),
        };
        !is_peer_complete
    });
    let is_complete = link.compared.as_ref().map_or(donor.is_complete, |theirs| theirs.is_complete);
    if is_complete && ours.incomplete.is_empty() {
        proof.certainty = Certainty::Complete;
    }
    let knows_all = is_complete && link.trust().is_none_or(|theirs| !theirs.roster_in_doubt);
    let has_same_roster = link.status.as_ref().is_none_or(|(theirs, _)| theirs.roster == view.roster);
    proof.knows_members |= knows_all && (has_same_roster || donor.has_same_roster);
    is_complete
}

/// Returns whether a member is linked, and has not yet shown that it stores only the documents placed on it.
fn may_have_misplaced(view: &ClusterView, member: &Member) -> bool {
    member.link.as_ref().is_some_and(|link| !view.has_handed_over(link))
}

/// Returns a member as a donor, if it is linked and [has delivered](has_delivered) its documents.
fn delivered_donor<'a>(
    view: &ClusterView,
    donors: &'a [Donor],
    name: &str,
    member: &Member,
) -> Option<&'a Donor> {
    let donor = Donor::find(donors, name)?;
    let link = member.link.as_ref()?;
    has_delivered(view, link).then_some(donor)
}

/// Returns whether this host has all named documents that the peer had at the start of their comparison.
fn has_delivered(view: &ClusterView, link: &LinkState) -> bool {
    // A host with another placement can withhold documents.
    let may_withhold = view.keeps_all && link.keeps_all == Some(true) && !link.has_same_placement;
    link.has_arrived() && !may_withhold
}

/// Returns the connectivity to each other host, and to each configured peer that counts as one.
fn reachabilities(view: &ClusterView, unreachable: &BTreeSet<String>) -> Vec<(String, Reachability)> {
    let hosts = view.members.iter().filter(|(_, member)| !member.is_device()).map(|(name, _)| name);
    hosts.chain(&view.unreached).map(|name| (name.clone(), reachability(view, unreachable, name))).collect()
}

fn reachability(view: &ClusterView, unreachable: &BTreeSet<String>, name: &str) -> Reachability {
    match view.members.get(name) {
        Some(Member { link: Some(link), flags, .. })
            if view.keeps_all && link.keeps_all.unwrap_or(flags.has(MemberFlags::KEEPS_ALL)) =>
        {
            let is_incomplete =
                link.trust().is_some_and(|theirs| !theirs.is_complete && !theirs.incomplete.is_empty());
            Reachability::Linked { comparison: link.comparison, is_incomplete }
        }
        Some(member) if member.link.is_some() || member.is_relayed => Reachability::Passive,
        _ if unreachable.contains(name) => Reachability::Unreachable,
        _ => Reachability::Unlinked,
    }
}

fn summarise(view: &ClusterView, is_empty: bool) -> LinkSummary {
    let hosts = || view.links().map(|(_, link)| link);
    let is_complete = |link: &LinkState| link.compared.as_ref().is_some_and(|theirs| theirs.is_complete);
    LinkSummary {
        hosts: hosts().count(),
        comparing: hosts().filter(|link| !link.is_compared).count(),
        missing: hosts().map(|link| link.missing).max().unwrap_or(0),
        found_new: hosts().any(|link| link.found_new),
        has_failed: hosts().any(|link| link.has_failed),
        // With few links, the host never dials most peers. But a peer that is new too is not enough.
        awaits_peers: view.dialling.awaits_peers && !(view.few_links && hosts().any(is_complete)),
        is_rejected: view.dialling.is_rejected,
        is_empty,
        awaits_responses: view.dialling.awaits_addresses || view.held_back().next().is_some(),
        awaits_announced: false,
        has_complete_host: hosts().any(LinkState::is_complete_host),
    }
}
