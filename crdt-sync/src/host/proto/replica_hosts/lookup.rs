//! Decides whether a request for one document may run on a host that may be behind its peers.
//!
//! For example, Oslo has a credit of 1 and Tokyo one of 100 when they reconnect. If Oslo accepted "set 2 if the credit
//! is 1" at once, that write would replace the 100. So **a write that depends on the current document waits until the
//! host has caught up on it with a [quorum](super::quorum), or with each connected, responsive replica host** (I57). A
//! quorum also waits for the other hosts in the [`GRACE`] period of their links, which suffices on a healthy network.
//!
//! The comparison of all documents would show the difference, but it can take minutes. So the host probes the one name, and
//! fetches its document first. If the comparison has already cleared the name, a lookup sends nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use super::absence::{is_settled, may_report_not_found};
use super::bootstrap::GRACE;
use super::context::{HostContext, LinkParts};
use super::review::{review, tick};
use crate::host::proto::multidoc::probe_results::Freshness;
use crate::proto::names::Key;
use crate::proto::readiness::state::Silent;

/// A peer with which the host has caught up counts as partitioned after this time without a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits the probes in flight for reads, which could otherwise saturate a slow link, and the documents [loaded beyond
/// the memory limit](is_awaited).
const MAX_IN_FLIGHT: usize = 64;

/// How a request depends on the current state of its document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dependence {
    /// A write that merges with any state. It needs the document only if the host has none.
    Merge,
    /// A read. It prefers current data, but stale data is better than none.
    Read,
    /// A conditional write, a creation or a removal.
    Condition,
    /// A request that acts on the absence of the document, such as its deletion. A peer can have just created the
    /// document, so the host probes even outside a catch-up.
    Absence,
}

/// Delays one request until the host has the peers' changes to its document.
#[derive(Debug)]
pub struct Lookup<'a> {
    name: &'a str,
    dependence: Dependence,
    /// The time of the first poll.
    begun: Option<Duration>,
}

/// The freshness that a lookup requires from each link.
struct Requirement {
    key: Key,
    /// The end of the last pause of the process. It counts as the beginning of a link (C2).
    resumed: Option<Duration>,
    /// Set if the state of the peer at the beginning of the link is not recent enough.
    since: Option<Duration>,
}

impl<'a> Lookup<'a> {
    /// Begins the wait.
    #[must_use]
    pub fn new(name: &'a str, dependence: Dependence) -> Self {
        Self { name, dependence, begun: None }
    }

    /// Returns whether the request runs even if this lookup does not end in time.
    #[must_use]
    pub fn is_optional(&self) -> bool {
        self.dependence.accepts_stale_data()
    }

    /// Checks that the request may run. Otherwise fetches its document from the peers.
    ///
    /// # Errors
    /// The peers that can have changes which this host lacks.
    pub(crate) fn poll(&mut self, host: &mut impl HostContext) -> Result<(), Silent> {
        let name = self.name;
        let now = host.now().mono;
        let begun = *self.begun.get_or_insert(now);
        if self.dependence == Dependence::Merge && host.has(name) {
            return Ok(());
        }
        if self.dependence.accepts_stale_data() && (is_settled(host) || now >= begun + GRACE) {
            return Ok(());
        }
        let since = (self.dependence == Dependence::Absence).then_some(begun);
        let required = Requirement { key: host.key_of(name), resumed: tick(host), since };
        let mut is_behind = host.completeness(|ours| ours.bootstrap.expects_link(|_| true));
        host.each_link(|link| is_behind |= required.freshness(&link) != Freshness::Current);
        if !is_behind {
            return Ok(());
        }

        let review = review(host);
        let mut replicas = review.replica_hosts(host, name);
        // Hashes do not show which side is behind. One rejoining host must not slow down the reads of the majority.
        let is_outnumbered = host.completeness(|ours| ours.bootstrap.is_isolated(|it| replicas.contains(it)));
        if self.dependence.accepts_stale_data() && !is_outnumbered {
            return Ok(());
        }
        if let Some(quorum) = review.quorum(host, name, None) {
            // Neither a series of new links nor a slow response to a deletion's probe may prolong the wait.
            if now >= begun + GRACE && review.quorum(host, name, since).is_some() {
                return Ok(());
            }
            host.completeness(|ours| {
                replicas.retain(|peer| quorum.contains(peer) || ours.bootstrap.expects_link(|it| it == peer));
            });
        }
        Silent::check(&self.send_probes(host, &required, replicas))
    }

