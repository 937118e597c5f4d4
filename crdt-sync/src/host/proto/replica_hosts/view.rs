//! A snapshot of the cluster, and the rule that determines the replica hosts of a document.
//!
//! The *replica hosts* of a document are the members that may write it and that the placement assigns it to. Any other
//! member counts too, until it has shown that it has handed over all misplaced documents. Without a link it cannot show
//! that, so it counts while this host or a linked one is [in doubt](super::completeness::Completeness::is_in_doubt), or
//! if it had another placement on its last link.
//!
//! A *device* is a member that keeps only the documents that it opens. It counts as a replica host if it has exchanged
//! the document, or if the caller cannot rule that out.
//!
//! | condition | holds when | checked by |
//! |---|---|---|
//! | *synced* | all replica hosts have sent an ack | [`barrier`](super::barrier), and each stability round of an engine |
//! | *complete* | one complete replica host has delivered its data, or all members have | [`review`](super::review) |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::bootstrap::{Comparison, Stage, UNREACHABLE_AFTER};
use super::context::{HostContext, LinkParts};
use crate::host::proto::deletion::MemberFlags;
use crate::host::proto::placement::{Placement, Progress};
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::handover::StabilityNeeds;
use crate::proto::membership::list::MemberState;
use crate::proto::membership::name_set::{NameSet, hash};
use crate::proto::readiness::dials::DialStatus;
use crate::proto::readiness::state::Silent;

use crate::proto::readiness::status_note::{StatusNote, Trust};

/// Above this many departed members, a view lists only those with known flags. They have no data, and a fleet leaves thousands.
pub(super) const MAX_LISTED_DEPARTED: usize = 128;

/// The members of the cluster at one moment, as one host sees them.
#[derive(Debug)]
pub(crate) struct ClusterView {
    pub(crate) local_name: String,
    pub(crate) keeps_all: bool,
    pub(crate) few_links: bool,
    pub(crate) placement: Arc<Placement>,
    /// All others on the roster or with a link, by name.
    pub(crate) members: BTreeMap<String, Member>,
    /// The configured peers that count as members.
    pub(crate) unreached: Vec<String>,
    /// The members without a store that have shut down gracefully. Stability rounds do not wait for them.
    pub(crate) departed: Arc<NameSet>,
    pub(crate) dialling: DialStatus,
    /// A hash of the names on the roster.
    pub(super) roster: u64,
    /// Whether this host does not link to all members.
    pub(crate) is_sparse: bool,
    is_in_doubt: bool,
    /// The members that had another placement at the last review.
    differed: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) flags: MemberFlags,
    /// Whether this host has no link to the member by design, and no other member reports it as unreachable.
    pub(super) is_relayed: bool,
    /// Whether the member's flags have not arrived yet, in a cluster whose hosts take shares. If a host fell back to
    /// the weaker rules meanwhile, a retried request would count twice.
    is_newcomer: bool,
    pub(crate) link: Option<LinkState>,
}

/// The state of the link to a member.
#[derive(Debug)]
pub(crate) struct LinkState {
    pub(crate) keeps_all: Option<bool>,
    pub(crate) shares_deletions: bool,
    pub(crate) is_compared: bool,
    /// The number of documents from the comparison that are still to arrive from the peer.
    pub(super) missing: usize,
    pub(super) comparison: Comparison,
    pub(super) found_new: bool,
    /// Whether the peer has delivered its documents, and the repeated comparison has found no more so far.
    pub(super) is_recheck: bool,
    pub(super) has_failed: bool,
    pub(crate) has_same_placement: bool,
    pub(crate) placement: Arc<Placement>,
    pub(super) progress: Progress,
    /// The peer's last status message, and the offset of its clock.
    pub(crate) status: Option<(StatusNote, i64)>,
    /// The completeness that the peer had announced at the start of the comparison.
    pub(super) compared: Option<Trust>,
}

