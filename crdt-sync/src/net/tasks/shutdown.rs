//! The orderly stop of one document, or of a whole host.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::wait::within;
use super::{keepers, persist, stock};
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::env::{self, Boxed};
use crate::net::hub::Hub;
use crate::net::link::connection::PROBE;
use crate::net::status::report::DrainReport;
use crate::proto::drain::{CopyStatus, Drain, is_elsewhere, is_received, is_stored};
use crate::proto::{Key, Machine, PeerState, PeerStatus};

/// The minimum time for a shutdown if peers or the store do not answer.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// The interval between two checks whether the peers have all documents.
const HAND_OVER_POLL: Duration = Duration::from_millis(25);

/// The number of these checks between two requests to the stores of peers.
const ASK_EVERY: u32 = 10;

/// Stops the host and all its documents.
#[inline(never)]
pub(in crate::net) fn drain(hub: &Arc<Hub>) -> Boxed<'_, DrainReport> {
    hub.boxed(async move {
        hub.stop();
        let mut drain = begin(hub);
        if hub.is_orphaned() {
            // No task is left that could send or store anything. The caller may have no timer.
            let report = report(hub, &mut drain, true, false);
            hub.end("shut down without its runtime");
            return report;
        }
        keepers::publish_members(hub);
        let (begun, limit) = (env::instant(), hub.net.drain_timeout);
        // A quarter of the time is reserved for the data.
        let (stock_documents, stock_units) = stock::hand_over(hub, limit - limit / 4).await;
        let mut has_tombstones = false;
        // After an error, the end of the host tries it again, and the health of the store reports it.
        let write = async { has_tombstones = persist::deletions::write(hub).await.is_ok() };
        let flush = async { tokio::join!(write, flush_documents(hub, &mut drain)) };
        let flushed = within(limit.saturating_sub(begun.elapsed()), flush).await.is_some();
        let report =
            DrainReport { stock_documents, stock_units, ..report(hub, &mut drain, flushed, has_tombstones) };
        if report.only_here > 0 || !flushed {
            name_silent(hub).await;
        }
        hub.store_lags();
        within(MIN_SHUTDOWN_TIME, roster_stored(hub)).await;
        hub.end("shut down");
        // The peers are notified, and the store is closed. If they did not finish in time, they may hang.
        let limit = if flushed { hub.net.drain_timeout } else { MIN_SHUTDOWN_TIME };
        within(limit, async { tokio::join!(hub.endpoint.wait_idle(), hub.store.closed()) }).await;
        report
    })
}

/// Logs the members that have no link, or do not answer on it.
async fn name_silent(hub: &Hub) {
    let mut limit = MIN_SHUTDOWN_TIME;
    hub.each_link(|link| limit = limit.max(MIN_SHUTDOWN_TIME + link.activity.allowance().min(PROBE)));
    let (mut members, silent) = (hub.read(Machine::others), stock::silent_peers(hub, limit).await);
    members.retain(|name| silent.contains(name) || !hub.links().live.contains_key(name));
    if !members.is_empty() {
        tracing::warn!(node = %hub.name, ?members, "members did not answer during the stop");
    }
}

fn begin(hub: &Hub) -> Drain {
    let documents: Vec<Key> = hub.documents.names().iter().map(|name| hub.key_of(name)).collect();
    let has_other_members = !hub.read(Machine::others).is_empty();
    Drain::new(documents, &hub.tombstones.lock(), has_other_members)
}

/// Waits until the store and all linked peers have all documents, and each one is in the store of a peer.
async fn flush_documents(hub: &Hub, drain: &mut Drain) {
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
    for checks in 0_u32.. {
        hub.note_copies(drain);
        let (mut waits, old) = (false, hub.read(Machine::first_release_peers));
        hub.each_link(|link| {
            waits = waits || !old.contains(&link.peer) && drain.waits_for(&mut hub.port(link))
        });
        if !waits {
            return;
        }
        if checks % ASK_EVERY == 0 {
            hub.each_link(|link| {
                for document in drain.ask(&mut hub.port(link)).iter().filter_map(|name| hub.find(name)) {
                    document.input(hub, |engine, now| engine.ask_to_save(&engine.token(), now));
                }
            });
        }
        sleep(HAND_OVER_POLL).await;
    }
}

async fn roster_stored(hub: &Hub) {
    let mut progress = hub.root.progress();
    let is_waiting = || hub.store_handle.is_given && !hub.read(Machine::is_roster_stored);
    while is_waiting() && progress.changed().await.is_ok() {}
}

/// Counts the documents that depend on this host. `has_tombstones` tells that the store has written all tombstones.
fn report(hub: &Hub, drain: &mut Drain, flushed: bool, has_tombstones: bool) -> DrainReport {
    hub.note_copies(drain);
    let mut left = drain.report(|key| standing(hub, key, has_tombstones));
    // Updates of peers can arrive after the wait for a copy.
    if !hub.read(|engine| is_elsewhere(engine) || flushed && is_received(engine)) {
        left.only_here += 1;
        left.unsaved += usize::from(!hub.read(is_stored));
    }
    let loses_rights = hub.loaded().iter().any(|document| document.read(Machine::would_lose_rights));
    if loses_rights {
        tracing::warn!(node = %hub.name, "stock rights lost: the store does not list starts, and no peer took them");
    }
    DrainReport {
        is_complete: flushed && left.unsaved == 0 && !loses_rights,
        only_here: left.only_here,
        unsaved: left.unsaved,
        ..DrainReport::default()
    }
}

fn standing(hub: &Hub, key: &Key, has_tombstones: bool) -> Option<CopyStatus> {
    let (name, is_lasting) = (hub.documents.name_of(key), !hub.store_handle.is_volatile);
    if name.as_deref().is_some_and(is_volatile) {
        return None;
    }
    let (is_elsewhere, is_stored) = match hub.documents.find(key) {
        Some(document) => document.read(|engine| {
            let had_stored = document.at_stop.get().is_some_and(|token| engine.covers_durably(token));
            (is_elsewhere(engine), is_stored(engine) || had_stored)
        }),
        // Without a lasting store, only a document that a peer has leaves memory.
        None => (name.is_none() || !is_lasting, true),
    };
    let is_waiting = hub.tombstones.unsaved().tombstones.contains_key(key)
        || hub.tombstones.saving.load(Ordering::SeqCst) > 0;
    Some(CopyStatus {
        is_elsewhere,
        is_stored,
        is_tombstone_stored: is_lasting && (has_tombstones || !is_waiting),
    })
}

impl Loaded {
    /// Shuts down one document of a host that continues.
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
