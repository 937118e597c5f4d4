//! The members that are away, and the waits that cannot end without them.
//!
//! A member is *away* if it has no link, is not relayed, and has sent nothing for ten seconds.
//! No safety depends on these decisions: they only end a wait before its limit.

use std::collections::BTreeSet;

use super::barrier::SyncBarrier;
use super::context::HostContext;
use super::review::review;
use super::shares;
use super::view::{ClusterView, Member, Silent};
use crate::proto::multidoc::backlog::Freshness;
use crate::proto::tombstones::MemberFlags;

/// The thing that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need {
    /// The changes of all keepers of the name.
    All,
    /// The same for all names with this beginning.
    AllBelow,
    /// The state of a session token.
    Session,
    /// The removal of an expired document.
    ExpiredName,
    /// The data that makes a new or restored host sure of the name.
    Certainty,
    /// The confirmation that no other host holds the name.
    SoleHolder,
    /// The rights that the last edit of the document lacked. Check directly after each refused attempt.
    Rights,
}

/// Accompanies one wait, and finds out whether it is hopeless.
#[derive(Debug)]
pub struct AbsenceCheck {
    name: String,
    need: Need,
    /// Brings the data of the linked keepers. It is asked only while a keeper is away.
    barrier: SyncBarrier,
    /// The number of refused edits of the document before the attempt.
    refusals: Option<u64>,
}

/// The reason why a member blocks some calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It has no link.
    Unlinked,
    /// It has no link, and has never announced its features. It can be an earlier name of a host.
    Unknown,
    /// It runs an older version.
    Outdated,
    /// It is a configured peer that has never answered.
    Unreached,
}

impl AbsenceCheck {
    /// Begins the check for a name, or for a prefix.
    #[must_use]
    pub fn new(name: &str, need: Need) -> Self {
        Self { name: name.to_owned(), need, barrier: SyncBarrier::about(name), refusals: None }
    }

    /// Call it before each attempt of a sale. Other edits can come between the attempt and [`poll`](Self::poll).
    pub(crate) fn begin_attempt(&mut self, host: &mut impl HostContext) {
        if host.input(&self.name, |engine, _| engine.has_open_deliveries()) == Some(true) {
            shares::take(host, &self.name);
        }
        self.refusals = host.input(&self.name, |engine, _| engine.refusals());
    }

    /// Call it while the wait lasts.
    ///
    /// # Errors
    /// The members that are away, if the others have nothing more to give. Their last data can have just arrived, so test
    /// the condition of the wait once more.
    pub(crate) fn poll(&mut self, host: &mut impl HostContext) -> Result<(), Silent> {
        let view = ClusterView::of(host);
        let away = view.away(host);
        if away.is_empty() {
            return Ok(());
        }
        let (absent, others): (Vec<_>, Vec<_>) =
            self.needed(host, &view).into_iter().partition(|member| away.contains(member));
        if absent.is_empty() {
            return Ok(());
        }
        let has_link = |name: &String| view.members.get(name).is_some_and(|member| member.link.is_some());
        let is_hopeless = match self.need {
            Need::All | Need::AllBelow | Need::SoleHolder => true,
            Need::Certainty => others.is_empty(),
            Need::Session => others.iter().all(has_link) && self.has_heard(host, has_link),
            // A linked keeper can have a later deadline, or the deletion.
            Need::ExpiredName => self.has_heard(host, has_link),
            Need::Rights => self.has_heard(host, has_link) && self.lacks_supply(host, &others),
        };
        if is_hopeless { Silent::check(&absent) } else { Ok(()) }
    }

    /// Returns the members that can end the wait, alone or together.
    fn needed(&self, host: &mut impl HostContext, view: &ClusterView) -> Vec<String> {
        let name = self.name.as_str();
        let exchanged = host.input(name, |engine, _| engine.others()).unwrap_or_default();
        let members: Vec<_> = match self.need {
            Need::Certainty => return review(host).check_sure_of(name).err().unwrap_or_default().names,
            Need::SoleHolder => {
                let review = review(host);
                if review.check_sure_of(name).is_err() {
                    return Vec::new();
                }
                return review.is_sole_holder(host, name).err().unwrap_or_default().names;
            }
            Need::ExpiredName if !is_expired(host, name) => return Vec::new(),
            Need::ExpiredName if view.links().next().is_none() => {
                // The host also needs the clock of one other host.
                let clocks = view
                    .members
                    .iter()
                    .filter(|(_, member)| member.flags.has(MemberFlags::PROMISES) && !member.is_device());
                let away = view.away(host);
                let has_none = clocks.clone().all(|(other, _)| away.contains(other));
                let keepers = view.keepers(host, name, Some(&exchanged));
                if has_none { keepers.chain(clocks).collect() } else { keepers.collect() }
            }
            Need::ExpiredName | Need::Rights => view.keepers(host, name, Some(&exchanged)).collect(),
            Need::All | Need::Session => view.keepers(host, name, None).collect(),
            Need::AllBelow => view.hosts_below(name).collect(),
        };
        members.into_iter().map(|(member, _)| member).chain(&view.unreached).cloned().collect()
    }

