//! A document in memory: its engine, its peers, and the signals for waiting tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use super::lock_waits::{LockWaits, ReadLock, SHORT_WAIT, STALL_THRESHOLD};
use super::update_waiters::UpdateWaiters;
use super::watch_closures::WatchClosures;
use crate::host::net::document::activity::WakeTrigger;
use crate::host::net::document::weight::Weight;
use crate::net::env;
use crate::net::error::NodeError;
use crate::net::replicated::SharedMachine;
use crate::net::status::conflicts::ConflictWatch;
use crate::net::status::notice::Notice;
use crate::net::status::totals::{Totals, warnings_of};
use crate::net::transport::link_error::LinkError;
use crate::proto::Status;
use crate::proto::document::Document;
use crate::proto::machine::{Machine, ParkedWriter};
use crate::proto::{PeerError, PeerId, Token, UpdateError};

/// An engine that is locked for a change.
pub(in crate::net) type WriteLock<'a> = RwLockWriteGuard<'a, Machine<dyn Document + Send + Sync>>;

/// The engine's handle to one peer's transport, such as a QUIC link.
pub(crate) trait PeerSink: Send + Sync {
    /// Signals that the engine may have a frame or datagram for the peer.
    fn wake(&self);

    /// Signals that the engine rejected the peer. Returns a member's name and address if the rejection is new.
    fn reject(&self, error: &PeerError) -> Option<(String, SocketAddr)>;
}

/// A type-erased document in memory.
///
/// Its locks are held only briefly, and never two at once.
pub(crate) struct Loaded {
    /// The name of the document. It is empty for the document of [`Node::builder`](crate::Node::builder).
    pub(crate) name: String,
    /// Whether the type of the document is a struct, so that hosts without the type can keep it.
    pub(crate) is_struct: bool,
    pub(crate) conflicts: Arc<ConflictWatch>,
    pub(crate) engine: Arc<SharedMachine>,
    /// Fires on every input, access and handle drop.
    pub(crate) wake_trigger: WakeTrigger,
    /// The number of handles, substreams and tasks that pin the document in memory.
    pins: AtomicUsize,
    /// The number of handles that the application has, without their clones.
    handles: AtomicUsize,
    /// The total number of handles opened since the document was loaded.
    open_count: AtomicU64,
    /// The value of `open_count` when the last single use ended.
    single_use_mark: AtomicU64,
    /// The last state hash that matched a peer's, or 0.
    matched_hash: AtomicU64,
    /// Whether a peer that has the document may have no substream for it. The next change then opens one.
    pub(in crate::net) needs_offer: AtomicBool,
    /// Whether the document exists only for its handles, until its first change.
    pub(crate) is_draft: AtomicBool,
    /// Whether it was loaded for a peer, with the type that the host assumes for all documents.
    pub(crate) is_type_assumed: AtomicBool,
    /// The last rejection of this named document and its time, by peer name.
    pub(in crate::net) rejections: Mutex<BTreeMap<String, (LinkError, Instant)>>,
    /// Whether the document is queued for a commit.
    pub(crate) is_dirty: AtomicBool,
    /// The outcome of the last commit, if the engine was locked at the time and has yet to receive it.
    pub(in crate::net) deferred_commit_result: Mutex<Option<bool>>,
    pub(crate) waits: LockWaits,
    pub(in crate::net) watch_closures: WatchClosures,
    /// The number of updates that the peers' backlogs account for.
    pub(crate) tracked_updates: Mutex<u64>,
    /// The updates that the host must hand off. Set during graceful shutdown.
    pub(crate) shutdown_token: OnceLock<Token>,
    /// The metrics from the last successful read of the engine, and the time since which it has been found locked.
    totals: Mutex<(Totals, Option<Instant>)>,
    /// Counts the peers that have sent their hello.
    pub(in crate::net) hello_count: AtomicU64,
    /// The last sample of (accesses, updates, attached peers), and when it last changed.
    last_activity: Mutex<((u64, u64, u64), Instant)>,
    /// Counts the peers that were connected.
    pub(in crate::net) attach_count: AtomicU64,
    pub(crate) weight: Weight,
    /// Whether the application has opened a handle since the document was loaded.
    was_used: AtomicBool,
    /// Whether the document has been offered to all peers since it was loaded.
    was_offered: AtomicBool,
    /// Whether each peer that has responded grants this host write access, by peer name.
    grants: Mutex<BTreeMap<String, bool>>,
    /// Whether the document was shut down and not opened since.
    pub(in crate::net) is_closed: AtomicBool,
    /// Whether a shutdown of only this document has finished.
    pub(in crate::net) is_shut_down: watch::Sender<bool>,
    /// Whether the document was deleted. It is set under the lock of the engine.
    deleted: watch::Sender<bool>,
    /// Whether the host is checking the document against a new deletion. No substream opens meanwhile.
    pub(crate) is_suspended: AtomicBool,
    /// The peers of the engine.
    sinks: Mutex<BTreeMap<PeerId, Arc<dyn PeerSink>>>,
    /// The number of times the user has accessed the engine.
    access_count: AtomicU64,
    /// Counts the engine's inputs. Tasks that wait for an ack or the store watch it.
    progress: watch::Sender<u64>,
    pub(in crate::net) update_waiters: UpdateWaiters,
    /// The engine's next timer deadline.
    pub(in crate::net) timer: watch::Sender<Option<Instant>>,
    /// Created on the first subscription, because the channel preallocates its full capacity.
    notices: OnceLock<broadcast::Sender<Notice>>,
}

