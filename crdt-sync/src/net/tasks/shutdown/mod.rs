//! Graceful shutdown of one document or a whole host.

pub(in crate::net) mod exit;
mod survivors;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::wait::within;
use super::{join, persist};
use crate::host::net::tasks::effects::Driver;
use crate::host::net::tasks::persist::deletions;
use crate::host::proto::tasks::drain::{CopyStatus, Drain, TombstoneStatus};
use crate::host::proto::tasks::links::{record_end_of_join, record_readiness};
use crate::net::document::loaded::Loaded;
use crate::net::document::node_task::node_task;
use crate::net::document::store::is_volatile;
use crate::net::env::{self, BoxFuture};
use crate::net::hub::Hub;
use crate::net::status::report::DrainReport;
use crate::net::status::store_health::STORE_STALL_TIMEOUT;
use crate::net::tasks::wait::POLL_INTERVAL;
use crate::proto::drain::{is_received, is_replicated, is_stored};
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// The minimum time that a shutdown step waits for unresponsive peers or the store.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// The longest wait for the peers to confirm a departure, or the handoff of replica ids.
const MAX_DEPARTURE_TIME: Duration = Duration::from_secs(1);

/// The time for the last packets, before the socket closes.
pub(super) const CLOSE_TIME: Duration = Duration::from_millis(20);

/// Gracefully shuts down the host and all its documents. All callers get the same report.
///
/// The shutdown runs in a task, so it goes on if the caller drops the future.
#[inline(never)]
pub(crate) fn drain(hub: &Arc<Hub>) -> BoxFuture<'static, DrainReport> {
    let reports = hub.shutdown.get_or_init(|| {
        hub.stop();
        let (sender, reports) = watch::channel(None);
        let task_hub = hub.clone();
        hub.runtime.handle().spawn(node_task(async move {
            let report = run(&task_hub).await;
            sender.send_replace(Some(report));
        }));
        reports
    });
    let mut reports = reports.clone();
    Box::pin(async move {
        let report = reports.wait_for(Option::is_some).await;
        report.ok().and_then(|report| *report).unwrap_or_default()
    })
}

/// Closes all links, and blocks until the store has the last writes.
pub(crate) fn abort(hub: &Hub, reason: &str) {
    hub.shutdown.get_or_init(|| watch::channel(None).1);
    hub.terminate(reason);
    if hub.store_handle.is_configured {
        hub.store_task.cancel();
    }
}

async fn run(hub: &Arc<Hub>) -> DrainReport {
    let links_made = hub.links().counts.made;
    if hub.store_handle.is_configured || hub.documents.len() > 0 {
        survivors::finish_first_dials(hub).await;
    }
    let host = &mut Driver(hub.clone());
    let started_at = env::instant();
    let limit = hub.net.drain_timeout;
    let mut drain = Drain::begin(host, limit);
    within(drain.handover_timeout, async {
        while !drain.hand_over(host).await {
            sleep(POLL_INTERVAL).await;
        }
    })
    .await;
    let mut tombstones_saved = false;
    // After an error, the final commit retries the write, and the store's health reports the failure.
    let write = async { tombstones_saved = deletions::write(hub).await.is_ok() };
    let flush = async { tokio::join!(write, flush(host, &mut drain)) };
    let remaining = limit.saturating_sub(started_at.elapsed());
    // The file of the store may have been removed since the last commit.
    let loss_check = within(remaining.min(STORE_STALL_TIMEOUT), persist::data_loss::check(hub));
    let (flushed, _) = tokio::join!(within(remaining, flush), loss_check);
    let flushed = flushed.is_some();
    let mut report = build_report(hub, &mut drain, flushed, tombstones_saved);
    if report.only_here > 0 || !flushed {
        log_unresponsive(hub).await;
    }
    let remaining = limit.saturating_sub(started_at.elapsed());
    within(remaining.clamp(MIN_SHUTDOWN_TIME, MAX_DEPARTURE_TIME), wait_for_id_handoff(hub)).await;
    // Do not require `flushed`, which one crashed peer can prevent. One remote copy of the data is enough to
    // depart.
    if keeps_no_data(hub) && report.only_here + report.stock_documents == 0 {
        let remaining = limit.saturating_sub(started_at.elapsed());
        if !depart(hub, remaining.max(MIN_SHUTDOWN_TIME), links_made).await {
            // The copies that the report has counted are on peers that depart too.
            report = DrainReport { is_complete: false, only_here: 1, unsaved: 1, ..report };
        }
    }
    // Review now, because the periodic review may miss a join that has just finished.
    join::advance(hub);
    join::publish(hub);
    let review = hub.review();
    within(MIN_SHUTDOWN_TIME, record_end_of_join(host)).await;
    within(MIN_SHUTDOWN_TIME, record_readiness(host, &review)).await;
    // The final commit writes these to the store.
    hub.store_lags();
    let close_timeout = close_timeout(hub, flushed);
    hub.terminate("shut down");
    // Wait concurrently, so that hung peers do not use up the store's time.
    let notified = within(close_timeout, hub.endpoint.wait_idle());
    tokio::join!(notified, within(limit.saturating_add(STORE_STALL_TIMEOUT), hub.store_health.closed()));
    report
}

