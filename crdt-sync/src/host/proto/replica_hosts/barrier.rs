//! The sync barrier: waits until all replica hosts have acknowledged a *sync*.
//!
//! A request consists of this host's status message, a probe if the barrier is for one document, and a *sync*. The peer
//! sends all its tombstones before the ack. The ack also proves that the peer has stored this host's tombstones and the
//! [`Times`]. An ack is valid only while its link lasts, and only if the peer has the same roster and the same
//! placement.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::context::{HostContext, LinkParts};
use super::review::local_status;
use super::view::{ClusterView, Member};
use crate::host::proto::multidoc::mux::MAX_COMPARED;
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::peer_id::PeerId;
use crate::proto::readiness::state::Silent;
use crate::proto::readiness::status_note::Times;

/// The interval in which a host calls [`SyncBarrier::poll`].
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The delay before a request is repeated if its ack was not sufficient.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The number of sync rounds in a barrier for all documents. After a deletion, a peer opens the substream of a
/// re-created document only when this host has closed the old one. That can happen after the peer's first ack.
const SCAN_ROUNDS: u8 = 2;
/// How long a best-effort caller waits for a link that makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a best-effort caller waits for the ack of a *sync*, which overtakes all document traffic. The peer's store
/// may have failed.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// If a barrier waits for at most this many documents, it probes them. The peer then sends them first.
const MAX_EXPEDITED: usize = 16;

/// One sync request to all linked peers, including those that connect while it is pending.
#[derive(Debug, Default)]
pub(crate) struct SyncBarrier {
    /// Set if the barrier also waits for the updates of this document.
    document: Option<String>,
    /// Whether the barrier waits for the updates of all documents under `prefix`.
    is_about_all: bool,
    /// The name prefix of those documents.
    prefix: String,
    times: Times,
    /// The state of the request on each link, by link id.
    asked: BTreeMap<u64, LinkRequest>,
    /// The version vector requests that the documents' engines have sent.
    vectors: BTreeMap<PeerId, u64>,
}

#[derive(Debug, Default)]
struct LinkRequest {
    /// The numbers of the first and the last *sync*, and their times.
    first: u64,
    last: u64,
    begun: Duration,
    at: Duration,
    /// Whether the peer's ack is valid, and its data has arrived.
    is_heard: bool,
    /// The number of further acks after which the host must scan the link's substreams.
    looks: u8,
    /// The *sync* whose ack triggered the last scan.
    looked: u64,
    /// The scanned documents that may still lack updates from the peer.
    exchanged: BTreeSet<Arc<str>>,
    /// The documents in `exchanged` whose probes precede the last *sync*. `None` until [`SyncBarrier::skip_outbound`]
    /// has sent the probes.
    probed: Option<Vec<(Key, Arc<str>)>>,
}

/// A peer that has acknowledged the first *sync*.
struct PeerAck {
    link_id: u64,
    peer: String,
    /// The probe response, once it has arrived: the state hash of the peer's copy, if it has one.
    probed: Option<Option<u64>>,
}

/// The acks that a barrier has received so far.
#[derive(Debug)]
pub(crate) struct Acks {
    pub(crate) view: ClusterView,
    /// The peers that have stored the tombstones of this host.
    pub(crate) stored: Vec<String>,
    /// The peers whose ack is valid, and whose data has arrived.
    synced: BTreeSet<String>,
}

impl SyncBarrier {
    /// Creates a barrier for all changes of one document, including its creation and deletion.
    pub(crate) fn for_document(name: &str) -> Self {
        Self { document: Some(name.to_owned()), ..Self::default() }
    }

    /// Creates a barrier for all changes of all documents.
    pub(crate) fn for_all() -> Self {
        Self::for_prefix("")
    }

    /// Creates a barrier for all changes of the documents with this name prefix.
    pub(crate) fn for_prefix(prefix: &str) -> Self {
        Self { is_about_all: true, prefix: prefix.to_owned(), ..Self::default() }
    }

    pub(crate) fn with_times(times: Times) -> Self {
        Self { times, ..Self::default() }
    }

    /// Checks that this host has all changes of the document that its replica hosts had at the first call.
    pub(crate) fn catch_up(&mut self, host: &mut impl HostContext) -> Result<(), Silent> {
        let acks = self.poll(host);
        let keepers = acks.view.replica_hosts(host, self.document.as_deref().unwrap_or_default(), None);
        let result = acks.check(keepers, false);
        if let Err(silent) = &result
            && acks.view.few_links
        {
            host.root_input(|engine, now| engine.seek_members(&silent.names, now));
        }
        result
    }

