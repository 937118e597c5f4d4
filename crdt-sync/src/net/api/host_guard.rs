//! Shuts a host down when its last handle is dropped.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use crate::net::document::node_task::{self, node_task};
use crate::net::document::reentrancy;
use crate::net::hub::Hub;
use crate::net::runtime;
use crate::net::tasks::shutdown;

/// A closure of a watch counts as blocked after this time. It may wait for a lock that the dropping thread holds.
pub(super) const MAX_CLOSURE_TIME: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

thread_local! {
    /// The shutdowns that a drop could not wait for. The end of the thread waits instead, so that `main` can return.
    static UNFINISHED: RefCell<Vec<WaitOnDrop>> = const { RefCell::new(Vec::new()) };
}

/// A guard that all handles share. Its drop shuts the host down, and waits for that.
pub(in crate::net) struct HostGuard(pub(in crate::net) Arc<Hub>);

impl Drop for HostGuard {
    fn drop(&mut self) {
        let hub = &self.0;
        if reentrancy::is_in_closure() {
            // The shutdown needs the lock that this thread holds, be it of this host or of a peer.
            return reentrancy::drop_after_closures(Self(hub.clone()));
        }
        if !hub.runtime.has_workers() && hub.store_handle.is_configured {
            // A test with a paused clock cannot wait for its own thread, and expects to open the store again.
            shutdown::abort(hub, "dropped");
        }
        let (running, done) = sync_channel(0);
        let release = shutdown::release(hub.clone());
        hub.runtime.handle().spawn(node_task(async move {
            release.await;
            drop(running);
        }));
        // The shutdown can wait for any task of the node, so such a task must not wait for it.
        if !hub.runtime.has_workers() || node_task::is_current() {
            return;
        }
        // The shutdown waits first for the peers and then for the store.
        let pending = Pending { done, limit: hub.store_task.timeout.saturating_mul(2) };
        let wait = || pending.wait(hub);
        if runtime::is_worker() { tokio::task::block_in_place(wait) } else { wait() }
    }
}

/// A shutdown that runs in the background.
struct Pending {
    /// Closes at its end.
    done: Receiver<()>,
    limit: Duration,
}

impl Pending {
    fn wait(self, hub: &Hub) {
        let mut waited = Duration::ZERO;
        let mut blocked = Duration::ZERO;
        while waited < self.limit && blocked < MAX_CLOSURE_TIME {
            if self.done.recv_timeout(CHECK_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            waited += CHECK_INTERVAL;
            let runs_closure = hub.loaded().iter().any(|document| document.watch_closures.any_running());
            blocked = if runs_closure { blocked + CHECK_INTERVAL } else { Duration::ZERO };
        }
        let waiter = WaitOnDrop(self);
        // If this thread is already ending, the failed call drops the waiter.
        let _ = UNFINISHED.try_with(|unfinished| {
            let mut unfinished = unfinished.borrow_mut();
            unfinished.retain(|WaitOnDrop(earlier)| earlier.is_running());
            unfinished.push(waiter);
        });
    }

    fn is_running(&self) -> bool {
        self.done.recv_timeout(Duration::ZERO) == Err(RecvTimeoutError::Timeout)
    }
}

struct WaitOnDrop(Pending);

impl Drop for WaitOnDrop {
    fn drop(&mut self) {
        let _ = self.0.done.recv_timeout(self.0.limit);
    }
}
