//! Graceful shutdown of a node with all its documents.

pub(in crate::net) mod exit;
mod flush;
pub(crate) mod survivors;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::wait::within;
use super::{join, persist};
use crate::net::document::loaded::Loaded;
use crate::net::document::node_task::node_task;
use crate::net::env::{self, BoxFuture};
use crate::net::hub::Hub;
use crate::net::seam::HostLayer;
use crate::net::status::report::DrainReport;
use crate::net::status::store_health::STORE_STALL_TIMEOUT;
use crate::net::tasks::wait::POLL_INTERVAL;
use crate::proto::drain::{is_received, is_replicated, is_stored};
use crate::proto::machine::Machine;

/// The minimum time that a shutdown step waits for unresponsive peers or the store.
pub(crate) const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// The longest wait for the peers to confirm a departure, or the handoff of replica ids.
const MAX_DEPARTURE_TIME: Duration = Duration::from_secs(1);

/// The time for the last packets, before the socket closes.
pub(super) const CLOSE_TIME: Duration = Duration::from_millis(20);

/// Gracefully shuts down the node and all its documents. All callers get the same report.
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

/// Shuts down one named document while its host keeps running.
#[inline(never)]
pub(in crate::net) fn named_document<'a>(hub: &'a Hub, document: &'a Loaded) -> BoxFuture<'a, bool> {
    hub.boxed(hub.shutdown_document(document))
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
    if hub.store_handle.is_configured || hub.has_named_documents() {
        survivors::finish_first_dials(hub).await;
    }
    let started_at = env::instant();
    let limit = hub.net.drain_timeout;
    let mut named = hub.hand_over().await;
    let remaining = limit.saturating_sub(started_at.elapsed());
    // The file of the store may have been removed since the last commit.
    let loss_check = within(remaining.min(STORE_STALL_TIMEOUT), persist::data_loss::check(hub));
    let (flushed, _) = tokio::join!(within(remaining, flush(hub, &mut named)), loss_check);
    let flushed = flushed.is_some();
    let mut report = build_report(hub, hub.drain_report(named), flushed);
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
    hub.record_shutdown().await;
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
async fn flush(hub: &Arc<Hub>, named: &mut <Hub as HostLayer>::Drain) {
    let flush_links = async {
        hub.input(Machine::begin_drain);
        tokio::join!(hub.root.wait_drained(hub), hub.flush(named));
        if hub.has_named_documents() {
            // They can take long, and a peer may have left further updates of the root meanwhile.
            hub.root.wait_drained(hub).await;
        }
    };
    if hub.store_handle.is_configured {
        // The store has the data, so the search for a peer must not delay or fail the shutdown.
        tokio::select! {
            biased;
            () = flush_links => return hub.set_wants_links(false),
            never = survivors::seek_copy(hub) => match never {},
        }
    }
    let deliver = async { tokio::join!(flush_links, survivors::deliver(hub, is_received)) };
    tokio::select! {
        biased;
        _ = deliver => {}
        never = survivors::bypass_silent_peers(hub) => match never {},
    }
    // A link may have begun after the flush.
    hub.root.wait_replicated(hub).await;
}

/// Returns whether a restart can bring no data back. The members of a new cluster would otherwise wait for a node that never joined.
fn keeps_no_data(hub: &Hub) -> bool {
    if !hub.store_handle.is_configured {
        return true;
    }
    hub.needs_responses()
        && !hub.standing().keeps_all
        && !hub.has_named_documents()
        && hub.read(|engine| engine.held().is_empty())
}

async fn wait_for_id_handoff(hub: &Hub) {
    while !hub.read(Machine::has_handed_off_ids) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Announces that peers need not wait for this node, which keeps no data and has delivered all that it had. Does nothing while
/// the node holds or expects escrow rights.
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

/// Adds the root document to the report about the named ones.
fn build_report(hub: &Hub, mut report: DrainReport, flushed: bool) -> DrainReport {
    // Peers' updates may have arrived after the wait for replication.
    if !hub.read(|engine| is_replicated(engine) || flushed && is_received(engine)) {
        report.only_here += 1;
        report.unsaved += usize::from(!hub.read(is_stored) || hub.store_health.has_lost_data());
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
    let is_delivered = report.only_here + report.stock_documents == 0 || flushed && hub.is_alone();
    DrainReport { is_complete: is_delivered && report.unsaved == 0 && !loses_rights, ..report }
}
