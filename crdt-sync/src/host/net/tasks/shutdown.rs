//! The part of a graceful shutdown that concerns named documents.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::sleep;

use super::effects::Driver;
use super::persist::deletions;
use crate::host::proto::tasks::drain::{CopyStatus, Drain, TombstoneStatus};
use crate::host::proto::tasks::links::{record_end_of_join, record_readiness};
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::hub::Hub;
use crate::net::status::report::DrainReport;
use crate::net::tasks::shutdown::MIN_SHUTDOWN_TIME;
use crate::net::tasks::wait::{POLL_INTERVAL, within};
use crate::proto::drain::{is_received, is_replicated, is_stored};
use crate::proto::names::Key;

/// A running shutdown.
pub(crate) struct Shutdown {
    drain: Drain<Driver>,
    /// Whether all tombstones were committed.
    tombstones_saved: bool,
}

impl Shutdown {
    /// Begins the shutdown, and waits for the handover of the escrow rights.
    pub(crate) async fn hand_over(hub: &Arc<Hub>) -> Self {
        let host = &mut Driver(hub.clone());
        let mut drain = Drain::begin(host, hub.net.drain_timeout);
        within(drain.handover_timeout, async {
            while !drain.hand_over(host).await {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        Self { drain, tombstones_saved: false }
    }

    pub(crate) async fn flush(&mut self, hub: &Arc<Hub>) {
        // After an error, the final commit retries the write, and the store's health reports the failure.
        let write = async { self.tombstones_saved = deletions::write(hub).await.is_ok() };
        let flush_links = async {
            let host = &mut Driver(hub.clone());
            while !self.drain.flush(host).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::join!(write, flush_links);
    }

    pub(crate) fn report(self, hub: &Arc<Hub>) -> DrainReport {
        let Self { mut drain, tombstones_saved } = self;
        let (documents, units) = drain.rights_left;
        if documents > 0 {
            tracing::warn!(
                node = %hub.name,
                documents,
                units,
                hint = "no peer took over this host's escrow rights to bounded counters",
                "stock not handed over; if this host starts without this store, run `crdt-host reclaim --gone-for-good` on it"
            );
        }
        let counts =
            drain.report(&mut Driver(hub.clone()), |hub, key| copy_status(hub, key, tombstones_saved));
        DrainReport {
            is_complete: false,
            only_here: counts.only_here,
            unsaved: counts.unsaved,
            stock_documents: documents,
            stock_units: units,
        }
    }
}

/// Stores the end of a join, the readiness mark and the lag of the peers.
pub(crate) async fn record(hub: &Arc<Hub>) {
    let host = &mut Driver(hub.clone());
    let review = hub.review();
    within(MIN_SHUTDOWN_TIME, record_end_of_join(host)).await;
    within(MIN_SHUTDOWN_TIME, record_readiness(host, &review)).await;
    // The final commit writes these to the store.
    hub.store_lags();
}

/// Shuts down one document while its host keeps running.
pub(crate) async fn document(hub: &Hub, document: &Loaded) -> bool {
    document.close();
    document.input(hub, |engine, now| engine.leave(now));
    let flush = async {
        document.wait_flushed(hub).await;
        if !document.read(is_stored) {
            document.wait_replicated(hub).await;
        }
    };
    let flushed = within(hub.net.drain_timeout, flush).await.is_some();
    document.is_shut_down.send_replace(document.is_closed.load(Ordering::Acquire));
    // The host goes on, and delivers from its store to each peer that opens the document.
    let is_linked = !hub.links().live.is_empty();
    let can_deliver = is_linked || hub.is_alone();
    document.read(|engine| {
        let is_copied = is_replicated(engine) && !engine.escrow().would_lose_rights();
        if flushed { can_deliver && is_stored(engine) || is_received(engine) } else { is_copied }
    })
}

/// Returns where a document and its tombstone are stored, or `None` for a volatile document.
fn copy_status(hub: &Hub, key: &Key, tombstones_saved: bool) -> Option<CopyStatus> {
    let name = hub.host.documents.name_of(key);
    let is_persistent = !hub.store_handle.is_volatile;
    if name.as_deref().is_some_and(is_volatile) {
        return None;
    }
    let (is_elsewhere, is_stored) = match hub.host.documents.find(key) {
        Some(document) => document.read(|engine| {
            let had_stored =
                document.named.shutdown_token.get().is_some_and(|token| engine.covers_durably(token));
            (is_replicated(engine), is_stored(engine) || had_stored)
        }),
        // Without a persistent store, a document is evicted only if a peer has it.
        None => (name.is_none() || !is_persistent, true),
    };
    let is_waiting = hub.host.tombstones.unsaved().tombstones.contains_key(key)
        || hub.host.tombstones.batches_in_flight.load(Ordering::SeqCst) > 0;
    let is_intact = !hub.store_health.has_lost_data();
    let tombstone = if !is_persistent {
        TombstoneStatus::Volatile
    } else if is_intact && (tombstones_saved || !is_waiting) {
        TombstoneStatus::Stored
    } else {
        TombstoneStatus::Unstored
    };
    Some(CopyStatus { is_replicated: is_elsewhere, is_stored: is_stored && is_intact, tombstone })
}
