//! Graceful shutdown of one document or a whole host.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::{Driver, POLL};
use super::wait::within;
use super::{join, persist};
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::env::{self, Boxed};
use crate::net::hub::Hub;
use crate::net::link::connection::PROBE;
use crate::net::status::report::DrainReport;
use crate::net::status::store_health::BLOCKED;
use crate::proto::digest::Key;
use crate::proto::duties::drain::{CopyStatus, Drain, TombstoneStatus, is_elsewhere, is_received, is_stored};
use crate::proto::duties::effects::HostEffects;
use crate::proto::duties::links::record_end_of_join;
use crate::proto::machine::Machine;

/// The minimum time that a shutdown step waits for unresponsive peers or the store.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// The longest wait for the peers to confirm a departure, or the handoff of replica ids.
const MAX_DEPARTURE_TIME: Duration = Duration::from_secs(1);

/// Gracefully shuts down the host and all its documents.
#[inline(never)]
pub(in crate::net) fn drain(hub: &Arc<Hub>) -> Boxed<'_, DrainReport> {
    hub.boxed(async move {
        hub.stop();
        let host = &mut Driver(hub.clone());
        let begun = env::instant();
        let limit = hub.net.drain_timeout;
        let mut drain = Drain::begin(host, limit);
        if hub.is_orphaned() {
            // No task is left that could send or store anything. The caller may have no timer.
            let report = report(hub, &mut drain, true, false);
            hub.end("shut down without its runtime");
            return report;
        }
        within(drain.stock_limit, async {
            while !drain.hand_over(host).await {
                sleep(POLL).await;
            }
        })
        .await;
        let mut has_tombstones = false;
        // After an error, the final commit retries the write, and the store's health reports the failure.
        let write = async { has_tombstones = persist::deletions::write(hub).await.is_ok() };
        let flush = async {
            while !drain.flush(host).await {
                sleep(POLL).await;
            }
        };
        let flush = async { tokio::join!(write, flush) };
        let left = limit.saturating_sub(begun.elapsed());
        // The file of the store may have been removed since the last commit.
        let presence = within(left.min(BLOCKED), persist::presence::check(hub));
        let (flushed, _) = tokio::join!(within(left, flush), presence);
        let flushed = flushed.is_some();
        let report = report(hub, &mut drain, flushed, has_tombstones);
        if report.only_here > 0 || !flushed {
            name_silent(hub).await;
        }
        let left = limit.saturating_sub(begun.elapsed());
        within(left.clamp(MIN_SHUTDOWN_TIME, MAX_DEPARTURE_TIME), ids_handed_off(hub)).await;
        // Do not require `flushed`, which one crashed peer can prevent. One remote copy of the data is enough to
        // depart.
        if !hub.store_handle.is_given && report.only_here + report.stock_documents == 0 {
            let left = limit.saturating_sub(begun.elapsed());
            within(left.clamp(MIN_SHUTDOWN_TIME, MAX_DEPARTURE_TIME), depart(hub)).await;
        }
        // Review now, because the periodic review may miss a join that has just finished.
        hub.review();
        join::advance(hub);
        join::publish(hub);
        within(MIN_SHUTDOWN_TIME, record_end_of_join(host)).await;
        hub.store_lags();
        within(MIN_SHUTDOWN_TIME, roster_stored(hub)).await;
        hub.end("shut down");
        // Wait concurrently, so that hung peers do not use up the store's time.
        let notified = within(if flushed { limit } else { MIN_SHUTDOWN_TIME }, hub.endpoint.wait_idle());
        tokio::join!(notified, within(limit.saturating_add(BLOCKED), hub.store_health.closed()));
        report
    })
}

async fn ids_handed_off(hub: &Hub) {
    while !hub.read(Machine::has_handed_off_ids) {
        sleep(POLL).await;
    }
}

/// Announces that peers need not wait for this host, which has no store and has delivered all data. Does nothing while
/// the host holds or expects escrow rights.
async fn depart(hub: &Hub) {
    if hub.loaded().iter().any(|document| {
        document.read(|engine| engine.escrow().holds_rights() || engine.escrow().awaits_rights())
    }) {
        return;
    }
    while !hub.input(|engine, _| engine.depart()) {
        sleep(POLL).await;
    }
}