/// The way in which an input releases the lock of the engine.
#[derive(Clone, Copy)]
pub(in crate::net) enum Unlock {
    /// A waiting thread gets the lock next. Otherwise a busy link would take it again before that thread wakes up.
    Fair,
    /// The same thread can take the lock again at once. The application can then write in a loop without a pause,
    /// unless an index or a snapshot is catching up.
    Fast,
}

impl Loaded {
    pub(in crate::net) fn new(name: &str, is_struct: bool, engine: Arc<SharedMachine>) -> Self {
        Machine::will_ask_to_save(&mut *engine.write());
        Self {
            name: name.to_owned(),
            is_struct,
            conflicts: Arc::default(),
            engine,
            wake_trigger: WakeTrigger::default(),
            pins: AtomicUsize::new(0),
            handles: AtomicUsize::new(0),
            open_count: AtomicU64::new(0),
            single_use_mark: AtomicU64::new(0),
            matched_hash: AtomicU64::new(0),
            needs_offer: AtomicBool::new(true),
            is_draft: AtomicBool::new(false),
            is_type_assumed: AtomicBool::new(false),
            rejections: Mutex::default(),
            is_dirty: AtomicBool::new(false),
            deferred_commit_result: Mutex::default(),
            waits: LockWaits::default(),
            watch_closures: WatchClosures::default(),
            tracked_updates: Mutex::default(),
            shutdown_token: OnceLock::new(),
            totals: Mutex::default(),
            hello_count: AtomicU64::new(0),
            last_activity: Mutex::new(((0, 0, 0), env::instant())),
            attach_count: AtomicU64::new(0),
            weight: Weight::default(),
            was_used: AtomicBool::new(false),
            was_offered: AtomicBool::new(false),
            grants: Mutex::default(),
            is_closed: AtomicBool::new(false),
            is_shut_down: watch::Sender::new(false),
            deleted: watch::Sender::new(false),
            is_suspended: AtomicBool::new(false),
            sinks: Mutex::default(),
            access_count: AtomicU64::new(0),
            progress: watch::Sender::new(0),
            update_waiters: UpdateWaiters::default(),
            timer: watch::Sender::new(None),
            notices: OnceLock::new(),
        }
    }

    /// Returns whether this is the root document, whose name is empty.
    pub(crate) fn is_root(&self) -> bool {
        self.name.is_empty()
    }

