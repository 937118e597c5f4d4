//! The orderly stop of one document, or of a whole host.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::deletions;
use super::wait::within;
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::env::Boxed;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::status::report::DrainReport;
use crate::proto::{Machine, PeerState, PeerStatus, policy};

/// The minimum time for a shutdown if peers or the store do not answer.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// The interval between two checks whether the peers have all documents.
const HAND_OVER_POLL: Duration = Duration::from_millis(25);

/// The number of these checks between two requests to the stores of peers.
const ASK_EVERY: u32 = 10;

/// Stops the host and all its documents.
#[inline(never)]
pub(in crate::net) fn drain(hub: &Arc<Hub>) -> Boxed<'_, DrainReport> {
    Box::pin(async move {
        hub.stop();
        if hub.is_orphaned() {
            // No task is left that could send or store anything. The caller may have no timer.
            let report = report(hub, true);
            hub.end("shut down without its runtime");
            return report;
        }
        let flushed = within(hub.net.drain_timeout, flush_all(hub)).await.is_some();
        let report = report(hub, flushed);
        hub.store_lags();
        within(MIN_SHUTDOWN_TIME, roster_stored(hub)).await;
        hub.end("shut down");
        // The peers are notified, and the store is closed. If they did not finish in time, they may hang.
        let limit = if flushed { hub.net.drain_timeout } else { MIN_SHUTDOWN_TIME };
        within(limit, async { tokio::join!(hub.endpoint.wait_idle(), hub.store.closed()) }).await;
        report
    })
}

/// Waits until the store and all linked peers have all documents, and each one is in the store of a peer.
async fn flush_all(hub: &Arc<Hub>) {
    tokio::join!(flush_documents(hub), deletions::hand_over(hub));
}

async fn flush_documents(hub: &Hub) {
    let documents = hub.loaded();
    for document in &documents {
        document.input(hub, |engine, now| {
            engine.leave(now);
            // A slow peer of one document must not keep the others from the store.
            engine.flush_store(&engine.token(), now);
            engine.ask_to_save(&engine.token(), now);
        });
    }
    // A document must be able to leave memory, so that others can be loaded for the peers.
    for document in documents {
        document.flushed(hub).await;
    }
    hub.root.copied(hub).await;
    let mut checks = 0;
    while hub.documents.len() > 0 {
        hub.documents.loaded().iter().for_each(|document| hub.track(document));
        let mut is_delivered = true;
        hub.each_link(|link| {
            let is_host = link.may_be_host();
            let mut backlog = link.substreams.backlog.lock();
            backlog.finish();
            is_delivered &= !is_host || backlog.is_delivered();
        });
        if is_delivered && is_stored_by_peers(hub) {
            return;
        }
        if checks % ASK_EVERY == 0 {
            ask_peers_to_store(hub);
        }
        checks += 1;
        sleep(HAND_OVER_POLL).await;
    }
}

async fn roster_stored(hub: &Hub) {
    let mut progress = hub.root.progress();
    let is_waiting = || hub.store_handle.is_given && !hub.read(Machine::is_roster_stored);
    while is_waiting() && progress.changed().await.is_ok() {}
}

/// Returns the documents that a peer may have in memory only.
fn unstored(hub: &Hub, link: &Link) -> impl Iterator<Item = String> {
    let keys = link.substreams.backlog.lock().unstored().clone();
    keys.into_iter().filter_map(|key| hub.documents.name_of(&key))
}

/// Returns whether some peer has stored each document that the linked ones have received.
fn is_stored_by_peers(hub: &Hub) -> bool {
    let mut is_stored = true;
    hub.each_link(|link| is_stored = is_stored && unstored(hub, link).all(|name| hub.is_confirmed(&name)));
    is_stored
}

fn ask_peers_to_store(hub: &Hub) {
    hub.each_link(|link| {
        for name in unstored(hub, link).filter(|name| !hub.is_confirmed(name)) {
            policy::open(&mut hub.port(link), &name);
            if let Some(document) = hub.find(&name) {
                document.input(hub, |engine, now| engine.ask_to_save(&engine.token(), now));
            }
        }
    });
}

