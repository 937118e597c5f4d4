//! Acquires an engine's lock so that one slow application closure cannot stall the whole runtime.
//!
//! | while a slow `read` holds the lock | harm | rule |
//! |---|---|---|
//! | tasks of the node wait to write | they occupy all workers, so unrelated tasks and keep-alives stop | they wait in `block_in_place` |
//! | further readers queue behind such a task | the same | they [overtake](super::overtaking) it after a millisecond |
//! | a link waits again for each frame | replication falls behind | it gets [priority](super::priority) after its first wait |

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::held_locks::{LockMode, assert_no_deadlock};
use super::node_task;
use super::overtaking::{Lane, Lanes};
use super::priority::Priority;
use crate::net::{env, runtime};

/// How long an ordinary write may hold an engine's lock.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(2);
/// By default only a longer wait counts as a stall. Shorter ones are common on a busy machine, and each would cost a thread.
pub(super) const STALL_THRESHOLD: Duration = Duration::from_millis(50);
/// A reader waits this long before it overtakes a writer. Most writers have their turn by then.
const READER_PATIENCE: Duration = Duration::from_millis(1);
/// A shorter wait earns no priority, because waking a thread can take this long.
const MIN_PRIORITY: Duration = Duration::from_micros(200);

/// The contention state of one engine's lock.
#[derive(Default)]
pub(crate) struct LockWaits {
    /// The value of [`NetConfig::block_in_place`](crate::NetConfig::block_in_place).
    pub(crate) blocks_in_place: AtomicBool,
    /// The number of threads that have timed out and are still waiting. While it is nonzero, other threads skip the
    /// timed attempt.
    stalled: AtomicUsize,
    /// The number of threads that wait in [`read_next`](Self::read_next).
    waiting_steps: AtomicUsize,
    lanes: Lanes,
    /// Most documents never have contention, so the first grant allocates this.
    priority: OnceLock<Arc<Priority>>,
}

/// An engine that is locked for a read.
pub(crate) struct ReadLock<'a, M: ?Sized> {
    // Declared first, so that the read lock is released before the next reader can overtake.
    engine: RwLockReadGuard<'a, M>,
    _lane: Option<Lane<'a>>,
}

impl LockWaits {
    pub(super) fn read<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> ReadLock<'a, M> {
        let plain_guard = |engine| ReadLock { engine, _lane: None };
        let wait = || self.wait_to_read(lock);
        // Readers that have given way read together. One that queued behind the task would end its next priority early.
        let join_readers = || {
            self.lock(
                |timeout| lock.try_read_recursive_for(timeout).map(plain_guard),
                || plain_guard(lock.read_recursive()),
            )
        };
        self.with_priority(lock.try_read().map(plain_guard), wait, join_readers, Duration::ZERO)
    }

    /// Takes a read lock after one update of each waiting writer, for a step of an index or a snapshot. The step gives way to no
    /// link, because a longer turn of the writers would need a longer step.
    pub(in crate::net) fn read_next<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> ReadLock<'a, M> {
        lock.try_read().map(|engine| ReadLock { engine, _lane: None }).unwrap_or_else(|| {
            self.waiting_steps.fetch_add(1, Ordering::Relaxed);
            let engine = self.wait_to_read(lock);
            self.waiting_steps.fetch_sub(1, Ordering::Relaxed);
            engine
        })
    }

    /// Returns whether a writer must hand the lock over after its update.
    pub(in crate::net) fn has_waiting_steps(&self) -> bool {
        self.waiting_steps.load(Ordering::Relaxed) > 0
    }

    fn wait_to_read<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> ReadLock<'a, M> {
        assert_no_deadlock(lock, LockMode::Read);
        self.lock(
            |timeout| self.try_read_for(lock, timeout),
            || self.overtake(lock, None).unwrap_or_else(|| ReadLock { engine: lock.read(), _lane: None }),
        )
    }

    pub(super) fn write<'a, M: ?Sized>(&self, lock: &'a RwLock<M>) -> RwLockWriteGuard<'a, M> {
        let wait = || {
            assert_no_deadlock(lock, LockMode::Write);
            self.lock(|timeout| lock.try_write_for(timeout), || lock.write())
        };
        // Links always wait briefly for a loop of short writes, which would lose throughput if it gave way each time.
        self.with_priority(lock.try_write(), wait, wait, SHORT_WAIT)
    }

    /// Returns `uncontended`, or else waits for the lock. A task earns priority by that wait. The application gives way once, if
    /// more than `negligible` remains of a priority, and then calls `reacquire`.
    fn with_priority<G>(
        &self,
        uncontended: Option<G>,
        wait: impl FnOnce() -> G,
        reacquire: impl FnOnce() -> G,
        negligible: Duration,
    ) -> G {
        let guard = uncontended.unwrap_or_else(|| {
            let started_at = env::instant();
            let guard = wait();
            self.grant_priority(started_at.elapsed());
            guard
        });
        // The check follows the acquisition, because this thread may have queued before the grant.
        match self.priority.get() {
            Some(priority) if priority.remaining() > negligible && !node_task::is_current() => {
                drop(guard);
                let limit = priority.remaining();
                let wait_briefly =
                    |timeout| (priority.wait(limit.min(timeout)) || limit <= timeout).then_some(());
                self.lock(wait_briefly, || _ = priority.wait(limit));
                reacquire()
            }
            _ => guard,
        }
    }

    fn grant_priority(&self, waited: Duration) {
        if waited >= MIN_PRIORITY && node_task::is_current() {
            let priority = self.priority.get_or_init(Arc::default).clone();
            node_task::hold_until_yield(priority.grant(waited.min(STALL_THRESHOLD)));
        }
    }

    /// Queues for a read lock, and tries to overtake in between. Each attempt loses the place in the queue, so their intervals
    /// grow. Otherwise a series of slow writes could starve the reader.
    fn try_read_for<'a, M: ?Sized>(
        &'a self,
        lock: &'a RwLock<M>,
        mut remaining: Duration,
    ) -> Option<ReadLock<'a, M>> {
        let mut patience = READER_PATIENCE;
        loop {
            if let Some(engine) = lock.try_read_for(patience.min(remaining)) {
                return Some(ReadLock { engine, _lane: None });
            }
            let overtaken = self.overtake(lock, Some(READER_PATIENCE));
            if overtaken.is_some() || remaining <= patience {
                return overtaken;
            }
            remaining -= patience;
            patience *= 4;
        }
    }

    /// Takes a read lock ahead of waiting writers. Returns `None` if a writer holds the lock, or if no lane is free in time.
    fn overtake<'a, M: ?Sized>(
        &'a self,
        lock: &'a RwLock<M>,
        timeout: Option<Duration>,
    ) -> Option<ReadLock<'a, M>> {
        let lane = self.lanes.enter(timeout)?;
        Some(ReadLock { engine: lock.try_read_recursive()?, _lane: Some(lane) })
    }

    /// Acquires a lock with `try_for`, and falls back to `wait` after a timeout. If allowed, `wait` runs in
    /// `block_in_place`, so that other tasks move to another thread.
    pub(super) fn lock<G>(&self, try_for: impl FnOnce(Duration) -> Option<G>, wait: impl FnOnce() -> G) -> G {
        let is_configured = self.blocks_in_place.load(Ordering::Relaxed);
        let is_stalled = self.stalled.load(Ordering::Relaxed) > 0;
        let timeout = if is_configured { SHORT_WAIT } else { STALL_THRESHOLD };
        if let Some(guard) = try_for(if is_stalled { Duration::ZERO } else { timeout }) {
            return guard;
        }
        // Count only threads that waited the full timeout. Otherwise ordinary contention could keep the count above
        // zero forever.
        let increment = usize::from(!is_stalled);
        self.stalled.fetch_add(increment, Ordering::Relaxed);
        let may_block = runtime::is_worker();
        let guard = if may_block && node_task::is_current() {
            node_task::block_in_place(wait)
        } else if may_block && is_configured {
            tokio::task::block_in_place(wait)
        } else {
            wait()
        };
        self.stalled.fetch_sub(increment, Ordering::Relaxed);
        guard
    }
}

