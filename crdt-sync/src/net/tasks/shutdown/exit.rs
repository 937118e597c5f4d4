//! The last deliveries of a program that does not call `shutdown`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::CLOSE_TIME;
use crate::net::hub::Hub;
use crate::net::tasks::shutdown;
use crate::net::tasks::wait::{POLL_INTERVAL, flush_store, within};
use crate::proto::machine::Machine;

/// How long a drop waits for the lock of a document, only to count its writes.
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// Shuts down a node whose last handle was dropped, and then frees its port.
pub(in crate::net) fn release(hub: Arc<Hub>) -> impl Future<Output = ()> {
    // A caller of `shutdown` has the report, and needs no warning.
    let is_unreported = hub.shutdown.get().is_none();
    // Count first, because the shutdown ends with no connected peer.
    let writes = if is_unreported { undelivered_writes(&hub) } else { 0 };
    let report = shutdown::drain(&hub);
    async move {
        if !report.await.is_complete && writes > 0 {
            tracing::warn!(
                node = %hub.name,
                writes,
                hint = "no peer acknowledged them in time; a node with a store sends them after its next start",
                "node dropped with undelivered writes"
            );
        }
        within(CLOSE_TIME, hub.endpoint.wait_idle()).await;
        hub.links().socket.close();
    }
}

/// Waits until the store and one connected peer have the writes so far. The node goes on, unless its shutdown has begun.
pub(in crate::net) async fn flush(hub: Arc<Hub>) {
    if hub.shutdown.get().is_some() {
        shutdown::drain(&hub).await;
        return;
    }
    let mut documents = hub.loaded();
    documents.retain(|document| document.read(Machine::undelivered_writes) > 0);
    let tokens: Vec<_> = documents.iter().map(|document| document.read(Machine::token)).collect();
    let deliver = async {
        for (document, token) in documents.iter().zip(&tokens) {
            while !document.read(|engine| engine.is_received(token)) && !hub.links().live.is_empty() {
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    tokio::join!(flush_store(&hub), within(hub.net.drain_timeout, deliver));
    // The last handle may have been dropped meanwhile, on a thread that the exit does not wait for.
    if hub.shutdown.get().is_some() {
        shutdown::drain(&hub).await;
    }
}

/// Counts the writes of this incarnation that no connected peer has acknowledged.
fn undelivered_writes(hub: &Hub) -> u64 {
    hub.loaded().iter().filter_map(|document| document.try_read(LOCK_WAIT, Machine::undelivered_writes)).sum()
}
