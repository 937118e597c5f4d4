//! One loaded document, and the table of all documents. Nothing here uses a connection or starts a task.
//!
//! - `access`: the rights of peers for documents
//! - `placed`: the placement of the host with its completeness
//! - `store`: the open store of a host
//! - `activity`: the loaded documents that periodic tasks can skip
//! - `weight`: the memory and the last use of a loaded document
//! - `lock_waits`: long waits for the lock of an engine
//! - `loaded`: an engine with its peers and signals
//! - `dirty`: the documents that wait for the store
//! - `tombstones`: the deleted names, and the deletions that wait for the store
//! - `reentrancy`: calls from within a closure
//! - `typed`: a loaded document with its type
//! - `summary`: the facts about a stored document that need its type
//! - `presence`: the presence of guests in all documents
//! - `registry`: all named documents, loaded or evicted

pub(super) mod access;
pub(super) mod activity;
pub(super) mod dirty;
pub(super) mod loaded;
pub(super) mod lock_waits;
pub(super) mod placed;
pub(super) mod presence;
pub(super) mod reentrancy;
pub(super) mod registry;
pub(super) mod store;
pub(super) mod summary;
pub(super) mod tombstones;
pub(super) mod typed;
mod weight;
