//! The orderly stop of one document, or of a whole host.

use std::time::Duration;

use super::wait::within;
use crate::net::document::loaded::Loaded;
use crate::net::document::store::is_volatile;
use crate::net::env::Boxed;
use crate::net::hub::Hub;
use crate::proto::{Machine, PeerState, PeerStatus};

/// The minimum time for a shutdown if peers or the store do not answer.
const MIN_SHUTDOWN_TIME: Duration = Duration::from_millis(250);

/// Stops the host and all its documents.
#[inline(never)]
pub(in crate::net) fn shutdown(hub: &Hub) -> Boxed<'_, bool> {
    Box::pin(async move {
        hub.stop();
        let documents = hub.loaded();
        let are_kept =
            || documents.iter().all(|document| is_volatile(&document.name) || document.read(is_kept));
        if hub.is_orphaned() {
            // No task is left that could send or store anything. The caller may have no timer.
            hub.end("shut down without its runtime");
            return are_kept();
        }
        documents.iter().for_each(|document| document.input(hub, |engine, now| engine.leave(now)));
        let flushed = async {
            for document in &documents {
                document.flushed(hub).await;
            }
        };
        let flushed = within(hub.net.drain_timeout, flushed).await.is_some();
        let kept = are_kept();
        hub.end("shut down");
        // The peers are notified, and the store is closed. If they did not finish in time, they may hang.
        let limit = if flushed { hub.net.drain_timeout } else { MIN_SHUTDOWN_TIME };
        within(limit, async { tokio::join!(hub.endpoint.wait_idle(), hub.store.closed()) }).await;
        flushed && kept
    })
}

impl Loaded {
    /// Shuts down one document of a host that continues.
    #[inline(never)]
    pub(in crate::net) fn shutdown_document<'a>(&'a self, hub: &'a Hub) -> Boxed<'a, bool> {
        Box::pin(async move {
            self.close();
            if hub.is_orphaned() {
                return self.read(is_kept);
            }
            self.input(hub, |engine, now| engine.leave(now));
            let flushed = within(hub.net.drain_timeout, self.flushed(hub)).await.is_some();
            flushed && self.read(is_kept)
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
            if ready && !peers.iter().any(behind) || hub.is_orphaned() || progress.changed().await.is_err() {
                return;
            }
        }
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
