//! A document in memory: its engine, its peers, and the signals for waiting tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use super::activity::Alarm;
use super::lock_waits::{LockWaits, MOMENT, ReadLock, STALL};
use super::weight::Weight;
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

/// The other end of one peer of an engine, such as a QUIC link.
pub(in crate::net) trait PeerSink: Send + Sync {
    /// The engine may have a frame or a datagram for the peer.
    fn wake(&self);

    /// The engine refuses the peer. Returns the name and the address of a member, if the refusal is new.
    fn refuse(&self, error: &PeerError) -> Option<(String, SocketAddr)>;
}

/// A document in memory. It does not depend on the type of the document.
///
/// Its locks are held only for a moment, and never two at once.
pub(in crate::net) struct Loaded {
    /// The name of the document. It is empty for the document of [`Node::builder`](crate::Node::builder).
    pub(in crate::net) name: String,
    /// Whether the type of the document is a struct, so that hosts without the type can keep it.
    pub(in crate::net) is_struct: bool,
    pub(in crate::net) conflicts: Arc<ConflictWatch>,
    pub(in crate::net) engine: Arc<SharedMachine>,
    /// Rings at each input, access and end of a handle.
    pub(in crate::net) alarm: Alarm,
    /// The number of uses that keep the document in memory: handles, substreams and tasks.
    uses: AtomicUsize,
    /// The number of handles that the application has, without their clones.
    handles: AtomicUsize,
    /// The number of these handles since the document is in memory.
    opened: AtomicU64,
    /// That number at the end of the last single use.
    opened_once: AtomicU64,
    /// The state hash at the last time when a peer had the same document, or 0.
    compared: AtomicU64,
    /// Whether a peer that has the document may have no substream for it. The next change then opens one.
    pub(in crate::net) is_quiet: AtomicBool,
    /// Whether the document exists only for its handles, until its first change.
    pub(in crate::net) is_draft: AtomicBool,
    /// Whether it was loaded for a peer, with the type that the host assumes for all documents.
    pub(in crate::net) is_type_assumed: AtomicBool,
    /// The last refusal of this named document and its time, by the name of the peer.
    pub(in crate::net) refusals: Mutex<BTreeMap<String, (LinkError, Instant)>>,
    /// Whether the document waits for the store.
    pub(in crate::net) is_dirty: AtomicBool,
    /// Whether the last commit has succeeded, if the engine was busy then and does not know it yet.
    pub(in crate::net) late_result: Mutex<Option<bool>>,
    pub(in crate::net) waits: LockWaits,
    /// The number of updates that the backlogs of the peers include.
    pub(in crate::net) tracked: Mutex<u64>,
    /// The updates that the host hands over. It is set during its stop.
    pub(in crate::net) at_stop: OnceLock<Token>,
    /// The figures at the last time when the engine could be read, and since when it cannot.
    totals: Mutex<(Totals, Option<Instant>)>,
    /// Counts the peers that have sent their hello.
    pub(in crate::net) greeted: AtomicU64,
    /// The last known activity, and its time.
    active: Mutex<((u64, u64, u64), Instant)>,
    /// Counts the peers that were connected.
    pub(in crate::net) attached: AtomicU64,
    pub(in crate::net) weight: Weight,
    /// Whether the application had a handle since the document is in memory.
    was_used: AtomicBool,
    /// Whether a use has opened substreams with all peers since then.
    was_offered: AtomicBool,
    /// Whether each peer that answered lets this host write, by name.
    grants: Mutex<BTreeMap<String, bool>>,
    /// Whether the document was shut down and not opened since.
    pub(in crate::net) is_closed: AtomicBool,
    /// Whether the shutdown of this document alone has ended.
    pub(in crate::net) is_shut_down: watch::Sender<bool>,
    /// Whether the document was deleted. It is set under the lock of the engine.
    deleted: watch::Sender<bool>,
    /// Whether the host checks the document against a new deletion. No substream begins meanwhile.
    pub(in crate::net) is_suspended: AtomicBool,
    /// The peers of the engine.
    sinks: Mutex<BTreeMap<PeerId, Arc<dyn PeerSink>>>,
    /// The number of times the user has accessed the engine.
    visits: AtomicU64,
    /// Counts the inputs of the engine. Tasks that wait for an update or a report watch it.
    progress: watch::Sender<u64>,
    /// The latest time for the next call of the engine.
    pub(in crate::net) timer: watch::Sender<Option<Instant>>,
    /// Exists from the first subscription on, because it allocates room for all its events.
    notices: OnceLock<broadcast::Sender<Notice>>,
}

