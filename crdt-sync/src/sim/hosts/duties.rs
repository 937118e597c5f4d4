//! The work of a whole host beside its documents: reviews, questions, expiry, purge and handover.
//!
//! The driver polls each of them in a task. Here they are polled after news of a link, and a few times a second while one
//! is under way. So idle time costs little.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::codec::{Limits, Wire};

use super::cluster::HostEvent;
use super::disk::{CLUSTER, FAULTLESS, HostDisk};
use super::effects::run;
use super::host::Host;
use super::site::HANDSHAKE;
use crate::proto::drain::{self, CopyStatus, Drain};
use crate::proto::duties::effects::HostEffects;
use crate::proto::duties::idle::name_keepers;
use crate::proto::duties::links::{FEW_PEERS, ReviewTask};
use crate::proto::duties::stock::{Reclaim, StockReview};
use crate::proto::expiry::{self, ANSWERS, ExpiredNameWait, ExpiryTask};
use crate::proto::keepers::barrier::{self, POLL, SyncBarrier};
use crate::proto::keepers::completeness::HISTORY;
use crate::proto::keepers::context::HostContext;
use crate::proto::keepers::join::NotReady;
use crate::proto::keepers::view::ClusterView;
use crate::proto::moves::{self, Departure};
use crate::proto::placement::Progress;
use crate::proto::review::Review;
use crate::proto::tombstones::Purge;
use crate::proto::{Backlog, CloseReason, Machine, key_of, policy};
use crate::store::Store;

/// The interval of polls without news, while something is under way.
const AGAIN: Duration = Duration::from_millis(250);
/// The time for a stop, and for `reclaim`.
const DRAIN: Duration = Duration::from_secs(2);
const RECLAIM: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Duties {
    /// The time of the next poll.
    pub(super) due: Option<Duration>,
    /// Whether a link or the clock has changed since the last review.
    pub(super) has_news: bool,
    /// Whether a link has ended with the refusal of a store.
    pub(super) is_rejected: bool,
    /// Whether a stop has begun, and whether it has ended, so that the process ends.
    pub(super) is_stopping: bool,
    pub(super) has_ended: bool,
    pub(super) review: ReviewTask,
    stock: StockReview,
    /// The history of the placement on the disk.
    pub(super) history: Vec<u8>,
    upkeep: ExpiryTask,
    /// Whether the upkeep waits for answers.
    is_asking: bool,
    waits: Vec<Wait>,
    /// The expired names that a program wants to write, and the end of each wait.
    reuses: BTreeMap<String, (ExpiredNameWait, Duration)>,
    /// The documents that the host no longer holds, and the running attempts.
    leaving: BTreeMap<String, Progress>,
    departures: BTreeMap<String, Departure>,
}

/// A wait for the keepers of a document, or for all members.
struct Wait {
    number: u64,
    question: SyncBarrier,
    has_name: bool,
    until: Duration,
}

/// The polls.
impl<T: Wire> Host<T> {
    /// Notes an input that can end a wait.
    pub(super) fn poll_soon(&mut self) {
        if self.is_whole()
            && (self.is_busy() || !self.duties.review.is_confirmed || self.certainty.is_in_doubt())
        {
            self.duties.due = Some(self.duties.due.unwrap_or(Duration::MAX).min(self.now.mono + POLL));
        }
    }

    fn is_busy(&self) -> bool {
        let Duties { is_asking, waits, reuses, departures, .. } = &self.duties;
        *is_asking
            || !waits.is_empty()
            || !reuses.is_empty()
            || !departures.is_empty()
            || self.reclaim.is_some()
            || self.drain.is_some()
    }

    /// Returns whether a duty keeps a document in memory.
    pub(super) fn uses(&self, name: &str) -> bool {
        self.duties.reuses.contains_key(name) || self.duties.departures.contains_key(name)
    }

    pub(super) fn poll(&mut self) {
        if self.duties.has_news {
            self.review();
        }
        if self.duties.is_asking {
            self.keep_up();
        }
        self.poll_reuses();
        self.poll_departures();
        self.poll_waits();
        self.poll_reclaim();
        self.poll_drain();
        self.duties.due = self.is_busy().then_some(self.now.mono + AGAIN);
    }

    /// Does the work of each second.
    pub(super) fn tick(&mut self) {
        let may_have_news = self.now.mono < 2 * HANDSHAKE || self.links.len() >= FEW_PEERS;
        if self.duties.has_news || may_have_news || !self.loaded.is_empty() {
            let survey = self.review().survey;
            self.loaded().iter().for_each(|document| name_keepers(self, &survey, document));
        }
        let mut stock = std::mem::take(&mut self.duties.stock);
        run(stock.poll(self));
        self.duties.stock = stock;
        self.each_link(|port| policy::compare_with_donor(port));
        self.keep_up();
        self.follow_placement();
        self.poll_soon();
    }

