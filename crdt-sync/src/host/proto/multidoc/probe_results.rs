//! The differences that recent probes of single names have found on one link.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::mux::PROBE_TTL;
use crate::host::proto::digest::Range;
use crate::proto::names::Key;

#[derive(Debug, Default)]
pub(crate) struct ProbeResults {
    /// By the prefix of the probed range.
    results: BTreeMap<u32, ProbeResult>,
    /// Missing documents whose substream the peer has closed as absent. Only a further probe shows whether it still has them.
    interrupted: BTreeSet<Key>,
}

/// Whether this host is up to date with one peer's copy of a document and its tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    Current,
    /// Neither the comparison nor a probe has reached the name.
    Unknown,
    /// The digests differ, and the exchange has not ended.
    Stale,
}

#[derive(Debug)]
struct ProbeResult {
    sent_at: Duration,
    received_at: Duration,
    /// The keys of which the peer may still have more.
    missing: Vec<Key>,
}

impl ProbeResults {
    pub(super) fn record(&mut self, range: Range, sent_at: Duration, missing: Vec<Key>, now: Duration) {
        self.interrupted.retain(|key| !range.contains(key) || missing.contains(key));
        self.results.insert(range.prefix, ProbeResult { sent_at, received_at: now, missing });
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.results.retain(|_, probe| now < probe.received_at + PROBE_TTL);
    }

    pub(super) fn invalidate(&mut self) {
        self.results.clear();
    }

    pub(super) fn mark_received(&mut self, key: &Key) {
        if let Some(probe) = self.results.get_mut(&Range::containing(key).prefix) {
            probe.missing.retain(|other| other != key);
        }
    }

    pub(super) fn interrupt(&mut self, key: Key) {
        self.interrupted.insert(key);
        self.results.remove(&Range::containing(&key).prefix);
    }

    /// Returns whether the exchange of the document was interrupted.
    pub(super) fn end_interruption(&mut self, key: &Key) -> bool {
        self.interrupted.remove(key)
    }

    pub(super) fn is_interrupted(&self, key: &Key) -> bool {
        self.interrupted.contains(key)
    }

    /// Returns whether a probe has found a document, and it has not arrived since.
    pub(crate) fn is_found(&self, key: &Key) -> bool {
        self.results.get(&Range::containing(key).prefix).is_some_and(|probe| probe.missing.contains(key))
    }

    /// Returns the result for the keys of a document and its tombstone, if their probe was sent at `since` or later.
    pub(super) fn freshness(&self, keys: &[Key; 2], since: Option<Duration>) -> Option<Freshness> {
        let probe = self.results.get(&Range::containing(&keys[0]).prefix)?;
        let is_stale = keys.iter().any(|key| probe.missing.contains(key));
        (Some(probe.sent_at) >= since).then_some(if is_stale { Freshness::Stale } else { Freshness::Current })
    }
}
