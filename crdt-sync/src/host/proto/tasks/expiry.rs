//! Removes expired documents and old tombstones. Both steps are irreversible, so both first wait for acks from the
//! other hosts.

use std::ops::Bound;
use std::time::Duration;

use super::deletions::{delete_if_due, purge};
use super::effects::{HostEffects, Outcome};
use crate::host::proto::deletion::clocks::Clocks;
use crate::host::proto::deletion::{MemberFlags, PurgePermit};
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::replica_hosts::barrier::{self, Acks, POLL_INTERVAL, SyncBarrier};
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::readiness::state::Silent;
use crate::proto::readiness::status_note::Times;

/// The interval between checks for expired documents.
const TICK: Duration = Duration::from_secs(1);
/// How long a round waits for the acks of all replica hosts.
pub(crate) const ACK_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest interval between two purges.
const MAX_PURGE_INTERVAL: Duration = Duration::from_secs(3600);
/// A host delays an expiry by this time for each replica host with a lower name, so that usually only one of them
/// deletes the document.
const STAGGER_MS: u64 = 1_000;

/// The periodic task that deletes expired documents and purges old tombstones.
#[derive(Debug, Default)]
pub(crate) struct ExpiryTask {
    round: Option<Round>,
    /// The position of a purge that is under way.
    purge: Option<(Bound<Key>, PurgePermit)>,
    /// The times of the next purge, and of the next [contact](crate::host::proto::deletion::Tombstones::record_contact).
    purge_at: Duration,
    contact_at: Duration,
}

/// One sync barrier, with the cluster time that was agreed at its start.
#[derive(Debug)]
struct Round {
    barrier: SyncBarrier,
    times: Times,
    /// The time that deadlines and tombstones are compared with.
    time_ms: u64,
    timeout_at: Duration,
}

/// Delays an application's attempt to open an expired document until the expiry is decided.
pub(crate) struct ExpiredNameWait<H: HostEffects> {
    round: Option<Round>,
    /// Keeps the document loaded, because its roster lists the devices among its replica hosts.
    document: Option<Result<H::Document, CloseReason<'static>>>,
}

impl ExpiryTask {
    /// Returns the time until the next call.
    pub(crate) async fn poll(&mut self, host: &mut impl HostEffects) -> Duration {
        let delay = if self.purge.is_none() { self.poll_round(host).await } else { TICK };
        if let Some((from, permit)) = self.purge {
            self.purge = purge(host, from, permit).await.map(|next| (next, permit));
        }
        if self.purge.is_some() { Duration::ZERO } else { delay }
    }

    /// Starts or advances a round, and acts on its acks. Returns the time until the next poll.
    async fn poll_round(&mut self, host: &mut impl HostEffects) -> Duration {
        let now = host.now();
        if self.round.is_none() {
            self.begin(host);
        }
        let Some(round) = &mut self.round else { return TICK };
        let acks = round.barrier.poll(host);
        if acks.are_pending() && now.mono < round.timeout_at {
            return POLL_INTERVAL;
        }
        let times = round.times;
        let time_ms = round.time_ms;
        self.round = None;
        let expired: Vec<String> = due_documents(host, &acks, time_ms).collect();
        if now.mono >= self.purge_at && acks.check_members().is_ok() {
            let is_alone = acks.view.members.is_empty();
            let is_complete = host.completeness(|ours| ours.is_complete());
            host.tombstones(|table| {
                self.purge_at = now.mono + purge_interval(table.retention());
                self.purge = if is_complete {
                    Some((Bound::Unbounded, table.begin_purge(times, time_ms, is_alone)))
                } else {
                    None
                };
            });
        }
        for name in expired {
            if let Err(error) = delete_if_due(host, &name, time_ms).await {
                host.report(Outcome::NotLoaded(&name, error));
            }
        }
        TICK
    }

    /// Starts a round if an expiry or a purge is due, and if the required members are linked.
    fn begin(&mut self, host: &mut impl HostContext) {
        let now = host.now();
        let (is_enabled, has_tombstones, retention) =
            host.tombstones(|table| (table.is_enabled(), table.len() > 0, table.retention()));
        let is_needed = has_tombstones || host.document_count() > 0;
        let has_deadline = host.tombstones(|table| table.due(table.earliest_now(now)).next().is_some());
        let is_time = now.mono >= self.purge_at.min(self.contact_at);
        if !is_enabled || !(has_deadline || is_time) {
            return;
        }
        let best_case = Acks::best_case(ClusterView::capture(host));
        if now.mono >= self.contact_at && record_contact(host, &best_case.view) {
            self.contact_at = now.mono + purge_interval(retention);
        }
        let can_purge = is_needed && now.mono >= self.purge_at && best_case.check_members().is_ok();
        let early = host.tombstones(|table| table.earliest_now(now));
        if can_purge || due_documents(host, &best_case, early).next().is_some() {
            self.round = Round::new(host, &best_case.view);
        }
    }
}

impl<H: HostEffects> ExpiredNameWait<H> {
    pub(crate) fn new() -> Self {
        Self { round: None, document: None }
    }

