//! The connection handshake, and the deduplication that leaves one connection per peer.
//!
//! The dialler opens the stream. Each side sends its preface: the framing version, and 16 random bytes that identify
//! its incarnation. Then **the node with the lower name decides**. It sends one byte if it keeps the connection, and
//! closes the connection otherwise. If both nodes dial simultaneously, this single decision leaves one connection.
//! Neither engine sees the discarded one, so links do not flap.
//!
//! An existing connection to the same name is kept while the peer responds on it. A node therefore rejects a second
//! process with a connected peer's name. A restarted process replaces its own dead connection.

use std::sync::Arc;

use quinn::{Connecting, Connection, RecvStream, SendStream};
use tokio::time::timeout;

use super::stream;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::{Link, PROBE_TIMEOUT};
use crate::net::seam::HostLayer;
use crate::net::tls::certs::node_of;
use crate::net::transport::admission::HandshakePermit;
use crate::net::transport::link_error::{Close, Disconnect, LinkError};
use crate::net::transport::socket::canonical;
use crate::net::transport::trust::chain_of;

const PREFACE_LEN: usize = 17;
const FRAMING_VERSION: u8 = 1;
/// The byte that the deciding node sends to keep a connection.
const KEEP: u8 = 1;

/// A connection whose two sides have exchanged their prefaces.
pub(in crate::net) struct Established {
    pub(in crate::net) name: String,
    incarnation: [u8; 16],
    pub(in crate::net) connection: Connection,
    send: SendStream,
    receive: RecvStream,
    abandon_guard: AbandonGuard,
}