    /// Pins the document in memory until the matching [`unpin`](Loaded::unpin).
    pub(crate) fn pin(&self) {
        self.pins.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn unpin(&self) {
        self.pins.fetch_sub(1, Ordering::AcqRel);
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.pins.load(Ordering::Acquire) > 0
    }

    /// Records a new application handle.
    pub(in crate::net) fn acquire_handle(&self) {
        self.handles.fetch_add(1, Ordering::AcqRel);
        self.open_count.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the total number of handles opened since the document was loaded.
    pub(crate) fn open_count(&self) -> u64 {
        self.open_count.load(Ordering::Acquire)
    }

    /// Notes that all handles so far belonged to single uses.
    pub(crate) fn end_single_use(&self) {
        self.single_use_mark.store(self.open_count(), Ordering::Release);
        self.wake_trigger.fire();
    }

    /// Returns whether the application had no handle, except for single uses.
    pub(crate) fn has_only_single_uses(&self) -> bool {
        self.single_use_mark.load(Ordering::Acquire) == self.open_count()
    }

    /// Marks the document as used. Returns `true` only for the first call since it was loaded.
    pub(crate) fn mark_first_use(&self) -> bool {
        !self.was_used.swap(true, Ordering::AcqRel)
    }

    /// Marks the document as offered to all peers. Returns `true` only for the first call since it was loaded.
    pub(crate) fn mark_first_offer(&self) -> bool {
        !self.was_offered.swap(true, Ordering::AcqRel)
    }

    /// Records that an application handle was dropped.
    pub(in crate::net) fn release_handle(&self) {
        self.weight.touch();
        self.handles.fetch_sub(1, Ordering::AcqRel);
        self.wake_trigger.fire();
    }

    /// Returns whether the engine has peers.
    pub(crate) fn has_peers(&self) -> bool {
        !self.sinks().is_empty()
    }

    pub(crate) fn has_handles(&self) -> bool {
        self.handles.load(Ordering::Acquire) > 0
    }

    /// Returns the time since the last application access, new update or new peer. Activity is sampled only when this
    /// method is called.
    pub(crate) fn idle_time(&self) -> Duration {
        let updates = self.read(|engine| engine.vector().len());
        let activity = (self.access_count(), updates, self.attach_count.load(Ordering::Relaxed));
        let mut active = self.last_activity.lock();
        if active.0 != activity {
            *active = (activity, env::instant());
        }
        active.1.elapsed()
    }

    /// Refreshes the estimate of this document's memory use.
    pub(crate) fn measure(&self) {
        self.read(|engine| self.weight.measure(engine));
    }

    /// Records that a substream has closed, so that the next change offers the document again.
    pub(crate) fn mark_needs_offer(&self) {
        self.needs_offer.store(true, Ordering::SeqCst);
    }

    /// Notes that a peer has the document with this state hash.
    pub(crate) fn record_match(&self, state_hash: u64) {
        self.matched_hash.store(state_hash, Ordering::Relaxed);
        self.wake_trigger.fire();
        self.notify_progress();
    }

    /// Returns whether the state has matched a peer's at any time since the document was loaded.
    pub(in crate::net) fn was_shared(&self) -> bool {
        self.matched_hash.load(Ordering::Relaxed) != 0
    }

    /// Returns whether the document is unchanged since it last matched a peer's.
    pub(crate) fn is_shared(&self) -> bool {
        self.matched_hash.load(Ordering::Relaxed) == self.read(Machine::state_hash)
    }

    /// Prepares an unused engine for eviction. Returns its state hash and its detached writer, or `None` if it must
    /// stay loaded.
    pub(crate) fn evict(&self) -> Option<(u64, Option<ParkedWriter>)> {
        let mut engine = self.engine.try_write()?;
        let engine: &mut Machine = &mut *engine;
        let is_tracked =
            self.tracked_updates.try_lock().is_some_and(|tracked| *tracked == engine.vector().len());
        if !is_tracked || self.conflicts.has_pending() || !engine.can_evict() {
            return None;
        }
        Some((engine.state_hash(), engine.park_writer()))
    }

    /// Rejects writes from now on.
    pub(in crate::net) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Signals the deletion to handles, waiting calls and clients. Call it under the engine's lock.
    pub(crate) fn mark_deleted(&self) {
        self.deleted.send_replace(true);
        self.notify_end();
    }

    pub(crate) fn is_deleted(&self) -> bool {
        *self.deleted.borrow()
    }

    /// Returns whether the host is about to drop the document, or checks it against a deletion.
    pub(crate) fn is_deletion_pending(&self) -> bool {
        self.is_suspended.load(Ordering::SeqCst) || self.is_deleted()
    }

    /// Returns a receiver that becomes `true` when the document is deleted.
    pub(in crate::net) fn watch_deleted(&self) -> watch::Receiver<bool> {
        self.deleted.subscribe()
    }

    /// Returns an error if the document was deleted.
    pub(in crate::net) fn check_not_deleted(&self) -> Result<(), NodeError> {
        if self.is_deleted() { Err(NodeError::Deleted) } else { Ok(()) }
    }

    /// Notes whether a peer lets this host write the document.
    pub(crate) fn record_grant(&self, peer: &str, may_write: bool) {
        let mut grants = self.grants.lock();
        grants.insert(peer.to_owned(), may_write);
    }

    /// Returns an error if the document was shut down.
    pub(in crate::net) fn check_open(&self) -> Result<(), NodeError> {
        if self.is_closed.load(Ordering::Acquire) { Err(NodeError::Stopped) } else { Ok(()) }
    }

    /// Returns an error if every peer that has responded grants this host only read access.
    pub(crate) fn check_writable(&self) -> Result<(), NodeError> {
        if self.is_root() {
            // All members may write the root document.
            return Ok(());
        }
        let grants = self.grants.lock();
        let is_read_only = !grants.is_empty() && grants.values().all(|may_write| !may_write);
        if is_read_only { Err(NodeError::Update(UpdateError::ReadOnly)) } else { Ok(()) }
    }

    pub(in crate::net) fn sinks(&self) -> MutexGuard<'_, BTreeMap<PeerId, Arc<dyn PeerSink>>> {
        self.sinks.lock()
    }

    /// Reads the engine.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        read(&*self.read_lock(&self.engine))
    }

