//! Keeps the rows of an index up to date with its document.
//!
//! A query first works off the backlog, so it sees all earlier writes. The document's task does the same after each burst of
//! changes, so that an idle index gathers no backlog, and its watches wake.
//!
//! The locks are taken in this order: the state, the document, the inbox. A merge takes only the last two.

use std::hash::Hash;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crdt_core::view::{Field, Indexable};
use parking_lot::{RwLock, RwLockWriteGuard};

use super::inbox::Inbox;
use super::range_watches::{RangeWatch, RangeWatches};
use super::rows::{NEVER, Records, Row, Rows};
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::jobs::{Job, Progress};
use crate::net::document::lock_waits::ReadLock;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::document::typed::Document;
use crate::net::env;
use crate::net::error::NodeError;
use crate::net::replicated::Replicated;
use crate::proto::document::Typed;
use crate::proto::machine::Machine;

/// The task yields after this many steps.
const STEPS_PER_ROUND: usize = 8;
/// If nobody waits for the index, it throttles writers only beyond this debt. That bounds the work of the next query.
const BACKGROUND_TOLERANCE: usize = 4_096;
/// The task waits this long for the queries, and then tries again in its next round.
const MAX_TASK_WAIT: Duration = Duration::from_millis(2);

/// The bounds of a key or a sort key.
pub(in crate::net) trait Sortable: Ord + Clone + Send + Sync + 'static {}

impl<S: Ord + Clone + Send + Sync + 'static> Sortable for S {}

/// Returns the sort key of a record, or `None` to leave it out.
type SortBy<K, V, I> = dyn Fn(&K, &V) -> Option<I> + Send + Sync;

/// Reads a current index.
pub(in crate::net) type Reader<'a, K, V, I> = dyn FnMut(&Records<'_, K, V, I>) + 'a;

/// The index of the map `M` in a document of the type `T`, with sort keys of the type `I`.
pub(in crate::net) struct MapIndex<T: Replicated, M: Indexable, I> {
    document: Arc<Document<T>>,
    /// The name of the node, which selects its clock.
    node: String,
    inbox: Arc<Inbox<T, M>>,
    sort_by: Box<SortBy<M::Key, M::Value, I>>,
    state: RwLock<State<M::Key, M::Value, I>>,
    /// Whether the document's task has a job for this index.
    has_job: AtomicBool,
}

struct State<K, V, I> {
    rows: Rows<K, I>,
    watches: RangeWatches<K, V, I>,
}

/// The job of an index in the document's task. Its end also ends the watches.
struct Upkeep<T: Replicated, M: Indexable, I>(Weak<MapIndex<T, M, I>>);

/// The reason for a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// A query or a watch needs a moment in which the index matches the document.
    Read,
    /// The backlog should only shrink.
    Background,
}

/// The state of an index after a step.
enum Step<'a, T: Replicated> {
    Behind,
    /// It matches the document as it was at the start of the step.
    Drained,
    /// It matches the document, which is still locked.
    Current(Locked<'a, T>),
}

struct Locked<'a, T: Replicated> {
    engine: ReadLock<'a, Machine<Typed<T>>>,
    _held: HeldLock,
}

impl<T: Replicated, M: Indexable<Key: Sortable>, I: Sortable> MapIndex<T, M, I> {
    /// Creates an index whose backlog is the whole document.
    pub(in crate::net) fn new(
        document: &Arc<Document<T>>,
        node: &str,
        field: Field<T, M>,
        sort_by: Box<SortBy<M::Key, M::Value, I>>,
    ) -> Arc<Self> {
        let inbox = Arc::new(Inbox::new(field, document.jobs.wake().clone()));
        document.add_follower(inbox.clone());
        Arc::new(Self {
            document: document.clone(),
            node: node.to_owned(),
            inbox,
            sort_by,
            state: RwLock::new(State { rows: Rows::default(), watches: RangeWatches::default() }),
            has_job: AtomicBool::new(false),
        })
    }

    /// Brings the index up to date, and calls `read` under the document's lock.
    pub(in crate::net) fn read(&self, read: &mut Reader<'_, M::Key, M::Value, I>) -> Result<(), NodeError> {
        let _guard = ReentrancyGuard::enter(&self.document.loaded)?;
        self.document.loaded.check_not_deleted()?;
        self.document.loaded.record_access();
        {
            // Queries of a current index run in parallel.
            let state = self.state.read();
            let locked = self.hold(self.document.loaded.read_lock(&self.document.engine));
            if self.is_current(&state.rows) {
                self.with_records(&locked, &state.rows, read);
                return Ok(());
            }
        }
        let mut state = self.state.write();
        loop {
            if let Step::Current(locked) = self.step(&mut state, Goal::Read) {
                self.with_records(&locked, &RwLockWriteGuard::downgrade(state).rows, read);
                return Ok(());
            }
        }
    }

    /// Returns a job that the caller must give to the document's task, unless that has one for this index.
    pub(in crate::net) fn missing_job(self: &Arc<Self>) -> Option<Job<T>> {
        if self.has_job.load(Ordering::Acquire) || self.has_job.swap(true, Ordering::AcqRel) {
            return None;
        }
        let upkeep = Upkeep(Arc::downgrade(self));
        Some(Job::Index(Box::new(move || upkeep.run())))
    }