impl ClusterView {
    pub(crate) fn capture(host: &mut impl HostContext) -> Self {
        let mut dialling = host.dialling();
        let (mut names, departed) = host.root(|engine| (engine.present_members(), engine.departed()));
        if !dialling.unlinked.is_empty() {
            // A link can end before the roster has the peer.
            let retired = host.root(Machine::retired);
            let unlisted = dialling
                .unlinked
                .drain(..)
                .filter(|name| !names.contains(name) && !departed.contains(name) && !retired.contains(name));
            dialling.unreached.extend(unlisted);
        }
        let (mut view, roster_in_doubt) = host.completeness(|ours| {
            let roster = names
                .iter()
                .chain([&ours.name])
                .map(|name| hash(name))
                .fold(departed.sum(), u64::wrapping_add);
            if departed.len() <= MAX_LISTED_DEPARTED {
                names.extend(departed.iter().cloned());
            }
            let view = Self {
                local_name: ours.name.clone(),
                keeps_all: ours.keeps_all,
                few_links: ours.few_links,
                placement: ours.placement().clone(),
                roster,
                members: names.into_iter().map(|name| (name, Member::default())).collect(),
                unreached: Vec::new(),
                departed,
                dialling,
                is_sparse: ours.few_links || ours.has_fixed_peers,
                is_in_doubt: ours.is_in_doubt(),
                differed: ours.differing.clone(),
            };
            (view, ours.bootstrap.roster_in_doubt() && !ours.few_links)
        });
        if roster_in_doubt {
            view.unreached.clone_from(&view.dialling.unreached);
        }
        host.each_link(|link| {
            let linked = LinkState::new(&link, &view.placement);
            view.is_in_doubt |= linked.trust().is_some_and(|theirs| theirs.is_in_doubt);
            view.members.entry(link.name.to_owned()).or_default().link = Some(linked);
        });
        host.record(|record| {
            for name in record.member_names().filter(|name| view.departed.contains(*name)) {
                view.members.entry(name.clone()).or_default();
            }
            for (name, member) in &mut view.members {
                member.flags = record.flags(name);
            }
        });
        let upgraded = MemberFlags::SHARES.with(MemberFlags::KEEPS_ALL);
        if view.members.values().any(|member| member.flags.has(upgraded)) {
            for member in view.members.values_mut() {
                member.is_newcomer = MemberFlags::DELETES.has(member.flags);
            }
        }
        if view.is_sparse && view.links().next().is_some() {
            for here in host.root(Machine::members).iter().filter(|member| member.state == MemberState::Here)
            {
                if let Some(member) = view.members.get_mut(&here.name) {
                    member.is_relayed = member.link.is_none();
                }
            }
        }
        view
    }

