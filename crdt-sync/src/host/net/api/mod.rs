//! The public handles of a host, and its builder.
//!
//! - `host`: `Host`, many documents
//! - `host_builder`: starts a host
//! - `retire`: retirement of members and of earlier incarnations
//! - `backup`: online backups of the store
//! - `pipe`: deletion marks of client replicas
//! - `deletion`: deletion and expiry of named documents
//! - `feed`: the change feed
//! - `pass`: scans over many documents
//! - `placement`: placement of named documents on a subset of the hosts
//! - `keepers`: waiting for responses from other replica hosts
//! - `prefixes`: waiting for all documents under a prefix
//! - `host_internals`: the methods of `Host` that only our other crates need
//! - `owners`: the same for the owners of names

// Rustdoc lists the methods of `Host` in the order of the modules, so the main ones come first.
pub(crate) mod host_builder;

pub(crate) mod host;

mod backup;
pub(crate) mod deletion;
pub(crate) mod feed;
pub(crate) mod host_internals;
pub(crate) mod keepers;
pub(crate) mod owners;
pub(crate) mod pass;
mod pipe;
pub(crate) mod placement;
pub(crate) mod prefixes;
mod retire;
