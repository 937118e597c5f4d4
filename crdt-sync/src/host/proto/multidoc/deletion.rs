//! The exchange of document tombstones on one link.
//!
//! A substream begins only if both sides know the same deletions of its document. A new deletion closes all substreams
//! of the document. So no data passes between two hosts of which one has a deleted copy.
//!
//! A host pushes a changed tombstone to all its peers. The comparison finds any missed tombstones, as it does for
//! documents.

use super::mux::{CloseReason, SubstreamParams, TombstoneReport};
use super::policy::{self, LinkContext, tombstone_report};
use crate::host::proto::deletion::paired_key;
use crate::proto::names::Key;

/// Returns whether the peer's terms name the same deletions as this host, so that a substream may begin.
pub(crate) fn has_same_deletions(link: &mut impl LinkContext, name: &str, theirs: SubstreamParams) -> bool {
    let key = link.key_of(name);
    !link.mux(|mux| mux.shares_deletions())
        || link.tombstones(|tombstones| tombstones.record(&key).deletions_hash()) == theirs.deletions
}

/// Declines a substream until both sides know the same deletions. The peer responds with its tombstone if it knows
/// more.
pub(crate) fn decline(link: &mut impl LinkContext, name: &str) {
    let key = link.key_of(name);
    let report = tombstone_report(link, key, Some(name));
    link.mux(|mux| {
        mux.send_tombstone(report);
        mux.close(name, CloseReason::Later);
    });
    policy::tombstone_sent(link, key);
}

/// Sends the deadline of a document whose substream begins. A peer that keeps only some documents compares no others, and an
/// expedited document overtakes the tombstones of the comparison.
pub(crate) fn on_substream_open(link: &mut impl LinkContext, name: &str) {
    let report = tombstone_report(link, link.key_of(name), Some(name));
    let may_lack =
        link.mux(|mux| !mux.keeps_all() || mux.peer_keeps_all() != Some(true) || mux.is_expedited(name));
    if report.record.has_expiry() && may_lack {
        let key = report.key;
        link.mux(|mux| mux.send_tombstone(report));
        policy::tombstone_sent(link, key);
    }
}

/// Ends the substream of a document with a new deletion. Call it for all links before the host examines its copy.
pub(crate) fn interrupt(link: &mut impl LinkContext, name: &str) {
    if let Some(peer) = link.mux(|mux| mux.interrupt(name)) {
        link.detach(peer);
    }
}

/// Sends a changed tombstone, and adds it to the backlog. After a new deletion, continues the exchange of a copy that has
/// survived. Call it once for each change and link.
pub(crate) fn propagate(link: &mut impl LinkContext, key: Key, name: Option<&str>, has_deletion: bool) {
    let report = tombstone_report(link, key, name);
    let now = link.now();
    if has_deletion && !report.has_document {
        // A peer that keeps all documents and tombstones announces when it has dropped its own copy.
        let peer_confirms =
            link.mux(|mux| mux.shares_deletions() && mux.keeps_all() && mux.peer_keeps_all() == Some(true));
        link.backlog(
            |backlog| if peer_confirms { backlog.mark_dropped(&key) } else { backlog.forget(&key, now) },
        );
    }
    // The comparison of a new link has not begun.
    let Some(keeps_all) = link.mux(|mux| mux.peer_keeps_all()) else { return };
    let is_legacy = link.backlog(|backlog| backlog.is_compared()) && !link.mux(|mux| mux.shares_deletions());
    let is_accepted =
        name.map_or(keeps_all, |name| link.may_see(name) && link.mux(|mux| mux.peer_accepts(name)));
    if is_accepted && !is_legacy {
        let flush = link.mux(|mux| {
            match name {
                Some(_) => mux.send_tombstone(report),
                None => mux.queue_tombstone(key),
            }
            mux.next_flush()
        });
        link.backlog(|backlog| backlog.tombstone_changed(key, flush, now));
    } else {
        link.backlog(|backlog| backlog.tombstone_withheld(&key));
    }
    if is_accepted
        && has_deletion
        && let Some(name) = name
    {
        policy::open(link, name);
    }
}

/// Updates the backlog and responds after a peer's tombstone was processed. `is_merged` is whether the peer was
/// permitted to send it.
pub(crate) fn on_received(link: &mut impl LinkContext, theirs: &TombstoneReport, is_merged: bool) {
    let key = theirs.key;
    let now = link.now();
    let name = theirs.name.clone().or_else(|| link.name_of(&key));
    let ours = tombstone_report(link, key, theirs.name.as_deref());
    link.backlog(|backlog| {
        backlog.mark_equal(&paired_key(key), now);
        if !theirs.has_document && !ours.has_document {
            backlog.mark_deleted(&key, now);
        }
    });
    if !is_merged {
        return;
    }
    if ours.record != theirs.record {
        link.mux(|mux| mux.send_tombstone(ours));
    }
    policy::tombstone_sent(link, key);
    // The peer closes a substream without checking its terms, so it may have closed the substream of a re-created
    // document.
    if !theirs.has_document
        && let Some(name) = name
    {
        policy::open(link, &name);
    }
}
