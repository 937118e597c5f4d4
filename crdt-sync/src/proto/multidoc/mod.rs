//! Many documents on one link. Each document has its own engine, which knows nothing of this.
//!
//! - `digest`: finds the documents that differ between two hosts
//! - `placement`: which hosts hold which names
//! - `clocks`: the clocks of the other members
//! - `join`: whether a host that has started is ready
//! - `tombstone`: the deletions and the expiry of one name
//! - `tombstones`: all tombstones of a host, and the facts that it stores with them
//! - `mux`: opens and closes one substream for each document
//! - `backlog`: the documents that a peer or this host lacks
//! - `residence`: when a document is loaded, offered and evicted, and when its substreams are idle
//! - `policy`: the answers of a host to the frames of a link
//! - `deletion`: the same for tombstones
//! - `copied`: whether a peer has stored the data of a host that stops
//! - `certainty`: the placement of a host, and the lines that it is not sure of
//! - `site`: a whole host, as the following layers see it
//! - `keepers`: the rule that says which members must answer about a name
//! - `review`: the question *sure*
//! - `sole_holder`: whether a host alone decides about a name
//! - `question`: the question *heard*
//! - `expiry`: when expired documents and old tombstones go
//! - `moves`: documents that the placement moves

pub(super) mod backlog;
pub(crate) mod certainty;
mod clocks;
pub(crate) mod copied;
pub(crate) mod deletion;
pub(super) mod digest;
pub(crate) mod expiry;
pub(crate) mod join;
pub(crate) mod keepers;
pub(crate) mod moves;
pub(super) mod mux;
pub(crate) mod placement;
pub(crate) mod policy;
pub(crate) mod question;
pub(crate) mod residence;
pub(crate) mod review;
pub(crate) mod site;
mod sole_holder;
pub(crate) mod tombstone;
pub(crate) mod tombstones;
