//! Many documents on one link. Each document has its own engine, which knows nothing of this.
//!
//! - `mux`: opens and closes one substream for each document
//! - `backlog`: the documents that a peer or this host lacks
//! - `eviction`: when a document is loaded, offered and evicted, and when its substreams are idle
//! - `policy`: the answers of a host to the frames of a link
//! - `deletion`: the same for tombstones
//! - `output`: the next frames for a link

pub(crate) mod backlog;
pub(crate) mod deletion;
pub(crate) mod eviction;
pub(crate) mod mux;
pub(crate) mod output;
pub(crate) mod policy;
