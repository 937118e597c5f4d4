//! The news of peers, and the regular review of the links.

use std::time::Duration;

use super::deletions;
use super::effects::HostEffects;
use crate::proto::error::PeerError;
use crate::proto::keepers::bootstrap::Certainty;
use crate::proto::keepers::context::HostContext;
use crate::proto::keepers::review::{Review, note_horizon, review};
use crate::proto::machine::Machine;
use crate::proto::multidoc::policy::News;
use crate::proto::tombstones::HostRecord;

/// The longest pause between two reviews.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// With fewer peers than this, a host passes on each new member at once.
pub(crate) const FEW_PEERS: usize = 9;

/// Reviews the links, passes on new members, and notes in the store that the host has become sure or admitted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReviewTask {
    /// Whether the store has the data that made the host sure.
    pub(crate) is_confirmed: bool,
    published: Duration,
}

impl ReviewTask {
    /// Call it after news of a link, and each [`TICK`].
    pub(crate) async fn poll(&mut self, host: &mut impl HostEffects) -> Review {
        let review = review(host);
        let now = host.now().mono;
        // In a large cluster, each tick sends all news at once.
        let is_small = review.view.links().count() < FEW_PEERS && !review.view.few_links;
        if now >= self.published + TICK || is_small {
            publish_members(host);
            self.published = now;
        }
        record_end_of_join(host).await;
        if !self.is_confirmed && host.completeness(|ours| ours.is_sure()) && confirm(host).await {
            self.is_confirmed = true;
            host.record(HostRecord::note_sure);
        }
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

/// Processes the news of a peer. After an error, the link must end.
pub(crate) async fn learn<H: HostEffects>(
    host: &mut H,
    link: &H::Link,
    news: &News,
) -> Result<(), PeerError> {
    match news {
        News::Horizon(theirs) => note_horizon(host, &host.peer(link).clone(), *theirs)?,
        News::Members(entries) => host.record(|record| record.add_members(entries.clone())),
        News::Tombstone(theirs) => deletions::merge(host, link, theirs).await,
        News::Note(times) if host.tombstones(|known| known.has_times(*times)) => {}
        News::Note(times) => {
            // A deadline that was set before is then on its way to that peer.
            let _lock = host.lock().await;
            host.tombstones(|known| known.adopt(*times));
        }
    }
    Ok(())
}

/// Stores and sends the list of members, if it has news.
pub(super) fn publish_members(host: &mut impl HostContext) {
    let has_documents = host.completeness(|ours| ours.keeps_all)
        || host.document_count() > 0
        || host.tombstones(|known| known.len() > 0);
    if has_documents && let Some(entries) = host.record(HostRecord::take_new_members) {
        host.each_link(|link| link.mux.tell_members(entries.clone()));
    }
}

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
