//! Makes the links that a graceful shutdown lacks. The existing ones may all lead to members that stop too, for example in
//! a blue-green deployment.
//!
//! Nodes without a store announce their departure. Each one then stays until all its updates are on *survivors*: peers that
//! have not departed. If such a peer departs later, it has the same duty. So the last holder of an update never just exits.
//!
//! Nodes with a store do not depart, and named documents have no common version vector. There, the shutdown finishes the first
//! dials, so that the flush includes each known member. A node with a store makes [further links](seek_copy) only during its flush.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::net::hub::Hub;
use crate::net::link::connection::PROBE_TIMEOUT;
use crate::net::seam::HostLayer;
use crate::net::tasks::wait::{POLL_INTERVAL, within};
use crate::proto::drain::is_received;
use crate::proto::machine::Machine;
use crate::proto::readiness::join::Untried;

/// A live member responds within this time, even on another continent.
const MAX_DIAL_TIME: Duration = Duration::from_secs(1);
/// A peer is *silent* if it does not respond to a ping within this time and three round trips.
const MAX_SILENCE: Duration = Duration::from_millis(250);

/// Waits for the first dials. A node with a store does not wait if it is offline.
///
/// It also finishes incoming handshakes, because a restarted peer is ready before its first link, and is still listed as stopped.
pub(super) async fn finish_first_dials(hub: &Hub) {
    let has_store = hub.store_handle.is_configured;
    if !has_store || may_be_online(hub) {
        let awaits_handshake = || has_store && hub.handshake_gate.has_pending();
        let dials = async {
            while awaits_seed(hub) || awaits_handshake() || hub.read(Machine::has_untried_members) {
                sleep(POLL_INTERVAL).await;
            }
        };
        within(hub.net.drain_timeout.min(MAX_DIAL_TIME), dials).await;
    }
    hub.set_wants_links(false);
}

/// Makes links until `is_delivered` holds, or no survivor is in reach. Returns whether it had to wait.
///
/// The node still accepts links afterwards, because the peer that has received the data may depart too.
pub(super) async fn deliver(hub: &Hub, is_delivered: fn(&Machine) -> bool) -> bool {
    let mut has_waited = false;
    while !hub.read(is_delivered) && (awaits_seed(hub) || hub.input(Machine::seek_survivor)) {
        hub.set_wants_links(true);
        sleep(POLL_INTERVAL).await;
        has_waited = true;
    }
    has_waited
}

/// Makes the same links for a node with a store as for one without, until the caller ends the search.
///
/// Makes none for named documents or escrow rights, because rights could move on a late link after their handover. Makes none for
/// an offline node either, whose shutdown would wait for each unanswered dial.
pub(super) async fn seek_copy(hub: &Arc<Hub>) -> Infallible {
    let has_rights = hub.read(|engine| engine.escrow().moves_rights() || engine.escrow().may_have_stock());
    let is_offline = hub.links().live.is_empty();
    if has_rights || is_offline || !has_only_root(hub) {
        return pending().await;
    }
    tokio::join!(deliver(hub, is_received), bypass_silent_peers(hub)).1
}

/// Dials further members once, if the flush waits only for silent peers. A link outlives a crashed peer by some seconds. The
/// other peers may all stop too, and they announce that only after their own flush.
pub(super) async fn bypass_silent_peers(hub: &Arc<Hub>) -> Infallible {
    // Most flushes end sooner, and need no ping.
    sleep(MAX_SILENCE).await;
    while !awaits_only_silent_peers(hub).await {
        sleep(MAX_SILENCE).await;
    }
    // A new peer that stops too would count as a copy of a named document, but would not pass it on.
    if has_only_root(hub) && hub.input(Machine::seek_untried_survivors) {
        hub.set_wants_links(true);
    }
    pending().await
}

/// Returns `false` while a responsive peer lacks data, because further links would compete with it for a slow uplink.
async fn awaits_only_silent_peers(hub: &Arc<Hub>) -> bool {
    let silent = silent_peers(hub).await;
    let mut responsive = hub.live_links();
    responsive.retain(|link| !silent.contains(&link.name));
    !silent.is_empty()
        && hub.read(|engine| responsive.iter().all(|link| engine.is_drained_to_peer(link.peer)))
}

/// Pings all peers, and returns the names of the [silent](MAX_SILENCE) ones.
pub(super) async fn silent_peers(hub: &Arc<Hub>) -> Vec<String> {
    let mut margin = Duration::ZERO;
    hub.each_link(|link| margin = margin.max(link.activity.timeout_margin()));
    unresponsive_peers(hub, MAX_SILENCE + margin.min(PROBE_TIMEOUT)).await
}

/// Pings all peers, and returns the names of those that do not respond in time.
pub(crate) async fn unresponsive_peers(hub: &Hub, limit: Duration) -> Vec<String> {
    let mut probes = JoinSet::new();
    for link in hub.live_links() {
        probes.spawn(async move {
            let is_alive = within(limit, link.probe()).await == Some(true);
            if is_alive { None } else { Some(link.name.clone()) }
        });
    }
    probes.join_all().await.into_iter().flatten().collect()
}

fn has_only_root(hub: &Hub) -> bool {
    hub.has_root && !hub.has_named_documents()
}

/// Returns whether the node has a link, is making one, or has yet to try a listed address.
fn may_be_online(hub: &Hub) -> bool {
    let has_incoming = hub.handshake_gate.has_pending();
    let links = hub.links();
    !links.live.is_empty() || has_incoming || links.counts.dialling > 0 || links.untried() != Untried::None
}

/// Returns whether the node is still making its first link.
fn awaits_seed(hub: &Hub) -> bool {
    // The engine learns of a new link a moment after the table.
    let has_peer = hub.read(|engine| engine.sources().next().is_some());
    let links = hub.links();
    !has_peer && (!links.live.is_empty() || links.counts.made == 0 && links.untried() != Untried::None)
}
