//! The decisions of a host about the tombstones on one link.
//!
//! A substream begins only if both sides name the same deletions of its document. A new deletion ends all substreams of
//! the name. So no data passes between two hosts of which one has a deleted copy.
//!
//! A host sends a changed tombstone to all its peers. Hosts find the others in their comparison, like documents.

use super::mux::{CloseReason, Report, Terms};
use super::policy::{self, LinkContext};
use crate::proto::digest::Key;
use crate::proto::tombstones::twin;

/// Returns this host's tombstone of a document, which can be empty.
pub(crate) fn report(port: &impl LinkContext, key: Key, name: Option<&str>) -> Report {
    let has_document = port.name_of(&key).is_some_and(|name| port.terms(&name).is_some());
    let record = port.tombstones(|tombstones| tombstones.record(&key));
    Report { key, name: name.map(str::to_owned), has_document, record }
}

/// Returns whether a substream may begin on the terms of the peer.
pub(crate) fn agrees(port: &mut impl LinkContext, name: &str, theirs: Terms) -> bool {
    let key = port.key_of(name);
    !port.mux(|mux| mux.shares_deletions())
        || port.tombstones(|tombstones| tombstones.record(&key).deletions_hash()) == theirs.deletions
}

/// Declines a substream until both sides know the same deletions. The peer answers the tombstone if it knows more.
pub(crate) fn decline(port: &mut impl LinkContext, name: &str) {
    let key = port.key_of(name);
    let report = report(port, key, Some(name));
    port.mux(|mux| {
        mux.report(report);
        mux.close(name, CloseReason::Later);
    });
    policy::tombstone_sent(port, key);
}

/// Sends the deadline of a document whose substream begins. A peer that keeps only some documents compares no others.
pub(crate) fn begun(port: &mut impl LinkContext, name: &str) {
    let report = report(port, port.key_of(name), Some(name));
    if report.record.has_expiry() && !port.mux(|mux| mux.keeps_all() && mux.peer_keeps_all() == Some(true)) {
        let key = report.key;
        port.mux(|mux| mux.report(report));
        policy::tombstone_sent(port, key);
    }
}

/// Ends the substream of a document with a new deletion. Call it for all links before the host examines its copy.
pub(crate) fn interrupt(port: &mut impl LinkContext, name: &str) {
    if let Some(peer) = port.mux(|mux| mux.interrupt(name)) {
        port.detach(peer);
    }
}

/// Sends a changed tombstone, and adds it to the backlog. After a new deletion, continues the exchange of a copy that has
/// survived. Call it once for each change and link.
pub(crate) fn spread(port: &mut impl LinkContext, key: Key, name: Option<&str>, has_deletion: bool) {
    let (report, now) = (report(port, key, name), port.now());
    if has_deletion && !report.has_document {
        // Such a peer reports the end of its own copy.
        let reports =
            port.mux(|mux| mux.shares_deletions() && mux.keeps_all() && mux.peer_keeps_all() == Some(true));
        port.backlog(|backlog| if reports { backlog.dropped(&key) } else { backlog.forget(&key, now) });
    }
    // The comparison of a new link has not begun.
    let Some(keeps_all) = port.mux(|mux| mux.peer_keeps_all()) else { return };
    let is_old = port.backlog(|backlog| backlog.is_compared()) && !port.mux(|mux| mux.shares_deletions());
    let takes = name.map_or(keeps_all, |name| port.may_see(name) && port.mux(|mux| mux.peer_takes(name)));
    if takes && !is_old {
        let flush = port.mux(|mux| {
            match name {
                Some(_) => mux.report(report),
                None => mux.owe(key),
            }
            mux.next_flush()
        });
        port.backlog(|backlog| backlog.tombstone_changed(key, flush, now));
    } else {
        port.backlog(|backlog| backlog.tombstone_withheld(&key));
    }
    if let Some(name) = name.filter(|_| takes && has_deletion) {
        policy::open(port, name);
    }
}

/// Ends the handling of a peer's tombstone. `is_merged` tells whether the peer had the right to send it.
pub(crate) fn received(port: &mut impl LinkContext, theirs: &Report, is_merged: bool) {
    let (key, now) = (theirs.key, port.now());
    let name = theirs.name.clone().or_else(|| port.name_of(&key));
    let ours = report(port, key, theirs.name.as_deref());
    port.backlog(|backlog| {
        backlog.equal(&twin(key), now);
        if !theirs.has_document && !ours.has_document {
            backlog.deleted(&key, now);
        }
    });
    if !is_merged {
        return;
    }
    if ours.record != theirs.record {
        port.mux(|mux| mux.report(ours));
    }
    policy::tombstone_sent(port, key);
    // The peer ends a substream without a look at its terms. It can have ended one for the next document of the name.
    if let Some(name) = name.filter(|_| !theirs.has_document) {
        policy::open(port, &name);
    }
}