    pub(super) fn review(&mut self) -> Review {
        let mut task = self.duties.review;
        let review = run(task.poll(self));
        (self.duties.review, self.duties.has_news) = (task, false);
        review
    }

    /// Answers the *sync* of a peer, at once or after the next commit.
    pub(super) fn sync(&mut self, to: usize, number: u64) {
        if !self.is_whole() {
            return self.port(to).link().mux.answer_sync(number);
        }
        expiry::prepare_answer(self);
        self.port(to).link().sync = Some(number);
        if self.unsaved.tombstones.is_empty() { self.answer_syncs() } else { self.commit_soon(true) }
    }

    pub(super) fn answer_syncs(&mut self) {
        let asked = self.links.values_mut().filter_map(|link| Some((link.peer.0, link.sync.take()?)));
        asked.collect::<Vec<_>>().into_iter().for_each(|(link, number)| barrier::answer(self, link, number));
    }
}

/// The questions of programs.
impl<T: Wire> Host<T> {
    pub(super) fn is_ready(&mut self) -> bool {
        !self.is_whole() || !self.review().lack.is_some_and(NotReady::blocks) && !self.certainty.is_refused()
    }

    pub(super) fn is_sure(&mut self, name: &str) -> bool {
        let is_known = self.certainty.is_sure_of(name) && !self.certainty.is_refused();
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
        let (question, until) =
            (name.map_or_else(SyncBarrier::about_all, SyncBarrier::about), self.now.mono + ANSWERS);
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

/// Expiry and purge.
impl<T: Wire> Host<T> {
    pub(super) fn expire(&mut self, name: &str, after: Option<Duration>) -> bool {
        let key = key_of(CLUSTER, name);
        let is_set = self.is_up && self.has(name) && self.tombstones.expire(key, after, self.now).is_some();
        if is_set {
            self.publish(key, Some(name), false);
        }
        is_set
    }

    pub(super) fn is_expired(&self, name: &str) -> bool {
        self.tombstones.is_due(&key_of(CLUSTER, name), self.tombstones.early(self.now))
    }

    pub(super) fn reap(&mut self, name: &str) {
        if self.has(name) {
            self.load(name).expect(FAULTLESS);
        }
        self.duties.reuses.insert(name.to_owned(), (ExpiredNameWait::default(), self.now.mono + ANSWERS));
        self.poll_soon();
    }

    fn poll_reuses(&mut self) {
        for (name, (mut reuse, until)) in std::mem::take(&mut self.duties.reuses) {
            if !self.is_expired(&name) || self.is_stopping() || self.now.mono >= until {
                continue;
            }
            if let Ok(time_ms) = reuse.poll(self, &name) {
                self.delete_if_due(&name, time_ms);
            }
            self.duties.reuses.insert(name, (reuse, until));
        }
    }

    fn keep_up(&mut self) {
        let mut upkeep = std::mem::take(&mut self.duties.upkeep);
        let chores = upkeep.poll(self);
        (self.duties.upkeep, self.duties.is_asking) = (upkeep, chores.pause <= POLL);
        chores.expired.iter().for_each(|name| self.delete_if_due(name, chores.time_ms));
        chores.purge.into_iter().for_each(|right| self.purge(right));
    }

    fn delete_if_due(&mut self, name: &str, time_ms: u64) {
        let key = key_of(CLUSTER, name);
        if !self.tombstones.is_due(&key, time_ms) || self.is_stopping() {
            return;
        }
        let doc = self.copy_of(name);
        if !self.delete(name).expect(FAULTLESS) {
            // The document has not arrived here. Its deadline must not end the next one.
            let stamp = self.tombstones.stamp(self.now);
            self.edit_tombstone(key, Some(name), |record| record.delete_unseen(stamp));
        }
        let (host, stamp) = (self.settings.at, self.tombstones.record(&key).latest());
        self.events.push(HostEvent::Expired { host, name: name.to_owned(), doc, stamp });
    }

    fn purge(&mut self, right: Purge) {
        let mut position = Some(Bound::Unbounded).filter(|_| self.tombstones.len() > 0);
        while let Some(from) = position {
            // A name without a tombstone has no deleted document on the disk.
            self.commit_deletions();
            let (old, next) = self.tombstones.old(from, right);
            for key in old {
                if !self.keys.contains_key(&key) && self.tombstones(|known| known.purge(key, right)) {
                    self.save(key);
                    self.events.push(HostEvent::Purged { host: self.settings.at });
                }
            }
            position = next;
        }
    }

    /// Returns the value of a document for an event. It is empty if the host lacks the document.
    fn copy_of(&mut self, name: &str) -> Box<Doc<T>> {
        if self.has(name) {
            self.load(name).expect(FAULTLESS);
        }
        let bytes = self.doc(name).and_then(|doc| doc.encode().ok());
        Box::new(bytes.and_then(|bytes| Doc::decode(&bytes, &Limits::TRUSTED).ok()).unwrap_or_default())
    }
}

/// The placement.
impl<T: Wire> Host<T> {
    pub(super) fn place(&mut self) {
        if self.certainty.place(self.settings.placement.clone()) {
            self.closed.extend(self.links.keys());
            // The comparisons have left out the names that a peer did not hold.
            self.links
                .values_mut()
                .map(|link| &mut link.backlog)
                .chain(self.absent.values_mut())
                .for_each(Backlog::restart);
            for name in std::mem::take(&mut self.duties.departures).into_keys() {
                self.input(&name, Machine::stay);
            }
            self.duties.leaving.clear();

            self.follow_placement();
        }
    }

    /// Stores the history of the placement, begins handovers, and tells their progress.
    pub(super) fn follow_placement(&mut self) {
        let (placement, history) = (self.certainty.placement().clone(), self.certainty.history());
        if history != self.duties.history {
            self.unsaved.tombstones.insert(HISTORY, (!history.is_empty()).then(|| history.clone()));
            self.duties.history = history;
            self.commit_soon(true);
        }
        // After a restart, the host must know which names it has given up.
        if placement.is_empty() || self.unsaved.tombstones.contains_key(&HISTORY) || self.is_stopping() {
            return;
        }
        let leaving: Vec<String> =
            self.keys.values().filter(|name| !self.certainty.holds(name)).cloned().collect();
        self.duties.leaving.retain(|name, _| leaving.contains(name));
        for name in leaving {
            self.duties.leaving.entry(name.clone()).or_default();
            let is_free = !self.duties.departures.contains_key(&name) && !self.is_open(&name);
            if is_free && ClusterView::of(self).awaited(&name).next().is_none() {
                self.load(&name).expect(FAULTLESS);
                let departure = Departure::begin(self, &placement, &name);
                self.duties.departures.insert(name, departure);
            }
        }
        let progress = self.duties.leaving.values().copied().min().unwrap_or(Progress::Clear);
        moves::tell_progress(self, &placement, progress);
    }

    fn poll_departures(&mut self) {
        let before = self.keys.len();
        for (name, mut departure) in std::mem::take(&mut self.duties.departures) {
            let Some(is_stored) = departure.poll(self).map(|is_stored| is_stored && !self.is_open(&name))
            else {
                self.duties.departures.insert(name, departure);
                continue;
            };
            if is_stored && self.engine(&name).is_some_and(|engine| departure.is_dispensable(engine)) {
                self.drop_document(&name);
            } else if self.input(&name, Machine::stay).is_some() && is_stored {
                self.duties.leaving.insert(name, Progress::Delivered);
            }
        }
        if self.keys.len() < before {
            self.follow_placement();
        }
    }

    fn drop_document(&mut self, name: &str) {
        let key = key_of(CLUSTER, name);
        self.each_link(|port| {
            port.release(name, CloseReason::Absent);
            let now = port.host.now.mono;
            port.link().backlog.forget(&key, now);
        });
        self.remove(name);
        self.disk.store.forget_document(name).expect(FAULTLESS);
        self.events.push(HostEvent::HandedOver { host: self.settings.at, name: name.to_owned() });
    }
}

/// Stranded units, and the stop.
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

    pub(super) fn is_stopping(&self) -> bool {
        self.duties.is_stopping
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
        if time < drain.stock_limit && !run(drain.hand_over(self)) || !run(drain.flush(self)) && time < DRAIN
        {
            self.drain = Some((drain, begun));
            return;
        }
        self.commit();
        let left = drain.report(self, |host, key| {
            let name = host.keys.get(key);
            let is_elsewhere = name.is_none_or(|name| host.engine(name).is_some_and(drain::is_elsewhere));
            Some(CopyStatus { is_elsewhere, is_stored: true, is_tombstone_stored: true })
        });
        self.events.push(HostEvent::Stopped { host: self.settings.at, only_here: left.only_here });
        self.duties.has_ended = true;
    }
}