    /// Returns whether the request may treat a document that the host lacks as not found. With a quorum, it waits for
    /// only one grace period, even if a flapping member begins another.
    pub(crate) fn may_report_not_found(&self, host: &mut impl HostContext) -> bool {
        let is_overdue = self.begun.is_some_and(|begun| host.now().mono >= begun + GRACE);
        may_report_not_found(host, self.name)
            || is_overdue && review(host).quorum(host, self.name, None).is_some()
    }

    /// Sends the probes that are due, and returns the replica hosts to wait for.
    fn send_probes(
        &self,
        host: &mut impl HostContext,
        required: &Requirement,
        replicas: BTreeSet<String>,
    ) -> Vec<String> {
        let now = host.now().mono;
        let has_document = host.has(self.name);
        let resumed = required.resumed.unwrap_or_default();
        let since = required.since.unwrap_or_default().max(resumed);
        // No connected peer can complete such a document, and it must stay possible to delete it.
        let is_stuck = host.input(self.name, |engine, _| engine.is_stuck()) == Some(true);
        let mut unlinked = replicas;
        let mut awaited = Vec::new();
        host.each_link(|link| {
            let freshness = required.freshness(&link);
            let has_more =
                freshness != Freshness::Current && !(is_stuck && link.mux.engine(self.name).is_some());
            if !unlinked.remove(link.name) || !has_more {
                return;
            }
            let has_caught_up =
                link.backlog.freshness(&required.key, required.resumed, None) == Freshness::Current;
            let timeout =
                if has_caught_up { RESPONSE_TIMEOUT } else { GRACE } + link.mux.activity.timeout_margin();
            if link.mux.silent_since(&required.key, now).is_some_and(|at| now >= at.max(resumed) + timeout) {
                // The host serves as in a partition, unless it knows that the write would be wrong.
                if freshness == Freshness::Stale && !self.dependence.accepts_stale_data() {
                    awaited.push(link.name.to_owned());
                }
                return;
            }
            awaited.push(link.name.to_owned());
            // A peer leaves its tombstones out of a response until it has the first notes of this host.
            let may_probe = link.mux.notes.ours.is_some()
                && (!self.dependence.accepts_stale_data() || link.mux.pending_probes() < MAX_IN_FLIGHT);
            if may_probe && link.mux.needs_fetch(self.name, &required.key, since, now) {
                link.mux.fetch(self.name, required.key, has_document, now);
            }
        });
        host.completeness(|ours| {
            awaited.extend(unlinked.into_iter().filter(|name| ours.bootstrap.expects_link(|it| it == name)));
        });
        awaited
    }
}

impl Dependence {
    /// Returns whether the request runs even if its lookup does not end in time.
    #[must_use]
    pub fn accepts_stale_data(self) -> bool {
        matches!(self, Self::Merge | Self::Read)
    }
}

impl Requirement {
    fn freshness<P: Clone>(&self, link: &LinkParts<'_, P>) -> Freshness {
        if !link.mux.keeps_all() || link.mux.peer_keeps_all() == Some(false) {
            return Freshness::Current;
        }
        link.backlog.freshness(&self.key, self.resumed, self.since)
    }
}

/// Returns whether a request here or on another host waits for a document. It is then loaded although the memory is full.
pub(crate) fn is_awaited(host: &mut impl HostContext, name: &str) -> bool {
    let mut is_awaited = false;
    host.each_link(|LinkParts { mux, .. }| {
        is_awaited |= mux.peer_keeps_all() == Some(true)
            && mux.is_expedited(name)
            && mux.expedited_count() <= MAX_IN_FLIGHT;
    });
    is_awaited
}