    /// Adds a watch. The task's next round finds any change since the watch's first page.
    pub(in crate::net) fn add_watch(&self, watch: RangeWatch<M::Key, M::Value, I>) {
        self.state.write().watches.add(watch);
        self.document.jobs.wake().notify_one();
    }

    /// Works off a part of the backlog, and refreshes the outdated watches.
    fn maintain(&self) -> Progress {
        for _ in 0..STEPS_PER_ROUND {
            // Declared first, so that the application's closures are dropped after the locks.
            let _ended;
            let Some(mut state) = self.state.try_write_for(MAX_TASK_WAIT) else { break };
            let goal = if state.watches.any_outdated() { Goal::Read } else { Goal::Background };
            let step = self.step(&mut state, goal);
            let State { rows, watches } = &mut *state;
            if let Step::Current(locked) = &step {
                self.with_records(locked, rows, &mut |records| watches.refresh(records));
            }
            _ended = watches.take_ended();
            if !matches!(step, Step::Behind) && !watches.any_outdated() {
                return Progress::Idle;
            }
        }
        Progress::Behind
    }

    fn step(&self, state: &mut State<M::Key, M::Value, I>, goal: Goal) -> Step<'_, T> {
        let locked = self.hold(self.document.loaded.waits.read_next(&self.document.engine));
        let now_ms = self.now_ms();
        let mut unread = self.inbox.unread.lock();
        if now_ms < state.rows.expired_until_ms {
            // The clock was set back, so keys that have no row are live again.
            state.rows.expired_until_ms = 0;
            unread.dots.add(&locked.engine.doc().context());
        }
        let len = unread.pace.begin_step();
        let map = self.inbox.field.of(locked.engine.doc());
        let changes = unread.take((locked.engine.doc(), &self.inbox.field), len, |key| self.row_of(map, key));
        let is_drained = unread.is_empty();
        let keeps_lock = match goal {
            Goal::Read => is_drained || unread.pace.must_throttle(0),
            Goal::Background => unread.pace.must_throttle(BACKGROUND_TOLERANCE),
        };
        drop(unread);

        let locked = keeps_lock.then_some(locked);
        state.apply(changes, now_ms, len);
        if !is_drained || state.rows.first_expired(now_ms).is_some() {
            return Step::Behind;
        }
        locked.map_or(Step::Drained, Step::Current)
    }

    fn row_of(&self, map: &M, key: &M::Key) -> Option<Row<I>> {
        let (value, deadline) = map.record(key)?;
        let deadline_ms = deadline.map_or(NEVER, |deadline| deadline.millis());
        Some(Row { sort_key: (self.sort_by)(key, value)?, deadline_ms })
    }

    /// Returns whether the rows match the document. The caller holds its lock.
    fn is_current(&self, rows: &Rows<M::Key, I>) -> bool {
        let now_ms = self.now_ms();
        self.inbox.unread.lock().is_empty()
            && rows.expired_until_ms <= now_ms
            && rows.first_expired(now_ms).is_none()
    }

    fn with_records(
        &self,
        locked: &Locked<'_, T>,
        rows: &Rows<M::Key, I>,
        read: &mut Reader<'_, M::Key, M::Value, I>,
    ) {
        let map = self.inbox.field.of(locked.engine.doc());
        read(&Records { rows, value_of: &|key| Some(map.record(key)?.0) });
    }

    fn hold<'a>(&self, engine: ReadLock<'a, Machine<Typed<T>>>) -> Locked<'a, T> {
        Locked { engine, _held: HeldLock::new(&self.document.engine, LockMode::Read) }
    }

    fn now_ms(&self) -> u64 {
        if M::HAS_EXPIRY { env::wall_ms_of(&self.node) } else { 0 }
    }
}

/// A key and its new row, if it has one.
type Change<K, I> = (K, Option<Row<I>>);

impl<K: Sortable + Hash, V, I: Sortable> State<K, V, I> {
    /// Applies changes, and removes up to `max_expired` expired rows.
    fn apply(&mut self, changes: Vec<Change<K, I>>, now_ms: u64, max_expired: usize) {
        let mut touched = Vec::new();
        let is_watched = !self.watches.is_empty();
        let mut touch =
            |sort_key: &I, key: &K| touched.extend(is_watched.then(|| (sort_key.clone(), key.clone())));
        for (key, row) in changes {
            self.rows.set(key, row, now_ms, &mut touch);
        }
        self.rows.expire(now_ms, max_expired, &mut touch);
        self.watches.outdate(touched);
    }
}

impl<T: Replicated, M: Indexable<Key: Sortable>, I: Sortable> Upkeep<T, M, I> {
    fn run(&self) -> Progress {
        let index = self.0.upgrade().filter(|index| !index.document.loaded.is_deleted());
        index.map_or(Progress::Ended, |index| index.maintain())
    }
}

impl<T: Replicated, M: Indexable, I> Drop for Upkeep<T, M, I> {
    fn drop(&mut self) {
        let Some(index) = self.0.upgrade() else { return };
        // Both change under one lock, so that a watch either ends here, or finds the job missing.
        let mut state = index.state.write();
        index.has_job.store(false, Ordering::Release);
        let watches = mem::take(&mut state.watches);
        drop(state);
        drop(watches);
    }
}

impl<T: Replicated, M: Indexable, I> Drop for MapIndex<T, M, I> {
    fn drop(&mut self) {
        // The job keeps a named document open until it finds the index gone.
        self.document.jobs.wake().notify_one();
    }
}
