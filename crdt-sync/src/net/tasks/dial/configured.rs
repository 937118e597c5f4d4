//! Dials the configured peers, and peers that were linked before.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::failures::dial_failed;
use super::pacing;
use crate::net::env::{self, jitter};
use crate::net::hub::Hub;
use crate::net::link::peer_table::{DialPhase, DialTarget};
use crate::net::link::table::STABLE_LINK_AGE;
use crate::net::tasks::handshake::{Established, ExpectedPeer, HandshakeError, establish, serve};
use crate::net::transport::link_error::{Close, LinkError};
use crate::net::transport::socket::is_out_of_reach;
use crate::proto::backoff::Backoff;

/// The server name that clients send. Nodes are identified by the name in their certificate instead.
const SERVER_NAME: &str = "node.crdt";
/// The first address of a host name is dialled this much earlier than the others, if the node has few links.
const HEAD_START: Duration = Duration::from_secs(1);

/// Keeps a link to this target until it is removed. Either side may have dialled the link.
pub(in crate::net) async fn dial(hub: Arc<Hub>, target: u64) {
    let mut changes = hub.link_changes();
    let mut retries = hub.retries();
    let mut backoff = Backoff::new(hub.net.dial_backoff_min, hub.net.dial_backoff_max);
    if hub.few_links && hub.links().peers.is_additional(target) {
        // Usually the first address of a host name is enough.
        sleep(jitter(HEAD_START)).await;
    }
    while hub.wants_links() {
        changes.mark_unchanged();
        retries.mark_unchanged();
        let Some((snapshot, address)) = target_snapshot(&hub, target) else { return };
        if !should_dial(&hub, target, &snapshot) {
            // The peer was reachable, so the next attempt after a lost link is fast.
            backoff.reset();
            set_phase(&hub, target, DialPhase::Idle);
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = snapshot.wake.notified() => {}
            }
            continue;
        }
        // A join must count a postponed dial as untried. The peer may connect meanwhile, so the decision is repeated.
        set_phase(&hub, target, DialPhase::Dialling);
        if !hub.few_links && pacing::wait_for_capacity(&hub).await {
            continue;
        }
        let started_at = env::instant();
        let is_self = attempt(&hub, target, address, &snapshot).await == Some(Close::SelfDial);
        if started_at.elapsed() >= STABLE_LINK_AGE.min(hub.net.dial_backoff_max) {
            backoff.reset();
        }
        // This node's address may later belong to another node, so keep retrying at the maximum backoff.
        let delay = if is_self { hub.net.dial_backoff_max } else { backoff.next_delay() };
        if is_self && snapshot.phase != DialPhase::Local {
            tracing::info!(peer = %snapshot.host, %address, "peer address leads to this node");
        }
        set_phase(&hub, target, if is_self { DialPhase::Local } else { DialPhase::Backoff });
        // Signals that arrived during the attempt also interrupt the backoff.
        let retry_now = async {
            tokio::select! {
                _ = retries.changed() => {}
                () = snapshot.wake.notified() => {}
            }
        };
        if timeout(jitter(delay), retry_now).await.is_ok() {
            backoff.reset();
        }
    }
}

/// Dials a former peer once, unless it is linked already or the application removed it. If this fails, the peer
/// has to dial.
pub(in crate::net) async fn redial_once(hub: Arc<Hub>, name: String, address: SocketAddr) {
    if hub.is_linked(Some(&name), None) || hub.links().peers.is_removed(&name) {
        return;
    }
    let dial_guard = DialGuard::begin(&hub);
    let result = connect(&hub, address, ExpectedPeer::Member(&name)).await;
    drop(dial_guard);
    match result {
        Ok(established) => drop(serve(&hub, established, None).await),
        Err(failed) => {
            tracing::debug!(peer = %name, %address, error = %failed.error, "former peer not reached");
            hub.links().counts.dials_failed += 1;
        }
    }
}

/// Dials, and serves the link while it lasts. If it was not kept, returns the reason.
async fn attempt(hub: &Arc<Hub>, target: u64, address: SocketAddr, snapshot: &DialTarget) -> Option<Close> {
    let dial_guard = DialGuard::begin(hub);
    let expected_peer = snapshot.expected.as_deref().map_or(ExpectedPeer::Any, ExpectedPeer::Configured);
    let address_changed = async {
        while target_snapshot(hub, target).is_some_and(|(_, current)| current == address) {
            snapshot.wake.notified().await;
        }
        // The signal must also interrupt the backoff.
        snapshot.wake.notify_one();
    };
    let result = tokio::select! {
        result = connect(hub, address, expected_peer) => result,
        // The timeout at the old address would outlast the wait of a restarted seed for its cluster.
        () = address_changed => return None,
    };
    drop(dial_guard);
    match result {
        Ok(established) => {
            hub.links().peers.record_name(target, &established.name);
            serve(hub, established, None).await.err()
        }
        Err(failed) => {
            if failed.close == Some(Close::SelfDial) {
                hub.links().peers.record_name(target, &hub.name);
            } else {
                dial_failed(hub, target, &failed.error);
                if let Some(name) = failed.name
                    && failed.error.needs_attention()
                {
                    hub.report_error(&name, address, failed.error);
                }
            }
            failed.close
        }
    }
}

/// Connects to `address` and performs the handshake.
pub(in crate::net) async fn connect(
    hub: &Hub,
    address: SocketAddr,
    expected_peer: ExpectedPeer<'_>,
) -> Result<Established, HandshakeError> {
    let listen = hub.address();
    let explain =
        |error| if is_out_of_reach(listen, address) { LinkError::OutOfReach { listen } } else { error };
    let connecting = hub
        .endpoint
        .connect_with(hub.trust.client(), address, SERVER_NAME)
        .map_err(|error| explain(LinkError::handshake(&error)))?;
    establish(hub, connecting, expected_peer).await.map_err(|failed| match failed.error {
        LinkError::Timeout => HandshakeError { error: explain(LinkError::Timeout), ..failed },
        _ => failed,
    })
}

/// Counts a dial attempt as in progress, until dropped.
pub(in crate::net) struct DialGuard<'a>(&'a Hub);

impl<'a> DialGuard<'a> {
    pub(in crate::net) fn begin(hub: &'a Hub) -> Self {
        let counts = &mut hub.links().counts;
        counts.dialled += 1;
        counts.dialling += 1;
        Self(hub)
    }
}

impl Drop for DialGuard<'_> {
    fn drop(&mut self) {
        self.0.links().counts.dialling -= 1;
    }
}

/// Returns a target and its address.
fn target_snapshot(hub: &Hub, target: u64) -> Option<(DialTarget, SocketAddr)> {
    let target = hub.links().peers.target(target).cloned()?;
    let address = target.address?;
    Some((target, address))
}

/// Returns whether the node should dial a target. With `few_links`, one link is enough to discover all members, so
/// other targets are dialled only on request.
fn should_dial(hub: &Hub, number: u64, target: &DialTarget) -> bool {
    if hub.is_blocked(target.name.as_deref()) {
        return false;
    }
    let mut links = hub.links();
    let is_requested = links.peers.take_dial_request(number) || target.is_awaited;
    !links.is_connected(target) && (is_requested || !hub.few_links || links.live.is_empty())
}

pub(in crate::net) fn set_phase(hub: &Hub, target: u64, phase: DialPhase) {
    if let Some(target) = hub.links().peers.target_mut(target) {
        target.phase = phase;
    }
}
