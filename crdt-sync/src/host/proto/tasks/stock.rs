//! Scans the documents with bounded counters, including evicted ones: at startup, at shutdown, and to reclaim stranded
//! escrow rights.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::effects::HostEffects;
use super::idle::update_replica_hosts;
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::placement::Placement;
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::handover::Handover;

/// The maximum number of documents that a scan keeps loaded while they wait for peers.
const MAX_OPEN_DOCUMENTS: usize = 512;
/// The time that one poll may spend loading documents. A poll causes commits, and a load waits for the running commit.
const LOAD_BUDGET: Duration = Duration::from_millis(250);

/// Loads and offers each document with bounded counters, so that the host gets its shares and counts stranded rights.
///
/// A scan runs at startup, after a placement change, when the host's completeness is no longer in doubt, and when
/// another host links for the first time or finishes a move.
#[derive(Default)]
pub(crate) struct EscrowReview {
    placement: Arc<Placement>,
    seen_peers: BTreeSet<String>,
    /// The hosts that had finished moving their documents at the last check.
    cleared: BTreeSet<String>,
    was_in_doubt: bool,
    is_due: bool,
    pending: Vec<String>,
}

impl EscrowReview {
    /// Advances the scan. Returns `true` if no document is pending.
    pub(crate) async fn poll(&mut self, host: &mut impl HostEffects) -> bool {
        if self.pending.is_empty()
            && self.check_due(host)
            && let Ok(names) = documents_with_rights(host).await
        {
            self.pending = names;
            self.is_due = false;
        }
        let mut scan = Scan::new(std::mem::take(&mut self.pending));
        scan.load(host, |engine| engine.escrow().may_have_stock()).await;
        let has_ended = scan.step(host, |host, document, _| {
            let view = ClusterView::capture(host);
            update_replica_hosts(host, &view, document);
            host.open_substreams(document.as_ref());
            true
        });
        self.pending = scan.pending;
        has_ended
    }

    fn check_due(&mut self, host: &mut impl HostEffects) -> bool {
        let (is_in_doubt, placement) =
            host.completeness(|ours| (ours.is_in_doubt(), ours.placement().clone()));
        self.is_due |= self.was_in_doubt && !is_in_doubt || !Arc::ptr_eq(&self.placement, &placement);
        self.was_in_doubt = is_in_doubt;
        self.placement = placement;
        for name in same_kind_peers(host) {
            self.is_due |= self.seen_peers.insert(name);
        }
        if !self.placement.is_empty() {
            let before = std::mem::replace(&mut self.cleared, ClusterView::capture(host).cleared());
            self.is_due |= !self.cleared.is_subset(&before);
        }
        self.is_due
    }
}

/// Transfers all escrow rights to the remaining hosts during a graceful shutdown.
pub(super) struct EscrowHandover<H: HostEffects> {
    scan: Scan<H>,
    unresponsive: Vec<String>,
    /// The rights that this host still has in each scanned document.
    units: BTreeMap<String, u64>,
    /// The number of documents with rights that no peer accepts.
    failed_count: usize,
}

impl<H: HostEffects> EscrowHandover<H> {
    pub(super) fn new(names: Vec<String>) -> Self {
        Self { scan: Scan::new(names), unresponsive: Vec::new(), units: BTreeMap::new(), failed_count: 0 }
    }

    /// Starts the handover in the loaded documents. Peers that do not respond within `limit` get no rights.
    pub(super) async fn begin(&mut self, host: &mut H, limit: Duration) {
        if !self.scan.pending.is_empty() {
            self.unresponsive = host.unresponsive_peers(limit).await;
        }
        for document in host.loaded() {
            if host.read(&document, |engine| engine.escrow().may_have_stock()) {
                host.drive(&document, |engine, now| {
                    engine.escrow_mut().withhold_shares(&self.unresponsive);
                    engine.escrow_mut().begin_shutdown(now);
                });
            }
        }
    }

    /// Returns whether the handover has ended.
    pub(super) async fn poll(&mut self, host: &mut H) -> bool {
        self.scan.load(host, |engine| engine.escrow().may_have_stock()).await;
        self.scan.step(host, |host, document, handover| {
            let name = document.as_ref();
            let mut linked = same_kind_peers(host);
            linked.retain(|peer| {
                !self.unresponsive.contains(peer) && (name.is_empty() || host.may_see(peer, name))
            });
            if !host.completeness(|ours| ours.keeps_all) {
                let others = host.read(document, Machine::other_members);
                linked.retain(|peer| others.contains(peer));
            }
            let (has_ended, units) = host.drive(document, |engine, now| {
                (engine.hand_over_stock(handover, &linked, now), engine.escrow_mut().local_units(now))
            });
            if !has_ended {
                host.open_substreams(name);
            }
            self.failed_count += usize::from(has_ended && units > 0);
            self.units.insert(name.to_owned(), units);
            has_ended
        })
    }

