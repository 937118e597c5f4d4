//! The tables of the named documents. Nothing here uses a connection.
//!
//! - `access`: peers' permissions for documents
//! - `placed`: the host's placement and completeness
//! - `activity`: the loaded documents that periodic tasks can skip
//! - `weight`: the memory use and last access of a loaded document
//! - `state`: the part of a loaded document that only a named one needs
//! - `factory`: creates named documents of one type
//! - `dirty`: the documents with uncommitted changes
//! - `tombstones`: deleted names, and uncommitted deletions
//! - `summary`: type-dependent metadata of a stored document
//! - `registry`: all named documents, loaded or evicted

pub(crate) mod access;
pub(crate) mod activity;
pub(crate) mod dirty;
pub(crate) mod factory;
pub(crate) mod placed;
pub(crate) mod registry;
pub(crate) mod state;
pub(crate) mod summary;
pub(crate) mod tombstones;
pub(crate) mod weight;
