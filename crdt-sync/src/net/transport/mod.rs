//! The socket and QUIC. Nothing here knows of documents.
//!
//! - `link_error`: why a connection failed or ended
//! - `socket`: the UDP socket, and its replacement
//! - `stateless_reset`: resets the connections of an earlier incarnation
//! - `slow_start`: the default congestion controller
//! - `quic`: the settings of QUIC
//! - `encoding`: frames as bytes, plain or compressed
//! - `framing`: sends batches of frames
//! - `trust`: the trusted peers and the local certificate
//! - `admission`: limits on concurrent handshakes
//! - `allowlist`: the networks from which peers may connect

pub(super) mod admission;
pub(super) mod allowlist;
pub(crate) mod encoding;
pub(crate) mod framing;
pub(crate) mod link_error;
pub(super) mod quic;
mod slow_start;
pub(crate) mod socket;
pub(super) mod stateless_reset;
pub(super) mod trust;
