//! One loaded document, and the table of all documents. Nothing here uses a connection.
//!
//! - `access`: peers' permissions for documents
//! - `placed`: the host's placement and completeness
//! - `store`: the open store of a host
//! - `activity`: the loaded documents that periodic tasks can skip
//! - `weight`: the memory use and last access of a loaded document
//! - `node_task`: the context of the node's own tasks
//! - `priority`: the share of these tasks in the time of a lock
//! - `held_locks`: detection of a thread that would wait for its own lock
//! - `overtaking`: the readers that may pass a waiting writer
//! - `lock_waits`: handling of contention on an engine's lock
//! - `update_waiters`: the calls that wait for an update
//! - `watch_closures`: the closures of watches that hold the lock
//! - `loaded`: an engine with its peers and signals
//! - `dirty`: the documents with uncommitted changes
//! - `tombstones`: deleted names, and uncommitted deletions
//! - `reentrancy`: detection of calls from within a closure
//! - `jobs`: new value watches and indexes, on the way to their task
//! - `typed`: a loaded document with its type
//! - `summary`: type-dependent metadata of a stored document
//! - `presence`: client presence in all documents
//! - `registry`: all named documents, loaded or evicted

pub(super) mod access;
pub(super) mod activity;
pub(super) mod dirty;
pub(super) mod held_locks;
pub(super) mod jobs;
pub(super) mod loaded;
pub(super) mod lock_waits;
pub(super) mod node_task;
mod overtaking;
pub(super) mod placed;
pub(super) mod presence;
mod priority;
pub(super) mod reentrancy;
pub(super) mod registry;
pub(super) mod store;
pub(super) mod summary;
pub(super) mod tombstones;
pub(super) mod typed;
pub(super) mod update_waiters;
mod watch_closures;
mod weight;
