//! Coordination between replica hosts: which members can store a document, and whether this host is in sync with them.
//!
//! - `bootstrap`: the state machine for a host's readiness and staleness
//! - `completeness`: a host's placement, and the placement rules for which its data may be incomplete
//! - `context`: the interface through which these modules access a host
//! - `view`: a snapshot of the cluster, and the replica hosts of each document
//! - `shares`: when a host may take its share of new escrow rights
//! - `review`: decides whether this host has all its data
//! - `quorum`: whether this host has caught up with a majority of a document's replica hosts
//! - `sole_holder`: whether this host is a document's only replica host
//! - `owner`: the host that decides the creation of a name
//! - `barrier`: waits until all replica hosts have acknowledged a sync
//! - `absence`: fails a wait early if it depends on unreachable members
//! - `lookup`: whether a request for one document must first sync with the peers
//! - `coverage`: whether a list or a query can miss documents

pub(crate) mod absence;
pub(crate) mod barrier;
pub(crate) mod bootstrap;
pub(crate) mod completeness;
pub(crate) mod context;
pub(crate) mod coverage;
pub(crate) mod lookup;
pub(crate) mod owner;
mod quorum;
pub(crate) mod review;
pub(crate) mod shares;
mod sole_holder;
pub(crate) mod view;
