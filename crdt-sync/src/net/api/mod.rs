//! The public handles, and the builder of a node.
//!
//! - `subscription`: events of a node
//! - `blocking`: lets a thread of the application wait for a task
//! - `exit`: flushes a node that outlives `main`
//! - `host_guard`: shuts a node down when its last handle is dropped
//! - `node`: `Node`, one document
//! - `bulk`: edits of many items, in several updates
//! - `rules`: writes that are validated by a rule
//! - `watch`: the typed changes of a document
//! - `job_task`: the task behind value watches and indexes
//! - `value_watch`: watches of single values
//! - `sort_keys`: the sort keys that have prefixes
//! - `index`: ordered reads
//! - `snapshot`: immutable copies
//! - `builder`: starts a node
//! - `admin`: status, peers, simulated partitions and certificates
//! - `ready`: waiting for readiness
//! - `retire`: retirement of members and of earlier incarnations
//! - `backup`: online backups of the store
//! - `undo`: undo and redo
//! - `imports`: imports, forks and migrations
//! - `pipe`: links to client replicas
//! - `stream`: a client link over a byte stream
//! - `presence`: the presence of client replicas
//! - `node_internals`: the methods of `Node` that only our other crates need
//! - `compile_tests`: programs that must not compile

// Rustdoc lists the methods of `Node` and `Host` in the order of the modules, so the main ones come first.
pub(crate) mod builder;
pub(crate) mod node;
pub(super) mod rules;
pub(super) mod value_watch;
pub(super) mod watch;

pub(super) mod index;
pub(super) mod snapshot;

pub(super) mod admin;
pub(super) mod bulk;
#[cfg(doctest)]
mod compile_tests;
pub(super) mod imports;
pub(crate) mod ready;
pub(super) mod undo;

pub(crate) mod backup;
mod blocking;
mod exit;
pub(crate) mod host_guard;
mod job_task;
mod node_internals;
pub(crate) mod pipe;
pub(super) mod presence;
pub(crate) mod retire;
pub(super) mod sort_keys;
pub(super) mod stream;
pub(super) mod subscription;
