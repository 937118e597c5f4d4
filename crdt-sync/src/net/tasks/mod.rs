//! Everything that runs or waits. Each function takes the `Hub`.
//!
//! - `substreams`: moves the frames of named documents
//! - `stream`: moves the frames of the document without a name
//! - `handshake`: from a handshake to the one connection that both sides keep
//! - `accept`: incoming connections
//! - `dial`: outgoing connections
//! - `persist`: writes to the store
//! - `wait`: the calls that wait for peers or the store, and the shutdown
//! - `collect_status`: builds the status
//! - `monitor`: finds and logs problems
//! - `described`: help texts of metrics
//! - `metrics`: exports the metrics

pub(super) mod accept;
pub(super) mod collect_status;
#[cfg(feature = "metrics")]
pub(super) mod described;
pub(super) mod dial;
pub(super) mod handshake;
#[cfg(feature = "metrics")]
pub(super) mod metrics;
pub(super) mod monitor;
pub(super) mod persist;
pub(super) mod stream;
pub(super) mod substreams;
pub(super) mod wait;
