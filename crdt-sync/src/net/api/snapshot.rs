//! Snapshots: immutable copies of a document, for reads that take long.

use std::fmt;
use std::sync::Arc;

use crdt_core::Doc;
use parking_lot::Mutex;

use super::node::Node;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::error::NodeError;
use crate::net::reads::copies::Copies;
use crate::net::replicated::Replicated;
use crate::net::seam::{HostLayer, Need};

/// A source of repeated snapshots, from [`Node::snapshots`]. It keeps a copy of the document, so a snapshot costs only the
/// changes since the previous one.
///
/// Clones share the copy. Like a clone of the node, this handle keeps the node running.
pub struct Snapshots<T: Replicated> {
    node: Node<T>,
    copies: Arc<Mutex<Copies<T>>>,
}

/// # Snapshots
impl<T: Replicated> Node<T> {
    /// Returns an immutable copy of the document, for an export or another long read. It holds no lock, and threads can share it.
    ///
    /// The snapshot is a state that this node had during the call. So it has all earlier writes, and no part of an update
    /// without the rest. The call copies the whole document, in short steps between which writes go on. For a large document,
    /// call it on a thread that may block. For frequent snapshots, use [`snapshots`](Node::snapshots).
    ///
    /// During the copy, writers get up to half of its speed.
    ///
    /// ```
    /// use crdt_core::LwwMap;
    /// use crdt_sync::{Identity, Node};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Identity::from_secret("shop", "tokyo", &Identity::new_secret())?;
    /// let node = Node::<LwwMap<String, u32>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// node.update(|prices| prices.insert("tea".to_owned(), 3))?;
    /// let prices = node.snapshot()?;
    /// node.update(|prices| prices.insert("tea".to_owned(), 4))?;
    /// assert_eq!(prices.get("tea"), Some(&3));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the document was deleted, or the call comes from within the node's own `update` or `read`.
    #[doc(alias("export", "copy", "dump"))]
    pub fn snapshot(&self) -> Result<Arc<Doc<T>>, NodeError> {
        self.snapshots().latest()
    }

    /// Returns a source of repeated snapshots. It takes no memory before the first one.
    #[must_use]
    pub fn snapshots(&self) -> Snapshots<T> {
        Snapshots { node: self.clone(), copies: Arc::default() }
    }
}

impl<T: Replicated> Snapshots<T> {
    /// Returns a [snapshot](Node::snapshot) of the document as it is now.
    ///
    /// If the document has changed while a reader still has the previous snapshot, the handle makes a second copy, and then
    /// alternates between the two. If readers have both, each call after a change copies the whole document.
    ///
    /// # Errors
    /// As [`Node::snapshot`].
    pub fn latest(&self) -> Result<Arc<Doc<T>>, NodeError> {
        let loaded = self.node.loaded();
        let _guard = ReentrancyGuard::enter(loaded)?;
        loaded.check_not_deleted()?;
        loaded.record_access();
        // A named document gets the writes of peers at once only after it was offered to them.
        self.node.hub().request(loaded, Need::Changes);
        Ok(self.copies.lock().latest(self.node.typed()))
    }
}

impl<T: Replicated> Clone for Snapshots<T> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), copies: self.copies.clone() }
    }
}

impl<T: Replicated> fmt::Debug for Snapshots<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshots").field("node", &self.node).finish_non_exhaustive()
    }
}
