//! The QUIC settings, limited to the needs of the protocol.

use std::sync::Arc;
use std::time::Duration;

use quinn::{ClientConfig, ConnectionId, IdleTimeout, ServerConfig, TransportConfig, VarInt};

use crate::net::env;
use crate::net::tls::verifier::Tls;

/// Unread bytes that a peer may send to this node, on all streams together. QUIC has no limit by default.
const RECEIVE_WINDOW: u32 = 4 << 20;
/// The same for one stream.
const STREAM_WINDOW: u32 = 1 << 20;
/// Bytes that wait for a peer's acknowledgement. Beyond this, the stream accepts no more. Updates for a slow
/// peer stay in the shared log.
pub(in crate::net) const SEND_WINDOW: u64 = 1 << 20;
/// Streams that a peer may open at once. One is used.
const STREAMS: u32 = 8;
/// The buffer for datagrams. Digests are sent one at a time. If one does not fit, it is dropped and sent
/// again later.
pub(in crate::net) const DATAGRAM_BUFFER: usize = 64 << 10;
/// The number of handshakes that may wait for the node, and the bytes that they may have sent.
const MAX_INCOMING: usize = 1024;
const INCOMING_BUFFER: u64 = 8 << 10;
const INCOMING_BUFFER_TOTAL: u64 = 8 << 20;

/// How long a connection may be silent, and the interval of keep-alives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) struct Liveness {
    pub(in crate::net) idle_timeout: Duration,
    pub(in crate::net) keep_alive: Duration,
}

/// Returns the configurations of the connections that an endpoint accepts, and of those that it dials.
pub(in crate::net) fn quic(tls: &Tls, liveness: Liveness) -> (ServerConfig, ClientConfig) {
    env::reseed();
    let mut server = ServerConfig::with_crypto(tls.server.clone());
    let mut accepted = transport(liveness);
    // This takes effect only if the dialler sends less often than this side tolerates. The lower idle timeout
    // of the two counts, and each side knows only its own.
    accepted.keep_alive_interval(Some(liveness.idle_timeout * 2 / 3));
    server
        .transport_config(Arc::new(accepted))
        .max_incoming(MAX_INCOMING)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER_TOTAL);
    let mut client = ClientConfig::new(tls.client.clone());
    let mut dialled = transport(liveness);
    // With equal settings, the dialler alone sends keep-alives. Each one also resets the timer of the other side.
    dialled.keep_alive_interval(Some(liveness.keep_alive));
    client
        .transport_config(Arc::new(dialled))
        .initial_dst_cid_provider(Arc::new(|| ConnectionId::new(&env::random::<20>())));
    (server, client)
}

fn transport(liveness: Liveness) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .receive_window(RECEIVE_WINDOW.into())
        .stream_receive_window(STREAM_WINDOW.into())
        .send_window(SEND_WINDOW)
        .max_concurrent_bidi_streams(STREAMS.into())
        // The stream for the presence of guests.
        .max_concurrent_uni_streams(VarInt::from_u32(1))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .send_fairness(true)
        .max_idle_timeout(IdleTimeout::try_from(liveness.idle_timeout).ok());
    config
}