    /// Sends the requests that are due, and collects the acks.
    pub(crate) fn poll(&mut self, host: &mut impl HostContext) -> Acks {
        self.skip_outbound(host);
        let view = ClusterView::capture(host);
        let now = host.now();
        let ours = local_status(host, &view, self.times);
        let key = self.document.as_deref().map(|name| host.key_of(name));
        let keepers: Option<BTreeSet<String>> = self
            .document
            .as_deref()
            .map(|name| view.replica_hosts(host, name, None).map(|(keeper, _)| keeper.clone()).collect());
        let expedited = self.asked.iter().filter(|(_, asked)| asked.exchanged.len() <= MAX_EXPEDITED);
        let awaited: BTreeMap<u64, Vec<_>> = expedited
            .map(|(id, request)| (*id, request.exchanged.iter().map(|name| host.key_of(name)).collect()))
            .collect();
        let caught_up = self.caught_up(host);
        let mut acks = Vec::new();
        host.each_link(|link| {
            let is_needed = keepers.as_ref().is_none_or(|names| names.contains(link.name));
            // The comparison brings the tombstones from before the link.
            let is_compared = caught_up.contains(&link.id)
                && link.backlog.is_compared()
                && !link.mux.has_queued_tombstones();
            let mut is_due = true;
            if let Some(request) = self.asked.get_mut(&link.id) {
                if link.mux.is_synced(request.first) {
                    let probed = key.and_then(|key| link.mux.probe_result(&key));
                    acks.push(PeerAck { link_id: link.id, peer: link.name.to_owned(), probed });
                }
                is_due = !request.is_heard && link.mux.is_synced(request.last);
                if is_due && request.looks > 0 && request.looked < request.last {
                    let below = pending(&link).filter(|name| name.starts_with(&self.prefix));
                    request.exchanged.extend(below.cloned());
                    request.looks -= 1;
                    request.looked = request.last;
                }
                is_due &= request.looks > 0 || now.mono >= request.at + RETRY_INTERVAL;
            }
            if is_due && is_needed && is_compared && link.mux.shares_deletions() {
                let mut probes: Vec<&Key> =
                    key.iter().chain(awaited.get(&link.id).into_iter().flatten()).collect();
                if let Some(request) =
                    self.asked.get(&link.id).filter(|asked| asked.exchanged.len() > MAX_EXPEDITED)
                {
                    // The peer may have dropped a deferred document, and only a probe shows that.
                    let deferred =
                        link.backlog.deferred().iter().filter(|(_, name)| request.exchanged.contains(*name));
                    probes.extend(deferred.map(|(key, _)| key).take(MAX_EXPEDITED));
                }
                for key in probes {
                    link.mux.probe([key], now.mono);
                }
                link.mux.send_status(&ours, now);
                let last = link.mux.sync().unwrap_or_default();
                let looks = if self.is_about_all { SCAN_ROUNDS } else { 0 };
                let request = self.asked.entry(link.id).or_insert(LinkRequest {
                    first: last,
                    begun: now.mono,
                    looks,
                    ..LinkRequest::default()
                });
                request.last = last;
                request.at = now.mono;
            }
        });
        self.collect_acks(host, view, acks)
    }

    /// Stops waiting for documents that a peer lacks altogether. They only travel to that peer, and thousands of them can be
    /// queued without a substream. A short wait sends no such probes.
    fn skip_outbound(&mut self, host: &mut impl HostContext) {
        let now = host.now().mono;
        for (id, request) in &mut self.asked {
            if request.looks > 0 || request.exchanged.is_empty() || now < request.begun + RETRY_INTERVAL {
                continue;
            }
            let is_first = request.probed.is_none();
            let keyed = request.exchanged.iter().map(|name| (host.key_of(name), name.clone()));
            let probed = request.probed.get_or_insert_with(|| keyed.collect());
            host.each_link(|link| {
                if link.id != *id || probed.is_empty() {
                    return;
                }
                // The *sync* is not overdue while the probes before it are being answered.
                if link.mux.pending_probes() > 0 {
                    request.at = request.at.max(link.mux.activity.received.last_progress());
                }
                if is_first {
                    probed.retain(|(key, _)| link.backlog.lacks(key));
                    link.mux.probe(probed.iter().map(|(key, _)| key), now);
                    request.last = link.mux.sync().unwrap_or_default();
                } else if link.mux.is_synced(request.last) {
                    for (key, name) in probed.drain(..) {
                        if link
                            .mux
                            .probe_result(&key)
                            .is_some_and(|theirs| theirs.is_none_or(Machine::is_empty_digest))
                        {
                            request.exchanged.remove(&name);
                        }
                    }
                }
            });
        }
    }