impl<M: ?Sized> Deref for ReadLock<'_, M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.engine
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;
    use std::thread;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(45);

    fn wait_until(condition: impl Fn() -> bool) {
        let started_at = env::instant();
        while !condition() {
            assert!(started_at.elapsed() < LIMIT, "the other thread did not begin to wait");
            thread::yield_now();
        }
    }

    #[test]
    fn a_reader_that_has_given_way_does_not_queue_behind_the_next_writer() {
        let (waits, lock) = (LockWaits::default(), RwLock::new(()));
        let grant = waits.priority.get_or_init(Arc::default).clone().grant(LIMIT);
        let (has_read, reads) = sync_channel(1);
        thread::scope(|scope| {
            scope.spawn(|| {
                drop(waits.read(&lock));
                has_read.send(()).unwrap();
            });
            wait_until(|| waits.stalled.load(Ordering::Relaxed) == 1);

            // Another reader is first, and lets no one overtake. A writer waits for it.
            let _first_reader = lock.read();
            let _lanes = waits.lanes.close();
            scope.spawn(|| drop(lock.write()));
            wait_until(|| lock.try_read().is_none());

            drop(grant);
            assert_eq!(reads.recv_timeout(LIMIT), Ok(()));
        });
    }

    #[test]
    fn a_reader_overtakes_two_slow_readers_without_a_stall() {
        let (waits, lock) = (LockWaits::default(), RwLock::new(()));
        thread::scope(|scope| {
            let _first_reader = lock.read();
            scope.spawn(|| drop(lock.write()));
            wait_until(|| lock.try_read().is_none());
            let _second_reader = waits.try_read_for(&lock, Duration::ZERO).unwrap();

            let third_reader = scope.spawn(|| waits.try_read_for(&lock, Duration::ZERO).is_some());
            assert!(third_reader.join().unwrap());
        });
    }

    /// Otherwise slow readers could take turns forever, and starve the writer.
    #[test]
    fn no_reader_overtakes_until_the_one_in_the_second_lane_has_left() {
        let (waits, lock) = (LockWaits::default(), RwLock::new(()));
        let can_overtake = || {
            thread::scope(|scope| {
                scope.spawn(|| waits.overtake(&lock, Some(Duration::ZERO)).is_some()).join()
            })
        };
        let (has_entered, entries) = sync_channel(1);
        let (leave, may_leave) = sync_channel::<()>(1);
        let first_reader = waits.overtake(&lock, None).unwrap();
        thread::scope(|scope| {
            let (waits, lock) = (&waits, &lock);
            let _leave = leave;
            scope.spawn(move || {
                let second_reader = waits.overtake(lock, None);
                has_entered.send(second_reader.is_some()).unwrap();
                may_leave.recv().unwrap_err();
            });
            assert_eq!(entries.recv_timeout(LIMIT), Ok(true));
            drop(first_reader);
            assert!(!can_overtake().unwrap());
        });
        assert!(can_overtake().unwrap());
    }
}
