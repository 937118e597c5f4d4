//! The state that a loaded document has because it is named.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::activity::WakeTrigger;
use super::weight::Weight;
use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::seam::DocumentLayer;
use crate::net::status::totals::{Totals, warnings_of};
use crate::net::transport::link_error::LinkError;
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::unloading::ParkedWriter;
use crate::proto::{Status, Token};

/// Its locks are held only briefly, and never two at once.
pub(crate) struct DocumentState {
    /// Fires on every input, access and handle drop.
    pub(crate) wake_trigger: WakeTrigger,
    /// The value of `open_count` when the last single use ended.
    single_use_mark: AtomicU64,
    /// The last state hash that matched a peer's, or 0.
    matched_hash: AtomicU64,
    /// Whether a peer that has the document may have no substream for it. The next change then opens one.
    pub(crate) needs_offer: AtomicBool,
    /// Whether the document exists only for its handles, until its first change.
    pub(crate) is_draft: AtomicBool,
    /// Whether it was loaded for a peer, with the type that the host assumes for all documents.
    pub(crate) is_type_assumed: AtomicBool,
    /// The last rejection of this named document and its time, by peer name.
    pub(crate) rejections: Mutex<BTreeMap<String, (LinkError, Instant)>>,
    /// Whether the document is queued for a commit.
    pub(crate) is_dirty: AtomicBool,
    /// The number of updates that the peers' backlogs account for.
    pub(crate) tracked_updates: Mutex<u64>,
    /// The updates that the host must hand off. Set during graceful shutdown.
    pub(crate) shutdown_token: OnceLock<Token>,
    /// The metrics from the last successful read of the engine, and the time since which it has been found locked.
    totals: Mutex<(Totals, Option<Instant>)>,
    /// The last sample of (accesses, updates, attached peers), and when it last changed.
    last_activity: Mutex<((u64, u64, u64), Instant)>,
    pub(crate) weight: Weight,
    /// Whether the application has opened a handle since the document was loaded.
    was_used: AtomicBool,
    /// Whether the document has been offered to all peers since it was loaded.
    was_offered: AtomicBool,
    /// Whether each peer that has responded grants this host write access, by peer name.
    grants: Mutex<BTreeMap<String, bool>>,
    /// Whether the host is checking the document against a new deletion. No substream opens meanwhile.
    pub(crate) is_suspended: AtomicBool,
}

impl Default for DocumentState {
    fn default() -> Self {
        Self {
            wake_trigger: WakeTrigger::default(),
            single_use_mark: AtomicU64::new(0),
            matched_hash: AtomicU64::new(0),
            needs_offer: AtomicBool::new(true),
            is_draft: AtomicBool::new(false),
            is_type_assumed: AtomicBool::new(false),
            rejections: Mutex::default(),
            is_dirty: AtomicBool::new(false),
            tracked_updates: Mutex::default(),
            shutdown_token: OnceLock::new(),
            totals: Mutex::default(),
            last_activity: Mutex::new(((0, 0, 0), env::instant())),
            weight: Weight::default(),
            was_used: AtomicBool::new(false),
            was_offered: AtomicBool::new(false),
            grants: Mutex::default(),
            is_suspended: AtomicBool::new(false),
        }
    }
}

impl DocumentLayer for DocumentState {
    fn touch(&self) {
        self.wake_trigger.fire();
    }

    fn handle_dropped(&self) {
        self.weight.touch();
    }

    fn is_read_only(&self) -> bool {
        let grants = self.grants.lock();
        !grants.is_empty() && grants.values().all(|may_write| !may_write)
    }

    fn was_shared(&self) -> bool {
        self.matched_hash.load(Ordering::Relaxed) != 0
    }
}

impl Loaded {
    /// Notes that all handles so far belonged to single uses.
    pub(crate) fn end_single_use(&self) {
        self.named.single_use_mark.store(self.open_count(), Ordering::Release);
        self.named.wake_trigger.fire();
    }

