//! The host's part of the I/O driver. Each folder extends the one of the same name in `net`.
//!
//! - `error`: the errors of `Host`
//! - `document`: the table of all documents
//! - `link`: the substreams of one connection
//! - `hub`: the shared state
//! - `tasks`: background tasks and asynchronous operations
//! - `layer`: the calls from the node
//! - `api`: `Host` and its builder

pub(crate) mod api;
pub(crate) mod document;
pub(crate) mod error;
pub(crate) mod hub;
pub(crate) mod layer;
pub(crate) mod link;
pub(crate) mod tasks;
