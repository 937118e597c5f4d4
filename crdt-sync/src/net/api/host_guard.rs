//! Stops a host when its last handle is dropped.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::net::document::node_task::node_task;
use crate::net::hub::Hub;
use crate::net::tasks::shutdown;
use crate::proto::machine::Machine;

/// How long a drop waits for the lock of a document, only to count its writes.
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// A guard that all handles share. Its drop shuts the host down if this thread may wait for the peers, and else aborts it.
pub(in crate::net) struct HostGuard(pub(in crate::net) Arc<Hub>);

impl HostGuard {
    /// Closes all links, and waits until the store has the last writes.
    pub(super) fn abort(&self, reason: &str) {
        self.0.terminate(reason);
        if self.0.store_handle.is_configured {
            self.0.store_task.cancel();
        }
    }

    /// Runs the shutdown on the workers of the host's runtime. Returns whether it was complete.
    fn shut_down(&self) -> bool {
        let hub = self.0.clone();
        let (done, report) = mpsc::sync_channel(1);
        self.0.runtime.spawn(node_task(async move { done.send(shutdown::drain(&hub).await) }));
        // The shutdown waits first for the peers and then for the store. Its own timers fail if all workers are blocked.
        let limit = self.0.store_task.timeout.saturating_mul(2);
        report.recv_timeout(limit).is_ok_and(|report| report.is_complete)
    }
}

impl Drop for HostGuard {
    fn drop(&mut self) {
        let hub = &self.0;
        if !*hub.ended().borrow() {
            // Count first, because the shutdown ends with no connected peer.
            let writes = undelivered_writes(hub);
            let is_complete = may_block(hub) && self.shut_down();
            if !is_complete && writes > 0 {
                tracing::warn!(
                    node = %hub.name,
                    writes,
                    hint = "await `shutdown` while a peer is connected; a node with a store sends them after its next start",
                    "node dropped with undelivered writes"
                );
            }
        }
        self.abort("dropped");
    }
}

/// Returns whether this thread can wait for the host's tasks without stopping any task.
fn may_block(hub: &Hub) -> bool {
    let has_workers = |runtime: &Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    let runs_tasks =
        tokio::task::try_id().is_some() || Handle::try_current().is_ok_and(|own| !has_workers(&own));
    has_workers(&hub.runtime) && !hub.is_orphaned() && !runs_tasks
}

/// Counts the writes of this incarnation that no connected peer has acknowledged.
fn undelivered_writes(hub: &Hub) -> u64 {
    let is_alone = |engine: &Machine| engine.other_members().is_empty();
    // The store is the only destination of a node without other members.
    if !hub.store_handle.is_volatile && hub.root.try_read(LOCK_WAIT, is_alone) == Some(true) {
        return 0;
    }
    hub.loaded().iter().filter_map(|document| document.try_read(LOCK_WAIT, Machine::undelivered_writes)).sum()
}