/// Which node must be at the other end.
#[derive(Clone, Copy, Debug)]
pub(in crate::net) enum ExpectedPeer<'a> {
    /// Any member.
    Any,
    /// The member that was configured for this address. A different peer is an error.
    Configured(&'a str),
    /// The member that was at this address before. Another one may have the address now.
    Member(&'a str),
}

/// Exchanges the prefaces if the peer is the expected one.
async fn exchange_prefaces(
    connection: Connection,
    incarnation: [u8; 16],
    expected_peer: ExpectedPeer<'_>,
) -> Result<Established, HandshakeError> {
    let name = peer_name(&connection)
        .ok_or_else(|| LinkError::handshake(&"the certificate of the peer contains no node name"))?;
    match expected_peer {
        ExpectedPeer::Configured(expected) if expected != name => {
            return Err(wrong_name(&connection, name, expected, Close::WrongName));
        }
        ExpectedPeer::Member(expected) if expected != name => {
            return Err(wrong_name(&connection, name, expected, Close::Redundant));
        }
        _ => {}
    }
    let abandon_guard = AbandonGuard(Some(connection.clone()));
    let dialled = connection.side().is_client();
    let stream = if dialled { connection.open_bi().await } else { connection.accept_bi().await };
    let (mut send, mut receive) = stream.map_err(|error| HandshakeError::by_peer(&name, &error))?;
    let mut preface = [FRAMING_VERSION; PREFACE_LEN];
    preface[1..].copy_from_slice(&incarnation);
    let sent = send.write_all(&preface).await;
    let received = receive.read_exact(&mut preface).await;
    if sent.is_err() || received.is_err() || preface[0] != FRAMING_VERSION {
        // Read the reason first: closing the connection deletes it.
        let reason = connection.close_reason();
        connection.close(Close::Rejected.code(), b"no preface");
        return Err(match reason {
            Some(reason) => HandshakeError::by_peer(&name, &reason),
            None => LinkError::handshake(&"no preface").into(),
        });
    }
    let mut incarnation = [0; 16];
    incarnation.copy_from_slice(&preface[1..]);
    Ok(Established { name, incarnation, connection, send, receive, abandon_guard })
}

/// Closes a connection that is abandoned before the decision, because it timed out or lost a race. Without this guard,
/// the transport would close it with the code for a node shutdown.
struct AbandonGuard(Option<Connection>);

impl AbandonGuard {
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for AbandonGuard {
    fn drop(&mut self) {
        if let Some(connection) = &self.0 {
            connection.close(Close::Redundant.code(), b"given up");
        }
    }
}

fn wrong_name(connection: &Connection, found: String, expected: &str, close: Close) -> HandshakeError {
    let error = LinkError::WrongName { expected: expected.to_owned(), found: found.clone() };
    connection.close(close.code(), error.to_string().as_bytes());
    HandshakeError { name: Some(found), close: Some(close), error }
}

/// A connection that failed before the exchange of prefaces was complete.
pub(in crate::net) struct HandshakeError {
    /// The name in the peer's certificate, if there is one. The peer may still reject the certificate of this
    /// node.
    pub(in crate::net) name: Option<String>,
    /// The reason that either side gave for closing, if any.
    pub(in crate::net) close: Option<Close>,
    pub(in crate::net) error: LinkError,
}

impl From<LinkError> for HandshakeError {
    fn from(error: LinkError) -> Self {
        Self { name: None, close: None, error }
    }
}

impl HandshakeError {
    fn by_peer(name: &str, error: &quinn::ConnectionError) -> Self {
        let close = Close::from_peer(error);
        // Before the prefaces, a peer reports a duplicate name only for its own name.
        let reported = close.and_then(|_| Close::explain(error, name));
        let error = reported.unwrap_or_else(|| LinkError::handshake(error));
        Self { name: Some(name.to_owned()), close, error }
    }
}

/// Returns the name in the certificate that the handshake verified.
fn peer_name(connection: &Connection) -> Option<String> {
    node_of(chain_of(connection)?.first()?).map(|(_, name)| name)
}

/// A connection that is registered in the link table and with the engine. Dropping it deregisters both.
pub(in crate::net) struct RegisteredLink {
    hub: Arc<Hub>,
    pub(in crate::net) link: Arc<Link>,
}

impl RegisteredLink {
    fn cause_of_end(&self) -> Disconnect {
        let has_restarted = self
            .hub
            .links()
            .live
            .get(&self.link.name)
            .is_some_and(|live| live.incarnation != self.link.incarnation);
        match Disconnect::new(self.link.connection.close_reason().as_ref()) {
            // This node has replaced the dead link of a crashed incarnation.
            Disconnect::Closed if has_restarted => Disconnect::Lost,
            Disconnect::Lost if !self.hub.wants_links() => Disconnect::Closed,
            cause => cause,
        }
    }
}

impl Drop for RegisteredLink {
    fn drop(&mut self) {
        let cause = self.cause_of_end();
        // If the connection is closed already, this does nothing.
        let reason = if self.hub.is_stopped() { Close::Shutdown } else { Close::Redundant };
        self.link.close(reason, "over");
        let mut links = self.hub.links();
        links.closed_traffic += self.link.traffic();
        links.peers.record_disconnect(&self.link.name, self.link.last_received(), cause);
        if cause == Disconnect::Lost && self.hub.few_links {
            links.peers.request_redial(&self.link.name, self.link.address());
        }
        if links.live.get(&self.link.name).is_some_and(|live| Arc::ptr_eq(live, &self.link)) {
            links.live.remove(&self.link.name);
        }
        drop(links);
        self.hub.root.detach_for(&self.hub, self.link.peer, cause);
        self.hub.link_removed(&self.link);
        self.hub.links_changed();
    }
}

/// The reason why a connection was discarded.
struct Discarded {
    close: Close,
    /// The error that the peer or the transport reported.
    error: Option<LinkError>,
}

impl From<Close> for Discarded {
    fn from(close: Close) -> Self {
        Self { close, error: None }
    }
}

impl Discarded {
    /// The peer or the transport closed the connection.
    fn by_peer(connection: &Connection, local_name: &str) -> Self {
        let reason = connection.close_reason();
        let close = reason.as_ref().and_then(Close::from_peer).unwrap_or(Close::Redundant);
        Self { close, error: reason.and_then(|reason| Close::explain(&reason, local_name)) }
    }
}

/// A per-peer lock that allows only one connection at a time to be deduplicated.
struct NameGuard<'a> {
    hub: &'a Hub,
    name: &'a str,
}

impl Drop for NameGuard<'_> {
    fn drop(&mut self) {
        self.hub.links().resolving.remove(self.name);
    }
}

/// Keeps the connection, or closes it and returns the reason.
pub(in crate::net) async fn resolve_duplicates(
    hub: &Arc<Hub>,
    established: Established,
) -> Result<(RegisteredLink, SendStream, RecvStream), Close> {
    let name = established.name.clone();
    let connection = established.connection.clone();
    // Allow extra time, because each side may probe an older connection.
    let limit = hub.net.handshake_timeout + PROBE_TIMEOUT + 6 * connection.rtt();
    let decided = timeout(limit, decide(hub, established)).await;
    let discarded = match decided {
        Ok(Ok(kept)) => return Ok(kept),
        Ok(Err(discarded)) => discarded,
        Err(_) => Close::Redundant.into(),
    };
    let error = match discarded.close {
        Close::DuplicateName if discarded.error.is_none() => {
            Some(LinkError::DuplicateName { name: name.clone() })
        }
        _ => discarded.error,
    };
    if let Some(error) = error {
        hub.report_error(&name, canonical(connection.remote_address()), error);
    }
    connection.close(discarded.close.code(), b"not kept");
    Err(discarded.close)
}