/// The way in which an input releases the lock of the engine.
#[derive(Clone, Copy)]
pub(in crate::net) enum Unlock {
    /// A waiting thread gets the lock next. Otherwise a busy link would take it again before that thread wakes up.
    Fair,
    /// The same thread can take the lock again at once. The application can then write in a loop without a pause.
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
            alarm: Alarm::default(),
            uses: AtomicUsize::new(0),
            handles: AtomicUsize::new(0),
            opened: AtomicU64::new(0),
            opened_once: AtomicU64::new(0),
            compared: AtomicU64::new(0),
            is_quiet: AtomicBool::new(true),
            is_draft: AtomicBool::new(false),
            is_type_assumed: AtomicBool::new(false),
            refusals: Mutex::default(),
            is_dirty: AtomicBool::new(false),
            late_result: Mutex::default(),
            waits: LockWaits::default(),
            tracked: Mutex::default(),
            at_stop: OnceLock::new(),
            totals: Mutex::default(),
            greeted: AtomicU64::new(0),
            active: Mutex::new(((0, 0, 0), env::instant())),
            attached: AtomicU64::new(0),
            weight: Weight::default(),
            was_used: AtomicBool::new(false),
            was_offered: AtomicBool::new(false),
            grants: Mutex::default(),
            is_closed: AtomicBool::new(false),
            is_shut_down: watch::Sender::new(false),
            deleted: watch::Sender::new(false),
            is_suspended: AtomicBool::new(false),
            sinks: Mutex::default(),
            visits: AtomicU64::new(0),
            progress: watch::Sender::new(0),
            timer: watch::Sender::new(None),
            notices: OnceLock::new(),
        }
    }

    /// Returns whether this is the document of the empty name.
    pub(in crate::net) fn is_root(&self) -> bool {
        self.name.is_empty()
    }

    /// Counts a use. The document stays in memory until [`unused`](Loaded::unused).
    pub(in crate::net) fn used(&self) {
        self.uses.fetch_add(1, Ordering::AcqRel);
    }

    pub(in crate::net) fn unused(&self) {
        self.uses.fetch_sub(1, Ordering::AcqRel);
    }

    pub(in crate::net) fn is_used(&self) -> bool {
        self.uses.load(Ordering::Acquire) > 0
    }

    /// Counts a handle of the application.
    pub(in crate::net) fn taken(&self) {
        self.handles.fetch_add(1, Ordering::AcqRel);
        self.opened.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the number of handles so far.
    pub(in crate::net) fn opened(&self) -> u64 {
        self.opened.load(Ordering::Acquire)
    }

    /// Notes that all handles so far belonged to single uses.
    pub(in crate::net) fn end_single_use(&self) {
        self.opened_once.store(self.opened(), Ordering::Release);
        self.alarm.ring();
    }

    /// Returns whether the application had no handle, except for single uses.
    pub(in crate::net) fn has_only_single_uses(&self) -> bool {
        self.opened_once.load(Ordering::Acquire) == self.opened()
    }

    /// Returns whether this is the first handle since the document is in memory.
    pub(in crate::net) fn is_first_use(&self) -> bool {
        !self.was_used.swap(true, Ordering::AcqRel)
    }

    /// Returns whether this is the first use that needs all peers since the document is in memory.
    pub(in crate::net) fn is_first_offer(&self) -> bool {
        !self.was_offered.swap(true, Ordering::AcqRel)
    }

    /// Counts the end of a handle.
    pub(in crate::net) fn dropped(&self) {
        self.weight.touch();
        self.handles.fetch_sub(1, Ordering::AcqRel);
        self.alarm.ring();
    }

    /// Returns whether the engine has peers.
    pub(in crate::net) fn has_peers(&self) -> bool {
        !self.sinks().is_empty()
    }

    pub(in crate::net) fn has_handles(&self) -> bool {
        self.handles.load(Ordering::Acquire) > 0
    }

    /// Returns how long there was no access of the application, no new update and no new peer, as far as this method
    /// was called.
    pub(in crate::net) fn idle(&self) -> Duration {
        let updates = self.read(|engine| engine.vector().len());
        let activity = (self.visits(), updates, self.attached.load(Ordering::Relaxed));
        let mut active = self.active.lock();
        if active.0 != activity {
            *active = (activity, env::instant());
        }
        active.1.elapsed()
    }

    /// Updates the memory that the host counts for this document.
    pub(in crate::net) fn measure(&self) {
        self.read(|engine| self.weight.measure(engine));
    }

    /// Notes that a substream for the document has ended, and that the peer may lack the next update.
    pub(in crate::net) fn quiet(&self) {
        self.is_quiet.store(true, Ordering::SeqCst);
    }

    /// Notes that a peer has the document with this state hash.
    pub(in crate::net) fn compared(&self, state: u64) {
        self.compared.store(state, Ordering::Relaxed);
        self.alarm.ring();
        self.progressed();
    }

    /// Returns whether a peer had the same document since it is in memory.
    pub(in crate::net) fn was_shared(&self) -> bool {
        self.compared.load(Ordering::Relaxed) != 0
    }

    /// Returns whether the document has not changed since a peer had the same.
    pub(in crate::net) fn is_shared(&self) -> bool {
        self.compared.load(Ordering::Relaxed) == self.read(Machine::state_hash)
    }

    /// Removes the right to write from an unused engine and returns it with the state hash. Returns `None` if
    /// the engine has to stay.
    pub(in crate::net) fn evict(&self) -> Option<(u64, Option<ParkedWriter>)> {
        let mut engine = self.engine.try_write()?;
        let engine: &mut Machine = &mut *engine;
        let is_tracked = self.tracked.try_lock().is_some_and(|tracked| *tracked == engine.vector().len());
        if !is_tracked || self.conflicts.is_behind() || !engine.can_evict() {
            return None;
        }
        Some((engine.state_hash(), engine.park_writer()))
    }

    /// Refuses writes from now on.
    pub(in crate::net) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Ends the document for its handles, waiting calls and guests. Call it under the lock of the engine.
    pub(in crate::net) fn mark_deleted(&self) {
        self.deleted.send_replace(true);
        self.progressed();
    }

    pub(in crate::net) fn is_deleted(&self) -> bool {
        *self.deleted.borrow()
    }

    /// Returns whether the host is about to drop the document, or checks it against a deletion.
    pub(in crate::net) fn is_unsettled(&self) -> bool {
        self.is_suspended.load(Ordering::SeqCst) || self.is_deleted()
    }

    /// Returns a receiver that sees the deletion.
    pub(in crate::net) fn deleted(&self) -> watch::Receiver<bool> {
        self.deleted.subscribe()
    }

    /// Returns an error if the document was deleted.
    pub(in crate::net) fn check_present(&self) -> Result<(), NodeError> {
        if self.is_deleted() { Err(NodeError::Deleted) } else { Ok(()) }
    }

    /// Notes whether a peer lets this host write the document.
    pub(in crate::net) fn granted(&self, peer: &str, may_write: bool) {
        let mut grants = self.grants.lock();
        grants.insert(peer.to_owned(), may_write);
    }

    /// Returns an error if the document was shut down.
    pub(in crate::net) fn check_open(&self) -> Result<(), NodeError> {
        if self.is_closed.load(Ordering::Acquire) { Err(NodeError::Stopped) } else { Ok(()) }
    }

    /// Returns an error if all peers that answered let this host read only.
    pub(in crate::net) fn check_writable(&self) -> Result<(), NodeError> {
        if self.is_root() {
            // All members may write it.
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
    pub(in crate::net) fn read<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        read(&*self.read_lock(&self.engine))
    }

    /// Locks the engine of this document for a read. The argument has the type that the caller needs.
    pub(in crate::net) fn read_lock<'a, M: ?Sized>(&'a self, engine: &'a RwLock<M>) -> ReadLock<'a, M> {
        self.waits.read(engine)
    }

    /// Locks the engine of this document for a change.
    pub(in crate::net) fn write_lock<'a, M: ?Sized>(&self, engine: &'a RwLock<M>) -> RwLockWriteGuard<'a, M> {
        self.waits.lock(|patience| engine.try_write_for(patience), || engine.write())
    }

    /// Locks the engine for a change, or returns `None` if another change does not end within a moment. It waits for
    /// readers, because they can overlap without an end.
    pub(in crate::net) fn write_lock_unless_busy(&self) -> Option<WriteLock<'_>> {
        let shared = || self.engine.try_upgradable_read_for(MOMENT);
        let upgrade_within = |patience| match shared() {
            Some(shared) => RwLockUpgradableReadGuard::try_upgrade_for(shared, patience).ok().map(Some),
            None => Some(None),
        };
        self.waits.lock(upgrade_within, || shared().map(RwLockUpgradableReadGuard::upgrade))
    }

    /// Reads the engine, or returns `None` if its lock is not free within the limit.
    pub(in crate::net) fn try_read<R>(&self, limit: Duration, read: impl FnOnce(&Machine) -> R) -> Option<R> {
        let wait = || self.engine.try_read_for(limit);
        let engine = if limit < STALL {
            wait()
        } else {
            self.waits.lock(|patience| self.engine.try_read_for(patience).map(Some), wait)
        };
        engine.map(|engine| read(&*engine))
    }

    /// Returns the figures of the document, and its status if the engine is free within the limit. Otherwise the figures
    /// are those of the last call. So one blocked document does not block the status of a host.
    pub(in crate::net) fn survey(&self, limit: Duration, now: Duration) -> (Totals, Option<Status>) {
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

    /// Returns for how long each [`survey`](Self::survey) has found the engine locked.
    pub(in crate::net) fn blocked_for(&self) -> Duration {
        self.totals.lock().1.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Counts an access of the user to the engine, for a write or a read.
    pub(in crate::net) fn visited(&self) {
        self.visits.fetch_add(1, Ordering::Relaxed);
        self.alarm.ring();
    }

    /// Returns the number of accesses so far.
    pub(in crate::net) fn visits(&self) -> u64 {
        self.visits.load(Ordering::Relaxed)
    }

    /// Returns a receiver for the time of the next call of the engine.
    pub(in crate::net) fn timer(&self) -> watch::Receiver<Option<Instant>> {
        self.timer.subscribe()
    }

    /// Wakes all waiting tasks.
    pub(in crate::net) fn progressed(&self) {
        if self.progress.receiver_count() > 0 {
            self.progress.send_modify(|count| *count = count.wrapping_add(1));
        }
    }

    /// Returns a receiver that sees every input from now on.
    pub(in crate::net) fn progress(&self) -> watch::Receiver<u64> {
        self.progress.subscribe()
    }

    /// Sends a notice to all subscribers.
    pub(in crate::net) fn notify(&self, notice: Notice) {
        if let Some(notices) = self.notices.get() {
            // It is no error if there are no subscribers.
            let _ = notices.send(notice);
        }
    }

    /// Returns how many notices the slowest subscriber has not taken, and one more for the notice that it handles.
    pub(in crate::net) fn unread_notices(&self) -> usize {
        self.notices.get().map_or(0, |notices| notices.len() + 1)
    }

    /// Returns a receiver that can be this many notices behind.
    pub(in crate::net) fn subscribe(&self, room: usize) -> broadcast::Receiver<Notice> {
        self.notices.get_or_init(|| broadcast::Sender::new(room)).subscribe()
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        self.conflicts.wake();
    }
}