    /// Validates the received acks, and checks that each peer's data has arrived.
    fn collect_acks(
        &mut self,
        host: &mut impl HostContext,
        view: ClusterView,
        received: Vec<PeerAck>,
    ) -> Acks {
        let mut acks = Acks { view, stored: Vec::new(), synced: BTreeSet::new() };
        for PeerAck { link_id, peer, probed } in received {
            let was_acked = self.asked.get(&link_id).is_some_and(|asked| asked.is_heard);
            let is_acked = acks.accepts_ack(&peer)
                && (was_acked
                    || self.has_document_of(host, &peer, probed) && self.has_all_of(host, link_id, &peer));
            if let Some(request) = self.asked.get_mut(&link_id) {
                request.is_heard = is_acked;
            }
            if is_acked {
                acks.synced.insert(peer.clone());
            }
            acks.stored.push(peer);
        }
        acks
    }

    /// Checks that no linked host is still sending its ack, or the data before it. A link that has made no progress for
    /// [`STALL_TIMEOUT`] and three round trips counts as lost. The barrier started at `since`.
    pub(crate) fn check_links(
        &self,
        host: &mut impl HostContext,
        acks: &Acks,
        since: Duration,
    ) -> Result<(), Silent> {
        let now = host.now().mono;
        let mut busy = Vec::new();
        let mut late = Vec::new();
        host.each_link(|link| {
            if !link.mux.shares_deletions() || acks.synced.contains(link.name) {
                return;
            }
            let activity = &link.mux.activity;
            let request = self.asked.get(&link.id);
            let is_within = |begin: Duration, limit| now < begin + limit + activity.timeout_margin();
            let can_ack = link.mux.peer_keeps_all() == Some(true)
                && acks.accepts_ack(link.name)
                && request.is_none_or(|request| {
                    link.mux.is_synced(request.last) || is_within(request.at, SYNC_TIMEOUT)
                });
            // A peer that only receives sends little, but it answers each *sync*.
            let is_receiving = is_within(activity.sent.last_progress(), STALL_TIMEOUT)
                && request
                    .map_or(!link.backlog.is_compared(), |request| is_within(request.at, STALL_TIMEOUT));
            if is_within(since, STALL_TIMEOUT) {
                busy.push(link.name.to_owned());
            } else if can_ack && (is_receiving || is_within(activity.received.last_progress(), STALL_TIMEOUT))
            {
                late.push((
                    link.name.to_owned(),
                    request,
                    link.backlog.missing_keys().take(MAX_COMPARED).collect::<Vec<_>>(),
                ));
            }
        });
        for (peer, request, mut keys) in late {
            keys.extend(request.iter().flat_map(|asked| &asked.exchanged).map(|name| host.key_of(name)));
            if keys.is_empty() || keys.iter().any(|key| !is_stuck(host, key)) {
                busy.push(peer);
            }
        }
        Silent::check(busy.iter())
    }

    /// Returns the links whose catch-up has finished, or has only documents left that are outside this barrier.
    fn caught_up(&self, host: &mut impl HostContext) -> Vec<u64> {
        let prefix = self.document.as_deref().unwrap_or(&self.prefix);
        // A new host tolerates no missing document, because callers also treat an ack as the end of its join.
        let max_missing =
            if prefix.is_empty() || !host.completeness(|ours| ours.is_complete()) { 0 } else { MAX_COMPARED };
        let mut links: Vec<(u64, Vec<Key>)> = Vec::new();
        host.each_link(|link| {
            if link.backlog.is_compared() && link.backlog.missing() <= max_missing {
                links.push((link.id, link.backlog.missing_keys().collect()));
            }
        });
        let mut unrelated: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for (id, keys) in links {
            let names = keys.iter().map(|key| host.name_of(key).filter(|name| !name.starts_with(prefix)));
            if let Some(names) = names.collect() {
                unrelated.insert(id, names);
            }
        }
        // If one document waits for capacity at the peer, a new document can be waiting there too.
        host.each_link(|link| {
            if unrelated.get(&link.id).is_some_and(|names| !names.iter().all(|name| link.mux.is_open(name))) {
                unrelated.remove(&link.id);
            }
        });
        unrelated.into_keys().collect()
    }

    /// Returns whether this host has the peer's updates for all documents, if the barrier covers them. The peer has
    /// opened a substream for each changed document before its [last ack](SCAN_ROUNDS).
    fn has_all_of(&mut self, host: &mut impl HostContext, link_id: u64, peer: &str) -> bool {
        if !self.is_about_all {
            return true;
        }
        let Some(request) = self.asked.get_mut(&link_id) else { return true };
        let mut open = BTreeSet::new();
        host.each_link(|link| {
            if link.id == link_id {
                open.extend(pending(&link).cloned());
            }
        });
        request.exchanged.retain(|name| {
            open.contains(name)
                && host.input(name, |engine, _| engine.catch_up(Some(peer), &mut self.vectors)) != Some(true)
        });
        request.looks == 0 && request.exchanged.is_empty()
    }

