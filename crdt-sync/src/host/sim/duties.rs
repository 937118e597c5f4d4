//! Schedules the background tasks of a cluster host. Their logic is in `host::proto::tasks`.
//!
//! The real driver polls each one in its own async task. The simulator polls them after link activity, and a few times
//! a second while one is in progress, so idle virtual time is cheap.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::cluster::HostEvent;
use super::context::HANDSHAKE_TIMEOUT;
use super::disk::{HostDisk, NO_DISK_FAULTS};
use super::effects::run;
use super::host::Host;
use crate::host::proto::multidoc::policy;
use crate::host::proto::replica_hosts::barrier::{POLL_INTERVAL, SyncBarrier};
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::review::{self, Review};
use crate::host::proto::tasks::drain::{CopyStatus, Drain, TombstoneStatus};
use crate::host::proto::tasks::effects::HostEffects;
use crate::host::proto::tasks::expiry::{self, ACK_TIMEOUT, ExpiredNameWait, ExpiryTask};
use crate::host::proto::tasks::idle::update_replica_hosts;
use crate::host::proto::tasks::links::ReviewTask;
use crate::host::proto::tasks::moves::NextPoll;
use crate::host::proto::tasks::stock::{EscrowReview, Reclaim};
use crate::proto::drain;
use crate::proto::machine::Machine;
use crate::proto::readiness::FEW_PEERS;

/// The poll interval while a task is in progress and no input arrives.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of a graceful shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct BackgroundTasks {
    /// The time of the next poll.
    pub(super) due: Option<Duration>,
    /// Whether a link or the clock has changed since the last review.
    pub(super) needs_review: bool,
    /// Whether a link was closed because one side's store is outdated.
    pub(super) is_rejected: bool,
    /// Whether a graceful shutdown has begun.
    pub(super) is_stopping: bool,
    /// Whether the shutdown has completed, so that the process exits.
    pub(super) has_ended: bool,
    pub(super) review: ReviewTask,
    escrow: EscrowReview,
    expiry: ExpiryTask,
    /// Whether the expiry task is waiting for responses.
    is_expiring: bool,
    waits: Vec<PendingSync>,
    /// Whether a handover is under way.
    is_moving: bool,
}

/// A pending sync with the replica hosts of a document, or with all members.
struct PendingSync {
    number: u64,
    barrier: SyncBarrier,
    has_name: bool,
    deadline: Duration,
}

/// Polling.
impl<T: Wire> Host<T> {
    /// Schedules a poll after an input that may unblock a task.
    pub(super) fn poll_soon(&mut self) {
        if self.is_clustered()
            && (self.is_busy() || !self.tasks.review.is_confirmed || self.completeness.is_in_doubt())
        {
            self.tasks.due = Some(self.tasks.due.unwrap_or(Duration::MAX).min(self.now.mono + POLL_INTERVAL));
        }
    }

    fn is_busy(&self) -> bool {
        let BackgroundTasks { is_expiring: is_asking, is_moving, is_stopping, waits, .. } = &self.tasks;
        *is_asking
            || *is_moving
            || *is_stopping
            || !waits.is_empty()
            || !self.reuses.is_empty()
            || self.reclaim.is_some()
    }

    pub(super) fn poll(&mut self) {
        if self.tasks.needs_review {
            self.review();
        }
        if self.tasks.is_expiring {
            self.poll_expiry();
        }
        self.poll_reuses();
        if self.tasks.is_moving {
            self.follow_placement();
        }
        self.poll_waits();
        self.poll_reclaim();
        self.poll_drain();
        self.tasks.due = self.is_busy().then_some(self.now.mono + BUSY_POLL_INTERVAL);
    }

    /// Runs the periodic tasks, once a second.
    pub(super) fn tick(&mut self) {
        let resumed = review::tick(self);
        let may_have_changed = self.now.mono < 2 * HANDSHAKE_TIMEOUT
            || self.links.len() >= FEW_PEERS
            || self.completeness.awaits_admission();
        if self.tasks.needs_review || may_have_changed || !self.loaded.is_empty() {
            let view = self.review().view;
            for document in &self.loaded() {
                update_replica_hosts(self, &view, document);
            }
        }
        let mut escrow = std::mem::take(&mut self.tasks.escrow);
        run(escrow.poll(self));
        self.tasks.escrow = escrow;
        self.each_link(|link| policy::renew_comparison(link, resumed));
        self.poll_expiry();
        self.follow_placement();
        self.poll_soon();
    }

    pub(super) fn review(&mut self) -> Review {
        let mut task = self.tasks.review;
        let review = run(task.poll(self));
        self.tasks.review = task;
        self.tasks.needs_review = false;
        review
    }

    /// Responds to a peer's *sync* request, immediately or after the next commit.
    pub(super) fn sync(&mut self, to: usize, number: u64) {
        if !self.is_clustered() {
            return self.link_context(to).link().mux.ack_sync(number);
        }
        self.link_context(to).link().pending_sync = Some(number);
        if self.unsaved.tombstones.is_empty() { self.respond_to_syncs() } else { self.commit_soon(true) }
    }

    pub(super) fn respond_to_syncs(&mut self) {
        let requests =
            self.links.values_mut().filter_map(|link| Some((link.peer.0, link.pending_sync.take()?)));
        for (link, number) in requests.collect::<Vec<_>>() {
            run(expiry::ack_sync(self, link, number));
        }
    }
}

