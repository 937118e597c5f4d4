//! Opens and closes substreams across all links, and implements `LinkContext` for one link.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use crate::host::net::link::substreams::Substream;
use crate::host::proto::deletion::Tombstones;
use crate::host::proto::digest::Digest;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::eviction::needs_peers_at_once;
use crate::host::proto::multidoc::mux::{CloseReason, Mux, SubstreamParams};
use crate::host::proto::multidoc::policy::{self, LinkContext};
use crate::net::document::loaded::Loaded;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::{Now, PeerId};

/// One link of a host, for the [`policy`].
pub(crate) struct HubLink<'a> {
    hub: &'a Hub,
    link: &'a Link,
}

impl Hub {
    pub(crate) fn link_context<'a>(&'a self, link: &'a Link) -> HubLink<'a> {
        HubLink { hub: self, link }
    }

    /// Opens substreams for this document with all peers that may see it.
    pub(crate) fn open_substreams(&self, name: &str) {
        self.each_link(|link| policy::open(&mut self.link_context(link), name));
    }

    /// Opens the substreams that a document needs when a program begins to use it.
    pub(crate) fn open_substreams_for_use(&self, document: &Loaded) {
        // Without a persistent store, a document is evicted only after a peer has confirmed its copy.
        if self.store_handle.is_volatile || document.read(needs_peers_at_once) {
            self.open_substreams_once(document);
        } else {
            self.each_link(|link| policy::open_for_use(&mut self.link_context(link), &document.name));
        }
    }

    /// Opens substreams with all peers, for a caller that wants their writes at once. Later calls do nothing.
    pub(crate) fn open_substreams_once(&self, document: &Loaded) {
        // Skip the offer if the caller holds the document's lock. The next change then opens the substreams.
        if !document.is_root() && ReentrancyGuard::enter(document).is_ok() && document.mark_first_offer() {
            self.open_substreams(&document.name);
        }
    }

    /// Opens substreams with all peers, for a caller that is waiting for replication.
    pub(crate) fn open_substreams_to_replicate(&self, name: &str) {
        self.each_link(|link| {
            policy::open_for_copy(&mut self.link_context(link), name, |_| self.early_data(name))
        });
    }

    /// Requests that the peers send a document before others.
    pub(crate) fn expedite(&self, name: &str) {
        if !name.is_empty() {
            self.each_link(|link| policy::expedite(&mut self.link_context(link), name));
        }
    }

    /// Returns the early data of a loaded document, unless a deletion of it is in progress.
    fn early_data(&self, name: &str) -> Option<Vec<u8>> {
        let document = self.find(name).filter(|document| !document.is_deletion_pending())?;
        document.guarded_read(Machine::early_data).ok()?
    }

    /// Applies the access rule to all substreams again.
    pub(crate) fn recheck_access(&self) {
        self.each_link(|link| {
            let substreams = link.named.mux().substreams();
            for (name, substream) in substreams {
                if self.substream_access(link, &name) != substream.access {
                    self.release(link, &name, CloseReason::Absent);
                    policy::open(&mut self.link_context(link), &name);
                }
            }
            // A read opens no substream, so only a comparison finds the documents that the peer may see from now on.
            policy::access_changed(&mut self.link_context(link));
        });
    }

    /// Opens substreams for a changed document with the peers that have it.
    pub(crate) fn open_substreams_for_change(&self, name: &str) {
        self.each_link(|link| policy::on_change(&mut self.link_context(link), name));
    }

    /// Closes a substream, and ignores any further data that the peer sends on it.
    pub(crate) fn release(&self, link: &Link, name: &str, reason: CloseReason<'_>) {
        let substream = link.named.mux().release(name, reason);
        link.named.wake.notify_one();
        if let Some(substream) = substream {
            substream.document.detach(self, substream.peer);
        }
    }

    /// Disconnects all engines, because the link is gone.
    pub(crate) fn end_substreams(&self, link: &Link) {
        self.keep_backlog(link);
        let substreams = link.named.mux().reset();
        for substream in &substreams {
            substream.document.detach(self, substream.peer);
        }
    }
}

impl LinkContext for HubLink<'_> {
    type Peer = Arc<Substream>;

    fn mux<R>(&mut self, change: impl FnOnce(&mut Mux<Self::Peer>) -> R) -> R {
        let mut mux = self.link.named.mux();
        let result = change(&mut mux);
        if mux.has_frames() {
            self.link.named.wake.notify_one();
        }
        result
    }

    fn backlog<R>(&mut self, change: impl FnOnce(&mut Backlog) -> R) -> R {
        change(&mut self.link.named.backlog.lock())
    }

    fn tombstones<R>(&self, read: impl FnOnce(&Tombstones) -> R) -> R {
        read(&self.hub.host.tombstones.lock())
    }

    fn may_see(&self, name: &str) -> bool {
        self.hub.may_see(&self.link.name, name)
    }

    fn any_other(&mut self, name: &str, test: impl Fn(&Mux<Self::Peer>, &Backlog) -> bool) -> bool {
        let mut found = false;
        self.hub.each_link(|link| {
            if !found && link.peer != self.link.peer && self.hub.may_see(&link.name, name) {
                found = test(&link.named.mux(), &link.named.backlog.lock());
            }
        });
        found
    }

    fn now(&self) -> Duration {
        self.hub.started.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        env::wall_ms_of(&self.hub.name)
    }

    fn key_of(&self, name: &str) -> Key {
        self.hub.key_of(name)
    }

    fn review_host(&mut self) {
        self.hub.review();
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        self.hub.host.documents.name_of(key)
    }

    fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        self.hub.digests(&self.link.name, keys)
    }

    fn params(&self, name: &str) -> Option<SubstreamParams> {
        self.hub.params(&self.link.name, name)
    }

    fn state_hash_of(&self, name: &str) -> Option<u64> {
        self.hub.state_hash_of(name)
    }

    fn loaded(&self) -> Vec<String> {
        self.hub.host.documents.loaded().iter().map(|document| document.name.clone()).collect()
    }

    fn watch(&mut self, name: &str) {
        if let Some(document) = self.hub.find(name) {
            document.mark_needs_offer();
        }
    }

    fn output<R>(
        &mut self,
        substream: &Self::Peer,
        take: impl FnOnce(&mut Machine, PeerId, Now) -> Option<R>,
    ) -> Option<R> {
        substream.document.output(self.hub, |engine, now| take(engine, substream.peer, now))
    }

    fn detach(&mut self, substream: Self::Peer) -> bool {
        self.hub.track_store(self.link, &substream.document, substream.peer);
        substream.document.detach(self.hub, substream.peer);
        substream.is_restricted
    }

    fn confirm(&mut self, name: &str, state: u64) {
        self.hub.confirm(self.link, name, state);
    }
}
