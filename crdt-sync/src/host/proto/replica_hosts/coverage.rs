//! Whether a list or a query can miss documents or changes that a peer had before its link began.
//!
//! A document that a linked peer has just created is ordinary lag, and does not count.

use std::time::Duration;

use super::absence::is_settled;
use super::bootstrap::GRACE;
use super::context::HostContext;
use super::review::review;
use crate::host::proto::deletion::paired_key;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// How completely a host has the documents of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Coverage {
    /// The host is not ready, and serves no lists or queries.
    Starting,
    /// A link has just begun. A list or a query should wait briefly.
    Arriving,
    /// The host may lack documents or changes. It responds, and marks the result as incomplete.
    Incomplete,
    /// The last missing documents have just arrived, so the store can still lack them.
    JustArrived,
    /// The host knows of no missing document.
    Complete,
}

impl Coverage {
    /// Returns whether the host may report each document that it lacks as not found.
    #[must_use]
    pub fn is_complete(self) -> bool {
        matches!(self, Self::JustArrived | Self::Complete)
    }

    /// Returns whether a list or a query can run without waiting.
    #[must_use]
    pub fn is_answerable(self) -> bool {
        !matches!(self, Self::Starting | Self::Arriving)
    }
}

/// Returns the coverage of the documents with this name prefix. A comparison has only hashes of names, so a document
/// that has not arrived counts for every prefix.
pub(crate) fn coverage(host: &mut impl HostContext, prefix: &str) -> Coverage {
    if !is_settled(host) {
        review(host);
        if !host.completeness(|ours| ours.bootstrap.has_data()) {
            return Coverage::Starting;
        }
        if host.completeness(|ours| ours.bootstrap.awaits_documents()) {
            return Coverage::Arriving;
        }
    }
    let mut is_receiving = false;
    let mut failed = Vec::new();
    let mut last_arrival = Duration::ZERO;
    host.each_link(|link| {
        if link.mux.peer_keeps_all() == Some(true) {
            // Hashes do not show which side of a differing document is behind, so both sides mark their results as
            // incomplete.
            is_receiving |= link.backlog.is_receiving();
            failed.extend(link.backlog.failed_keys());
            last_arrival = last_arrival.max(link.backlog.last_progress());
        }
    });
    let has_failed = failed.iter().any(|key| host.name_of(key).is_none_or(|name| name.starts_with(prefix)));
    let is_comparing = host.completeness(|ours| ours.bootstrap.is_comparing());
    if is_comparing || is_receiving || has_failed || lacks_documents_of_lost_links(host) {
        Coverage::Incomplete
    } else if !last_arrival.is_zero() && host.now().mono < last_arrival + GRACE {
        Coverage::JustArrived
    } else {
        Coverage::Complete
    }
}

/// Returns whether a link has ended before its new documents arrived, and no other peer has brought them since.
fn lacks_documents_of_lost_links(host: &mut impl HostContext) -> bool {
    let mut candidates = Vec::new();
    loop {
        host.each_lost_link(|peer, backlog| {
            candidates.extend(backlog.first_new().map(|key| (peer.to_owned(), key)))
        });
        if !candidates.is_empty() {
            let retired = host.root(Machine::retired);
            candidates.retain(|(peer, _)| !retired.contains(peer));
        }
        if candidates.is_empty() {
            return false;
        }
        for (_, key) in candidates.drain(..) {
            if !has_arrived(host, &key) {
                return true;
            }
            // Remove the key, so that later calls need not check it again.
            host.each_lost_link(|_, backlog| backlog.new_arrived(&key));
        }
    }
}

/// Returns whether the host has the document or the tombstone that a key of a comparison names.
fn has_arrived(host: &mut impl HostContext, key: &Key) -> bool {
    let state = host.name_of(key).and_then(|name| host.state_hash_of(&name));
    // An interrupted first transfer leaves an empty document.
    let has_document = state.is_some_and(|state| state != Machine::empty_state_hash());
    has_document
        || host
            .tombstones(|table| table.contains(&paired_key(*key)) || table.record(key).deletions_hash() != 0)
}
