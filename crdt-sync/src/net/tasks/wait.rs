//! The user's calls to a node that do not depend on the type of its document.

use std::cell::RefCell;
use std::time::Duration;

use tokio::time::timeout_at;

use super::dial::overlay::Demand;
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::env;
use crate::net::error::{NodeError, WaitError};
use crate::net::hub::Hub;
use crate::proto::{Machine, PeerState, PeerStatus, Token};

/// The minimum time for a shutdown if peers or the store do not answer.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// A node with few links makes twice as many after each such time in which a call has not found enough replicas.
const MORE_LINKS: Duration = Duration::from_secs(2);
/// The interval between two requests to store updates for which a caller waits.
const ASK_AGAIN: Duration = Duration::from_secs(1);

thread_local! {
    /// The documents whose closures this thread is running.
    static INSIDE: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Marks that this thread runs a closure of a document.
pub(in crate::net) struct Inside;

impl Inside {
    pub(in crate::net) fn enter(document: &Loaded) -> Result<Self, NodeError> {
        let document = std::ptr::from_ref(document).addr();
        INSIDE.with_borrow_mut(|inside| {
            if inside.contains(&document) {
                return Err(NodeError::Reentrant);
            }
            inside.push(document);
            Ok(Self)
        })
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        INSIDE.with_borrow_mut(Vec::pop);
    }
}

impl Loaded {
    /// Reads the engine for the user.
    pub(in crate::net) fn ask<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        self.visited();
        self.look(read)
    }

    /// Reads the engine for a waiting call. The access was counted before.
    fn look<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        let _inside = Inside::enter(self)?;
        Ok(self.read(read))
    }

    pub(in crate::net) async fn wait_for(
        &self,
        hub: &Hub,
        token: &Token,
        limit: Duration,
    ) -> Result<(), WaitError> {
        if self.wait(hub, limit, |engine| engine.covers(token)).await? {
            return Ok(());
        }
        let missing = self.ask(|engine| token.updates().difference(engine.vector()).len())?;
        Err(WaitError::Timeout { waited: limit, missing })
    }

    pub(in crate::net) async fn durable(
        &self,
        hub: &Hub,
        token: &Token,
        limit: Duration,
    ) -> Result<(), WaitError> {
        if self.ask(|engine| engine.durable().is_none())? {
            return Err(WaitError::Volatile);
        }
        self.input(hub, |engine, now| engine.flush_store(token, now));
        if self.wait(hub, limit, |engine| engine.covers_durably(token)).await? {
            return Ok(());
        }
        let missing = self
            .ask(|engine| engine.durable().map_or(0, |durable| token.updates().difference(durable).len()))?;
        Err(WaitError::NotDurable { waited: limit, missing, health: hub.store.health() })
    }

    pub(in crate::net) async fn replicated(
        &self,
        hub: &Hub,
        token: &Token,
        count: usize,
        limit: Duration,
    ) -> Result<(), WaitError> {
        let most = hub.read(Machine::most_replicas);
        if count > most {
            return Err(WaitError::TooManyReplicas { wanted: count, most });
        }
        let begun = env::instant();
        // Only linked nodes report their updates. A node with few links makes more for this call.
        let mut links = count;
        loop {
            let _demand = Demand::new(hub, links);
            // Silent peers report their updates in a new conversation.
            hub.offer(&self.name);
            let left = limit.saturating_sub(begun.elapsed());
            if self.have_copies(hub, token, count, left.min(MORE_LINKS)).await? {
                return Ok(());
            }
            if left <= MORE_LINKS {
                break;
            }
            // Some members may not answer, or may not have this document.
            links = links.saturating_mul(2);
        }
        let replicas = self.ask(|engine| engine.replicas_covering(token))?;
        let linked = hub.links().live.len();
        Err(WaitError::NotReplicated { waited: limit, wanted: count, replicas, linked })
    }

    /// Waits until this many other nodes have the updates. Asks them to store the updates at once.
    async fn have_copies(
        &self,
        hub: &Hub,
        token: &Token,
        count: usize,
        limit: Duration,
    ) -> Result<bool, NodeError> {
        let have = |engine: &Machine| engine.replicas_covering(token) >= count;
        let mut left = limit;
        while !self.look(have)? {
            // This also reaches peers that were linked since.
            self.input(hub, |engine, now| engine.ask_to_save(token, now));
            let pause = left.min(ASK_AGAIN);
            if self.wait(hub, pause, have).await? {
                return Ok(true);
            }
            left -= pause;
            if left.is_zero() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(in crate::net) async fn asked(&self, hub: &Hub, limit: Duration) -> Result<bool, NodeError> {
        self.wait(hub, limit, |engine| self.was_shared() || engine.has_all_of_a_peer()).await
    }

    /// Waits until the condition holds. Returns `false` if the limit passes first.
    pub(in crate::net) async fn wait(
        &self,
        hub: &Hub,
        limit: Duration,
        done: impl Fn(&Machine) -> bool,
    ) -> Result<bool, NodeError> {
        let mut progress = self.progress();
        let held = async {
            loop {
                progress.mark_unchanged();
                if self.look(&done)? {
                    return Ok(());
                }
                hub.check_running()?;
                // The channel cannot close, because `self` owns the sender.
                let _ = progress.changed().await;
            }
        };
        within(limit, held).await.map_or(Ok(false), |held| held.map(|()| true))
    }

    /// Shuts down one document of a host that continues.
    pub(in crate::net) async fn shutdown(&self, hub: &Hub) -> bool {
        self.close();
        if hub.is_orphaned() {
            return self.read(is_kept);
        }
        self.input(hub, |engine, now| engine.leave(now));
        let flushed = within(hub.net.drain_timeout, self.flushed(hub)).await.is_some();
        flushed && self.read(is_kept)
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
            if ready && !peers.iter().any(behind) || hub.is_orphaned() || progress.changed().await.is_err() {
                return;
            }
        }
    }
}