async fn decide(
    hub: &Arc<Hub>,
    established: Established,
) -> Result<(RegisteredLink, SendStream, RecvStream), Discarded> {
    let Established { name, incarnation, connection, mut send, mut receive, abandon_guard } = established;
    abandon_guard.disarm();
    if name == hub.name {
        let is_self = incarnation == hub.incarnation;
        return Err(if is_self { Close::SelfDial } else { Close::DuplicateName }.into());
    }
    let is_decider = hub.name < name;
    if !is_decider {
        let mut decision = [0];
        if receive.read_exact(&mut decision).await.is_err() || decision != [KEEP] {
            return Err(Discarded::by_peer(&connection, &hub.name));
        }
    }
    let activity = Arc::default();
    let named = hub.new_link(&name, &connection, &activity);
    let link = Link::new((hub.next_peer(), name), incarnation, connection, (activity, named));
    let _guard = lock_name(hub, &link.name)?;
    let old = hub.links().live.get(&link.name).cloned();
    if let Some(old) = &old
        && let Some(reason) = reason_to_discard(old, &link, is_decider).await
    {
        return Err(reason.into());
    }
    if is_decider && send.write_all(&[KEEP]).await.is_err() {
        return Err(Discarded::by_peer(&link.connection, &hub.name));
    }
    Ok((register(hub, link.clone())?, send, receive))
}

fn lock_name<'a>(hub: &'a Hub, name: &'a str) -> Result<NameGuard<'a>, Close> {
    let mut links = hub.links();
    if links.all_partitioned || links.partitioned.contains(name) {
        return Err(Close::Partitioned);
    }
    if links.peers.is_banned(name) {
        return Err(Close::Rejected);
    }
    if !links.resolving.insert(name.to_owned()) {
        return Err(Close::Redundant);
    }
    Ok(NameGuard { hub, name })
}

/// Registers `link` as the only connection to its peer, and closes the previous one.
fn register(hub: &Arc<Hub>, link: Arc<Link>) -> Result<RegisteredLink, Close> {
    if !hub.wants_links() {
        return Err(Close::Shutdown);
    }
    let mut links = hub.links();
    if links.all_partitioned || links.partitioned.contains(&link.name) {
        return Err(Close::Partitioned);
    }
    let old = links.register(&link);
    drop(links);
    hub.link_added(&link);
    let kept = RegisteredLink { hub: hub.clone(), link };
    // Check trust after the connection is in the table. A concurrent change of trust then sees the
    // connection, or this check sees the change.
    let trusted = hub.recheck(&kept.link);
    if let Some(old) = old {
        old.close(Close::Redundant, "replaced");
    }
    trusted?;
    let address = kept.link.address().to_string();
    hub.root.attach(hub, kept.link.peer, kept.link.clone(), |engine, now| {
        engine.connected(kept.link.peer, &kept.link.name, now);
        engine.measure_link(kept.link.peer, kept.link.activity.clone());
        engine.observe_address(kept.link.peer, address, now);
    });
    hub.links_changed();
    Ok(kept)
}

/// Returns why the old connection stays and the new one is closed. Returns `None` if the new one replaces it.
async fn reason_to_discard(old: &Link, new: &Link, is_decider: bool) -> Option<Close> {
    let same_incarnation = old.incarnation == new.incarnation;
    if same_incarnation && !is_decider {
        // The peer decides, and has decided to keep the new connection.
        return None;
    }
    // Two live processes cannot have the same address, so the old process is dead.
    let address_reused =
        !same_incarnation && old.connection.remote_address() == new.connection.remote_address();
    if address_reused || !old.probe().await {
        return None;
    }
    Some(if same_incarnation { Close::Redundant } else { Close::DuplicateName })
}

/// Completes the TLS handshake, and exchanges the prefaces. The timeout restarts once the peer is authenticated.
pub(in crate::net) async fn establish(
    hub: &Hub,
    connecting: Connecting,
    expected_peer: ExpectedPeer<'_>,
) -> Result<Established, HandshakeError> {
    let started = env::instant();
    let connected = timeout(hub.net.handshake_timeout, connecting).await.map_err(|_| LinkError::Timeout)?;
    let connection = connected.map_err(|error| LinkError::handshake(&error))?;
    let limit = hub.net.handshake_timeout + 3 * connection.rtt();
    let exchanged = timeout(limit, exchange_prefaces(connection, hub.incarnation, expected_peer)).await;
    let established = exchanged.map_err(|_| LinkError::Timeout)??;
    hub.links().handshake_times.record(started.elapsed(), env::instant());
    Ok(established)
}

/// Decides whether to keep this connection, and serves it until it closes. If it is discarded, returns the reason.
pub(in crate::net) async fn serve(
    hub: &Arc<Hub>,
    established: Established,
    permit: Option<HandshakePermit>,
) -> Result<(), Close> {
    let (kept, send, receive) = resolve_duplicates(hub, established).await?;
    drop(permit);
    stream::run(hub, &kept.link, send, receive).await;
    Ok(())
}
