//! Records and logs the failed dials to configured addresses. A fault warns at once, and a planned restart stays quiet.

use tokio::time::Instant;

use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::outage::{Outage, PLANNED_RESTART};
use crate::net::link::peer_table::Failure;
use crate::net::status::warnings::Warning;
use crate::net::transport::link_error::{Disconnect, LinkError};

/// Records a failed dial. A repeated or expected error is logged only at debug level.
pub(super) fn dial_failed(hub: &Hub, number: u64, error: &LinkError) {
    let now = env::instant();
    let is_first = hub.links().peers.target(number).is_some_and(|target| target.outage.is_none());
    let quiet_until = if is_first { end_of_grace(hub, number, error, now) } else { now };

    let mut links = hub.links();
    links.counts.dials_failed += 1;
    let is_connected = links.peers.target(number).is_some_and(|target| links.is_connected(target));
    let Some(target) = links.peers.target_mut(number) else { return };
    target.failure = Some(Failure::new(error.clone()));
    if is_connected {
        // A restarted peer has connected while this dial was waiting for its timeout.
        return;
    }
    let outage = target.outage.get_or_insert_with(|| Outage::new(quiet_until));
    let subject = (&target.host, target.address, error.cause());
    let is_due = outage.record(error, now) && hub.warnings.admit(Warning::DialFailed, subject).is_some();
    let count = is_due.then(|| outage.report(error));
    let peer = target.host.clone();
    let address = target.address.map(tracing::field::display);
    drop(links);

    match count {
        Some(count) => tracing::warn!(%peer, address, %error, count, "peer unreachable, retrying"),
        None => tracing::debug!(%peer, address, %error, "dialling failed again"),
    }
}

/// Returns until when an outage that begins with this error causes no warning.
fn end_of_grace(hub: &Hub, number: u64, error: &LinkError, now: Instant) -> Instant {
    if *error == LinkError::Unresolved {
        // The only pod of a service can start before DNS lists it.
        return hub.started.checked_add(hub.net.handshake_timeout).unwrap_or(now);
    }
    if error.is_postponement() || hub.is_stopped() || is_deployment(hub, number) {
        // The last dial can begin just before the peer is back.
        return now.checked_add(PLANNED_RESTART.saturating_add(hub.net.handshake_timeout)).unwrap_or(now);
    }
    now
}

/// Returns whether a deployment explains the silence of a target.
fn is_deployment(hub: &Hub, number: u64) -> bool {
    let links = hub.links();
    let name = links.peers.target(number).and_then(|target| links.peers.last_name_at(target));
    match name.and_then(|name| links.peers.known().get(name)?.last_end) {
        Some(Disconnect::Lost) => false,
        // With few links, the peer can have stopped after its link was closed.
        Some(Disconnect::Shutdown | Disconnect::Closed) => true,
        // A pod is listed before it listens, and after it has stopped. A node that has reached its cluster can wait for it.
        None => links.peers.is_in_service(number) || !links.live.is_empty(),
    }
}
