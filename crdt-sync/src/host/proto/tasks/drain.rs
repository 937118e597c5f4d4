//! Graceful shutdown: waits until a peer has stored each document, its deletions and its expiry time.
//!
//! Each link drains its [`Backlog`]. The shutdown waits for that, and then counts the names that no peer has stored.

use std::collections::BTreeSet;
use std::time::Duration;

use super::effects::HostEffects;
use super::links::publish_members;
use super::stock::{EscrowHandover, documents_with_rights};
use crate::host::proto::deletion::paired_key;
use crate::host::proto::digest::Range;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::policy::{self, LinkContext};
use crate::proto::drain::is_received;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// The interval between requests that peers flush their stores.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A graceful shutdown. The host [hands over its escrow rights](Self::hand_over) and then [flushes its
/// data](Self::flush).
pub(crate) struct Drain<H: HostEffects> {
    /// The documents that existed when the shutdown began, and that no peer has stored yet.
    documents: BTreeSet<Key>,
    tombstones: BTreeSet<Key>,
    has_other_members: bool,
    /// Whether a peer can lack any of that data.
    had_data: bool,
    /// The time limit for handing over escrow rights.
    pub(crate) handover_timeout: Duration,
    handover: Option<EscrowHandover<H>>,
    /// The number of documents whose rights were not handed over, and the number of rights known to remain here.
    pub(crate) rights_left: (usize, u64),
    /// `None` before the flush.
    unflushed: Option<Vec<H::Document>>,
    retry_at: Duration,
}

/// The durability of one document, as far as the backlogs do not track it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyStatus {
    /// Whether the document needs no further copy: see [`is_replicated`](crate::proto::drain::is_replicated).
    pub(crate) is_replicated: bool,
    /// Whether this host has the document in a persistent store.
    pub(crate) is_stored: bool,
    pub(crate) tombstone: TombstoneStatus,
}

/// Whether the store of a host has a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TombstoneStatus {
    Stored,
    /// The store has not committed it, or has lost it.
    Unstored,
    /// The host has no persistent store.
    Volatile,
}

/// Counts the documents and tombstones of which this host has the only copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DrainCounts {
    pub(crate) only_here: usize,
    /// The subset of `only_here` that is in no persistent store.
    pub(crate) unsaved: usize,
}

impl<H: HostEffects> Drain<H> {
    /// Begins a shutdown that may take up to `limit`.
    pub(crate) fn begin(host: &mut H, limit: Duration) -> Self {
        publish_members(host);
        let has_other_members = !host.root(Machine::other_members).is_empty();
        let documents: BTreeSet<Key> = host.names().iter().map(|name| host.key_of(name)).collect();
        let digests = host.tombstones(|table| table.digests(Range::ALL.keys()));
        Self {
            has_other_members,
            had_data: !documents.is_empty() || has_other_members && !digests.is_empty(),
            documents,
            tombstones: digests.into_iter().map(|(key, _)| paired_key(key)).collect(),
            // A quarter of the time is reserved for the data.
            handover_timeout: limit - limit / 4,
            handover: None,
            rights_left: (0, 0),
            unflushed: None,
            retry_at: Duration::ZERO,
        }
    }

    /// Transfers all escrow rights to the remaining hosts. Returns whether the handover has finished.
    pub(crate) async fn hand_over(&mut self, host: &mut H) -> bool {
        // A store error is ignored here, because the shutdown report shows it.
        if self.handover.is_none()
            && self.unflushed.is_none()
            && !host.root(Machine::other_members).is_empty()
            && let Ok(names) = documents_with_rights(host).await
        {
            self.handover.insert(EscrowHandover::new(names)).begin(host, self.handover_timeout / 3).await;
        }
        let Some(handover) = &mut self.handover else { return true };
        handover.poll(host).await
    }

    /// Returns whether the store and all linked peers have all documents, and each one is in the store of a peer.
    pub(crate) async fn flush(&mut self, host: &mut H) -> bool {
        self.rights_left = self.handover.take().map_or(self.rights_left, EscrowHandover::end);
        let unflushed = self.unflushed.get_or_insert_with(|| {
            let mut documents = host.loaded();
            // The node drains its root document itself.
            documents.retain(|document| !document.as_ref().is_empty());
            // Flush all documents now, so that a slow peer of one document does not delay the others' durability.
            for document in &documents {
                host.drive(document, Machine::begin_drain);
            }
            documents
        });
        // Release each flushed document, so that it can be evicted while others are loaded for the peers.
        let mut offered = Vec::new();
        while let Some(document) = unflushed.last() {
            let is_offered = awaits_response(host, document);
            if !host.is_deleted(document) && !host.flushed(document).await {
                unflushed.append(&mut offered);
                return false;
            }
            offered.extend(unflushed.pop().filter(|_| is_offered));
        }
        let has_offers = !offered.is_empty();
        *unflushed = offered;
        self.record_copies(host);
        let now = host.now().mono;
        let is_waiting = host.links().iter().any(|link| self.waits_for(&mut host.link_context(link)));
        if is_waiting && now >= self.retry_at {
            self.retry_at = now + RETRY_INTERVAL;
            for link in &host.links() {
                self.request_flush(host, link);
            }
        }
        !is_waiting && !has_offers
    }

