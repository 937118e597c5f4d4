//! Imports, forks and migrations on a node.

use std::cell::RefCell;

use crdt_core::codec::InitialError;
use crdt_core::{Delta, Doc, Fork, Json, JsonEditor, Offered};

use super::node::Node;
use crate::net::error::{NodeError, TryError};
use crate::net::replicated::Replicated;
use crate::proto::{TryUpdateError, Written};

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
    /// As [`import`](Node::import), and [`StockInFork`](crate::UpdateError::StockInFork).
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

impl Node<Json> {
    /// Like [`try_update_if`](Node::try_update_if), for an edit that may treat a plain string as a collaborative text.
    ///
    /// If two writers each converted that string in their own edit, they would create two separate texts. So if `edit`
    /// converts any, its changes are discarded. The node converts those strings in a way that is equal on all writers,
    /// and then runs `again`, which must repeat the edit. It holds the lock throughout.
    ///
    /// The rule validates both runs, because another writer may already have edited the shared text.
    ///
    /// # Errors
    /// As [`try_update_if`](Node::try_update_if).
    #[doc(hidden)]
    pub fn try_update_texts<R, E>(
        &self,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<R, E>,
        again: impl FnOnce(JsonEditor<'_>) -> Result<R, E>,
        rule: Option<impl Fn(&Offered<'_, Json>, &Doc<Json>) -> Result<(), E>>,
    ) -> Result<Written<R>, TryError<E>> {
        let strings = RefCell::new(Vec::new());
        let has_rule = rule.is_some();
        // `Err(None)` rolls back a successful dry run.
        let edit = |json: JsonEditor<'_>| {
            let value = edit(json).map_err(Some)?;
            strings.replace(json.copied_strings());
            Ok(value)
        };
        let check = |change: &Delta<Json>, doc: &Doc<Json>| {
            rule.as_ref().map_or(Ok(()), |rule| rule(&doc.offered(change), doc))
        };
        let check_first_attempt = |change: &Delta<Json>, doc: &Doc<Json>| {
            check(change, doc).map_err(Some)?;
            if strings.borrow().is_empty() { Ok(()) } else { Err(None) }
        };
        Ok(self.write(|engine, now| {
            engine.assume_order(!has_rule);
            match engine.write_if(now, None, edit, check_first_attempt) {
                Ok(written) => Ok(written),
                Err(TryUpdateError::Update(error)) => Err(TryUpdateError::Update(error)),
                Err(TryUpdateError::Closure(Some(error))) => Err(TryUpdateError::Closure(error)),
                Err(TryUpdateError::Closure(None)) => {
                    for (string, _) in strings.take() {
                        engine.convert_string(now, string);
                    }
                    engine.assume_order(!has_rule);
                    engine.write_if(now, None, again, check)
                }
            }
        })??)
    }
}
