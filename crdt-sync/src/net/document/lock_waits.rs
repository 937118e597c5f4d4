//! Waits for the lock of an engine, so that one slow closure of the application does not stall its whole runtime.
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

/// The time for which an ordinary change can lock an engine.
pub(super) const MOMENT: Duration = Duration::from_millis(2);
/// By default only a longer wait counts as a stall. Shorter ones are common on a busy machine, and each would cost a thread.
pub(super) const STALL: Duration = Duration::from_millis(50);

tokio::task_local! {
    static NODE_TASK: ();
}

/// Marks a task that the node spawns. It never runs in a `LocalSet`, where `block_in_place` panics.
pub(in crate::net) fn node_task<F: Future>(task: F) -> impl Future<Output = F::Output> {
    NODE_TASK.scope((), task)
}

#[derive(Default)]
pub(in crate::net) struct LockWaits {
    /// The value of [`NetConfig::block_in_place`](crate::NetConfig::block_in_place).
    pub(in crate::net) blocks_in_place: AtomicBool,
    /// The threads that have run out of patience, and still wait. Further ones need not try as long.
    stalled: AtomicUsize,
    /// Overtaking readers never overlap, so the writer gets the lock soon after the slow reader.
    overtaker: ReentrantMutex<()>,
}

/// An engine that is locked for a read.
pub(in crate::net) struct ReadLock<'a, M: ?Sized> {
    // This field is dropped first.
    engine: RwLockReadGuard<'a, M>,
    _overtaker: Option<ReentrantMutexGuard<'a, ()>>,
}

impl LockWaits {
    pub(super) fn read<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> ReadLock<'a, M> {
        let in_turn = |engine| ReadLock { engine, _overtaker: None };
        self.lock(
            |patience| lock.try_read_for(patience).map(in_turn),
            || self.overtake(lock).unwrap_or_else(|| in_turn(lock.read())),
        )
    }

    /// Joins the present readers, if there are any.
    fn overtake<'a, M: ?Sized>(&'a self, lock: &'a RwLock<M>) -> Option<ReadLock<'a, M>> {
        let overtaker = self.overtaker.lock();
        Some(ReadLock { engine: lock.try_read_recursive()?, _overtaker: Some(overtaker) })
    }

    /// Takes a lock. After a stall, the runtime moves its other tasks to another thread, if the caller allows that.
    pub(super) fn lock<G>(&self, try_for: impl FnOnce(Duration) -> Option<G>, wait: impl FnOnce() -> G) -> G {
        let is_configured = self.blocks_in_place.load(Ordering::Relaxed);
        let is_stalled = self.stalled.load(Ordering::Relaxed) > 0;
        let patience = if is_configured { MOMENT } else { STALL };
        if let Some(guard) = try_for(if is_stalled { Duration::ZERO } else { patience }) {
            return guard;
        }
        // If the further threads counted too, ordinary contention could keep the count above zero forever.
        let counted = usize::from(!is_stalled);
        self.stalled.fetch_add(counted, Ordering::Relaxed);
        let may_block = is_configured || NODE_TASK.try_with(|()| ()).is_ok();
        let guard = if may_block && is_on_multi_thread_runtime() {
            tokio::task::block_in_place(wait)
        } else {
            wait()
        };
        self.stalled.fetch_sub(counted, Ordering::Relaxed);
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
