//! Handles cluster metadata from peers, and periodically reviews the links.

use std::time::Duration;

use super::deletions;
use super::effects::HostEffects;
use crate::host::proto::deletion::HostRecord;
use crate::host::proto::multidoc::policy::Metadata;
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::review::{Review, record_horizon, review};
use crate::proto::error::PeerError;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::readiness::state::Certainty;
use crate::proto::readiness::{FEW_PEERS, TICK};

/// Reviews the links, gossips new members, and records in the store that the host has become ready, complete or admitted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReviewTask {
    /// Whether the data that made the host complete is durable.
    pub(crate) is_confirmed: bool,
    published_at: Duration,
}

impl ReviewTask {
    /// Runs one review. Call this after a link's state changes, and every [`TICK`].
    pub(crate) async fn poll(&mut self, host: &mut impl HostEffects) -> Review {
        let review = review(host);
        let now = host.now().mono;
        // A large cluster batches membership changes into one message per tick.
        let is_small = review.view.links().count() < FEW_PEERS && !review.view.few_links;
        if now >= self.published_at + TICK || is_small {
            publish_members(host);
            self.published_at = now;
        }
        record_end_of_join(host).await;
        if !self.is_confirmed && host.completeness(|ours| ours.is_complete()) && confirm(host).await {
            self.is_confirmed = true;
            host.record(HostRecord::mark_complete);
        }
        record_readiness(host, &review).await;
        let admitted = host.completeness(|ours| ours.admitted());
        if admitted != host.record(|record| record.admitted()) && are_documents_stored(host).await {
            let admitted = host.completeness(|ours| ours.admitted()).filter(|epoch| Some(*epoch) == admitted);
            host.record(|record| record.set_admitted(admitted));
        }
        review
    }
}

/// Removes the record of an unfinished join, when the store has all its documents.
pub(crate) async fn record_end_of_join(host: &mut impl HostEffects) {
    let has_joined = host.completeness(|ours| ours.bootstrap.certainty() >= Certainty::Joined);
    if has_joined && host.record(|record| record.is_joining()) && are_documents_stored(host).await {
        host.record(HostRecord::end_join);
    }
}

/// Stores the mark of a member that is ready, when the store has the data that made it so.
pub(crate) async fn record_readiness(host: &mut impl HostEffects, review: &Review) {
    let is_new = host.completeness(|ours| ours.bootstrap.is_new());
    if is_new || review.view.dialling.awaits_root || !review.state.is_ready() {
        return;
    }
    let is_complete = host.completeness(|ours| ours.is_complete());
    let is_confirmed = is_complete && host.record(|record| record.was_complete());
    let mark = if is_confirmed { ReadinessMark::Complete } else { ReadinessMark::Ready };
    if host.root(Machine::readiness_mark) != Some(mark) && are_documents_stored(host).await {
        host.root_input(|engine, _| engine.set_readiness_mark(mark));
    }
}

/// Applies metadata received from a peer. After an error, the caller must close the link.
pub(crate) async fn apply_metadata<H: HostEffects>(
    host: &mut H,
    link: &H::Link,
    news: &Metadata,
) -> Result<(), PeerError> {
    match news {
        Metadata::Horizon(theirs) => record_horizon(host, &host.peer(link).clone(), *theirs)?,
        Metadata::Members(entries) => host.record(|record| record.add_members(entries.clone())),
        Metadata::Tombstone(theirs) => deletions::merge(host, link, theirs).await,
        Metadata::Note(times) if host.tombstones(|table| table.has_times(*times)) => {}
        Metadata::Note(times) => {
            // The lock ensures that any deadline set earlier is already on its way to that peer.
            let _lock = host.lock().await;
            host.tombstones(|table| table.adopt(*times));
        }
    }
    Ok(())
}

/// Stores and broadcasts the member list if it has changed.
pub(super) fn publish_members(host: &mut impl HostContext) {
    let has_documents = host.completeness(|ours| ours.keeps_all)
        || host.document_count() > 0
        || host.tombstones(|table| table.len() > 0);
    if has_documents && let Some(entries) = host.record(HostRecord::take_new_members) {
        host.each_link(|link| link.mux.send_members(entries.clone()));
    }
}

/// Marks the store as complete, once all documents and tombstones are durable.
async fn confirm(host: &mut impl HostEffects) -> bool {
    are_documents_stored(host).await && host.commit_tombstones().await && host.confirm_store().await
}

async fn are_documents_stored(host: &mut impl HostEffects) -> bool {
    let documents: Vec<_> =
        host.loaded().into_iter().map(|document| (host.read(&document, Machine::token), document)).collect();
    for (token, document) in documents {
        if !host.stored(&document, &token).await && !host.is_deleted(&document) {
            return false;
        }
    }
    true
}
