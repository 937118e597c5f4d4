//! Background tasks and asynchronous operations. Each function takes the `Hub`.
//!
//! - `count_conflicts`: counts the conflicts of documents without a type
//! - `persist`: writes to the store
//! - `evicted`: reads copies of evicted documents
//! - `feed`: reads the change feed
//! - `documents`: opens, loads and forgets named documents
//! - `effects`: provides I/O and locking for the duties in `host::proto`
//! - `keepers`: reviews the links, and waits for responses from other members
//! - `handover`: hands off and drops documents that are no longer assigned to the host
//! - `deletions`: validates deletion calls, and responds to *sync* requests
//! - `expiry`: expires documents, purges tombstones, and shrinks the store
//! - `named_stream`: sends and receives the frames of named documents
//! - `evict`: closes idle substreams and evicts documents
//! - `stock`: rebalances, hands off and reclaims escrow rights
//! - `shutdown`: graceful shutdown
//! - `status`: the sums over all documents
//! - `readiness`: the health checks
//! - `startup`: recovers the tables, and spawns the tasks

pub(crate) mod count_conflicts;
pub(crate) mod deletions;
pub(crate) mod documents;
pub(crate) mod effects;
pub(crate) mod evict;
pub(crate) mod evicted;
pub(crate) mod expiry;
pub(crate) mod feed;
pub(crate) mod handover;
pub(crate) mod keepers;
pub(crate) mod named_stream;
pub(crate) mod persist;
pub(crate) mod readiness;
pub(crate) mod shutdown;
pub(crate) mod startup;
pub(crate) mod status;
pub(crate) mod stock;
