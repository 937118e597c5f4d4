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
use crate::net::error::NodeError;
use crate::net::replicated::SharedMachine;
use crate::net::status::conflicts::ConflictWatch;
use crate::net::status::notice::Notice;
use crate::net::{DocumentLayer, layer};
use crate::proto::document::Document;
use crate::proto::machine::Machine;
use crate::proto::{PeerError, PeerId, UpdateError};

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
    /// The part of the layer for named documents.
    pub(crate) named: layer::DocumentState,
    /// The number of handles, substreams and tasks that pin the document in memory.
    pins: AtomicUsize,
    /// The number of handles that the application has, without their clones.
    handles: AtomicUsize,
    /// The total number of handles opened since the document was loaded.
    open_count: AtomicU64,
    /// The outcome of the last commit, if the engine was locked at the time and has yet to receive it.
    pub(in crate::net) deferred_commit_result: Mutex<Option<bool>>,
    pub(crate) waits: LockWaits,
    pub(in crate::net) watch_closures: WatchClosures,
    /// Counts the peers that have sent their hello.
    pub(in crate::net) hello_count: AtomicU64,
    /// Counts the peers that were connected.
    pub(crate) attach_count: AtomicU64,
    /// Whether the document was shut down and not opened since.
    pub(crate) is_closed: AtomicBool,
    /// Whether a shutdown of only this document has finished.
    pub(crate) is_shut_down: watch::Sender<bool>,
    /// Whether the document was deleted. It is set under the lock of the engine.
    deleted: watch::Sender<bool>,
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
    pub(crate) fn new(name: &str, is_struct: bool, engine: Arc<SharedMachine>) -> Self {
        Machine::will_ask_to_save(&mut *engine.write());
        Self {
            name: name.to_owned(),
            is_struct,
            conflicts: Arc::default(),
            engine,
            named: layer::DocumentState::default(),
            pins: AtomicUsize::new(0),
            handles: AtomicUsize::new(0),
            open_count: AtomicU64::new(0),
            deferred_commit_result: Mutex::default(),
            waits: LockWaits::default(),
            watch_closures: WatchClosures::default(),
            hello_count: AtomicU64::new(0),
            attach_count: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            is_shut_down: watch::Sender::new(false),
            deleted: watch::Sender::new(false),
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

    /// Records that an application handle was dropped.
    pub(in crate::net) fn release_handle(&self) {
        self.named.handle_dropped();
        self.handles.fetch_sub(1, Ordering::AcqRel);
        self.named.touch();
    }

    /// Returns whether the engine has peers.
    pub(crate) fn has_peers(&self) -> bool {
        !self.sinks().is_empty()
    }

    pub(crate) fn has_handles(&self) -> bool {
        self.handles.load(Ordering::Acquire) > 0
    }

    /// Rejects writes from now on.
    pub(crate) fn close(&self) {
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

    /// Returns a receiver that becomes `true` when the document is deleted.
    pub(in crate::net) fn watch_deleted(&self) -> watch::Receiver<bool> {
        self.deleted.subscribe()
    }

    /// Returns an error if the document was deleted.
    pub(in crate::net) fn check_not_deleted(&self) -> Result<(), NodeError> {
        if self.is_deleted() { Err(NodeError::Deleted) } else { Ok(()) }
    }

    /// Returns an error if the document was shut down.
    pub(in crate::net) fn check_open(&self) -> Result<(), NodeError> {
        if self.is_closed.load(Ordering::Acquire) { Err(NodeError::Stopped) } else { Ok(()) }
    }

    /// Returns an error if every peer that has responded grants this host only read access.
    pub(crate) fn check_writable(&self) -> Result<(), NodeError> {
        // All members may write the root document.
        let is_read_only = !self.is_root() && self.named.is_read_only();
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

    /// Records a read or write by the application.
    pub(in crate::net) fn record_access(&self) {
        self.access_count.fetch_add(1, Ordering::Relaxed);
        self.named.touch();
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
    pub(crate) fn notify_progress(&self) {
        if self.progress.receiver_count() > 0 {
            self.progress.send_modify(|count| *count = count.wrapping_add(1));
        }
    }

    /// Returns a receiver that sees every input from now on.
    pub(crate) fn progress(&self) -> watch::Receiver<u64> {
        self.progress.subscribe()
    }

    /// Sends a notice to all subscribers.
    pub(crate) fn notify(&self, notice: Notice) {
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
