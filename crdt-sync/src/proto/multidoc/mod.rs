//! Many documents on one link. Each document has its own engine, which knows nothing of this.
//!
//! - `digest`: finds the documents that differ between two hosts
//! - `mux`: opens and closes one substream for each document

pub(super) mod digest;
pub(super) mod mux;
