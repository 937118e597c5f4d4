//! Schedules the background tasks of a cluster host. Their logic is in `proto::duties`.
//!
//! The real driver polls each one in its own async task. The simulator polls them after link activity, and a few times
//! a second while one is in progress, so idle virtual time is cheap.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::cluster::HostEvent;
use super::context::HANDSHAKE;
use super::disk::{FAULTLESS, HostDisk};
use super::effects::run;
use super::host::Host;
use crate::proto::duties::drain::{self, CopyStatus, Drain, TombstoneStatus};
use crate::proto::duties::effects::HostEffects;
use crate::proto::duties::expiry::{self, ANSWERS, ExpiredNameWait, ExpiryTask};
use crate::proto::duties::idle::name_keepers;
use crate::proto::duties::links::{FEW_PEERS, ReviewTask};
use crate::proto::duties::moves::NextPoll;
use crate::proto::duties::stock::{Reclaim, StockReview};
use crate::proto::keepers::barrier::{POLL, SyncBarrier};
use crate::proto::keepers::context::HostContext;
use crate::proto::keepers::review::{self, Review};
use crate::proto::multidoc::policy;

/// The poll interval while a task is in progress and no input arrives.
const AGAIN: Duration = Duration::from_millis(250);
/// The timeout of a graceful shutdown.
const DRAIN: Duration = Duration::from_secs(2);
const RECLAIM: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Duties {
    /// The time of the next poll.
    pub(super) due: Option<Duration>,
    /// Whether a link or the clock has changed since the last review.
    pub(super) has_news: bool,
    /// Whether a link was closed because one side's store is outdated.
    pub(super) is_rejected: bool,
    /// Whether a graceful shutdown has begun.
    pub(super) is_stopping: bool,
    /// Whether the shutdown has completed, so that the process exits.
    pub(super) has_ended: bool,
    pub(super) review: ReviewTask,
    stock: StockReview,
    upkeep: ExpiryTask,
    /// Whether the expiry task is waiting for responses.
    is_asking: bool,
    waits: Vec<Wait>,
    /// Whether a handover is under way.
    is_moving: bool,
}

/// A pending sync with the replica hosts of a document, or with all members.
struct Wait {
    number: u64,
    question: SyncBarrier,
    has_name: bool,
    until: Duration,
}

/// Polling.
impl<T: Wire> Host<T> {
    /// Schedules a poll after an input that may unblock a task.
    pub(super) fn poll_soon(&mut self) {
        if self.is_whole()
            && (self.is_busy() || !self.duties.review.is_confirmed || self.completeness.is_in_doubt())
        {
            self.duties.due = Some(self.duties.due.unwrap_or(Duration::MAX).min(self.now.mono + POLL));
        }
    }

    fn is_busy(&self) -> bool {
        let Duties { is_asking, is_moving, is_stopping, waits, .. } = &self.duties;
        *is_asking
            || *is_moving
            || *is_stopping
            || !waits.is_empty()
            || !self.reuses.is_empty()
            || self.reclaim.is_some()
    }

    pub(super) fn poll(&mut self) {
        if self.duties.has_news {
            self.review();
        }
        if self.duties.is_asking {
            self.keep_up();
        }
        self.poll_reuses();
        if self.duties.is_moving {
            self.follow_placement();
        }
        self.poll_waits();
        self.poll_reclaim();
        self.poll_drain();
        self.duties.due = self.is_busy().then_some(self.now.mono + AGAIN);
    }

    /// Runs the periodic tasks, once a second.
    pub(super) fn tick(&mut self) {
        let resumed = review::tick(self);
        let may_have_news = self.now.mono < 2 * HANDSHAKE
            || self.links.len() >= FEW_PEERS
            || self.completeness.awaits_admission();
        if self.duties.has_news || may_have_news || !self.loaded.is_empty() {
            let view = self.review().view;
            for document in &self.loaded() {
                name_keepers(self, &view, document);
            }
        }
        let mut stock = std::mem::take(&mut self.duties.stock);
        run(stock.poll(self));
        self.duties.stock = stock;
        self.each_link(|link| policy::renew_comparison(link, resumed));
        self.keep_up();
        self.follow_placement();
        self.poll_soon();
    }

    pub(super) fn review(&mut self) -> Review {
        let mut task = self.duties.review;
        let review = run(task.poll(self));
        self.duties.review = task;
        self.duties.has_news = false;
        review
    }

    /// Responds to a peer's *sync* request, immediately or after the next commit.
    pub(super) fn sync(&mut self, to: usize, number: u64) {
        if !self.is_whole() {
            return self.link_context(to).link().mux.answer_sync(number);
        }
        self.link_context(to).link().sync = Some(number);
        if self.unsaved.tombstones.is_empty() { self.answer_syncs() } else { self.commit_soon(true) }
    }