    /// Returns the number of documents whose handover failed, and the number of rights known to remain here.
    pub(super) fn end(self) -> (usize, u64) {
        (self.scan.unfinished() + self.failed_count, self.units.into_values().fold(0, u64::saturating_add))
    }
}

/// Takes over the stranded rights of all documents.
pub(crate) struct Reclaim<H: HostEffects> {
    scan: Scan<H>,
    started: BTreeSet<String>,
    /// The members that each document waits for.
    pub(crate) awaited: BTreeMap<String, Vec<String>>,
    /// The reclaimed units of each document that had any.
    pub(crate) units: Vec<u64>,
    still_stranded: usize,
}

impl<H: HostEffects> Reclaim<H> {
    pub(crate) async fn begin(host: &mut H) -> Result<Self, H::Error> {
        let scan = Scan::new(documents_with_rights(host).await?);
        Ok(Self {
            scan,
            started: BTreeSet::new(),
            awaited: BTreeMap::new(),
            units: Vec::new(),
            still_stranded: 0,
        })
    }

    /// Returns whether all documents are done.
    pub(crate) async fn poll(&mut self, host: &mut H) -> bool {
        self.scan.load(host, |_| true).await;
        self.scan.step(host, |host, document, _| {
            let name = document.as_ref();
            if !name.is_empty() && !self.started.contains(name) {
                let view = ClusterView::capture(host);
                if let Err(silent) = view.check_handed_over(name) {
                    self.awaited.insert(name.to_owned(), silent.names);
                    return false;
                }
                update_replica_hosts(host, &view, document);
                self.started.insert(name.to_owned());
            }
            let Some(units) = host.drive(document, |engine, now| engine.escrow_mut().reclaim_stock(now))
            else {
                host.open_substreams(name);
                self.awaited.insert(name.to_owned(), host.read(document, Machine::awaited_members));
                return false;
            };
            self.awaited.remove(name);
            if units > 0 {
                self.units.push(units);
            }
            self.still_stranded += usize::from(host.read(document, Machine::status).stranded_rights > 0);
            true
        })
    }

    /// Returns the number of documents that may still have stranded units.
    pub(crate) fn unfinished(&self) -> usize {
        self.scan.unfinished() + self.still_stranded
    }
}

/// A scan over documents that keeps only a limited number of them loaded.
struct Scan<H: HostEffects> {
    pending: Vec<String>,
    open: Vec<(H::Document, Handover)>,
    unreadable: usize,
}

impl<H: HostEffects> Scan<H> {
    fn new(names: Vec<String>) -> Self {
        Self { pending: names, open: Vec::new(), unreadable: 0 }
    }

    /// Loads further documents whose types pass `filter`. Cancel safe: a name stays pending until its load has
    /// finished.
    async fn load(&mut self, host: &mut H, filter: fn(&Machine) -> bool) {
        let deadline = host.now().mono + LOAD_BUDGET;
        while self.open.len() < MAX_OPEN_DOCUMENTS
            && host.now().mono < deadline
            && let Some(name) = self.pending.last()
        {
            let mut found = host.find(name);
            if found.is_none() && host.has(name) && host.may_match(name, filter) {
                match host.find_or_load(name).await {
                    Ok(document) => found = Some(document),
                    // The memory is full.
                    Err(CloseReason::Later) => break,
                    Err(_) => self.unreadable += 1,
                }
            }
            if let Some(document) = found
                && host.read(&document, filter)
            {
                self.open.push((document, Handover::default()));
            }
            self.pending.pop();
        }
    }

    /// Closes each open document for which `step` returns `true`. Returns whether the pass has ended.
    fn step(
        &mut self,
        host: &mut H,
        mut step: impl FnMut(&mut H, &H::Document, &mut Handover) -> bool,
    ) -> bool {
        self.open
            .retain_mut(|(document, handover)| !host.is_deleted(document) && !step(host, document, handover));
        self.open.is_empty() && self.pending.is_empty()
    }

    fn unfinished(&self) -> usize {
        self.pending.len() + self.open.len() + self.unreadable
    }
}

/// Returns the names of the documents that have or had rights.
pub(super) async fn documents_with_rights<H: HostEffects>(host: &mut H) -> Result<Vec<String>, H::Error> {
    let mut names = BTreeSet::new();
    if host.document_count() > 0 {
        names.extend(host.stored_with_rights().await?);
    }
    let loaded = host
        .loaded()
        .into_iter()
        .filter(|document| host.read(document, |engine| engine.escrow().moves_rights()));
    names.extend(loaded.map(|document| document.as_ref().to_owned()));
    Ok(names.into_iter().collect())
}

/// Returns the linked hosts of the same kind, server or device. Servers and devices do not share escrow rights evenly.
fn same_kind_peers(host: &mut impl HostEffects) -> Vec<String> {
    let mut names = Vec::new();
    host.each_link(|link| {
        if link.mux.peer_keeps_all() == Some(link.mux.keeps_all()) {
            names.push(link.name.to_owned());
        }
    });
    names
}
