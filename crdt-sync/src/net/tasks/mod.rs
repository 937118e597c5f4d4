//! Background tasks and asynchronous operations. Each function takes the `Hub`.
//!
//! - `timers`: the timer and the conflicts of one loaded document
//! - `wait`: the calls that wait for updates, peers or the store
//! - `persist`: writes to the store
//! - `join`: drives the root document's initial sync, and the review of the readiness
//! - `presence`: replicates client presence
//! - `stream`: sends and receives the root document's frames
//! - `handshake`: authenticates a peer, and picks the one connection that both sides keep
//! - `accept`: incoming connections
//! - `dial`: outgoing connections
//! - `admin`: operator actions
//! - `shutdown`: graceful shutdown
//! - `collect_status`: builds the status
//! - `readiness`: runs the health checks
//! - `monitor`: logs problems, and monitors certificates and the socket
//! - `member_counts`: the members that the gauges count
//! - `metrics`: exports the metrics

pub(super) mod accept;
pub(crate) mod admin;
pub(crate) mod collect_status;
pub(super) mod dial;
pub(super) mod handshake;
pub(crate) mod join;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
mod member_counts;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
pub(super) mod metrics;
pub(super) mod monitor;
pub(crate) mod persist;
pub(super) mod presence;
pub(crate) mod readiness;
pub(crate) mod shutdown;
pub(crate) mod stream;
pub(crate) mod timers;
pub(crate) mod wait;
