//! The I/O driver: sockets, TLS, timers and the [`Node`] handle. It leaves protocol decisions to the engine.
//!
//! It gives these guarantees to the engine and to operators:
//! - The engine learns of a peer only after both sides have verified the certificates: chain, time, and a
//!   name in the cluster that is not revoked. There is no resumption and no early data.
//! - If a peer's name is revoked or its authority is no longer trusted, it is disconnected at once. If its
//!   certificate expires, it is disconnected soon after.
//! - Frames of one connection arrive whole, in order and once, or the connection is closed. Time never goes
//!   back between two calls of the engine.
//! - An oversized frame is rejected before memory is allocated for it, even if it is compressed. The buffer for an
//!   incomplete frame grows with the received data. If the engine rejects data, only that connection closes.
//! - There is one connection to each peer, and the node with the lower name chooses it. It stays open while the peer
//!   responds. A restarted peer replaces its dead connection. A second live process with the same name is rejected:
//!   both sides report an error, and the first process stays connected.
//! - Data is encoded when the stream accepts it. A slow peer costs a cursor and a send window, not a queue.
//! - A link locks the engine for tens of microseconds at a time, or for one frame if that takes longer. It then hands
//!   the lock to a waiting thread. If the application uses the node intermittently, bulk transfers pause between
//!   batches. Neither a bootstrapping node nor a fast peer can starve reads and writes.
//! - The number of concurrent handshakes is limited per address and in total. Packets with a spoofed source address do
//!   not count against the limit of that address.
//! - The store blocks only its own threads. While it fails, the node retries with backoff, and everything except
//!   `durable` keeps working.
//! - No lock is held across an await, and a panic in a user's closure does not damage the node.

// The layers. Each one uses only those above it.
// - `simulation`: an in-memory network for tests
// - `env`: time, randomness, DNS and blocking threads
// - `runtime`: the tokio runtime that runs the nodes
// - `replicated`: the types that a node can replicate
// - `config`: limits and intervals of the connections
// - `tls`: certificates and their verification
// - `transport`: the socket and QUIC
// - `status`: the values that a node reports
// - `error`: the errors of the public API
// - `document`: one loaded document
// - `reads`: indexes and snapshots of a document
// - `link`: one connection, and the tables of all peers
// - `seam`: the calls to the layer for named documents
// - `hub`: the shared state of a node
// - `tasks`: background tasks and asynchronous operations
// - `api`: `Node` and its builder

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod document;
pub(crate) mod env;
pub(crate) mod error;
pub(crate) mod hub;
pub(crate) mod link;
mod reads;
pub(crate) mod replicated;
mod runtime;
pub(crate) mod seam;
#[cfg(feature = "sim")]
mod simulation;
pub(crate) mod status;
pub(crate) mod tasks;
pub(crate) mod tls;
pub(crate) mod transport;

use self::seam::DocumentLayer;
#[cfg(feature = "host")]
use crate::host::net::layer;
#[cfg(not(feature = "host"))]
use crate::standalone::layer;

pub use api::builder::Builder;
pub use api::bulk::UpdateEachError;
pub use api::index::{Index, Page, Query};
pub use api::node::Node;
pub use api::pipe::{Pipe, PipeError};
pub use api::presence::{Presence, PresenceChange, PresenceError};
pub use api::ready::ReadyError;
pub use api::snapshot::Snapshots;
pub use api::sort_keys::HasPrefix;
pub use api::subscription::Subscription;
pub use api::value_watch::ValueWatch;
pub use api::watch::Watch;
pub use config::{Congestion, NetConfig};
pub use error::{NodeError, ReloadError, StartError, TryError, WaitError};
pub use replicated::Replicated;
#[cfg(feature = "sim")]
pub use simulation::Simulation;
pub use status::conflicts::{ConflictCounts, ConflictKind, ConflictRecord};
pub use status::inbound::InboundStatus;
pub use status::notice::Notice;
pub use status::readiness::{Readiness, Reason};
pub use status::report::{
    Connections, DocumentCounts, KnownPeer, LinkState, LinkStatus, NodeStatus, Traffic,
};
pub use status::store_health::Health;
#[cfg(fuzzing)]
pub use tasks::presence::fuzz_presence;
pub use tls::certs;
pub use tls::certs::Identity;
#[cfg(fuzzing)]
pub use transport::encoding::{fuzz_encode, fuzz_next_frame};
pub use transport::link_error::LinkError;