/// Returns how long the shutdown waits for its links to close. A peer whose close frame is lost gets another one meanwhile.
///
/// QUIC would also wait three seconds for each unanswered dial, which has no peer to notify.
fn close_timeout(hub: &Hub, flushed: bool) -> Duration {
    if hub.links().live.is_empty() {
        return CLOSE_TIME;
    }
    let mut margin = Duration::ZERO;
    if flushed {
        hub.each_link(|link| margin = margin.max(link.activity.timeout_margin()));
    }
    MIN_SHUTDOWN_TIME + margin.min(hub.net.drain_timeout)
}

/// Waits until the store and the peers have all data. Meanwhile the node makes further links, if no peer has received it.
async fn flush(host: &mut Driver, drain: &mut Drain<Driver>) {
    let hub = host.0.clone();
    let flush_links = async {
        while !drain.flush(host).await {
            sleep(POLL_INTERVAL).await;
        }
    };
    if hub.store_handle.is_configured {
        // The store has the data, so the search for a peer must not delay or fail the shutdown.
        tokio::select! {
            biased;
            () = flush_links => return hub.set_wants_links(false),
            never = survivors::seek_copy(&hub) => match never {},
        }
    }
    let deliver = async { tokio::join!(flush_links, survivors::deliver(&hub, is_received)) };
    tokio::select! {
        biased;
        _ = deliver => {}
        never = survivors::bypass_silent_peers(&hub) => match never {},
    }
    // A link may have begun after the flush.
    hub.root.wait_replicated(&hub).await;
}

/// Returns whether a restart can bring no data back. The members of a new cluster would otherwise wait for a node that never joined.
fn keeps_no_data(hub: &Hub) -> bool {
    if !hub.store_handle.is_configured {
        return true;
    }
    hub.needs_responses()
        && !hub.keeps_all
        && hub.documents.len() == 0
        && hub.read(|engine| engine.held().is_empty())
}