    /// Read-locks this document's engine. The caller passes the engine, so that it can be typed or type-erased.
    pub(crate) fn read_lock<'a, M: ?Sized>(&'a self, engine: &'a RwLock<M>) -> ReadLock<'a, M> {
        self.waits.read(engine)
    }

    /// Locks the engine of this document for a change.
    pub(crate) fn write_lock<'a, M: ?Sized>(&self, engine: &'a RwLock<M>) -> RwLockWriteGuard<'a, M> {
        self.waits.write(engine)
    }

    /// Write-locks the engine, or returns `None` if another writer holds it beyond `SHORT_WAIT`. It does wait for
    /// readers, because overlapping reads could otherwise starve it.
    pub(in crate::net) fn write_lock_unless_busy(&self) -> Option<WriteLock<'_>> {
        let shared = || self.engine.try_upgradable_read_for(SHORT_WAIT);
        let upgrade_within = |timeout| match shared() {
            Some(shared) => RwLockUpgradableReadGuard::try_upgrade_for(shared, timeout).ok().map(Some),
            None => Some(None),
        };
        self.waits.lock(upgrade_within, || shared().map(RwLockUpgradableReadGuard::upgrade))
    }

    /// Reads the engine, or returns `None` if its lock is not free within the limit.
    pub(crate) fn try_read<R>(&self, limit: Duration, read: impl FnOnce(&Machine) -> R) -> Option<R> {
        let wait = || self.engine.try_read_for(limit);
        let engine = if limit < STALL_THRESHOLD {
            wait()
        } else {
            self.waits.lock(|timeout| self.engine.try_read_for(timeout).map(Some), wait)
        };
        engine.map(|engine| read(&*engine))
    }

    /// Returns the document's metrics, and its status if the lock is acquired within `limit`. Otherwise returns the
    /// cached metrics, so that one blocked document cannot block the host's status.
    pub(crate) fn sample_status(&self, limit: Duration, now: Duration) -> (Totals, Option<Status>) {
        let (status, warnings) =
            self.try_read(limit, |engine| (engine.status_at(now), warnings_of(&self.name, engine))).unzip();
        let mut last = self.totals.lock();
        match status.as_ref().zip(warnings) {
            Some((status, warnings)) => {
                *last = (Totals { warnings, ..Totals::of(status, self.conflicts.counts()) }, None)
            }
            None => _ = last.1.get_or_insert_with(env::instant),
        }
        (last.0.clone(), status)
    }

    /// Returns how long [`sample_status`](Self::sample_status) has continuously found the engine locked.
    pub(in crate::net) fn blocked_for(&self) -> Duration {
        self.totals.lock().1.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Records a read or write by the application.
    pub(in crate::net) fn record_access(&self) {
        self.access_count.fetch_add(1, Ordering::Relaxed);
        self.wake_trigger.fire();
    }

    /// Returns the number of accesses so far.
    pub(crate) fn access_count(&self) -> u64 {
        self.access_count.load(Ordering::Relaxed)
    }

    /// Returns a receiver for the engine's next timer deadline.
    pub(in crate::net) fn timer(&self) -> watch::Receiver<Option<Instant>> {
        self.timer.subscribe()
    }

    /// Wakes all waiting tasks, because the document was deleted or its node has stopped.
    pub(in crate::net) fn notify_end(&self) {
        self.notify_progress();
        self.update_waiters.wake_all();
    }

    /// Wakes the tasks that wait for any input.
    pub(in crate::net) fn notify_progress(&self) {
        if self.progress.receiver_count() > 0 {
            self.progress.send_modify(|count| *count = count.wrapping_add(1));
        }
    }

    /// Returns a receiver that sees every input from now on.
    pub(crate) fn progress(&self) -> watch::Receiver<u64> {
        self.progress.subscribe()
    }

    /// Sends a notice to all subscribers.
    pub(in crate::net) fn notify(&self, notice: Notice) {
        if let Some(notices) = self.notices.get() {
            // Sending fails only if there are no subscribers.
            let _ = notices.send(notice);
        }
    }

    /// Returns the slowest subscriber's backlog, plus one for the notice that it is processing.
    pub(in crate::net) fn unread_notices(&self) -> usize {
        self.notices.get().map_or(0, |notices| notices.len() + 1)
    }

    /// Subscribes to notices. The first call sets the channel's capacity.
    pub(in crate::net) fn subscribe(&self, capacity: usize) -> broadcast::Receiver<Notice> {
        self.notices.get_or_init(|| broadcast::Sender::new(capacity)).subscribe()
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        self.conflicts.wake();
    }
}
