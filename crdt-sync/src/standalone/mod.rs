//! Implements the [seam](crate::net::seam) in a build without the feature `host`.
//!
//! To its peers, such a node is a device that has opened no named document. It neither reads nor writes the named documents and
//! tombstones in its store, so a later build with the feature finds them unchanged.
//!
//! - `completeness`: decides whether the node has the data of its cluster
//! - `second_stream`: the responses on the stream for named documents
//! - `layer`: drives both

mod completeness;
pub(crate) mod layer;
mod second_stream;