    /// Returns the other replica hosts of a document. `exchanged` has the members on the document's roster, if that is
    /// known.
    pub(crate) fn replica_hosts<'a>(
        &'a self,
        host: &'a impl HostContext,
        name: &'a str,
        exchanged: Option<&'a [String]>,
    ) -> impl Iterator<Item = (&'a String, &'a Member)> {
        self.members.iter().filter(move |(other, member)| {
            let may_have = !member.is_device() || exchanged.is_none_or(|names| names.contains(other));
            may_have && !self.is_excused(other, member, name) && host.may_write(other, name)
        })
    }

    /// Returns a cache key that changes whenever [`configure_stability`](Self::configure_stability) can give other
    /// results under the same access rule.
    pub(crate) fn cache_key(&self) -> impl PartialEq + Send + use<> {
        let mut members = Vec::with_capacity(self.members.len());
        for (name, member) in &self.members {
            members.push((name.clone(), member.link.is_some(), member.is_device(), member.is_relayed));
        }
        (
            members,
            self.departed.sum(),
            self.cleared(),
            self.unreached.clone(),
            self.is_in_doubt,
            self.placement.clone(),
        )
    }

    /// Returns the other members, except devices, that can be replica hosts of a document with this name prefix.
    pub(super) fn hosts_for_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Member)> {
        self.members.iter().filter(move |(other, member)| {
            let lines = self.placement.rules().map(|(line, _)| line).filter(|line| line.starts_with(prefix));
            !member.is_device() && lines.chain([prefix]).any(|name| !self.is_excused(other, member, name))
        })
    }

    /// Sets which members a document's stability rounds must include, and which members on its roster they may skip.
    pub(crate) fn configure_stability(&self, host: &mut impl HostContext, name: &str, needs: StabilityNeeds) {
        let mut skipped: Vec<String> = Vec::new();
        if !self.placement.is_empty() {
            let excused = self.members.iter().filter(|(other, member)| self.is_excused(other, member, name));
            skipped.extend(excused.map(|(other, _)| other.clone()));
        }
        // Hosts from a restored backup that never joined this cluster cannot respond. Their escrow rights are stranded.
        let knows_all = !self.is_in_doubt && self.unreached.is_empty();
        if knows_all {
            skipped.extend(needs.restored.into_iter().filter(|other| !self.members.contains_key(other)));
        }
        for other in needs.departed {
            if !skipped.contains(&other) {
                skipped.push(other);
            }
        }
        if skipped != needs.excused {
            host.input(name, |engine, now| engine.exempt_members(skipped, now));
        }
        if !needs.keepers {
            return;
        }
        // A device can accept client replicas for a document that it has not exchanged yet.
        let with_devices = host.input(name, |engine, _| engine.has_client_receipts()) == Some(true);
        let participants = self
            .replica_hosts(host, name, (!with_devices).then_some(&[]))
            .filter(|(_, member)| member.link.is_none() || !member.is_device())
            .map(|(other, _)| other)
            .filter(|other| !self.departed.contains(*other))
            .chain(&self.unreached)
            .cloned()
            .collect();
        host.input(name, |engine, now| engine.set_replica_hosts(participants, now));
    }

    /// Returns whether each member has announced [`MemberFlags::GUARANTEES`], and can be linked for a stability round.
    pub(crate) fn all_support_guarantees(&self) -> bool {
        // A configured peer that never starts must not disable the guarantees. It does while a member has not announced
        // shares. Hosts of the last release use the same rule, and all hosts must decide alike.
        let knows_enough = self.unreached.is_empty() || self.members.values().all(Member::takes_shares);
        (self.few_links || !self.is_sparse)
            && knows_enough
            && self.members.values().all(Member::supports_guarantees)
    }

    /// Returns whether each member has also announced [`MemberFlags::SHARES`].
    pub(crate) fn all_take_shares(&self) -> bool {
        self.all_support_guarantees() && self.members.values().all(Member::takes_shares)
    }

    /// Returns the linked hosts that have the same placement, and whose handover has reached `min`.
    pub(crate) fn hosts_with_progress(&self, min: Progress) -> Vec<String> {
        let placed = self.links().filter(|(_, link)| link.has_same_placement && link.progress >= min);
        placed.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the linked hosts that keep all documents and have another placement.
    pub(crate) fn differing(&self) -> Vec<String> {
        let differing = self
            .links()
            .filter(|(_, link)| link.is_compared && !link.has_same_placement && link.keeps_all == Some(true));
        differing.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the hosts that have another placement now, or had one on their last link.
    pub(super) fn last_differing(&self) -> BTreeSet<String> {
        let unverified = self
            .differed
            .iter()
            .filter(|name| self.members.get(*name).is_some_and(|member| !member.is_compared()));
        unverified.cloned().chain(self.differing()).collect()
    }

    /// Checks that each member outside a document's placement has handed it over. Only then can a host count the escrow
    /// rights that such a member has lost.
    pub(crate) fn check_handed_over(&self, name: &str) -> Result<(), Silent> {
        let pending = self.members.iter().filter(|(other, member)| {
            !member.is_device()
                && !self.placement.holds(other, name)
                && !self.follows_placement(other, member)
        });
        Silent::check(pending.map(|(other, _)| other))
    }

    /// Returns the members and the configured peers that are unreachable.
    pub(super) fn unreachable(&self, host: &mut impl HostContext) -> BTreeSet<String> {
        let now = host.now().mono;
        let mut unreachable = BTreeSet::new();
        let unlinked = self
            .members
            .iter()
            .filter(|(_, member)| member.link.is_none() && !member.is_relayed)
            .map(|(name, _)| name);
        let silent = self.dialling.unreached.iter().filter(|_| !self.dialling.may_reach_addresses);
        for name in unlinked.chain(silent) {
            let Some(last_seen) = host.completeness(|ours| ours.last_seen.get(name).copied()) else {
                continue;
            };
            // A link outlasts the last packet of a crashed peer.
            if host.silence(name).unwrap_or(now.saturating_sub(last_seen)) >= UNREACHABLE_AFTER {
                unreachable.insert(name.clone());
            } else if self.is_sparse && self.links().next().is_none() {
                // This member may reconnect, and relay the others.
                return BTreeSet::new();
            }
        }
        unreachable
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = (&String, &LinkState)> {
        self.members.iter().filter_map(|(name, member)| Some((name, member.link.as_ref()?)))
    }

    /// Returns the linked members that are [held back](crate::proto::readiness::origin), or were so during their last comparison.
    pub(crate) fn held_back(&self) -> impl Iterator<Item = &String> {
        let holds_back = |theirs: &Trust| theirs.blocker.holds_back(self.dialling.lists_itself);
        self.links()
            .filter(move |(_, link)| link.compared.as_ref().is_none_or(holds_back))
            .map(|(name, _)| name)
    }

    /// Returns whether a peer has shown that it stores only the documents placed on it.
    pub(super) fn has_handed_over(&self, link: &LinkState) -> bool {
        // The comparison brings the deadlines of the documents that the peer has dropped.
        self.has_announced_handover(link) && link.has_arrived()
    }

    /// Returns whether a peer has this placement, and has announced the end of its handover.
    pub(super) fn has_announced_handover(&self, link: &LinkState) -> bool {
        link.has_same_placement && (self.placement.is_empty() || link.progress == Progress::Clear)
    }

    /// Returns whether a member cannot have the document, so that no wait needs it.
    fn is_excused(&self, other: &str, member: &Member, name: &str) -> bool {
        !self.placement.holds(other, name) && self.follows_placement(other, member)
    }

    fn follows_placement(&self, other: &str, member: &Member) -> bool {
        let is_trusted = !self.is_in_doubt && !self.differed.contains(other);
        member.link.as_ref().map_or(is_trusted, |link| self.has_handed_over(link))
    }

    /// Returns the members that are known to store only the documents placed on them.
    pub(crate) fn cleared(&self) -> BTreeSet<String> {
        if self.placement.is_empty() {
            return BTreeSet::new();
        }
        self.members
            .iter()
            .filter(|(name, member)| self.follows_placement(name, member))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl Member {
    /// Returns the flags that determine which version of the request rules the member uses.
    fn effective_flags(&self) -> MemberFlags {
        let latest = self.is_newcomer.then(|| MemberFlags::GUARANTEES.with(MemberFlags::SHARES));
        self.link.as_ref().and_then(LinkState::flags).or(latest).unwrap_or(self.flags)
    }

    fn is_compared(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_compared)
    }

    fn supports_guarantees(&self) -> bool {
        let flags = self.effective_flags();
        flags.has(MemberFlags::GUARANTEES) && !flags.has(MemberFlags::FIXED_PEERS)
    }

    pub(super) fn takes_shares(&self) -> bool {
        self.effective_flags().has(MemberFlags::SHARES)
            || self.link.as_ref().is_some_and(LinkState::takes_shares)
    }

    pub(crate) fn is_device(&self) -> bool {
        match &self.link {
            Some(LinkState { keeps_all: Some(keeps_all), .. }) => !keeps_all,
            _ => self.flags.is_device(),
        }
    }
}

impl LinkState {
    fn new<P: Clone>(link: &LinkParts<'_, P>, placement: &Arc<Placement>) -> Self {
        let notes = &link.mux.notes;
        let stage = if !link.backlog.is_compared() {
            Stage::Comparing
        } else if link.backlog.lacks_new() {
            Stage::Lacking
        } else if link.backlog.missing() > 0 {
            Stage::Differing
        } else {
            Stage::Arrived
        };
        Self {
            keeps_all: link.mux.peer_keeps_all(),
            shares_deletions: link.mux.shares_deletions(),
            is_compared: link.backlog.is_compared(),
            missing: link.backlog.missing(),
            comparison: Comparison {
                link: link.id,
                started_at: link.backlog.started_at(),
                progressed: link.backlog.last_progress(),
                stage,
            },
            found_new: link.backlog.found_new(),
            is_recheck: link.backlog.is_recheck(),
            has_failed: link.backlog.has_failed(),
            has_same_placement: notes.has_same_placement(placement),
            placement: notes.theirs.clone(),
            progress: notes.progress,
            status: notes.status.clone(),
            compared: notes.compared.clone(),
        }
    }

    /// Each host that sends a status takes escrow shares.
    pub(super) fn takes_shares(&self) -> bool {
        self.status.is_some()
    }

    pub(super) fn trust(&self) -> Option<&Trust> {
        self.status.as_ref().map(|(theirs, _)| &theirs.trust)
    }

    /// Returns whether the peer keeps all documents, and has announced that it is complete.
    pub(super) fn is_complete_host(&self) -> bool {
        self.keeps_all == Some(true) && self.trust().is_some_and(|theirs| theirs.is_complete)
    }

    /// Returns whether this host has all documents and tombstones that the peer had at the start of the comparison.
    pub(super) fn has_arrived(&self) -> bool {
        self.comparison.stage == Stage::Arrived
    }

    /// Returns the peer's capability flags, or `None` until all of them are known.
    pub(crate) fn flags(&self) -> Option<MemberFlags> {
        let has_guarantees = self.shares_deletions && self.status.is_some();
        // A new peer seems to lack the guarantees until its status message arrives.
        if !self.is_compared && !has_guarantees {
            return None;
        }
        let mut flags =
            if self.keeps_all == Some(true) { MemberFlags::KEEPS_ALL } else { MemberFlags::DEVICE };
        if self.shares_deletions {
            flags = flags.with(MemberFlags::DELETES);
        }
        if has_guarantees {
            flags = flags.with(MemberFlags::GUARANTEES);
        }
        if self.trust().is_some_and(|theirs| theirs.has_fixed_peers) {
            flags = flags.with(MemberFlags::FIXED_PEERS);
        }
        Some(flags)
    }
}