/// Counts the documents that depend on this host.
fn report(hub: &Hub, flushed: bool) -> DrainReport {
    let mut report = DrainReport::default();
    let mut count = |is_elsewhere: bool, is_stored: bool| {
        report.only_here += usize::from(!is_elsewhere);
        report.unsaved += usize::from(!is_elsewhere && !is_stored);
    };
    // Updates of peers can arrive after the wait for a copy.
    count(hub.read(|engine| is_elsewhere(engine) || flushed && is_received(engine)), hub.read(is_stored));
    for name in hub.documents.names().iter().filter(|name| !is_volatile(name)) {
        match hub.find(name) {
            Some(document) => {
                hub.track(&document);
                count(document.read(is_elsewhere) || hub.is_confirmed(name), document.read(is_stored));
            }
            // Without a lasting store, only a document that a peer has leaves memory.
            None => count(hub.store_handle.is_volatile || hub.is_confirmed(name), true),
        }
    }
    DrainReport { is_complete: flushed && report.unsaved == 0, ..report }
}

impl Loaded {
    /// Shuts down one document of a host that continues.
    #[inline(never)]
    pub(in crate::net) fn shutdown_document<'a>(&'a self, hub: &'a Hub) -> Boxed<'a, bool> {
        Box::pin(async move {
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
            flushed && self.read(|engine| is_stored(engine) || is_received(engine))
        })
    }

    /// Waits until no linked peer and no store lacks data. Sent data is not enough: the peer's process may
    /// not have read it when the connection closes, or may need a state transfer first.
    async fn flushed(&self, hub: &Hub) {
        let (mut progress, mut flushed_at) = (self.progress(), None);
        loop {
            progress.mark_unchanged();
            // The list of members is in the same file. Named documents write theirs after the end, too.
            let needs_roster = self.is_root() && hub.store_handle.is_given;
            let is_stored =
                |engine: &Machine| engine.is_stored() && (!needs_roster || engine.is_roster_stored());
            let state = |engine: &Machine| (engine.status(), is_stored(engine), engine.has_left());
            let (status, is_stored, has_left) = self.read(state);
            if !is_stored && flushed_at != Some(status.updates) {
                // Makes the store write at once. Giving away rights may have added an update.
                flushed_at = Some(status.updates);
                self.input(hub, |engine, now| engine.flush_store(&engine.token(), now));
            }
            let (peers, ready) = (status.peers, is_stored && has_left);
            let behind = |peer: &PeerStatus| peer.state != PeerState::Failed && peer.lag_updates != Some(0);
            let is_over = hub.is_orphaned() || self.is_deleted();
            if ready && !peers.iter().any(behind) || is_over || progress.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until a peer has stored the present updates, as long as one has received them.
    async fn copied(&self, hub: &Hub) {
        let (mut progress, token) = (self.progress(), self.read(Machine::token));
        if token.updates().is_empty() {
            return;
        }
        self.input(hub, |engine, now| engine.ask_to_save(&token, now));
        loop {
            progress.mark_unchanged();
            let waits =
                |engine: &Machine| engine.replicas_covering(&token) == 0 && engine.is_received(&token);
            if !self.read(waits) || hub.is_orphaned() || progress.changed().await.is_err() {
                return;
            }
        }
    }
}

fn is_stored(engine: &Machine) -> bool {
    engine.durable().is_some() && engine.is_stored()
}

/// Returns whether a connected peer has stored everything, or there is no data.
fn is_elsewhere(engine: &Machine) -> bool {
    is_received(engine) && (engine.vector().is_empty() || engine.replicas_covering(&engine.token()) > 0)
}

/// Returns whether a connected peer has received everything, or there is no data.
fn is_received(engine: &Machine) -> bool {
    let status = engine.status();
    let has_all = |peer: &PeerStatus| peer.state != PeerState::Failed && peer.lag_updates == Some(0);
    status.updates == 0 && status.held == 0 || status.peers.iter().any(has_all)
}
