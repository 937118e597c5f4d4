//! Performs the actions that the engine of a named document requests. It reaches a peer only while it has a *substream* on the
//! link to that peer.

use std::sync::atomic::Ordering;

use crate::host::proto::deletion::DeletionMark;
use crate::host::proto::multidoc::eviction::OfferScope;
use crate::net::document::effects::{Effects, Urgency};
use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::net::hub::engine::request_links;
use crate::proto::machine::Machine;
use crate::proto::{Now, PeerId};

impl Loaded {
    pub(crate) fn perform_named(&self, hub: &Hub, effects: &Effects) {
        self.each_rejection(effects, |sink, error| hub.reject_substream(self, sink, error));
        if effects.is_changed {
            // A host can list only the documents that have a value, and the change may have added or removed it.
            hub.host.documents.check_value(|| hub.key_of(&self.name));
            self.promote_draft(hub);
        }
        // Drafts are not stored. A draft's first change has promoted it just above, so that change is stored.
        if let Some(urgency) = effects.store_request
            && !self.named.is_draft.load(Ordering::Acquire)
        {
            hub.host.dirty.add(self, urgency);
        }
        self.open_substreams(hub, effects);
    }

    /// Opens substreams, if the engine needs peers that it does not have.
    fn open_substreams(&self, hub: &Hub, effects: &Effects) {
        // A stability round needs all members, so substreams help only if every missing member has a link.
        let lacks_members = !effects.missing_members.is_empty();
        let can_reach_members = lacks_members && hub.are_linked(&effects.missing_members);
        if lacks_members && !can_reach_members && hub.few_links {
            request_links(hub, &effects.missing_members);
        }
        // A round for expired keys will skip the members that stay absent, so each other one needs its substream.
        let may_skip_members = !effects.absent_members.is_empty();

        // `needs_offer` is set while a peer that has the document may lack a substream. The first change opens the
        // missing substreams, and later changes reuse them. Closing a substream sets the flag again.
        let must_offer = effects.is_changed && self.named.needs_offer.swap(false, Ordering::SeqCst);
        match OfferScope::new(must_offer, can_reach_members || may_skip_members, effects.lacks_peers) {
            OfferScope::Nobody => {}
            OfferScope::Holders => hub.open_substreams_for_change(&self.name),
            OfferScope::Everybody => hub.open_substreams(&self.name),
        }
    }

    /// Accepts writes again, if the document was shut down.
    pub(crate) fn reopen(&self, hub: &Hub) {
        let was_closed = self.is_closed.swap(false, Ordering::AcqRel);
        if was_closed {
            self.is_shut_down.send_replace(false);
            self.input(hub, |engine, now| engine.cancel_leave(now));
        }
    }

    /// Makes a *draft* an ordinary document. A draft is an empty document that neither the store nor the peers know of.
    pub(crate) fn promote_draft(&self, hub: &Hub) {
        if !self.named.is_draft.load(Ordering::Acquire) {
            return;
        }
        // The registry decides under its lock, because another thread may promote or delete the draft concurrently.
        if hub.host.documents.promote_draft(&hub.key_of(&self.name), self) {
            hub.host.dirty.add(self, Urgency::Deferrable);
            hub.open_substreams(&self.name);
        }
    }

    /// See [`HostLayer::reject_deleted_copy`](crate::net::seam::HostLayer::reject_deleted_copy). This check is for peers that
    /// receive no tombstones.
    pub(crate) fn reject_deleted_copy(
        &self,
        hub: &Hub,
        (engine, now): (&mut Machine, Now),
        (peer, mark): (PeerId, DeletionMark),
    ) -> Option<bool> {
        let lineage = engine.lineage_of(peer)?;
        let key = hub.key_of(&self.name);
        let tombstones = hub.host.tombstones.lock();
        let is_suspect = tombstones.contains(&key) || tombstones.is_stale(mark, now.wall_ms);
        let is_deleted =
            is_suspect && tombstones.is_deleted_copy(&key, (&lineage, mark), &engine.lineage(), now.wall_ms);
        drop(tombstones);
        if is_deleted {
            engine.disconnected(peer, now);
        }
        Some(is_deleted)
    }
}

impl Hub {
    /// Returns whether this host has a link to each of these members.
    fn are_linked(&self, names: &[String]) -> bool {
        let links = self.links();
        names.iter().all(|name| links.live.contains_key(name))
    }
}