/// Logs the members that are disconnected or unresponsive.
async fn name_silent(hub: &Arc<Hub>) {
    let mut limit = MIN_SHUTDOWN_TIME;
    hub.each_link(|link| limit = limit.max(MIN_SHUTDOWN_TIME + link.activity.allowance().min(PROBE)));
    let mut members = hub.read(Machine::present);
    let silent = Driver(hub.clone()).silent_peers(limit).await;
    members.retain(|name| silent.contains(name) || !hub.links().live.contains_key(name));
    if !members.is_empty() {
        tracing::warn!(node = %hub.name, ?members, "members did not answer during the stop");
    }
}

async fn roster_stored(hub: &Hub) {
    let mut progress = hub.root.progress();
    while hub.store_handle.is_given && !hub.read(Machine::is_roster_stored) {
        if progress.changed().await.is_err() {
            break;
        }
    }
}

/// Counts the documents that still depend on this host. `tombstones_saved` is true if all tombstones were committed.
fn report(hub: &Arc<Hub>, drain: &mut Drain<Driver>, flushed: bool, has_tombstones: bool) -> DrainReport {
    let (documents, units) = drain.stock_left;
    if documents > 0 {
        tracing::warn!(
            node = %hub.name,
            documents,
            units,
            "stock not handed over; if this host starts without this store, run `crdt-host reclaim --gone-for-good` on it"
        );
    }
    let mut left = drain.report(&mut Driver(hub.clone()), |hub, key| standing(hub, key, has_tombstones));
    // Peers' updates may have arrived after the wait for replication.
    if !hub.read(|engine| is_elsewhere(engine) || flushed && is_received(engine)) {
        left.only_here += 1;
        left.unsaved += usize::from(!hub.read(is_stored) || hub.store_health.has_lost_data());
    }
    let loses_rights =
        hub.loaded().iter().any(|document| document.read(|engine| engine.escrow().would_lose_rights()));
    if loses_rights {
        tracing::warn!(node = %hub.name, "stock rights lost: the store does not list starts, and no peer took them");
    }
    // One crashed peer prevents the flush from finishing, even if other peers have stored all data.
    let is_delivered = flushed || left.only_here + documents == 0;
    DrainReport {
        is_complete: is_delivered && left.unsaved == 0 && !loses_rights,
        only_here: left.only_here,
        unsaved: left.unsaved,
        stock_documents: documents,
        stock_units: units,
    }
}

/// Returns where a document and its tombstone are stored, or `None` for a volatile document.
fn standing(hub: &Hub, key: &Key, has_tombstones: bool) -> Option<CopyStatus> {
    let name = hub.documents.name_of(key);
    let is_lasting = !hub.store_handle.is_volatile;
    if name.as_deref().is_some_and(is_volatile) {
        return None;
    }
    let (is_elsewhere, is_stored) = match hub.documents.find(key) {
        Some(document) => document.read(|engine| {
            let had_stored = document.at_stop.get().is_some_and(|token| engine.covers_durably(token));
            (is_elsewhere(engine), is_stored(engine) || had_stored)
        }),
        // Without a persistent store, a document is evicted only if a peer has it.
        None => (name.is_none() || !is_lasting, true),
    };
    let is_waiting = hub.tombstones.unsaved().tombstones.contains_key(key)
        || hub.tombstones.saving.load(Ordering::SeqCst) > 0;
    let is_present = !hub.store_health.has_lost_data();
    let tombstone = if !is_lasting {
        TombstoneStatus::Volatile
    } else if is_present && (has_tombstones || !is_waiting) {
        TombstoneStatus::Stored
    } else {
        TombstoneStatus::Unstored
    };
    Some(CopyStatus { is_elsewhere, is_stored: is_stored && is_present, tombstone })
}

impl Loaded {
    /// Shuts down one document while its host keeps running.
    #[inline(never)]
    pub(in crate::net) fn shutdown_document<'a>(&'a self, hub: &'a Hub) -> Boxed<'a, bool> {
        hub.boxed(async move {
            self.close();
            if hub.is_orphaned() {
                return self.read(|engine| is_stored(engine) || is_elsewhere(engine));
            }
            self.input(hub, |engine, now| engine.leave(now));
            let flush = async {
                self.flushed(hub).await;
                if !self.read(is_stored) {
                    self.copied(hub).await;
                }
            };
            let flushed = within(hub.net.drain_timeout, flush).await.is_some();
            self.is_shut_down.send_replace(self.is_closed.load(Ordering::Acquire));
            self.read(|engine| {
                let is_copied = is_elsewhere(engine) && !engine.escrow().would_lose_rights();
                if flushed { is_stored(engine) || is_received(engine) } else { is_copied }
            })
        })
    }
}
