//! Presence: ephemeral state that the clients of a document share, such as cursors.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::node::Node;
use crate::net::document::presence::Record;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;

/// User names are truncated to this length.
const MAX_USER_BYTES: usize = 255;

/// One client's presence in a document, visible on all hosts of the cluster. Use it for names and cursors.
///
/// Each client has one short value, which is never persisted and is removed when this handle is dropped. If the
/// client's host fails or is unreachable, the value expires on other hosts after about ten seconds.
///
/// ```
/// use crdt_core::Text;
/// use crdt_sync::{Node, certs::Ca};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let identity = Ca::generate("notes")?.issue("tokyo")?;
/// # let node = Node::<Text>::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
/// let (ann, bob) = (node.presence("ann"), node.presence("bob"));
/// ann.set(Some("line 7"))?;
/// assert_eq!(bob.changes().await[0].value(), Some("line 7"));
/// drop(ann);
/// assert_eq!(bob.changes().await[0].value(), None);
/// # Ok(())
/// # }
/// ```
pub struct Presence {
    hub: Arc<Hub>,
    /// This client's record, without a value.
    local: Record,
    has_value: AtomicBool,
    /// `None` only while the handle is dropped.
    changed: Option<watch::Receiver<()>>,
    /// The other clients' records as last returned by [`changes`](Presence::changes), by client id, each with its
    /// change number.
    delivered: Mutex<BTreeMap<u64, (u64, Arc<Record>)>>,
}

/// The new value of another client, from [`Presence::changes`].
#[derive(Clone, Debug)]
pub struct PresenceChange(Arc<Record>);

/// # Presence
impl<T: Replicated> Node<T> {
    /// Adds a client to the users of this document. Others see the first 255 bytes of `user` with its value.
    #[doc(alias("awareness", "cursor", "caret"))]
    #[must_use]
    pub fn presence(&self, user: &str) -> Presence {
        Presence::new(self.hub(), self.document(), user)
    }
}

impl Presence {
    /// The largest value in bytes.
    pub const MAX_BYTES: usize = 16 << 10;

    fn new(hub: &Arc<Hub>, document: &str, user: &str) -> Self {
        let end =
            (0..=user.len().min(MAX_USER_BYTES)).rev().find(|end| user.is_char_boundary(*end)).unwrap_or(0);
        let id = u64::from_le_bytes(env::random());
        let local = Record {
            document: document.to_owned(),
            id,
            version: 0,
            user: user[..end].to_owned(),
            value: None,
        };
        let changed = Some(hub.presences.lock().enter(document));
        Self {
            hub: hub.clone(),
            local,
            has_value: AtomicBool::new(false),
            changed,
            delivered: Mutex::default(),
        }
    }

    /// Replaces the value. `None` hides this client from the others.
    ///
    /// # Errors
    /// If the value is too large, or the host's presence table is full. The previous value is kept.
    pub fn set(&self, value: Option<&str>) -> Result<(), PresenceError> {
        if value.is_some_and(|value| value.len() > Self::MAX_BYTES) {
            return Err(PresenceError::TooLarge);
        }
        let mut table = self.hub.presences.lock();
        if value.is_none() && !self.has_value.load(Ordering::Relaxed) {
            return Ok(());
        }
        if !table.publish(Record { value: value.map(str::to_owned), ..self.local.clone() }, env::instant()) {
            return Err(PresenceError::Full);
        }
        self.has_value.store(value.is_some(), Ordering::Relaxed);
        Ok(())
    }

    /// Waits until other clients have changed their values or left, and returns the latest value of each. The first
    /// call returns all present clients. Cancel-safe: dropping the future loses no change.
    pub async fn changes(&self) -> Vec<PresenceChange> {
        let mut changed = self.changed.clone();
        loop {
            let changes = self.take_changes();
            if !changes.is_empty() {
                return changes;
            }
            let Some(changed) = changed.as_mut() else { return changes };
            // This cannot fail, because the table keeps the sender while a receiver exists.
            let _ = changed.changed().await;
        }
    }

    fn take_changes(&self) -> Vec<PresenceChange> {
        let mut delivered = self.delivered.lock();
        let table = self.hub.presences.lock();
        let others = table.present(&self.local.document).filter(|(_, record)| record.id != self.local.id);
        let present = others.map(|(number, record)| (record.id, (number, record.clone()))).collect();
        drop(table);
        let mut before = std::mem::replace(&mut *delivered, present);
        let mut changes = Vec::new();
        for (id, (number, record)) in &*delivered {
            if before.remove(id).is_none_or(|(old, _)| old != *number) {
                changes.push(PresenceChange(record.clone()));
            }
        }
        let departed =
            before.into_values().map(|(_, record)| Record { value: None, ..Record::clone(&record) });
        changes.extend(departed.map(|record| PresenceChange(Arc::new(record))));
        changes
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        // This cannot fail, because clearing a value needs no extra capacity.
        let _ = self.set(None);
        self.changed = None;
        self.hub.presences.lock().leave(&self.local.document);
    }
}

impl fmt::Debug for Presence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Presence").field("user", &self.local.user).finish_non_exhaustive()
    }
}

impl PresenceChange {
    /// Returns the random id of the client's [`Presence`].
    #[must_use]
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns the name from [`Node::presence`].
    #[must_use]
    pub fn user(&self) -> &str {
        &self.0.user
    }

    /// Returns the value, or `None` if the client has left.
    #[must_use]
    pub fn value(&self) -> Option<&str> {
        self.0.value.as_deref()
    }
}

/// The reason why [`Presence::set`] rejected a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PresenceError {
    /// The value exceeds [`Presence::MAX_BYTES`].
    TooLarge,
    /// The values of all clients have reached this host's limit of 64 MiB.
    Full,
}

impl fmt::Display for PresenceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge => write!(f, "presence data must not exceed {} bytes", Presence::MAX_BYTES),
            Self::Full => f.write_str("this host has reached its limit for presence data"),
        }
    }
}

impl Error for PresenceError {}
