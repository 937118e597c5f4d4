//! Rebalancing: moves documents to or from this host after a placement change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::effects::{HostEffects, Outcome};
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::multidoc::policy::LinkContext;
use crate::host::proto::placement::{Placement, Progress};
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::view::{ClusterView, LinkState};
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::handover::Handover;

/// The time limit of one handover attempt. The sync of a large document continues after the timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the attempts in progress, because each one keeps its document loaded.
const MAX_CONCURRENT_ATTEMPTS: usize = 64;

/// Hands over and drops the documents that are no longer placed on this host. Each round tries the documents whose
/// replica hosts are all linked and use the same placement.
pub(crate) struct MoveTask<H: HostEffects> {
    placement: Arc<Placement>,
    /// The placement history in the store. `None` after a failed commit, which can leave the old or the new row.
    stored_history: Option<Vec<u8>>,
    /// Whether that history is final for the current placement.
    is_settled: bool,
    /// The documents and drafts that do not belong here.
    pub(crate) leaving: BTreeMap<String, Progress>,
    untried: Vec<String>,
    attempts: Vec<(MoveAttempt, H::Document)>,
}

/// The time for the next [poll](MoveTask::poll).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextPoll {
    Soon,
    AfterBackoff,
    /// After a placement change, or a notification from a peer.
    AfterChange,
}

impl<H: HostEffects> MoveTask<H> {
    pub(crate) fn new(stored: Vec<u8>) -> Self {
        Self {
            placement: Arc::default(),
            stored_history: Some(stored),
            is_settled: false,
            leaving: BTreeMap::new(),
            untried: Vec::new(),
            attempts: Vec::new(),
        }
    }

    pub(crate) async fn poll(&mut self, host: &mut H) -> NextPoll {
        if !self.attempts.is_empty() || self.begin_round(host).await {
            for attempt in std::mem::take(&mut self.attempts) {
                self.advance(host, attempt).await;
            }
            while self.attempts.len() < MAX_CONCURRENT_ATTEMPTS
                && host.completeness(|ours| ours.is_current(&self.placement))
                && let Some(name) = self.untried.pop()
            {
                if let Some(attempt) = MoveAttempt::begin(host, &self.placement, name).await {
                    self.advance(host, attempt).await;
                }
            }
            if !self.attempts.is_empty() || !host.completeness(|ours| ours.is_current(&self.placement)) {
                return NextPoll::Soon;
            }
            self.plan(host);
            let progress = self.leaving.values().copied().min().unwrap_or(Progress::Clear);
            host.each_link(|link| link.mux.send_progress(&self.placement, progress));
        }
        let is_done = self.stored_history.is_some() && self.is_settled && self.leaving.is_empty();
        if is_done { NextPoll::AfterChange } else { NextPoll::AfterBackoff }
    }

    /// Returns whether the round can begin.
    async fn begin_round(&mut self, host: &mut H) -> bool {
        if !host.completeness(|ours| ours.is_current(&self.placement)) {
            self.placement = host.completeness(|ours| ours.placement().clone());
            self.leaving.clear();
            if !self.placement.is_empty() {
                // One scan is enough, because no further misplaced document can be created under this placement.
                let local_name = host.completeness(|ours| ours.name.clone());
                let _lock = host.lock().await;
                let names = host
                    .loaded()
                    .into_iter()
                    .map(|document| document.as_ref().to_owned())
                    .chain(host.names());
                let names = names.filter(|name| !name.is_empty() && !self.placement.holds(&local_name, name));
                self.leaving.extend(names.map(|name| (name, Progress::Pending)));
            }
        }
        self.plan(host);
        let (history, is_settled) = host.completeness(|ours| (ours.history(), !ours.is_in_doubt()));
        self.is_settled = is_settled;
        // After a restart, the host must know which names it has given up.
        if self.stored_history.as_ref() != Some(&history) && host.tombstones(|table| table.is_enabled()) {
            host.save_history((!history.is_empty()).then(|| history.clone()));
            self.stored_history = host.commit_tombstones().await.then_some(history);
        }
        self.stored_history.is_some() && !self.placement.is_empty() && !host.is_stopping()
    }