    /// Returns whether this host has the data of all linked keepers.
    fn has_heard(&mut self, host: &mut impl HostContext, has_link: impl Fn(&String) -> bool) -> bool {
        !self.barrier.catch_up(host).is_err_and(|silent| silent.names.iter().any(has_link))
    }

    /// Returns whether these members have too few rights for the refused sale.
    fn lacks_supply(&mut self, host: &mut impl HostContext, members: &[String]) -> bool {
        host.input(&self.name, |engine, now| engine.lacks_supply(members, self.refusals, now)) == Some(true)
    }
}

/// Returns whether all these members are away.
pub(crate) fn are_away(host: &mut impl HostContext, silent: &Silent) -> bool {
    let view = ClusterView::of(host);
    let away = view.away(host);
    silent.names.iter().all(|name| away.contains(name))
}

/// Returns whether the other keepers of a name should serve its calls, because this host starts, is cut off from them or
/// is behind them.
pub(crate) fn is_isolated(host: &mut impl HostContext, name: &str) -> bool {
    if is_settled(host) {
        return false;
    }
    let keepers = review_keepers(host, name);
    host.completeness(|ours| ours.bootstrap.is_isolated(|other| keepers.contains(other)))
}

/// Checks that this many other members can store a change of a name.
///
/// # Errors
/// The number that can, and the holders that are away. Wait for that many copies.
pub(crate) fn check_copies(
    host: &mut impl HostContext,
    name: &str,
    count: usize,
) -> Result<(), (usize, Silent)> {
    let view = ClusterView::of(host);
    let away = view.away(host);
    let mut holders: BTreeSet<_> =
        view.members.keys().filter(|other| view.placement.holds(other, name)).collect();
    if holders.len() < count {
        holders.extend(&view.dialling.unreached);
    }
    let (absent, others): (Vec<_>, Vec<_>) = holders.into_iter().partition(|other| away.contains(*other));
    if others.len() >= count { Ok(()) } else { Silent::check(absent).map_err(|away| (others.len(), away)) }
}

/// Returns whether the host knows of no other host: it has no member, and no configured peer.
pub(crate) fn is_single(host: &mut impl HostContext) -> bool {
    let view = ClusterView::of(host);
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

/// Returns whether the host may take a document that it lacks for missing. Until then a call waits, with [`Need::Certainty`].
pub(crate) fn may_report_missing_of(host: &mut impl HostContext, name: &str) -> bool {
    let mut unknown = if is_settled(host) { None } else { Some(review_keepers(host, name)) };
    let key = host.key_of(name);
    let resumed = host.completeness(|ours| ours.bootstrap.resumed());
    let mut is_expected = false;
    host.each_link(|link| {
        if link.backlog.freshness(&key, resumed, None) != Freshness::Current || link.backlog.is_failed(&key) {
            // A document that a comparison or a probe has found exists, however long its transfer takes.
            let exists = link.backlog.is_expected(&key) || link.backlog.is_found(&key);
            is_expected |= link.mux.peer_keeps_all() == Some(true) && exists;
        } else if let Some(keepers) = &mut unknown {
            keepers.remove(link.name);
        }
    });
    !is_expected
        && unknown.is_none_or(|keepers| {
            host.completeness(|ours| ours.bootstrap.knows_names(|other| keepers.contains(other)))
        })
}

pub(super) fn is_settled(host: &mut impl HostContext) -> bool {
    let now = host.now().mono;
    host.completeness(|ours| ours.bootstrap.is_settled(now, !ours.placement().is_empty()))
}

/// Updates the state of the host, and returns the other hosts that can keep a name.
pub(super) fn review_keepers(host: &mut impl HostContext, name: &str) -> BTreeSet<String> {
    let view = review(host).view;
    view.keepers(host, name, Some(&[])).map(|(other, _)| other).chain(&view.unreached).cloned().collect()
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
        Some(link) if link.may_be_host && !link.is_compared => None,
        Some(link) if link.flags()?.has(MemberFlags::PROMISES) && link.takes_shares() => None,
        Some(_) => Some(Obstacle::Outdated),
    }
}

fn is_expired(host: &mut impl HostContext, name: &str) -> bool {
    let key = host.key_of(name);
    let now = host.now();
    host.tombstones(|known| known.is_due(&key, known.early(now)))
}
