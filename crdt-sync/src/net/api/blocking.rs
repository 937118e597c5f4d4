//! Blocks a thread of the application until a task of a node has finished.

use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use crate::net::document::node_task::{self, node_task};
use crate::net::hub::Hub;
use crate::net::runtime;

/// A closure of a watch counts as blocked after this time. It may wait for a lock that the waiting thread holds.
pub(super) const MAX_CLOSURE_TIME: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The state of a task when its caller goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waited {
    Finished,
    /// The caller cannot wait, because it runs tasks of a node.
    Skipped,
    TimedOut,
}

/// Spawns `task` on the runtime of the node, and waits for it if this thread can.
pub(super) fn block_on_node(hub: &Hub, task: impl Future<Output = ()> + Send + 'static) -> Waited {
    let (running, done) = sync_channel(0);
    hub.runtime.handle().spawn(node_task(async move {
        task.await;
        drop(running);
    }));
    if !hub.runtime.has_workers() || node_task::is_current() {
        return Waited::Skipped;
    }
    if runtime::is_worker() { tokio::task::block_in_place(|| wait(hub, &done)) } else { wait(hub, &done) }
}

/// Waits until the channel closes. The timers of the task are not enough, because a blocked closure stops it.
fn wait(hub: &Hub, done: &Receiver<()>) -> Waited {
    // A shutdown waits first for the peers and then for the store.
    let limit = hub.store_task.timeout.saturating_mul(2);
    let mut waited = Duration::ZERO;
    let mut blocked = Duration::ZERO;
    while waited < limit && blocked < MAX_CLOSURE_TIME {
        if done.recv_timeout(CHECK_INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return Waited::Finished;
        }
        waited += CHECK_INTERVAL;
        let runs_closure = hub.loaded().iter().any(|document| document.watch_closures.any_running());
        blocked = if runs_closure { blocked + CHECK_INTERVAL } else { Duration::ZERO };
    }
    Waited::TimedOut
}