    /// Selects the documents for the next round, and reports the replica hosts that block the other documents.
    fn plan(&mut self, host: &mut H) {
        self.leaving.retain(|name, _| host.find(name).is_some() || host.has(name));
        self.untried.clear();
        if self.leaving.is_empty() {
            return host.report(Outcome::Leaving(0, Vec::new()));
        }
        let view = ClusterView::capture(host);
        self.untried
            .extend(self.leaving.keys().filter(|name| view.blocking_hosts(name).next().is_none()).cloned());
        let awaited: BTreeSet<_> = self.leaving.keys().flat_map(|name| view.blocking_hosts(name)).collect();
        host.report(Outcome::Leaving(self.leaving.len(), awaited.into_iter().cloned().collect()));
    }

    /// Continues an attempt. Drops the document if all replica hosts have stored it and the application has not
    /// reopened it.
    async fn advance(&mut self, host: &mut H, (mut attempt, mut document): (MoveAttempt, H::Document)) {
        if host.is_deleted(&document) {
            return;
        }
        let Some(is_stored) = attempt.poll(host) else { return self.attempts.push((attempt, document)) };
        let is_delivered =
            |host: &H, document: &_| is_stored && host.open_count(document) == Some(attempt.open_count);
        let can_drop = |engine: &Machine| attempt.can_drop(engine);
        if is_delivered(host, &document) && host.read(&document, can_drop) {
            let _lock = host.lock().await;
            for link in host.links() {
                let mut link = host.link_context(&link);
                if let Some(peer) = link.mux(|mux| mux.release(&attempt.name, CloseReason::Absent)) {
                    link.detach(peer);
                }
            }
            match host.forget(document, (attempt.open_count, &self.placement), &can_drop).await {
                Ok(()) => {
                    self.leaving.remove(&attempt.name);
                    return;
                }
                Err(kept) => document = kept,
            }
        }
        host.drive(&document, Machine::cancel_leave);
        if is_delivered(host, &document) {
            self.leaving.insert(attempt.name, Progress::Delivered);
        }
    }
}

/// One attempt to hand over a document that is no longer placed on this host (I51).
struct MoveAttempt {
    name: String,
    open_count: u64,
    placement: Arc<Placement>,
    /// The former replica hosts that had delivered their documents when the attempt began.
    delivered: Vec<String>,
    had_all_rights: bool,
    handover: Handover,
    deadline: Duration,
}

impl MoveAttempt {
    /// Loads the document and begins the attempt, unless a program uses it.
    async fn begin<H: HostEffects>(
        host: &mut H,
        placement: &Arc<Placement>,
        name: String,
    ) -> Option<(Self, H::Document)> {
        if !host.has(&name) {
            return None;
        }
        let document = host.find_or_load(&name).await.ok()?;
        let open_count = host.open_count(&document)?;
        if host.has_untyped_rights(&name).await {
            return None;
        }
        let mut this = Self {
            name,
            open_count,
            placement: placement.clone(),
            delivered: ClusterView::capture(host).hosts_with_progress(Progress::Delivered),
            had_all_rights: false,
            handover: Handover::default(),
            deadline: host.now().mono + ATTEMPT_TIMEOUT,
        };
        this.had_all_rights = host.read(&document, |engine| this.has_all_rights(engine));
        Some((this, document))
    }

    /// Returns whether all replica hosts have stored the document, or `None` while the attempt continues.
    fn poll(&mut self, host: &mut impl HostContext) -> Option<bool> {
        host.open_substreams(&self.name);
        let holders = self.placement.holders(&self.name).unwrap_or_default();
        let is_stored =
            host.input(&self.name, |engine, now| engine.hand_over_to(&mut self.handover, holders, now));
        // A replica host with another placement may be about to hand the document to this host.
        let view = ClusterView::capture(host);
        let is_possible =
            Arc::ptr_eq(&view.placement, &self.placement) && view.blocking_hosts(&self.name).next().is_none();
        if !is_possible {
            return Some(false);
        }
        match is_stored {
            Some(false) if host.now().mono <= self.deadline => None,
            is_stored => Some(is_stored == Some(true)),
        }
    }

