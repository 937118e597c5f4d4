//! Acquires an engine's lock so that one slow application closure cannot stall the whole runtime.
//!
//! | while a slow `read` holds the lock | harm | rule |
//! |---|---|---|
//! | tasks of the node wait to write | they occupy all workers, so unrelated tasks and keep-alives stop | they wait in `block_in_place` |
//! | further readers queue behind such a task | the same | they overtake it, one at a time |

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{ReentrantMutex, ReentrantMutexGuard, RwLock, RwLockReadGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::node_task;

/// How long an ordinary write may hold an engine's lock.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(2);
/// By default only a longer wait counts as a stall. Shorter ones are common on a busy machine, and each would cost a thread.
pub(super) const STALL_THRESHOLD: Duration = Duration::from_millis(50);

/// The contention state of one engine's lock.
#[derive(Default)]
pub(in crate::net) struct LockWaits {
    /// The value of [`NetConfig::block_in_place`](crate::NetConfig::block_in_place).
    pub(in crate::net) blocks_in_place: AtomicBool,
    /// The number of threads that have timed out and are still waiting. While it is nonzero, other threads skip the
    /// timed attempt.
    stalled: AtomicUsize,
    /// Overtaking readers never overlap, so the writer gets the lock soon after the slow reader.
    overtaker: ReentrantMutex<()>,
}

/// An engine that is locked for a read.
pub(in crate::net) struct ReadLock<'a, M: ?Sized> {
    // Declared first, so that the read lock is released before the next reader can overtake.
    engine: RwLockReadGuard<'a, M>,
    _overtaker: Option<ReentrantMutexGuard<'a, ()>>,
}

impl LockWaits {
    pub(super) fn read<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> ReadLock<'a, M> {
        let plain_guard = |engine| ReadLock { engine, _overtaker: None };
        self.lock(
            |timeout| lock.try_read_for(timeout).map(plain_guard),
            || self.overtake(lock).unwrap_or_else(|| plain_guard(lock.read())),
        )
    }

    /// Takes a read lock ahead of waiting writers. Returns `None` if a writer holds the lock.
    fn overtake<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> Option<ReadLock<'a, M>> {
        let overtaker = self.overtaker.lock();
        Some(ReadLock { engine: lock.try_read_recursive()?, _overtaker: Some(overtaker) })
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
        let may_block = is_on_multi_thread_runtime();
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

fn is_on_multi_thread_runtime() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}