    /// Returns whether the application had no handle, except for single uses.
    pub(crate) fn has_only_single_uses(&self) -> bool {
        self.named.single_use_mark.load(Ordering::Acquire) == self.open_count()
    }

    /// Marks the document as used. Returns `true` only for the first call since it was loaded.
    pub(crate) fn mark_first_use(&self) -> bool {
        !self.named.was_used.swap(true, Ordering::AcqRel)
    }

    /// Marks the document as offered to all peers. Returns `true` only for the first call since it was loaded.
    pub(crate) fn mark_first_offer(&self) -> bool {
        !self.named.was_offered.swap(true, Ordering::AcqRel)
    }

    /// Returns the time since the last application access, new update or new peer. Activity is sampled only when this
    /// method is called.
    pub(crate) fn idle_time(&self) -> Duration {
        let updates = self.read(|engine| engine.vector().len());
        let activity = (self.access_count(), updates, self.attach_count.load(Ordering::Relaxed));
        let mut active = self.named.last_activity.lock();
        if active.0 != activity {
            *active = (activity, env::instant());
        }
        active.1.elapsed()
    }

    /// Refreshes the estimate of this document's memory use.
    pub(crate) fn measure(&self) {
        self.read(|engine| self.named.weight.measure(engine));
    }

    /// Records that a substream has closed, so that the next change offers the document again.
    pub(crate) fn mark_needs_offer(&self) {
        self.named.needs_offer.store(true, Ordering::SeqCst);
    }

    /// Notes that a peer has the document with this state hash.
    pub(crate) fn record_match(&self, state_hash: u64) {
        self.named.matched_hash.store(state_hash, Ordering::Relaxed);
        self.named.wake_trigger.fire();
        self.notify_progress();
    }

    /// Returns whether the document is unchanged since it last matched a peer's.
    pub(crate) fn is_shared(&self) -> bool {
        self.named.matched_hash.load(Ordering::Relaxed) == self.read(Machine::state_hash)
    }

    /// Prepares an unused engine for eviction. Returns its state hash and its detached writer, or `None` if it must
    /// stay loaded.
    pub(crate) fn evict(&self) -> Option<(u64, Option<ParkedWriter>)> {
        let mut engine = self.engine.try_write()?;
        let engine: &mut Machine = &mut *engine;
        let is_tracked =
            self.named.tracked_updates.try_lock().is_some_and(|tracked| *tracked == engine.vector().len());
        if !is_tracked || self.conflicts.has_pending() || !engine.can_evict() {
            return None;
        }
        Some((engine.state_hash(), engine.park_writer()))
    }

    /// Returns whether the host is about to drop the document, or checks it against a deletion.
    pub(crate) fn is_deletion_pending(&self) -> bool {
        self.named.is_suspended.load(Ordering::SeqCst) || self.is_deleted()
    }

    /// Notes whether a peer lets this host write the document.
    pub(crate) fn record_grant(&self, peer: &str, may_write: bool) {
        let mut grants = self.named.grants.lock();
        grants.insert(peer.to_owned(), may_write);
    }

    /// Returns the document's metrics, and its status if the lock is acquired within `limit`. Otherwise returns the
    /// cached metrics, so that one blocked document cannot block the host's status.
    pub(crate) fn sample_status(&self, limit: Duration, now: Duration) -> (Totals, Option<Status>) {
        let (status, warnings) =
            self.try_read(limit, |engine| (engine.status_at(now), warnings_of(&self.name, engine))).unzip();
        let mut last = self.named.totals.lock();
        match status.as_ref().zip(warnings) {
            Some((status, warnings)) => {
                *last = (Totals { warnings, ..Totals::of(status, self.conflicts.counts()) }, None)
            }
            None => _ = last.1.get_or_insert_with(env::instant),
        }
        (last.0.clone(), status)
    }

    /// Returns how long [`sample_status`](Self::sample_status) has continuously found the engine locked.
    pub(crate) fn blocked_for(&self) -> Duration {
        self.named.totals.lock().1.map_or(Duration::ZERO, |since| since.elapsed())
    }
}
