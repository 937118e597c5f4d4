//! Imports, forks and migrations on a node.

use crdt_core::codec::InitialError;
use crdt_core::{Delta, Fork};

use super::node::Node;
use crate::net::error::{NodeError, TryError};
use crate::net::replicated::Replicated;
use crate::proto::Written;

/// # Imports, forks and migrations
/// Changes that were written outside the node.
impl<T: Replicated> Node<T> {
    /// Merges data that arrived out of band, such as a saved file: `node.import(doc.to_delta())`. The new part becomes
    /// a local update and replicates to all nodes. Importing the same data again writes nothing.
    ///
    /// Removals still apply to all writes that the cluster had seen. However, an unseen write can resurrect a key of an
    /// [`LwwMap`](crdt_core::LwwMap) whose tombstone has been garbage-collected.
    ///
    /// The writer of a new counter entry may continue its total in a later import. The tombstones of its removed increments
    /// therefore stay, like those of forks from then on. Other tombstones are still garbage-collected. The same applies to an entry
    /// that may be a counter in a newer build: an entry of an unknown field, or an
    /// [unreadable](crdt_core::Doc::unreadable_len) one without a timestamp.
    ///
    /// If such a delta also has new entries of a node that has written in this cluster, all tombstones stay, as for a client
    /// replica. [`free_beside_guests`](crate::Config::free_beside_guests) lets both kinds go.
    ///
    /// # Errors
    /// As [`update`](Node::update), but the delta may exceed [`max_update_bytes`](crate::Config::max_update_bytes).
    #[doc(alias("merge", "load"))]
    pub fn import(&self, delta: Delta<T>) -> Result<Written<()>, NodeError> {
        self.write(|engine, now| engine.import(now, delta))?.map_err(NodeError::Update)
    }

    /// Writes the edits of a form or a draft as one update. Create the [`Fork`] with `node.read(Fork::of)` when the form opens.
    ///
    /// The edits merge like those of another device, so the changes of others since then stay. As in an
    /// [`import`](Node::import), a write can bring back a removed key of an [`LwwMap`](crdt_core::LwwMap).
    ///
    /// The fork must be a copy of this document. The node does not check that.
    ///
    /// # Errors
    /// As [`import`](Node::import), and [`StockInFork`](crate::error::UpdateError::StockInFork).
    #[doc(alias("fork", "draft", "save"))]
    pub fn commit(&self, fork: Fork<T>) -> Result<Written<()>, NodeError> {
        self.write(|engine, now| engine.commit_fork(now, fork))?.map_err(NodeError::Update)
    }

    /// Populates new fields from old data. The migration takes effect once, however many nodes run it under this name.
    ///
    /// `write` receives the current document and an empty editor; see [`Delta::migration`] for the rules. Call this
    /// method after every startup or [`open`](crate::Host::open), even if the migration has already run. If another
    /// node has migrated different data, this node then removes the losing copy when the two merge.
    ///
    /// # Errors
    /// As [`Delta::migration`] and [`import`](Node::import). Nothing was written.
    pub fn migrate<E: From<InitialError>>(
        &self,
        name: &str,
        write: impl Fn(&T, T::Editor<'_>) -> Result<(), E>,
    ) -> Result<Written<()>, TryError<E>> {
        Ok(self.write(|engine, now| engine.migrate(now, name, write))??)
    }
}
