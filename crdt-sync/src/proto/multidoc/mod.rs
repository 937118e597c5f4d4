//! Many documents on one link. Each document has its own engine, which knows nothing of this.
//!
//! - `digest`: finds the documents that differ between two hosts
//! - `placement`: which hosts hold which names
//! - `tombstone`: the deletions and the expiry of one name
//! - `tombstones`: all tombstones of a host
//! - `mux`: opens and closes one substream for each document
//! - `backlog`: the documents that a peer or this host lacks
//! - `residence`: when a document is loaded, offered and evicted, and when its substreams are idle
//! - `policy`: the answers of a host to the frames of a link
//! - `deletion`: the same for tombstones

pub(super) mod backlog;
pub(crate) mod deletion;
pub(super) mod digest;
pub(super) mod mux;
pub(crate) mod placement;
pub(crate) mod policy;
pub(crate) mod residence;
pub(crate) mod tombstone;
pub(crate) mod tombstones;