impl Hub {
    /// Stops the host and all its documents.
    pub(in crate::net) async fn shutdown(&self) -> bool {
        self.stop();
        let documents = self.loaded();
        let are_kept =
            || documents.iter().all(|document| is_volatile(&document.name) || document.read(is_kept));
        if self.is_orphaned() {
            // No task is left that could send or store anything. The caller may have no timer.
            self.end("shut down without its runtime");
            return are_kept();
        }
        documents.iter().for_each(|document| document.input(self, |engine, now| engine.leave(now)));
        let flushed = async {
            for document in &documents {
                document.flushed(self).await;
            }
        };
        let flushed = within(self.net.drain_timeout, flushed).await.is_some();
        let kept = are_kept();
        self.end("shut down");
        // The peers are notified, and the store is closed. If they did not finish in time, they may hang.
        let limit = if flushed { self.net.drain_timeout } else { MIN_SHUTDOWN_TIME };
        within(limit, async { tokio::join!(self.endpoint.wait_idle(), self.store.closed()) }).await;
        flushed && kept
    }
}

/// Returns whether the data of the node survives its end: the store has everything, a linked peer has
/// everything, or there is no data.
fn is_kept(engine: &Machine) -> bool {
    let status = engine.status();
    let is_stored = status.durable.is_some() && engine.is_stored();
    let has_all = |peer: &PeerStatus| peer.state != PeerState::Failed && peer.lag_updates == Some(0);
    status.updates == 0 && status.held == 0 || is_stored || status.peers.iter().any(has_all)
}

/// Returns the result, or `None` after the limit. A limit beyond the range of the clock never passes.
async fn within<R>(limit: Duration, result: impl Future<Output = R>) -> Option<R> {
    match env::instant().checked_add(limit) {
        Some(deadline) => timeout_at(deadline, result).await.ok(),
        None => Some(result.await),
    }
}