async fn wait_for_id_handoff(hub: &Hub) {
    while !hub.read(Machine::has_handed_off_ids) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Announces that peers need not wait for this host, which keeps no data and has delivered all that it had. Does nothing while
/// the host holds or expects escrow rights.
///
/// Returns `false` if the members that stay are unreachable, or still lack data after `limit`. `links_made` is the count before the shutdown.
async fn depart(hub: &Hub, limit: Duration, links_made: u64) -> bool {
    if hub.loaded().iter().any(|document| {
        document.read(|engine| engine.escrow().holds_rights() || engine.escrow().awaits_rights())
    }) {
        return true;
    }
    let deliver = async {
        // After an announcement, the peers that depart too have said so.
        within(MAX_DEPARTURE_TIME, announce_departure(hub)).await;
        while survivors::deliver(hub, Machine::is_held_by_survivors).await {
            within(MAX_DEPARTURE_TIME, announce_departure(hub)).await;
        }
    };
    within(limit, deliver).await;
    let is_delivered = !hub.read(Machine::are_survivors_behind);
    // The hello on a new link revokes the departure, so the last announcement must follow the last link.
    hub.set_wants_links(false);
    let has_new_links = hub.links().counts.made > links_made;
    if has_new_links {
        within(MAX_DEPARTURE_TIME, announce_departure(hub)).await;
    }
    is_delivered
}

async fn announce_departure(hub: &Hub) {
    while !hub.input(|engine, _| engine.depart()) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Logs the members that are disconnected or unresponsive.
async fn log_unresponsive(hub: &Arc<Hub>) {
    let mut members = hub.read(Machine::present_members);
    let silent = survivors::silent_peers(hub).await;
    members.retain(|name| silent.contains(name) || !hub.links().live.contains_key(name));
    if !members.is_empty() {
        tracing::warn!(
            node = %hub.name,
            ?members,
            hint = "they may lack this node's last writes; keep its store, and restart it while they are running",
            "members did not answer during the stop"
        );
    }
}

/// Counts the documents that still depend on this host. `tombstones_saved` is true if all tombstones were committed.
fn build_report(
    hub: &Arc<Hub>,
    drain: &mut Drain<Driver>,
    flushed: bool,
    tombstones_saved: bool,
) -> DrainReport {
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
    let mut counts =
        drain.report(&mut Driver(hub.clone()), |hub, key| copy_status(hub, key, tombstones_saved));
    // Peers' updates may have arrived after the wait for replication.
    if !hub.read(|engine| is_replicated(engine) || flushed && is_received(engine)) {
        counts.only_here += 1;
        counts.unsaved += usize::from(!hub.read(is_stored) || hub.store_health.has_lost_data());
    }
    let loses_rights =
        hub.loaded().iter().any(|document| document.read(|engine| engine.escrow().would_lose_rights()));
    if loses_rights {
        tracing::warn!(
            node = %hub.name,
            hint = "to keep escrow rights, implement `Store::begin_start`, or shut down while a peer is connected",
            "stock rights lost: the store does not list starts, and no peer took them"
        );
    }
    // An operator deletes the store after success, so the flush is not enough: it also finishes without any link. Neither is it
    // required, because one crashed peer prevents it, even if other peers have stored all data.
    let is_delivered = counts.only_here + documents == 0 || flushed && hub.is_alone();
    DrainReport {
        is_complete: is_delivered && counts.unsaved == 0 && !loses_rights,
        only_here: counts.only_here,
        unsaved: counts.unsaved,
        stock_documents: documents,
        stock_units: units,
    }
}

/// Returns where a document and its tombstone are stored, or `None` for a volatile document.
fn copy_status(hub: &Hub, key: &Key, tombstones_saved: bool) -> Option<CopyStatus> {
    let name = hub.documents.name_of(key);
    let is_persistent = !hub.store_handle.is_volatile;
    if name.as_deref().is_some_and(is_volatile) {
        return None;
    }
    let (is_elsewhere, is_stored) = match hub.documents.find(key) {
        Some(document) => document.read(|engine| {
            let had_stored = document.shutdown_token.get().is_some_and(|token| engine.covers_durably(token));
            (is_replicated(engine), is_stored(engine) || had_stored)
        }),
        // Without a persistent store, a document is evicted only if a peer has it.
        None => (name.is_none() || !is_persistent, true),
    };
    let is_waiting = hub.tombstones.unsaved().tombstones.contains_key(key)
        || hub.tombstones.batches_in_flight.load(Ordering::SeqCst) > 0;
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

impl Loaded {
    /// Shuts down one document while its host keeps running.
    #[inline(never)]
    pub(in crate::net) fn shutdown_document<'a>(&'a self, hub: &'a Hub) -> BoxFuture<'a, bool> {
        hub.boxed(async move {
            self.close();
            self.input(hub, |engine, now| engine.leave(now));
            let flush = async {
                self.wait_flushed(hub).await;
                if !self.read(is_stored) {
                    self.wait_replicated(hub).await;
                }
            };
            let flushed = within(hub.net.drain_timeout, flush).await.is_some();
            self.is_shut_down.send_replace(self.is_closed.load(Ordering::Acquire));
            // The host goes on, and delivers from its store to each peer that opens the document.
            let is_linked = !hub.links().live.is_empty();
            let can_deliver = is_linked || hub.is_alone();
            self.read(|engine| {
                let is_copied = is_replicated(engine) && !engine.escrow().would_lose_rights();
                if flushed { can_deliver && is_stored(engine) || is_received(engine) } else { is_copied }
            })
        })
    }
}
