//! The documents of a host, by name.

use std::fmt;

use crdt_core::Json;
use crdt_sync::{Host, Node, OpenError};

use crate::access::Right;

/// The documents of a host. Unused documents are in the store only.
#[derive(Debug)]
pub struct Documents {
    host: Host,
    /// The maximum number of documents that requests can create.
    most: usize,
}

/// The reason why a request cannot open a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The name contains a control character.
    Name,
    /// The host has this number of documents, which is its limit.
    Full(usize),
    /// The reason of the host.
    Host(OpenError),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => f.write_str("a document name has no control characters"),
            Self::Full(most) => write!(f, "this host has {most} documents, which is its limit"),
            Self::Host(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Refused {}

impl Documents {
    /// Creates the documents of a host.
    #[must_use]
    pub fn new(host: Host, most: usize) -> Self {
        Self { host, most }
    }

    /// Returns the node of a document, which can be empty. If the document is new, the host keeps it from now on.
    ///
    /// # Errors
    /// If the name is not possible, or the host has too many documents.
    pub async fn open(&self, name: &str) -> Result<Node<Json>, Refused> {
        if name.chars().any(char::is_control) {
            return Err(Refused::Name);
        }
        if !self.host.contains(name) && self.host.document_count() >= self.most {
            return Err(Refused::Full(self.most));
        }
        self.host.open(name).await.map_err(Refused::Host)
    }

    /// Returns the node of a document that this host has.
    ///
    /// # Errors
    /// As [`open`](Documents::open).
    pub async fn find(&self, name: &str) -> Result<Option<Node<Json>>, Refused> {
        if self.host.contains(name) { self.open(name).await.map(Some) } else { Ok(None) }
    }

    /// Returns the node of a document that a user with this right follows. Only a writer creates documents.
    ///
    /// # Errors
    /// As [`open`](Documents::open).
    pub async fn follow(&self, name: &str, right: Right) -> Result<Option<Node<Json>>, Refused> {
        match right {
            Right::Write => self.open(name).await.map(Some),
            Right::Read => self.find(name).await,
            Right::None => Ok(None),
        }
    }

    /// Returns the host, with the state of its links and its store.
    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }
}
