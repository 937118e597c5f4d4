//! The methods of the `Hub` for named documents.
//!
//! - `catalog`: finds documents by name
//! - `placement`: applies the placement to the links
//! - `backlogs`: the documents that each peer lacks
//! - `link_context`: exposes one link to the replication policy; opens and closes substreams
//! - `host_context`: exposes the host to the rules for replica hosts

pub(crate) mod backlogs;
pub(crate) mod catalog;
pub(crate) mod host_context;
pub(crate) mod link_context;
pub(crate) mod placement;