    pub(super) fn answer_syncs(&mut self) {
        let asked = self.links.values_mut().filter_map(|link| Some((link.peer.0, link.sync.take()?)));
        for (link, number) in asked.collect::<Vec<_>>() {
            run(expiry::answer_sync(self, link, number));
        }
    }
}

/// Application requests.
impl<T: Wire> Host<T> {
    pub(super) fn is_ready(&mut self) -> bool {
        !self.is_whole() || self.review().state.is_ready()
    }

    pub(super) fn is_sure(&mut self, name: &str) -> bool {
        let is_known = self.completeness.is_sure_of(name) && !self.completeness.is_refused();
        !self.is_whole() || is_known || self.review().check_sure_of(name).is_ok()
    }

    pub(super) fn back_up(&mut self) -> Option<HostDisk<T>> {
        if self.is_whole() && !self.review().is_complete() {
            return None;
        }
        let now = self.now;
        self.tombstones(|known| known.cover_backup(now));
        self.commit();
        Some(self.disk.clone())
    }

    pub(super) fn catch_up(&mut self, number: u64, name: Option<&str>) {
        let question = name.map_or_else(SyncBarrier::about_all, SyncBarrier::about);
        let until = self.now.mono + ANSWERS;
        self.duties.waits.push(Wait { number, question, has_name: name.is_some(), until });
        self.poll_soon();
    }

    fn poll_waits(&mut self) {
        for mut wait in std::mem::take(&mut self.duties.waits) {
            let heard = if wait.has_name {
                wait.question.catch_up(self)
            } else {
                wait.question.poll(self).check_hosts()
            };
            if heard.is_ok() {
                self.events.push(HostEvent::CaughtUp { host: self.settings.at, number: wait.number });
            } else if self.now.mono < wait.until {
                self.duties.waits.push(wait);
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
        reuses.retain(|name, (wait, begun)| {
            self.now.mono < *begun + ANSWERS && run(wait.poll(self, name)).expect(FAULTLESS).is_some()
        });
        self.reuses = reuses;
    }

    fn keep_up(&mut self) {
        let mut upkeep = std::mem::take(&mut self.duties.upkeep);
        self.duties.is_asking = run(upkeep.poll(self)) <= POLL;
        self.duties.upkeep = upkeep;
    }

    pub(super) fn place(&mut self) {
        if self.completeness.place(self.settings.placement.clone()) {
            self.closed.extend(self.links.keys());
            // Compare again, because earlier comparisons skipped the names that were not placed on a peer.
            let linked = self.links.values_mut().map(|link| &mut link.backlog);
            for backlog in linked.chain(self.absent.values_mut()) {
                backlog.restart();
            }
            self.duties.is_moving = true;
            self.poll_soon();
        }
    }

    fn follow_placement(&mut self) {
        let Some(mut moves) = self.moves.take() else { return };
        self.duties.is_moving = run(moves.poll(self)) == NextPoll::Soon;
        self.moves = Some(moves);
    }
}

/// Reclaiming stranded escrow rights, and graceful shutdown.
impl<T: Wire> Host<T> {
    pub(super) fn reclaim(&mut self) {
        self.reclaim = Some((run(Reclaim::begin(self)).expect(FAULTLESS), self.now.mono));
        self.poll_soon();
    }

    fn poll_reclaim(&mut self) {
        let Some((mut reclaim, begun)) = self.reclaim.take() else { return };
        if self.now.mono < begun + RECLAIM && !run(reclaim.poll(self)) {
            self.reclaim = Some((reclaim, begun));
        }
    }

    pub(super) fn stop(&mut self) {
        if !std::mem::replace(&mut self.duties.is_stopping, true) {
            self.drain = Some((Drain::begin(self, DRAIN), self.now.mono));
            self.poll_soon();
        }
    }

    fn poll_drain(&mut self) {
        let Some((mut drain, begun)) = self.drain.take() else { return };
        let time = self.now.mono - begun;
        let is_handing_over = time < drain.stock_limit && !run(drain.hand_over(self));
        let is_flushing = !is_handing_over && !run(drain.flush(self)) && time < DRAIN;
        if is_handing_over || is_flushing {
            self.drain = Some((drain, begun));
            return;
        }
        self.commit();
        let left = drain.report(self, |host, key| {
            let name = host.keys.get(key);
            let is_elsewhere = name.is_none_or(|name| host.engine(name).is_some_and(drain::is_elsewhere));
            Some(CopyStatus { is_elsewhere, is_stored: true, tombstone: TombstoneStatus::Stored })
        });
        self.events.push(HostEvent::Stopped { host: self.settings.at, only_here: left.only_here });
        self.duties.has_ended = true;
    }
}
