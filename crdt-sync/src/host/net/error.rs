//! The errors of a host. Each documents the state that it leaves behind.

use crate::net::error::NodeError;
use crate::proto::RecoverError;
use crate::store::StoreError;

/// The reason why a host did not delete a document, or did not set its expiry. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteError {
    /// These members have not announced that they can delete. They have just joined, or have a store without
    /// [tombstones](crate::store::Store::tombstones).
    #[error("these members cannot delete documents yet: {}; start them with a store that keeps tombstones, or retire them", .names.join(", "))]
    OldMembers {
        /// The names of the members. They can include this host.
        names: Vec<String>,
    },
    /// The local clock is behind a time that the members have agreed on, and no peer has sent its clock reading.
    #[error("the clock of this host is behind, and it has no connection to another host; correct the clock")]
    ClockBehind,
    /// The name is invalid, the document cannot be loaded, or the host may not write it.
    #[error("{0}")]
    Open(#[from] OpenError),
}

impl From<NodeError> for DeleteError {
    fn from(error: NodeError) -> Self {
        Self::Open(error.into())
    }
}

/// The reason why a host did not open or forget a document. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The name is empty or longer than 255 bytes.
    #[error("a document name must have 1 to 255 bytes, not {len}")]
    Name {
        /// The length of the name in bytes.
        len: usize,
    },
    /// The document is open with another type.
    #[error("the document {name:?} is open with another type")]
    OtherType {
        /// The name of the document.
        name: String,
    },
    /// The [placement](crate::HostBuilder::placement) assigns the name to other hosts.
    #[error("the placement assigns the document {name:?} to other hosts; open it on one of them")]
    Elsewhere {
        /// The name of the document.
        name: String,
    },
    /// The document has [expired](crate::Host::expire), and a member that may have extended its TTL did not respond
    /// within ten seconds. Nothing was changed. [`Host::delete`](crate::Host::delete) releases the name without waiting
    /// for a response.
    #[error(
        "the document {name:?} has expired unless another member has extended its TTL, and {silent}; try again, or \
         delete it"
    )]
    Expired {
        /// The name of the document.
        name: String,
        /// The members that did not respond.
        silent: crate::proto::Silent,
    },
    /// The store does not support named documents. Use [`RedbStore`](crate::store::RedbStore), for example.
    #[error("{place}: this store does not support named documents; use `RedbStore`")]
    OneDocument {
        /// The store: the path of its file.
        place: String,
    },
    /// The store cannot be read or written.
    #[error("the store cannot be used: {0}")]
    Store(#[source] StoreError),
    /// The content of the store is damaged, or belongs to another type, cluster or version. It was not changed.
    #[error("cannot load the document {name:?}: {error}; the store is unchanged")]
    Recover {
        /// The name of the document.
        name: String,
        /// The cause.
        #[source]
        error: RecoverError,
    },
    /// The document cannot be forgotten, because it has handles. Drop them first.
    #[error("the document {name:?} is in use; drop its handles first")]
    InUse {
        /// The name of the document.
        name: String,
    },
    /// The document cannot be forgotten, because this host holds [`BoundedCounter`](crdt_core::BoundedCounter) escrow
    /// rights in it that no connected peer took over. Open it here and on a peer first.
    #[error(
        "cannot forget the document {name:?}: no peer took over its escrow rights; \
         open it here and on a connected peer first"
    )]
    HoldsRights {
        /// The name of the document.
        name: String,
    },
    /// The host was shut down.
    #[error("{0}")]
    Host(#[from] NodeError),
    /// The node has [`evict_after`](crate::Builder::evict_after), which is not safe for named documents.
    #[error("cannot open a named document on a node with `evict_after`; use `retire_after` instead")]
    EvictsMembers,
}
