//! Probes, which ask the peer for its digests of one document and of its tombstone.
//!
//! A probe is the smallest range around a key, with the hash 0. The peer responds with the digests in that range.
//! The response and the document [overtake](super::outbox) a running comparison.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::Mux;
use super::frame::Frame;
use crate::host::proto::deletion::paired_key;
use crate::host::proto::digest::{Digest, FENCE, Range, RangeResponse};
use crate::proto::names::Key;

/// The time for which the response to a probe is kept.
pub(crate) const PROBE_TTL: Duration = Duration::from_secs(30);
/// While callers wait for a document, the request is retried after this time. Either side can have declined its
/// substream.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The retry interval while the substream is open. The retries for a large batch would otherwise crowd out its
/// documents.
const RENEW_AFTER: Duration = Duration::from_secs(4);

/// The recent probes of this side, by the prefix of their range.
pub(super) type Probes = BTreeMap<u32, Probe>;

#[derive(Debug, Default)]
pub(super) struct Probe {
    last_sent: Duration,
    /// The times of the probes without a response.
    pending: VecDeque<Duration>,
    /// The last response.
    digests: Option<Vec<Digest>>,
}

impl<P: Clone> Mux<P> {
    /// Probes some keys. The responses arrive before the ack of the next *sync*. For a single key, the peer expedites
    /// the document.
    pub(crate) fn probe<'a>(&mut self, keys: impl IntoIterator<Item = &'a Key>, now: Duration) {
        let mut ranges: Vec<Range> = keys.into_iter().map(Range::containing).collect();
        // Keys can share a range, which is sent only once.
        ranges.sort_unstable_by_key(|range| range.prefix);
        ranges.dedup();
        let probes = ranges.into_iter().map(|range| self.register(range, now)).collect();
        self.respond(vec![RangeResponse::Ranges(probes)]);
    }

    /// Probes a document, and asks for it and its tombstone, ahead of all other work on the link.
    pub(crate) fn fetch(&mut self, name: &str, key: Key, has_document: bool, now: Duration) {
        self.expedite(name, now);
        // A *want* saves a round trip, but it would load an equal document on both sides.
        let wanted = if has_document { vec![paired_key(key)] } else { vec![paired_key(key), key] };
        self.send_express(&Frame::Want(wanted));
        let probe = self.register(Range::containing(&key), now);
        // The response to a probe in the range of the fence would end the comparison early.
        if !FENCE.contains(&key) {
            self.send_express(&Frame::Ranges(vec![probe]));
        }
    }

    /// Returns whether a caller that needs a probe from `since` or later should [fetch](Self::fetch) now. Callers share probes.
    pub(crate) fn needs_fetch(&self, name: &str, key: &Key, since: Duration, now: Duration) -> bool {
        let Some(probe) = self.probes.get(&Range::containing(key).prefix) else { return true };
        let interval = if self.is_open(name) { RENEW_AFTER } else { RETRY_AFTER };
        let is_due = probe.pending.is_empty() && now >= probe.last_sent + interval;
        is_due || probe.last_sent < since || !self.is_expedited(name)
    }

    /// Lets the frames of a document overtake the comparison, and its data other documents.
    pub(crate) fn expedite(&mut self, name: &str, now: Duration) {
        self.outbox.expedite(name, now);
        self.prioritise(name);
    }

    pub(crate) fn is_expedited(&self, name: &str) -> bool {
        self.outbox.is_expedited(name)
    }

    /// Responds to a probe. All responses use one queue, so that an older one never follows a newer one.
    pub(crate) fn send_probe_response(&mut self, range: Range, digests: Vec<Digest>) {
        self.send_express(&Frame::Digests { range: Some(range), digests });
    }

    /// If these digests respond to a probe, records them and returns the time of that probe.
    pub(crate) fn record_probe_response(&mut self, range: Range, digests: &[Digest]) -> Option<Duration> {
        if !range.is_deepest() {
            return None;
        }
        let probe = self.probes.get_mut(&range.prefix)?;
        probe.digests = Some(digests.to_vec());
        let sent = probe.pending.pop_front()?;
        self.pending_probes -= 1;
        Some(sent)
    }

    pub(crate) fn pending_probes(&self) -> usize {
        self.pending_probes
    }

    pub(crate) fn expedited_count(&self) -> usize {
        self.outbox.expedited()
    }

    /// Returns the last response to a probe: the state hash of the peer's document, if it has one.
    pub(crate) fn probe_result(&self, key: &Key) -> Option<Option<u64>> {
        let digests = self.probes.get(&Range::containing(key).prefix)?.digests.as_ref()?;
        Some(digests.iter().find(|(theirs, _)| theirs == key).map(|(_, state)| *state))
    }

    /// Returns since when a probe has been pending without any data from the peer. All callers share this time, so only
    /// the first ones wait for a dead link.
    pub(crate) fn silent_since(&mut self, key: &Key, now: Duration) -> Option<Duration> {
        if self.probes.get(&Range::containing(key).prefix).is_some_and(|probe| !probe.pending.is_empty()) {
            self.silent_since.get_or_insert(now);
        }
        Some(self.silent_since?.max(self.activity.received.last_progress()))
    }

    pub(crate) fn forget_probes(&mut self, now: Duration) {
        // A late response must not count for a later probe.
        self.probes.retain(|_, probe| !probe.pending.is_empty() || now < probe.last_sent + PROBE_TTL);
        self.outbox.expire(now);
    }

    fn register(&mut self, range: Range, now: Duration) -> (Range, u64) {
        let probe = self.probes.entry(range.prefix).or_default();
        probe.last_sent = now;
        probe.pending.push_back(now);
        self.pending_probes += 1;
        (range, 0)
    }
}
