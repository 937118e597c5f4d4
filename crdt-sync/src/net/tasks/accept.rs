//! The background tasks of a node: timers, accepting and dialling.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quinn::Incoming;
use tokio::time::{sleep, timeout};

use super::handshake::{ExpectedPeer, Greeted, HandshakeError, greet};
use crate::net::hub::{Hub, spawn};
use crate::net::status::report::Connections;
use crate::net::transport::admission::{Answer, COOLING, Shaking};
use crate::net::transport::link_error::{Close, LinkError};
use crate::net::transport::socket::{Replacement, canonical};

/// Checks the certificates of linked peers again and again. A certificate can expire during a connection.
pub(in crate::net) async fn expire(hub: Arc<Hub>) {
    loop {
        sleep(hub.net.idle_timeout).await;
        hub.recheck_all();
    }
}

/// Replaces the socket each time the operating system has closed it.
pub(in crate::net) async fn guard(hub: Arc<Hub>, socket: Replacement) {
    let is_without = |is_without: bool| {
        hub.socket_lost.store(is_without, Ordering::Relaxed);
        if !is_without {
            // Dial unreachable peers at once.
            hub.retry_now();
        }
    };
    socket.run(&hub.endpoint, is_without).await;
}

/// Accepts connections from members of the cluster.
pub(in crate::net) async fn accept(hub: Arc<Hub>) {
    while let Some(incoming) = hub.endpoint.accept().await {
        let (address, validated) = (incoming.remote_address().ip(), incoming.remote_address_validated());
        let answer = hub.admission.ask(address, validated);
        hub.links().counts.count_answer(&answer);
        match answer {
            Answer::Shake(shaking) => spawn(&hub, handle_incoming(hub.clone(), incoming, shaking)),
            // The answer is `Validate` only if the address is not validated. In that case a retry is always
            // allowed.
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
        let connection = connection.await.map_err(|error| LinkError::handshake(&error))?;
        greet(connection, hub.incarnation, ExpectedPeer::Anybody).await
    };
    match in_time(&hub, handshake).await {
        Ok(greeted) => {
            let _ = serve(&hub, greeted, Some(shaking)).await;
        }
        Err(failed) => {
            if hub.is_stranger(address, failed) {
                shaking.fail();
                sleep(COOLING).await;
            }
        }
    }
}

pub(in crate::net) async fn in_time(
    hub: &Hub,
    handshake: impl Future<Output = Result<Greeted, HandshakeError>>,
) -> Result<Greeted, HandshakeError> {
    timeout(hub.net.handshake_timeout, handshake).await.unwrap_or(Err(LinkError::Timeout.into()))
}

/// Settles which connection to keep, and serves this one while it lasts. If it is not kept, returns the
/// reason.
pub(in crate::net) async fn serve(
    hub: &Arc<Hub>,
    greeted: Greeted,
    shaking: Option<Shaking>,
) -> Result<(), Close> {
    let (kept, send, receive) = hub.resolve_duplicates(greeted).await?;
    drop(shaking);
    hub.run(&kept.link, send, receive).await;
    Ok(())
}

impl Hub {
    /// Records a failed handshake. Returns whether the peer is no member.
    fn is_stranger(
        &self,
        address: std::net::SocketAddr,
        HandshakeError { name, error, .. }: HandshakeError,
    ) -> bool {
        let tell = self.links().incoming_failed();
        match &name {
            Some(name) if error.is_refusal() => self.report(name, address, error),
            Some(name) => tracing::debug!(peer = %name, %address, %error, "not linked"),
            None if tell => tracing::warn!(%address, %error, "incoming handshake failed"),
            None => tracing::debug!(%address, %error, "incoming handshake failed"),
        }
        name.is_none()
    }
}
