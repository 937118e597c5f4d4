//! The question *sure*, and the other conclusions that a host draws from the state of its links.

use std::collections::BTreeSet;
use std::time::Duration;

use super::completeness::Completeness;
use super::context::HostContext;
use super::join::{LinkSummary, NotReady};
use super::shares;
use super::view::{ClusterView, Linked, Member, Silent};
use crate::proto::error::PeerError;
use crate::proto::machine::{Donor, Machine};
use crate::proto::multidoc::mux::notes::{Standing, line_hash};
use crate::proto::tombstones::{Horizon, Times};

/// The result of a [`review`].
#[derive(Debug)]
pub(crate) struct Review {
    pub(crate) survey: ClusterView,
    /// The reason why a host that keeps all documents lacks some, or cannot know yet.
    pub(crate) lack: Option<NotReady>,
    /// The prefixes of the lines that the host is not sure of. There are none while it takes itself for the first host.
    pub(crate) unsure: BTreeSet<String>,
    /// The members whose data would end this.
    pub(crate) silent: Silent,
    is_refused: bool,
}

impl Review {
    /// Checks that the host may rely on its own data of a name, for example to recognise a repeated request.
    pub(crate) fn check_sure_of(&self, name: &str) -> Result<(), Silent> {
        let is_unsure = self.is_refused || self.unsure.contains(self.survey.placement.line(name));
        if is_unsure { Err(self.silent.clone()) } else { Ok(()) }
    }

    /// Returns whether the host is sure of all its lines.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_refused && self.unsure.is_empty()
    }
}

/// Ends the doubts that the links have resolved, and tells the peers. Call it before a new link reads its first frame, after
/// a note, about once a second, and before each use of the result.
pub(crate) fn review(site: &mut impl HostContext) -> Review {
    let (survey, now) = (ClusterView::of(site), site.now());
    let donors = site.root(Machine::donors);
    let (is_empty, has_retired) = (site.document_count() == 0, !site.root(Machine::retired).is_empty());
    let (lack, unsure, silent, is_refused, has_become_sure) = site.certainty(|ours| {
        let was_sure = ours.is_sure;
        note_contacts(ours, &survey, now.mono);
        ours.differing = survey.last_differing();
        let silent = resolve(ours, &survey, &donors, has_retired);
        let sight = sight(ours, &survey, is_empty);
        let lack = if ours.keeps_all {
            ours.join.check(sight)
        } else {
            (sight.missing > 0).then_some(NotReady::CatchingUp)
        };
        let is_first = !ours.has_joined && !ours.join.has_cluster() && !lack.is_some_and(NotReady::blocks);
        let unsure = if is_first { BTreeSet::new() } else { ours.unsure.clone() };
        (lack, unsure, silent, ours.is_refused, ours.is_sure && !was_sure)
    });
    if has_become_sure {
        site.root_input(|engine, _| engine.set_sure(true));
    }
    shares::review(site, &survey, &donors, unsure.is_empty() && !is_refused);
    let ours = standing(site, &survey, Times::default());
    let has_deadlines = site.tombstones(|known| {
        for (name, link) in survey.links() {
            link.traits().into_iter().for_each(|traits| known.add_member(name, traits));
        }
        let clocks = survey.links().filter_map(|(name, link)| Some((name, link.standing.as_ref()?.1)));
        known.note_clocks(clocks, |name| survey.members.contains_key(name), survey.keeps_all, now);
        if ours.trust.is_sure && survey.links().any(|(_, link)| link.shares_deletions) {
            known.begin_to_cover(now);
        }
        known.len() > 0
    });
    let needs_clock = has_deadlines || survey.keeps_all || !is_empty;
    let horizon = site.tombstones(|known| known.is_enabled().then(|| known.horizon()));
    site.each_link(|link| {
        // A peer lists this host as a member at once. If the link ended before this frame, it would take it for an old one.
        if let Some(horizon) = horizon {
            link.mux.announce_deletions(horizon);
        }
        link.mux.tell_setting(&survey.placement);
        link.mux.notes.forget_probes(now.mono);
        if link.mux.notes.lacks(&ours, needs_clock, now) {
            link.mux.tell_standing(&ours, now);
        }
    });
    Review { survey, lack, unsure, silent, is_refused }
}

/// Checks the horizon of a peer against the present one of this host, and notes it.
///
/// An empty store takes the age of its sources. Its other peers then check it again, before any document of the source can
/// reach them. Otherwise it would carry deleted documents from an old backup to them.
///
/// # Errors
/// If one of the two stores has missed purged tombstones. The link must end.
pub(crate) fn note_horizon(
    site: &mut impl HostContext,
    peer: &str,
    theirs: Horizon,
) -> Result<(), PeerError> {
    if let Some(ours) = site.tombstones(|known| known.note_horizon(peer, theirs))? {
        site.each_link(|link| link.mux.announce_again(ours));
    }
    Ok(())
}

/// Returns the note about this host.
pub(crate) fn standing(site: &mut impl HostContext, survey: &ClusterView, times: Times) -> Standing {
    let trust = site.certainty(|ours| ours.trust());
    Standing {
        wall_ms: site.now().wall_ms,
        times,
        roster: survey.roster,
        trust,
        takes_early_data: true,
        takes_shares: true,
    }
}

