//! Dials the configured peers, and peers that were linked before.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::peer_table::{DialTarget, Phase};
use crate::net::link::table::GOOD_LINK;
use crate::net::tasks::handshake::{ExpectedPeer, Greeted, HandshakeError, establish, serve};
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
    if hub.few_links && hub.links().peers.is_further(target) {
        // Usually the first address of a host name is enough.
        sleep(spread_below(HEAD_START)).await;
    }
    while !hub.is_stopping() {
        changes.mark_unchanged();
        retries.mark_unchanged();
        let Some((known, address)) = locate(&hub, target) else { return };
        if !wants(&hub, target, &known) {
            // The peer was reachable, so the next attempt after a lost link is fast.
            backoff.reset();
            set_phase(&hub, target, Phase::Idle);
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = known.moved.notified() => {}
            }
            continue;
        }
        let begun = env::instant();
        let own = attempt(&hub, target, address, known.expected).await == Some(Close::Own);
        if begun.elapsed() >= GOOD_LINK.min(hub.net.dial_backoff_max) {
            backoff.reset();
        }
        // This node's address may later belong to another node, so keep retrying at the maximum backoff.
        let pause = if own { hub.net.dial_backoff_max } else { backoff.failed() };
        if own && known.phase != Phase::Own {
            tracing::info!(peer = %known.host, %address, "peer address leads to this node");
        }
        set_phase(&hub, target, if own { Phase::Own } else { Phase::Pausing });
        // Signals that arrived during the attempt also interrupt the backoff.
        let retry_now = async {
            tokio::select! {
                _ = retries.changed() => {}
                () = known.moved.notified() => {}
            }
        };
        if timeout(spread_below(pause), retry_now).await.is_ok() {
            backoff.reset();
        }
    }
}

/// Dials a former peer once, unless it is linked already or the application removed it. If this fails, the peer
/// has to dial.
pub(in crate::net) async fn call(hub: Arc<Hub>, name: String, address: SocketAddr) {
    if hub.is_linked(Some(&name), None) || hub.links().peers.is_removed(&name) {
        return;
    }
    let under_way = UnderWay::begin(&hub);
    let greeted = reach(&hub, address, ExpectedPeer::Member(&name)).await;
    drop(under_way);
    match greeted {
        Ok(greeted) => drop(serve(&hub, greeted, None).await),
        Err(failed) => {
            tracing::debug!(peer = %name, %address, error = %failed.error, "former peer not reached");
            hub.links().counts.dials_failed += 1;
        }
    }
}

/// Dials, and serves the link while it lasts. If it was not kept, returns the reason.
async fn attempt(
    hub: &Arc<Hub>,
    target: u64,
    address: SocketAddr,
    expected: Option<String>,
) -> Option<Close> {
    set_phase(hub, target, Phase::Dialling);
    let under_way = UnderWay::begin(hub);
    let expected_peer = expected.as_deref().map_or(ExpectedPeer::Anybody, ExpectedPeer::Configured);
    let greeted = reach(hub, address, expected_peer).await;
    drop(under_way);
    match greeted {
        Ok(greeted) => {
            hub.links().peers.found(target, &greeted.name);
            serve(hub, greeted, None).await.err()
        }
        Err(failed) => {
            if failed.close == Some(Close::Own) {
                hub.links().peers.found(target, &hub.name);
            } else {
                dial_failed(hub, target, Some(address), failed.name, failed.error);
            }
            failed.close
        }
    }
}

/// Connects to `address` and performs the handshake.
pub(in crate::net) async fn reach(
    hub: &Hub,
    address: SocketAddr,
    expected_peer: ExpectedPeer<'_>,
) -> Result<Greeted, HandshakeError> {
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
pub(in crate::net) struct UnderWay<'a>(&'a Hub);

impl<'a> UnderWay<'a> {
    pub(in crate::net) fn begin(hub: &'a Hub) -> Self {
        let counts = &mut hub.links().counts;
        counts.dialled += 1;
        counts.dialling += 1;
        Self(hub)
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.links().counts.dialling -= 1;
    }
}

/// Returns a target and its address.
fn locate(hub: &Hub, target: u64) -> Option<(DialTarget, SocketAddr)> {
    let target = hub.links().peers.target(target).cloned()?;
    let address = target.address?;
    Some((target, address))
}

/// Returns whether the node should dial a target. With `few_links`, one link is enough to discover all members, so
/// other targets are dialled only on request.
fn wants(hub: &Hub, number: u64, target: &DialTarget) -> bool {
    if hub.is_barred(target.name.as_deref()) {
        return false;
    }
    let mut links = hub.links();
    let is_visit = links.peers.take_visit(number);
    !links.reach(target) && (is_visit || !hub.few_links || links.live.is_empty())
}

pub(in crate::net) fn set_phase(hub: &Hub, target: u64, phase: Phase) {
    if let Some(target) = hub.links().peers.target_mut(target) {
        target.phase = phase;
    }
}

/// Records a failed dial. A repeated error is logged only at debug level.
pub(in crate::net) fn dial_failed(
    hub: &Hub,
    target: u64,
    address: Option<SocketAddr>,
    name: Option<String>,
    error: LinkError,
) {
    let mut links = hub.links();
    links.counts.dials_failed += 1;
    let news = links.peers.dial_failed(target, error.clone()).map(str::to_owned);
    drop(links);
    let at = address.map(tracing::field::display);
    match news {
        Some(peer) => tracing::warn!(%peer, address = at, %error, "peer unreachable, retrying"),
        None => tracing::debug!(number = target, %error, "dialling failed again"),
    }
    if let (Some(address), Some(name)) = (address, name)
        && error.is_refusal()
    {
        hub.report(&name, address, error);
    }
}