/// Application requests.
impl<T: Wire> Host<T> {
    pub(super) fn is_ready(&mut self) -> bool {
        !self.is_clustered() || self.review().state.is_ready()
    }

    pub(super) fn is_complete(&mut self, name: &str) -> bool {
        let is_known = self.completeness.is_complete_for(name) && !self.completeness.is_refused();
        !self.is_clustered() || is_known || self.review().check_complete_for(name).is_ok()
    }

    pub(super) fn back_up(&mut self) -> Option<HostDisk<T>> {
        if self.is_clustered() && !self.review().is_complete() {
            return None;
        }
        let now = self.now;
        self.tombstones(|known| known.ensure_covered_time(now));
        self.commit();
        Some(self.disk.clone())
    }

    pub(super) fn catch_up(&mut self, number: u64, name: Option<&str>) {
        let barrier = name.map_or_else(SyncBarrier::for_all, SyncBarrier::for_document);
        let deadline = self.now.mono + ACK_TIMEOUT;
        self.tasks.waits.push(PendingSync { number, barrier, has_name: name.is_some(), deadline });
        self.poll_soon();
    }

    fn poll_waits(&mut self) {
        for mut wait in std::mem::take(&mut self.tasks.waits) {
            let result = if wait.has_name {
                wait.barrier.catch_up(self)
            } else {
                wait.barrier.poll(self).check_hosts()
            };
            if result.is_ok() {
                self.events.push(HostEvent::CaughtUp { host: self.settings.index, number: wait.number });
            } else if self.now.mono < wait.deadline {
                self.tasks.waits.push(wait);
            }
        }
    }
}

/// Expiry, purge and the placement.
impl<T: Wire> Host<T> {
    pub(super) fn reap(&mut self, name: &str) {
        self.reuses.insert(name.to_owned(), (ExpiredNameWait::new(), self.now.mono));
        self.poll_soon();
    }

    fn poll_reuses(&mut self) {
        let mut reuses = std::mem::take(&mut self.reuses);
        reuses.retain(|name, (wait, started_at)| {
            self.now.mono < *started_at + ACK_TIMEOUT
                && run(wait.poll(self, name)).expect(NO_DISK_FAULTS).is_some()
        });
        self.reuses = reuses;
    }

    fn poll_expiry(&mut self) {
        let mut task = std::mem::take(&mut self.tasks.expiry);
        self.tasks.is_expiring = run(task.poll(self)) <= POLL_INTERVAL;
        self.tasks.expiry = task;
    }

    pub(super) fn apply_placement(&mut self) {
        if self.completeness.set_placement(self.settings.placement.clone()) {
            self.closed.extend(self.links.keys());
            // Compare again, because earlier comparisons skipped the names that were not placed on a peer.
            let linked = self.links.values_mut().map(|link| &mut link.backlog);
            for backlog in linked.chain(self.disconnected.values_mut()) {
                backlog.restart();
            }
            self.tasks.is_moving = true;
            self.poll_soon();
        }
    }

    fn follow_placement(&mut self) {
        let Some(mut moves) = self.moves.take() else { return };
        self.tasks.is_moving = run(moves.poll(self)) == NextPoll::Soon;
        self.moves = Some(moves);
    }
}

/// Reclaiming stranded escrow rights, and graceful shutdown.
impl<T: Wire> Host<T> {
    pub(super) fn reclaim(&mut self) {
        self.reclaim = Some((run(Reclaim::begin(self)).expect(NO_DISK_FAULTS), self.now.mono));
        self.poll_soon();
    }

    fn poll_reclaim(&mut self) {
        let Some((mut reclaim, started_at)) = self.reclaim.take() else { return };
        if self.now.mono < started_at + RECLAIM_TIMEOUT && !run(reclaim.poll(self)) {
            self.reclaim = Some((reclaim, started_at));
        }
    }

    pub(super) fn stop(&mut self) {
        if !std::mem::replace(&mut self.tasks.is_stopping, true) {
            self.drain = Some((Drain::begin(self, DRAIN_TIMEOUT), self.now.mono));
            self.poll_soon();
        }
    }

    /// Returns whether the root and all named documents are flushed.
    fn flush_all(&mut self, drain: &mut Drain<Self>) -> bool {
        if !drain.is_flushing() {
            self.root_input(Machine::begin_drain);
        }
        run(drain.flush(self)) && self.root(drain::is_flushed)
    }

    fn poll_drain(&mut self) {
        let Some((mut drain, started_at)) = self.drain.take() else { return };
        let elapsed = self.now.mono - started_at;
        let is_handing_over = elapsed < drain.handover_timeout && !run(drain.hand_over(self));
        let is_flushing = !is_handing_over && !self.flush_all(&mut drain) && elapsed < DRAIN_TIMEOUT;
        if is_handing_over || is_flushing {
            self.drain = Some((drain, started_at));
            return;
        }
        self.commit();
        let report = drain.report(self, |host, key| {
            let name = host.keys.get(key);
            let is_elsewhere = name.is_none_or(|name| host.engine(name).is_some_and(drain::is_replicated));
            Some(CopyStatus {
                is_replicated: is_elsewhere,
                is_stored: true,
                tombstone: TombstoneStatus::Stored,
            })
        });
        self.events.push(HostEvent::Stopped { host: self.settings.index, only_here: report.only_here });
        self.tasks.has_ended = true;
    }
}