    /// Returns the replica hosts whose acks are missing. Returns `None` once the document is deleted, or a replica host
    /// has extended its deadline.
    pub(crate) async fn poll(&mut self, host: &mut H, name: &str) -> Result<Option<Silent>, H::Error> {
        if !is_expired(host, name) {
            return Ok(None);
        }
        if !host.completeness(|ours| ours.holds(name)) && !host.has(name) {
            return Ok(None);
        }
        if self.document.is_none() && host.has(name) {
            self.document = Some(host.find_or_load(name).await);
        }
        match self.poll_round(host, name) {
            Ok(time_ms) => delete_if_due(host, name, time_ms).await?,
            Err(silent) => return Ok(Some(silent)),
        }
        self.document = None;
        Ok(is_expired(host, name).then(Silent::default))
    }

    /// Returns the time to compare the deadline with, once all replica hosts have acknowledged the round.
    fn poll_round(&mut self, host: &mut H, name: &str) -> Result<u64, Silent> {
        if self.round.is_none() {
            let view = ClusterView::capture(host);
            self.round = Round::new(host, &view);
            if self.round.is_none() {
                Silent::check(view.members.keys())?;
            }
        }
        let Some(round) = &mut self.round else { return Err(Silent::default()) };
        let acks = round.barrier.poll(host);
        let time_ms = round.time_ms;
        let exchanged =
            host.input(name, |engine: &mut Machine, _| engine.other_members()).unwrap_or_default();
        acks.check_deadline(host, name, Some(&exchanged))?;
        self.round = None;
        let key = host.key_of(name);
        if is_expired(host, name) && !host.tombstones(|table| table.is_due(&key, time_ms)) {
            // The clocks of the linked members have not reached the deadline. The others would outvote them.
            Silent::check(
                acks.view.members.iter().filter(|(_, member)| member.link.is_none()).map(|(other, _)| other),
            )?;
        }
        Ok(time_ms)
    }
}

impl Round {
    /// Agrees on a time. Returns `None` if other members have clocks, and none of them is linked.
    fn new(host: &mut impl HostContext, view: &ClusterView) -> Option<Self> {
        let now = host.now();
        let mut clocks = Clocks::default();
        for (name, link) in view.links() {
            if let Some((_, clock)) = &link.status {
                clocks.record(name, *clock);
            }
        }
        let has_missing_clock = view.members.values().any(|member| {
            member.flags.has(MemberFlags::GUARANTEES)
                && !member.is_device()
                && member.link.as_ref().is_none_or(|link| !link.is_compared)
        });
        if clocks.is_empty() && has_missing_clock {
            return None;
        }
        let is_complete = host.completeness(|ours| ours.is_complete());
        let (times, time_ms) = host.tombstones(|table| table.agree_on_time(&clocks, is_complete, now));
        Some(Self {
            barrier: SyncBarrier::with_times(times),
            times,
            time_ms,
            timeout_at: now.mono + ACK_TIMEOUT,
        })
    }
}

/// Returns whether the deadline of a name has passed.
pub(crate) fn is_expired(host: &mut impl HostContext, name: &str) -> bool {
    let key = host.key_of(name);
    let now = host.now();
    host.tombstones(|table| table.is_due(&key, table.earliest_now(now)))
}

/// Acknowledges a *sync* once all tombstones are durable, because the peer may purge its own after the ack.
pub(crate) async fn ack_sync(host: &mut impl HostEffects, link_id: u64, number: u64) {
    // Record a time in the store first. A backup without one would be mistaken for a new store.
    let view = ClusterView::capture(host);
    let now = host.now();
    record_contact(host, &view);
    if host.document_count() > 0 {
        host.tombstones(|table| table.ensure_covered_time(now));
    }
    if host.commit_tombstones().await {
        barrier::send_ack(host, link_id, number);
    }
}

/// Treats one link as contact with the whole cluster if some members never send acks: those without tombstones, and those
/// without a direct link. Returns whether this interval needs no further attempt.
fn record_contact(host: &mut impl HostContext, view: &ClusterView) -> bool {
    if view.all_support_guarantees() && view.unreached.is_empty() && !view.is_sparse {
        return true;
    }
    let now = host.now();
    let has_contact =
        view.links().any(|(_, link)| link.shares_deletions) && host.completeness(|ours| ours.is_complete());
    if has_contact {
        host.tombstones(|table| table.record_contact(now));
    }
    has_contact
}

/// Returns the documents that have expired by `time_ms`, and whose replica hosts have all sent an ack.
fn due_documents<'a, H: HostContext>(
    host: &'a mut H,
    acks: &'a Acks,
    time_ms: u64,
) -> impl Iterator<Item = String> + 'a {
    let expired: Vec<_> = host.tombstones(|table| table.due(time_ms).collect());
    let host: &H = host;
    let view = &acks.view;
    expired.into_iter().filter_map(move |(deadline, key)| {
        let name = host.name_of(&key)?;
        let rank = view
            .replica_hosts(host, &name, Some(&[]))
            .filter(|(other, _)| **other < view.local_name)
            .take(3)
            .count();
        let has_turn = deadline + rank as u64 * STAGGER_MS <= time_ms;
        (has_turn && acks.check_deadline(host, &name, None).is_ok()).then_some(name)
    })
}

fn purge_interval(retention: Duration) -> Duration {
    MAX_PURGE_INTERVAL.min(retention / 4)
}
