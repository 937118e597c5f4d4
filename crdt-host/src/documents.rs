//! The documents of a host, by name.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crdt_core::Json;
use crdt_sync::host::OpenError;
use crdt_sync::{Host, Node};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::access::Right;

/// The longest document name in bytes.
const MAX_NAME: usize = 255;
/// The interval at which a subscriber checks whether its document has arrived from a peer.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum interval between warnings about the document limit.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The documents of a host. Idle documents are evicted to the store.
#[derive(Debug)]
pub struct Documents {
    host: Host,
    /// The maximum number of documents that requests can create.
    most: usize,
    /// One document is created at a time, so that concurrent requests cannot exceed the limit. The value is the number of
    /// unlisted documents at their last count, plus the drafts since then.
    creating: tokio::sync::Mutex<usize>,
    created: Notify,
    /// The time of the last warning about the limit.
    warned: Mutex<Option<Instant>>,
}

/// The reason why a request cannot open a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The name contains a control character, or is new and has the segment `.` or `..`.
    Name,
    /// The host has reached this document limit.
    Full(usize),
    /// The host failed to open the document.
    Host(OpenError),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => f.write_str(
                "a document name must not contain control characters, and a new one must not have a segment `.` or `..`",
            ),
            Self::Full(1) => f.write_str("this host has one document, which is its limit; \
                delete it, or raise --max-documents"),
            Self::Full(limit) => write!(f, "this host has {limit} documents, which is its limit; \
                delete some, or raise --max-documents"),
            Self::Host(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Refused {}

impl Documents {
    /// Creates the documents of a host.
    #[must_use]
    pub fn new(host: Host, max_documents: usize) -> Self {
        Self {
            host,
            most: max_documents,
            creating: tokio::sync::Mutex::new(0),
            created: Notify::new(),
            warned: Mutex::new(None),
        }
    }

    /// Returns the node of a document, which can be empty. If the document is new, the host keeps it from now on.
    ///
    /// # Errors
    /// If the name is invalid, or the host has too many documents.
    pub async fn open(&self, name: &str) -> Result<Node<Json>, Refused> {
        let node = self.open_draft(name).await?;
        if self.host.contains(name) {
            return Ok(node);
        }
        let node = self.host.open(name).await.map_err(Refused::Host)?;
        self.announce_creation();
        Ok(node)
    }

    /// Wakes the subscribers that wait for a document to be created.
    pub(crate) fn announce_creation(&self) {
        self.created.notify_waiters();
    }

    /// Returns the node of a document, or a draft that becomes a document with its first change. An open draft or empty
    /// document counts toward the limit, so that a later change cannot exceed it.
    pub(crate) async fn open_draft(&self, name: &str) -> Result<Node<Json>, Refused> {
        check_name(name)?;
        if let Some(node) = self.open_listed(name).await? {
            return Ok(node);
        }
        // Clients normalize dot segments in a URL, and would reach another document. `fetch` also treats `\` as a
        // slash.
        if name.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) && !self.host.contains(name) {
            return Err(Refused::Name);
        }
        if self.host.expires_at(name).is_some() && !self.host.contains(name) {
            // Reusing an expired name waits for other hosts. Wait outside the lock, so that other creations can
            // proceed.
            drop(self.host.open_draft::<Json>(name).await.map_err(Refused::Host)?);
        }
        let mut estimate = self.creating.lock().await;
        let listed = self.host.document_count();
        // An exact count scans all drafts, and one browser client can have thousands. Far below the limit, the estimate
        // is enough.
        if listed + *estimate >= self.most / 2 {
            let unlisted = self.host.unlisted();
            *estimate = unlisted.len();
            let is_new = !unlisted.iter().any(|open| open == name) && !self.host.is_listed(name);
            if is_new && self.host.document_count() + unlisted.len() >= self.most {
                self.warn_of_limit();
                return Err(Refused::Full(self.most));
            }
        }
        *estimate += 1;
        self.host.open_draft(name).await.map_err(Refused::Host)
    }

    /// Returns the node of a document that has a value, and so already counts toward the limit.
    pub(crate) async fn open_listed(&self, name: &str) -> Result<Option<Node<Json>>, Refused> {
        if !self.host.is_listed(name) {
            return Ok(None);
        }
        self.host.open_draft(name).await.map(Some).map_err(Refused::Host)
    }

    /// Returns the node of an existing document, which may be empty.
    ///
    /// # Errors
    /// As [`open`](Documents::open).
    pub async fn find(&self, name: &str) -> Result<Option<Node<Json>>, Refused> {
        if !self.host.contains(name) {
            return Ok(None);
        }
        // Open a draft, so that a concurrently deleted document is not recreated.
        self.host.open_draft(name).await.map(Some).map_err(Refused::Host)
    }

    /// Returns the node to which a user with this access level subscribes. Only a writer's first change creates the
    /// document. Until then, a reader gets the empty node only while a writer is subscribed, or after a deletion.
    ///
    /// # Errors
    /// As [`open`](Documents::open).
    pub async fn follow(&self, name: &str, right: Right) -> Result<Option<Node<Json>>, Refused> {
        match right {
            Right::Write => self.open_draft(name).await.map(Some),
            Right::Read if self.host.drafts().iter().any(|draft| draft == name) => {
                self.open_draft(name).await.map(Some)
            }
            // The node notifies a browser client that its copy was deleted.
            Right::Read if self.is_deleted(name) => {
                self.host.open_draft(name).await.map(Some).map_err(Refused::Host)
            }
            Right::Read => self.find(name).await,
            Right::None => Ok(None),
        }
    }

    /// Returns the host, with the state of its links and its store.
    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Returns whether this host has a document, or may report it as missing.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.host.is_listed(name) || self.host.may_report_missing_of(name)
    }

    /// Returns the maximum number of documents that requests can create.
    pub(crate) fn limit(&self) -> usize {
        self.most
    }

    /// Waits until this host has a document, and returns its node.
    pub(crate) async fn wait_for(&self, name: &str) -> Result<Node<Json>, Refused> {
        loop {
            let created = self.created.notified();
            if let Some(node) = self.find(name).await? {
                return Ok(node);
            }
            // Check again after either a notification or the timeout.
            let _ = timeout(POLL_INTERVAL, created).await;
        }
    }

    fn is_deleted(&self, name: &str) -> bool {
        self.host.deletion_mark(name).has_deletion() && self.host.expires_at(name).is_none()
    }

    fn warn_of_limit(&self) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(status = 507, limit = self.most, "new document refused; raise --max-documents");
        }
    }
}

/// Checks a name without opening its document.
pub(crate) fn check_name(name: &str) -> Result<(), Refused> {
    if name.chars().any(char::is_control) {
        return Err(Refused::Name);
    }
    if name.is_empty() || name.len() > MAX_NAME {
        return Err(Refused::Host(OpenError::Name { len: name.len() }));
    }
    Ok(())
}
