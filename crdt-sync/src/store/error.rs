//! Errors of a store.

use std::io;

/// The reason why a store could not be opened or written. Its content is unchanged, except that the last
/// batch may have been written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {fault}")]
#[non_exhaustive]
pub struct StoreError {
    /// The location of the store, such as the path of its file.
    #[doc(alias = "path")]
    pub place: String,
    /// The kind of the error.
    pub fault: StoreFault,
}

/// The kind of a [`StoreError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreFault {
    /// The disk is full, read-only, broken or missing. The node tries again.
    #[error("{reason}")]
    Disk {
        /// The kind of the operating system's error.
        kind: io::ErrorKind,
        /// The text of this error.
        reason: String,
    },
    /// Another node uses the file, in this process or another one. It may also have been dropped and not
    /// finished its shutdown.
    #[error("in use by a node that is running or shutting down; each node needs its own file")]
    InUse,
    /// The file is not a store.
    #[error("not a store of this program ({reason}); the file is unchanged, choose another path")]
    NotAStore {
        /// The difference that was found.
        reason: String,
    },
    /// The file is a store, but its content is corrupt.
    #[error(
        "the file is damaged ({reason}) and unchanged; move it away, and the node gets all data from its peers"
    )]
    Damaged {
        /// A description of the corruption.
        reason: String,
    },
    /// While the file was open, it was replaced or lost written data.
    #[error("the file was replaced, or has lost data, while the node was running; start the node again")]
    Replaced,
    /// A backup is truncated, corrupt or from a newer version. Nothing was restored from it.
    #[error("the backup cannot be used ({reason}); copy it again, or take another one")]
    BadBackup {
        /// The defect that was found.
        reason: String,
    },
    /// A backup of this host could lack acknowledged data, so none was begun.
    #[error("a backup of this host could lack data ({reason}); back up another host")]
    Incomplete {
        /// Why the host or its store may lack data.
        reason: String,
    },
}

impl StoreError {
    /// Returns an error of the store with this name.
    #[must_use]
    pub fn new(place: impl Into<String>, fault: StoreFault) -> Self {
        Self { place: place.into(), fault }
    }
}

impl From<&io::Error> for StoreFault {
    fn from(error: &io::Error) -> Self {
        Self::Disk { kind: error.kind(), reason: error.to_string() }
    }
}
