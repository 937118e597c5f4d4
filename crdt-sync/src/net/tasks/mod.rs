//! Background tasks and asynchronous operations. Each function takes the `Hub`.
//!
//! - `timers`: the timer and the conflicts of one loaded document
//! - `wait`: the calls that wait for updates, peers or the store
//! - `count_conflicts`: counts the conflicts of documents without a type
//! - `persist`: writes to the store
//! - `evicted`: reads copies of evicted documents
//! - `feed`: reads the change feed
//! - `documents`: opens, loads and forgets named documents
//! - `effects`: provides I/O and locking for the duties in `proto`
//! - `join`: drives the root document's initial sync
//! - `keepers`: reviews the links, and waits for responses from other members
//! - `handover`: hands off and drops documents that are no longer assigned to the host
//! - `deletions`: validates deletion calls, and responds to *sync* requests
//! - `expiry`: expires documents, purges tombstones, and shrinks the store
//! - `named_stream`: sends and receives the frames of named documents
//! - `presence`: replicates client presence
//! - `stream`: sends and receives the root document's frames
//! - `handshake`: authenticates a peer, and picks the one connection that both sides keep
//! - `accept`: incoming connections
//! - `dial`: outgoing connections
//! - `admin`: operator actions
//! - `evict`: closes idle substreams and evicts documents
//! - `stock`: rebalances, hands off and reclaims escrow rights
//! - `shutdown`: graceful shutdown
//! - `collect_status`: builds the status
//! - `readiness`: runs the health checks
//! - `monitor`: logs problems, and monitors certificates and the socket
//! - `member_counts`: the members that the gauges count
//! - `metrics`: exports the metrics

pub(super) mod accept;
pub(super) mod admin;
pub(super) mod collect_status;
pub(super) mod count_conflicts;
pub(super) mod deletions;
pub(super) mod dial;
pub(super) mod documents;
mod effects;
pub(super) mod evict;
pub(super) mod evicted;
pub(super) mod expiry;
pub(super) mod feed;
pub(super) mod handover;
pub(super) mod handshake;
pub(super) mod join;
pub(super) mod keepers;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
mod member_counts;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
pub(super) mod metrics;
pub(super) mod monitor;
pub(super) mod named_stream;
pub(super) mod persist;
pub(super) mod presence;
pub(super) mod readiness;
pub(super) mod shutdown;
pub(super) mod stock;
pub(super) mod stream;
pub(super) mod timers;
pub(super) mod wait;