    #[cfg(feature = "sim")]
    pub(crate) fn is_flushing(&self) -> bool {
        self.unflushed.is_some()
    }

    /// Stops tracking the data that a linked or disconnected peer has stored. Copies on retired peers do not count.
    fn record_copies(&mut self, host: &mut H) {
        for document in &host.loaded() {
            if !document.as_ref().is_empty() {
                host.track(document);
            }
        }
        let retired = host.retired();
        for link in host.links() {
            if !retired.contains(host.peer(&link)) {
                self.record_peer_copies(&mut host.link_context(&link));
            }
        }
        host.each_disconnected(|host, peer, backlog| {
            if !retired.contains(peer) {
                self.tombstones.retain(|key| !backlog.has_tombstone(key));
                self.documents.retain(|key| {
                    let has_copy = backlog.has_document(key)
                        && host.name_of(key).is_some_and(|name| host.may_see(peer, &name));
                    !has_copy
                });
            }
        });
    }

    /// Stops tracking the data that this linked peer has stored. Later changes do not count.
    fn record_peer_copies(&mut self, link: &mut impl LinkContext) {
        link.backlog(Backlog::finish);
        self.tombstones.retain(|key| !link.backlog(|backlog| backlog.has_tombstone(key)));
        self.documents.retain(|key| {
            if !link.backlog(|backlog| backlog.has_document(key)) {
                return true;
            }
            !link
                .name_of(key)
                .is_some_and(|name| link.may_see(&name) && link.mux(|mux| mux.peer_accepts(&name)))
        });
    }

    /// Returns whether the shutdown must wait for a linked host. Each host must receive all documents that it accepts,
    /// and store the tombstones. For a document, one peer's store is enough.
    fn waits_for(&self, link: &mut impl LinkContext) -> bool {
        self.had_data && (!link.backlog(|backlog| backlog.is_delivered()) || !self.unstored(link).is_empty())
    }

    /// Sends a peer its backlog, and requests that it store the documents that have no durable copy yet.
    fn request_flush(&self, host: &mut H, link: &H::Link) {
        policy::drain_backlog(&mut host.link_context(link));
        let names = self.unstored(&mut host.link_context(link));
        for name in names {
            policy::open(&mut host.link_context(link), &name);
            host.input(&name, |engine, now| engine.ask_to_save(&engine.token(), now));
        }
    }

    /// Counts the names of which this host has the only copy. `status_of` returns `None` to exclude a name.
    pub(crate) fn report(
        &mut self,
        host: &mut H,
        status_of: impl Fn(&H, &Key) -> Option<CopyStatus>,
    ) -> DrainCounts {
        self.record_copies(host);
        let mut counts = DrainCounts::default();
        for key in self.documents.union(&self.tombstones) {
            let Some(status) = status_of(host, key) else { continue };
            let has_document = self.documents.contains(key) && !status.is_replicated;
            // Without its tombstone, a document can return from a member, from the store or from a backup of that store.
            let can_return = self.has_other_members || status.tombstone != TombstoneStatus::Volatile;
            let has_tombstone = can_return && self.tombstones.contains(key);
            let is_unsaved = has_document && !status.is_stored
                || has_tombstone && status.tombstone != TombstoneStatus::Stored;
            counts.only_here += usize::from(has_document || has_tombstone);
            counts.unsaved += usize::from(is_unsaved);
        }
        counts
    }

    /// Returns the documents without a stored copy that this peer may have in memory.
    fn unstored(&self, link: &mut impl LinkContext) -> Vec<String> {
        let keys: Vec<Key> =
            link.backlog(|backlog| backlog.unstored().intersection(&self.documents).copied().collect());
        keys.iter().filter_map(|key| link.name_of(key)).collect()
    }
}

/// Returns whether no peer has received a named document's updates, and one may be about to accept the document.
///
/// A peer that keeps only some documents is in no backlog and no engine before its response. Yet it may want these updates.
fn awaits_response<H: HostEffects>(host: &mut H, document: &H::Document) -> bool {
    let name = document.as_ref();
    if host.is_deleted(document) || host.read(document, is_received) {
        return false;
    }
    host.links().iter().any(|link| {
        let link = &mut host.link_context(link);
        if link.mux(|mux| mux.peer_keeps_all()) == Some(true) {
            return false;
        }
        if let Some(peer) = link.mux(|mux| mux.engine(name).cloned()) {
            return link.output(&peer, |engine, peer, now| engine.sync_status(peer, now.mono)).is_none();
        }
        link.mux(|mux| mux.is_open_or_reopening(name)) || !link.backlog(|backlog| backlog.is_compared())
    })
}
