//! Accepts incoming connections.

use std::sync::Arc;

use quinn::Incoming;
use tokio::time::sleep;

use super::handshake::{ExpectedPeer, HandshakeError, establish, serve};
use crate::net::hub::{Hub, spawn};
use crate::net::status::report::Connections;
use crate::net::status::warnings::Warning;
use crate::net::transport::admission::{Admission, FAILURE_COOLDOWN, HandshakePermit};
use crate::net::transport::link_error::LinkError;
use crate::net::transport::socket::canonical;

/// Accepts connections from members of the cluster.
pub(in crate::net) async fn accept(hub: Arc<Hub>) {
    while let Some(incoming) = hub.endpoint.accept().await {
        let address = incoming.remote_address().ip();
        let validated = incoming.remote_address_validated();
        let decision = hub.handshake_gate.admit(address, validated);
        hub.links().counts.count_admission(&decision);
        match decision {
            Admission::Accept(permit) => spawn(&hub, handle_incoming(hub.clone(), incoming, permit)),
            // `retry` cannot fail here, because `Validate` is returned only for an unvalidated address.
            Admission::Validate => drop(incoming.retry()),
            Admission::Reject => incoming.refuse(),
            Admission::Ignore => incoming.ignore(),
        }
    }
}

impl Connections {
    fn count_admission(&mut self, decision: &Admission) {
        match decision {
            Admission::Accept(_) => self.incoming += 1,
            Admission::Validate => self.asked_for_proof += 1,
            Admission::Reject | Admission::Ignore => self.turned_away += 1,
        }
    }
}

async fn handle_incoming(hub: Arc<Hub>, incoming: Incoming, mut permit: HandshakePermit) {
    let address = canonical(incoming.remote_address());
    let handshake = async {
        let connection = incoming.accept().map_err(|error| LinkError::handshake(&error))?;
        establish(&hub, connection, ExpectedPeer::Any).await
    };
    match handshake.await {
        Ok(established) => {
            let _ = serve(&hub, established, Some(permit)).await;
        }
        Err(failed) => {
            if record_failed_handshake(&hub, address, failed) {
                // Hold the slot for a while, to limit the rate of failed handshakes as well as their concurrency.
                permit.fail();
                sleep(FAILURE_COOLDOWN).await;
            }
        }
    }
}

/// Counts and logs a failed handshake. Returns `true` if the peer did not authenticate as a member.
fn record_failed_handshake(
    hub: &Hub,
    address: std::net::SocketAddr,
    HandshakeError { name, error, .. }: HandshakeError,
) -> bool {
    hub.links().counts.incoming_failed += 1;
    match &name {
        Some(name) if error.needs_attention() => hub.report_error(name, address, error),
        Some(name) => tracing::debug!(peer = %name, %address, %error, "not linked"),
        // A member abandons its handshake if it shuts down, or finds another node at a reused address. That is no fault.
        None => {
            if error.is_rejection()
                && let Some(count) = hub.warnings.admit(Warning::HandshakeFailed, address.ip())
            {
                tracing::warn!(%address, %error, count, "incoming handshake failed");
            } else {
                tracing::debug!(%address, %error, "incoming handshake failed");
            }
        }
    }
    name.is_none()
}
