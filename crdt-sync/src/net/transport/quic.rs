//! The QUIC settings, limited to the needs of the protocol.

use std::sync::Arc;

use quinn::congestion::BbrConfig;
use quinn::{ClientConfig, ConnectionId, IdleTimeout, ServerConfig, TransportConfig, VarInt};

use super::slow_start;
use crate::net::config::{Congestion, NetConfig};
use crate::net::env;
use crate::net::tls::verifier::Tls;

/// Unread bytes that a peer may send to this node, on all streams together. QUIC has no limit by default.
const RECEIVE_WINDOW: u32 = 16 << 20;
/// The receive window per stream. It allows 220 Mbit/s at a round-trip time of 300 ms.
const STREAM_WINDOW: u32 = 8 << 20;
/// Bytes that wait for a peer's acknowledgement. Beyond this, the stream accepts no more. Updates for a slow
/// peer stay in the shared log.
pub(in crate::net) const SEND_WINDOW: u64 = 8 << 20;
/// Streams that a peer may open at once. Two are used.
const STREAMS: u32 = 8;
/// The buffer for datagrams. Digests are sent one at a time. If one does not fit, it is dropped and sent
/// again later.
pub(in crate::net) const DATAGRAM_BUFFER: usize = 64 << 10;
/// The maximum number of handshakes that are waiting to be accepted.
const MAX_INCOMING: usize = 1024;
/// The buffer limit per waiting handshake, in bytes.
const INCOMING_BUFFER: u64 = 8 << 10;
const INCOMING_BUFFER_TOTAL: u64 = 8 << 20;

/// Returns the configurations of the connections that an endpoint accepts, and of those that it dials.
pub(in crate::net) fn quic_configs(tls: &Tls, net: &NetConfig) -> (ServerConfig, ClientConfig) {
    env::reseed();
    let mut server = ServerConfig::with_crypto(tls.server.clone());
    let mut accepted = transport(net);
    // This takes effect only if the dialler sends less often than this side tolerates. The lower idle timeout
    // of the two counts, and each side knows only its own.
    accepted.keep_alive_interval(Some(net.idle_timeout * 2 / 3));
    server
        .transport_config(Arc::new(accepted))
        .max_incoming(MAX_INCOMING)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER_TOTAL);
    let mut client = ClientConfig::new(tls.client.clone());
    let mut dialled = transport(net);
    // With equal settings, the dialler alone sends keep-alives. Each one also resets the timer of the other side.
    dialled.keep_alive_interval(Some(net.keep_alive));
    client
        .transport_config(Arc::new(dialled))
        .initial_dst_cid_provider(Arc::new(|| ConnectionId::new(&env::random::<20>())));
    (server, client)
}

fn transport(net: &NetConfig) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .receive_window(RECEIVE_WINDOW.into())
        .stream_receive_window(STREAM_WINDOW.into())
        .send_window(SEND_WINDOW)
        .max_concurrent_bidi_streams(STREAMS.into())
        // The stream for client presence.
        .max_concurrent_uni_streams(VarInt::from_u32(1))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .send_fairness(true)
        // Detect loss by time only. A packet threshold would mistake reordering for loss, and quinn never undoes a
        // spurious loss.
        .packet_threshold(u32::MAX)
        .max_idle_timeout(IdleTimeout::try_from(net.idle_timeout).ok());
    config.congestion_controller_factory(match net.congestion {
        Congestion::Cubic => Arc::new(slow_start::Factory),
        Congestion::Bbr => Arc::new(BbrConfig::default()),
    });
    config
}