    /// Returns whether the host may drop the document, after [`poll`](Self::poll) has succeeded under the current
    /// placement.
    fn can_drop(&self, engine: &Machine) -> bool {
        self.had_all_rights && engine.is_handed_over(&self.handover) && self.has_all_rights(engine)
    }

    /// Returns whether no more escrow rights can arrive. Until another former replica host has delivered its documents,
    /// it can have an update that transfers rights to this host.
    fn has_all_rights(&self, engine: &Machine) -> bool {
        if !engine.escrow().moves_rights() {
            return true;
        }
        let others = engine.other_members();
        others
            .iter()
            .all(|member| self.placement.holds(member, &self.name) || self.delivered.contains(member))
    }
}

impl ClusterView {
    /// Returns the replica hosts of a document that are unreachable or use another placement. A handover needs all
    /// replica hosts.
    pub(crate) fn blocking_hosts<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        let holders = self.placement.holders(name).unwrap_or_default();
        holders.iter().filter(|holder| !self.link_to(holder).is_some_and(|link| link.has_same_placement))
    }

    /// Returns the other replica hosts of a document, the linked ones first. Omits hosts whose own placement excludes
    /// the document.
    pub(crate) fn other_holders(&self, host: &impl HostContext, name: &str) -> Vec<String> {
        let mut holders = match self.placement.holders(name) {
            Some(holders) => holders.to_vec(),
            None => self.members.keys().cloned().collect(),
        };
        holders.retain(|holder| *holder != self.local_name);
        // Rotate by the key, so that all hosts prefer the same replica host for a name and the load is spread.
        let first = usize::from(host.key_of(name)[0]).checked_rem(holders.len()).unwrap_or(0);
        holders.rotate_left(first);
        holders.retain(|holder| self.link_to(holder).is_none_or(|link| link.placement.holds(holder, name)));
        holders.sort_by_key(|holder| self.link_to(holder).is_none());
        holders
    }

    fn link_to(&self, member: &str) -> Option<&LinkState> {
        self.members.get(member)?.link.as_ref()
    }
}

/// Returns whether a document was newly placed on this host, and may not have arrived yet.
pub(crate) fn is_arriving(host: &mut impl HostContext, name: &str) -> bool {
    let former = host.completeness(|ours| {
        let is_gained = ours.holds(name) && !ours.has_always_held(name);
        is_gained.then(|| ours.former_placements())
    });
    let Some(former) = former else { return false };
    let view = ClusterView::capture(host);
    let key = host.key_of(name);
    let mut is_missing = view.links().any(|(_, link)| !link.is_compared);
    host.each_link(|link| is_missing |= link.backlog.is_missing(&key));
    let mut sources = Vec::new();
    let mut is_withheld = false;
    for (peer, link) in view.links() {
        let exchanges = view.placement.holds(peer, name) || link.has_same_placement;
        if link.is_compared && link.placement.holds(&view.local_name, name) && exchanges {
            sources.push(peer);
        } else {
            is_withheld |= link.keeps_all == Some(true) && link.placement.holds(peer, name);
        }
    }
    if is_missing {
        return true;
    }
    let may_be_elsewhere = is_withheld
        || former.iter().any(|setting| {
            let had_holder = view.members.keys().any(|member| setting.holds(member, name));
            had_holder && !sources.iter().any(|source| setting.holds(source, name))
        });
    may_be_elsewhere && !has_content(host, name)
}

/// Returns whether a document has arrived. A substream creates an empty one first.
fn has_content(host: &mut impl HostContext, name: &str) -> bool {
    let is_partial = host.input(name, |engine, _| engine.has_old_fragment()) == Some(true);
    !is_partial && host.state_hash_of(name).is_some_and(|state| state != Machine::empty_state_hash())
}
