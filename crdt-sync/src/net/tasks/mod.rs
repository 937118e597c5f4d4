//! Everything that runs or waits. Each function takes the `Hub`.
//!
//! - `timers`: the timer and the conflicts of one loaded document
//! - `wait`: the calls that wait for updates, peers or the store
//! - `count_conflicts`: counts the conflicts of documents without a type
//! - `persist`: writes to the store
//! - `resting`: reads copies of resting documents
//! - `feed`: reads the list of changed documents
//! - `documents`: opens, loads and forgets named documents
//! - `effects`: the I/O and the locks for the duties in `proto`
//! - `join`: advances the join of the document without a name
//! - `keepers`: reviews the links, and waits for the answers of other members
//! - `handover`: hands over and drops the documents that the host no longer holds
//! - `deletions`: checks the calls that delete, and answers *syncs*
//! - `expiry`: runs expiry and purge, and shrinks the store
//! - `named_stream`: moves the frames of named documents
//! - `presence`: exchanges the presence of guests
//! - `stream`: moves the frames of the document without a name
//! - `handshake`: from a handshake to the one connection that both sides keep
//! - `accept`: incoming connections
//! - `dial`: outgoing connections
//! - `admin`: the actions of operators
//! - `evict`: ends idle substreams and evicts documents
//! - `stock`: visits the documents with stock, for their shares, their handover and stranded units
//! - `shutdown`: the orderly stop
//! - `collect_status`: builds the status
//! - `readiness`: finds problems
//! - `monitor`: logs problems, and looks after certificates and the socket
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
pub(super) mod expiry;
pub(super) mod feed;
pub(super) mod handover;
pub(super) mod handshake;
pub(super) mod join;
pub(super) mod keepers;
#[cfg(feature = "metrics")]
pub(super) mod metrics;
pub(super) mod monitor;
pub(super) mod named_stream;
pub(super) mod persist;
pub(super) mod presence;
pub(super) mod readiness;
pub(super) mod resting;
pub(super) mod shutdown;
pub(super) mod stock;
pub(super) mod stream;
pub(super) mod timers;
pub(super) mod wait;
