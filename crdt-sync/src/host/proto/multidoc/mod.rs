//! Multiplexing of many documents over one link. Each document has its own engine, which is unaware of the others.
//!
//! - `mux`: opens and closes one substream for each document
//! - `probe_results`: the differences that probes of single names have found
//! - `backlog`: the documents that a peer or this host lacks
//! - `eviction`: when a document is loaded, offered and evicted, and when its substreams are idle
//! - `policy`: a host's responses to the frames of a link
//! - `deletion`: the same for tombstones
//! - `output`: the next frames for a link

pub(crate) mod backlog;
pub(crate) mod deletion;
pub(crate) mod eviction;
pub(crate) mod mux;
pub(crate) mod output;
pub(crate) mod policy;
pub(crate) mod probe_results;
