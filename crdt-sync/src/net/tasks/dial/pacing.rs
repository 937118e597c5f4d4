//! Postpones dials as `link/overload.rs` advises. A shutdown ends each wait, because its writes need a link.

use std::time::Duration;

use tokio::time::sleep;

use crate::net::env;
use crate::net::hub::Hub;

/// How often a postponed dial checks whether it may start.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until one more dial fits the limit. Returns whether it had to wait.
pub(super) async fn wait_for_capacity(hub: &Hub) -> bool {
    let is_full = || {
        let links = hub.links();
        links.handshake_times.dial_limit(env::instant()).is_some_and(|limit| links.counts.dialling >= limit)
    };
    let mut has_waited = false;
    while is_full() && !hub.is_stopped() {
        sleep(POLL_INTERVAL).await;
        has_waited = true;
    }
    has_waited
}

/// Gives a new member of a full mesh more time to dial this node, so that only one side pays for a handshake.
pub(super) async fn extend_head_start(hub: &Hub, member: &str) {
    if hub.few_links || hub.name.as_str() < member {
        return;
    }
    let started = env::instant();
    while !hub.is_stopped() && !hub.links().peers.known().contains_key(member) {
        let remaining =
            hub.links().handshake_times.extra_head_start(env::instant()).saturating_sub(started.elapsed());
        if remaining.is_zero() {
            return;
        }
        sleep(remaining.min(POLL_INTERVAL)).await;
    }
}