fn note_contacts(ours: &mut Completeness, survey: &ClusterView, at: Duration) {
    let unreached = &survey.dialling.unreached;
    ours.contacts.retain(|name, _| survey.members.contains_key(name) || unreached.contains(name));
    for name in survey.members.keys().chain(unreached) {
        let member = survey.members.get(name);
        if member.is_some_and(|member| member.link.is_some()) || !ours.contacts.contains_key(name) {
            ours.contacts.insert(name.clone(), at);
        }
    }
}

/// Ends doubts. Returns the members that have not delivered their data.
fn resolve(ours: &mut Completeness, survey: &ClusterView, donors: &[Donor], has_retired: bool) -> Silent {
    if !ours.is_current(&survey.placement) || ours.is_refused {
        return Silent::default();
    }
    let delivered = |name: &str, member: &Member| {
        let donor = donors.iter().find(|donor| donor.name == name)?;
        member.link.as_ref().is_some_and(|link| has_delivered(survey, link)).then_some(donor)
    };
    for (name, member) in &survey.members {
        let (Some(donor), Some(link)) = (delivered(name, member), &member.link) else { continue };
        if donor.has_root && (link.keeps_all == Some(true) || !survey.keeps_all) {
            learn_from(ours, survey, (name, link), donor);
        }
    }
    let is_missed =
        |(name, member): &(&String, &Member)| !member.is_relayed && delivered(name, member).is_none();
    let is_pending = |member: &Member| member.link.as_ref().is_some_and(|link| !survey.is_clear(link));
    let hosts = survey.members.iter().filter(|(_, member)| survey.keeps_all && !member.is_device());
    let hosts = hosts.filter(|entry| is_missed(entry) || is_pending(entry.1)).map(|(name, _)| name);
    // A host that has met no member takes itself for the first one only if it expects none.
    let expects_peers = ours.must_join || ours.doubts_peers && !survey.dialling.unreached.is_empty();
    let is_outside = !ours.has_joined && expects_peers && survey.members.is_empty() && !has_retired;
    let configured = survey.unreached.iter().filter(|_| ours.must_join || is_outside);
    let silent = Silent::check(hosts.chain(configured)).err();
    let has_heard_all = !survey.members.iter().any(|entry| is_missed(&entry));
    if silent.is_none() && !is_outside && (survey.keeps_all || has_heard_all) {
        ours.unsure.clear();
        ours.is_sure |= has_heard_all;
        if !survey.links().any(|(_, link)| link.has_failed) {
            ours.settle();
        }
    }
    ours.has_joined |= ours.unsure.is_empty();
    ours.doubts_peers &= !ours.has_joined || !survey.dialling.unreached.is_empty();
    silent.unwrap_or_default()
}

/// Takes over the certainty of a peer that has delivered its data, and that keeps all documents that this host does.
fn learn_from(ours: &mut Completeness, survey: &ClusterView, (name, link): (&str, &Linked), donor: &Donor) {
    let is_sure_of = |prefix: &str| match &link.compared {
        _ if !survey.placement.holds(name, prefix) => false,
        Some(theirs) => !theirs.unsure.contains(&line_hash(prefix)),
        // Version 0.1.2 does not tell which lines it has gained.
        None => donor.is_sure && survey.placement.is_empty(),
    };
    ours.unsure.retain(|prefix| !is_sure_of(prefix));
    let is_sure = link.compared.as_ref().map_or(donor.is_sure, |theirs| theirs.is_sure);
    ours.is_sure |= is_sure && ours.unsure.is_empty();
    let knows_all = is_sure && link.trust().is_none_or(|theirs| !theirs.doubts_peers);
    let has_same_roster = link.standing.as_ref().is_none_or(|(theirs, _)| theirs.roster == survey.roster);
    ours.doubts_peers &= !(knows_all && (has_same_roster || donor.has_same_roster));
}

/// Returns whether this host has all named documents that the peer had at the start of their comparison.
fn has_delivered(survey: &ClusterView, link: &Linked) -> bool {
    // A host with another placement can withhold documents.
    let may_withhold = survey.keeps_all && link.keeps_all == Some(true) && !link.has_same_placement;
    !link.may_be_host || link.has_arrived() && !may_withhold
}

fn sight(ours: &Completeness, survey: &ClusterView, is_empty: bool) -> LinkSummary {
    let hosts = || survey.links().map(|(_, link)| link).filter(|link| link.may_be_host);
    LinkSummary {
        hosts: hosts().count(),
        comparing: hosts().filter(|link| !link.is_compared).count(),
        missing: hosts().map(|link| link.missing).max().unwrap_or(0),
        found_new: hosts().any(|link| link.found_new),
        has_failed: hosts().any(|link| link.has_failed),
        // With few links, the host never dials most peers.
        awaits_peers: survey.dialling.awaits_peers && !(survey.few_links && hosts().next().is_some()),
        is_rejected: survey.dialling.is_rejected,
        is_empty,
        is_unsure: !ours.has_joined,
    }
}