    /// Returns whether this host has the peer's copy of the document. `probed` is the peer's probe response.
    fn has_document_of(
        &mut self,
        host: &mut impl HostContext,
        peer: &str,
        probed: Option<Option<u64>>,
    ) -> bool {
        let Some(name) = &self.document else { return true };
        let theirs = match probed {
            None => return false,
            Some(None) => return true,
            Some(Some(state)) => state,
        };
        match host.state_hash_of(name) {
            // A peer sends the inverted hash if its state is not durable yet.
            Some(ours) if ours != 0 && (ours == theirs || !ours == theirs) => true,
            // The response has made the hosts open a substream, unless this host accepts no new documents.
            None if !host.completeness(|ours| ours.keeps_all && ours.holds(name)) => true,
            _ => host.input(name, |engine, _| engine.catch_up(Some(peer), &mut self.vectors)) == Some(true),
        }
    }
}

impl Acks {
    /// Checks that each member has sent an ack.
    pub(crate) fn check_members(&self) -> Result<(), Silent> {
        self.check(self.view.members.iter(), true)
    }

    /// Checks that each member except devices has sent an ack.
    pub(crate) fn check_hosts(&self) -> Result<(), Silent> {
        self.check(self.view.members.iter().filter(|(_, member)| !member.is_device()), true)
    }

    /// Checks that each server that can store a document with this prefix has sent an ack.
    pub(crate) fn check_hosts_below(&self, prefix: &str) -> Result<(), Silent> {
        self.check(self.view.hosts_for_prefix(prefix), false)
    }

    /// Returns the servers for this prefix that have sent no ack, and that no other member relays.
    pub(crate) fn unacked_for_prefix(&self, prefix: &str) -> Silent {
        self.check(self.view.hosts_for_prefix(prefix), true).err().unwrap_or_default()
    }

    /// Checks that no replica host has a later deadline for a document than this host. `exchanged` is as for
    /// [`ClusterView::replica_hosts`].
    pub(crate) fn check_deadline(
        &self,
        host: &impl HostContext,
        name: &str,
        exchanged: Option<&[String]>,
    ) -> Result<(), Silent> {
        self.check(self.view.replica_hosts(host, name, exchanged), true)
    }

    /// Returns whether more acks can arrive on the current links.
    pub(crate) fn are_pending(&self) -> bool {
        self.view.links().any(|(name, link)| link.shares_deletions && !self.synced.contains(name))
    }

    /// Returns the result that a barrier would have if every linked peer sent an ack.
    pub(crate) fn best_case(view: ClusterView) -> Self {
        let synced =
            view.links().filter(|(_, link)| link.shares_deletions).map(|(name, _)| name.clone()).collect();
        Self { view, stored: Vec::new(), synced }
    }

    /// Returns whether an ack from this peer counts: both have the same roster and, if both are servers, the same
    /// placement.
    fn accepts_ack(&self, name: &str) -> bool {
        self.view.members.get(name).and_then(|member| member.link.as_ref()).is_some_and(|link| {
            let has_same_roster =
                link.status.as_ref().is_none_or(|(theirs, _)| theirs.roster == self.view.roster);
            has_same_roster
                && (link.has_same_placement || link.keeps_all == Some(false) || !self.view.keeps_all)
        })
    }

    /// Checks that these members have sent an ack. With `allow_relayed`, a member without a direct link passes unless
    /// another member reports it as unreachable.
    fn check<'a>(
        &'a self,
        members: impl Iterator<Item = (&'a String, &'a Member)>,
        allow_relayed: bool,
    ) -> Result<(), Silent> {
        let silent = members
            .filter(|(name, member)| !(self.synced.contains(*name) || allow_relayed && member.is_relayed));
        Silent::check(silent.map(|(name, _)| name).chain(&self.view.unreached))
    }
}

/// Returns the documents of which the peer may have updates: those of substreams, and those that wait for one on either side.
fn pending<'a, P: Clone>(link: &'a LinkParts<'_, P>) -> impl Iterator<Item = &'a Arc<str>> {
    link.mux.names().chain(link.backlog.deferred().values())
}

/// Returns whether a document is in memory, and its engine [is stuck](Machine::is_stuck).
fn is_stuck(host: &mut impl HostContext, key: &Key) -> bool {
    let Some(name) = host.name_of(key) else { return false };
    host.input(&name, |engine, _| engine.is_stuck()) == Some(true)
}

/// Acknowledges a peer's *sync*. Call this once the store has all tombstones and the header record as of that *sync*.
pub(crate) fn send_ack(host: &mut impl HostContext, link_id: u64, number: u64) {
    let view = ClusterView::capture(host);
    let now = host.now();
    let ours = local_status(host, &view, Times::default());
    host.each_link(|link| {
        if link.id == link_id {
            if link.mux.notes.status.is_some() {
                link.mux.send_status(&ours, now);
            }
            link.mux.ack_sync(number);
        }
    });
}
