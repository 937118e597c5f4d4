//! One loaded document. Nothing here uses a connection.
//!
//! - `store`: the open store of a host
//! - `node_task`: the context of the node's own tasks
//! - `priority`: the share of these tasks in the time of a lock
//! - `held_locks`: detection of a thread that would wait for its own lock
//! - `overtaking`: the readers that may pass a waiting writer
//! - `lock_waits`: handling of contention on an engine's lock
//! - `update_waiters`: the calls that wait for an update
//! - `watch_closures`: the closures of watches that hold the lock
//! - `loaded`: an engine with its peers and signals
//! - `guard`: keeps a document in memory
//! - `effects`: the actions that an engine requests
//! - `reentrancy`: detection of calls from within a closure
//! - `jobs`: new value watches and indexes, on the way to their task
//! - `typed`: a loaded document with its type
//! - `presence`: client presence in all documents

pub(crate) mod effects;
pub(crate) mod guard;
pub(crate) mod held_locks;
pub(super) mod jobs;
pub(crate) mod loaded;
pub(super) mod lock_waits;
pub(super) mod node_task;
mod overtaking;
pub(super) mod presence;
mod priority;
pub(crate) mod reentrancy;
pub(crate) mod store;
pub(crate) mod typed;
pub(super) mod update_waiters;
mod watch_closures;
