//! Accepts incoming connections.

use std::sync::Arc;

use quinn::Incoming;
use tokio::time::sleep;

use super::handshake::{ExpectedPeer, HandshakeError, establish, serve};
use crate::net::hub::{Hub, spawn};
use crate::net::status::report::Connections;
use crate::net::transport::admission::{Answer, COOLING, Shaking};
use crate::net::transport::link_error::LinkError;
use crate::net::transport::socket::canonical;

/// Accepts connections from members of the cluster.
pub(in crate::net) async fn accept(hub: Arc<Hub>) {
    while let Some(incoming) = hub.endpoint.accept().await {
        let address = incoming.remote_address().ip();
        let validated = incoming.remote_address_validated();
        let answer = hub.handshake_gate.ask(address, validated);
        hub.links().counts.count_answer(&answer);
        match answer {
            Answer::Shake(shaking) => spawn(&hub, handle_incoming(hub.clone(), incoming, shaking)),
            // `retry` cannot fail here, because `Validate` is returned only for an unvalidated address.
            Answer::Validate => drop(incoming.retry()),
            Answer::Refuse => incoming.refuse(),
            Answer::Ignore => incoming.ignore(),
        }
    }
}

impl Connections {
    fn count_answer(&mut self, answer: &Answer) {
        match answer {
            Answer::Shake(_) => self.incoming += 1,
            Answer::Validate => self.asked_for_proof += 1,
            Answer::Refuse | Answer::Ignore => self.turned_away += 1,
        }
    }
}

async fn handle_incoming(hub: Arc<Hub>, incoming: Incoming, mut shaking: Shaking) {
    let address = canonical(incoming.remote_address());
    let handshake = async {
        let connection = incoming.accept().map_err(|error| LinkError::handshake(&error))?;
        establish(&hub, connection, ExpectedPeer::Anybody).await
    };
    match handshake.await {
        Ok(greeted) => {
            let _ = serve(&hub, greeted, Some(shaking)).await;
        }
        Err(failed) => {
            if is_stranger(&hub, address, failed) {
                // Hold the slot for a while, to limit the rate of failed handshakes as well as their concurrency.
                shaking.fail();
                sleep(COOLING).await;
            }
        }
    }
}

/// Counts and logs a failed handshake. Returns `true` if the peer did not authenticate as a member.
fn is_stranger(
    hub: &Hub,
    address: std::net::SocketAddr,
    HandshakeError { name, error, .. }: HandshakeError,
) -> bool {
    let tell = hub.links().incoming_failed();
    match &name {
        Some(name) if error.is_refusal() => hub.report(name, address, error),
        Some(name) => tracing::debug!(peer = %name, %address, %error, "not linked"),
        None if tell => tracing::warn!(%address, %error, "incoming handshake failed"),
        None => tracing::debug!(%address, %error, "incoming handshake failed"),
    }
    name.is_none()
}
