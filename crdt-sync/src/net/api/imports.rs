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
    /// Merges data that came by another way than a peer, such as a saved file: `node.import(doc.to_delta())`. Its new part
    /// becomes an update of this node, so all nodes get it. A second import of the same data writes nothing.
    ///
    /// Removals in the cluster stay valid for all writes that the cluster had seen. But a write that it never saw can bring
    /// back a key of an [`LwwMap`](crdt_core::LwwMap) whose tombstone is gone.
    ///
    /// A new entry of a counter makes its writer a guest of the document. Removed keys then keep their memory, unless you set
    /// [`free_beside_guests`](crate::Config::free_beside_guests). The same holds for an entry that may be a counter in a newer
    /// build: one of an unknown field, or an [unreadable](crdt_core::Doc::unreadable_len) one without a timestamp.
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

    /// Fills new fields from old data. The result counts once, however many nodes run a migration of this name.
    ///
    /// `write` gets the present document and an empty editor. [`Delta::migration`] has its rules. Call this method after each
    /// start or [`open`](crate::Host::open), also if the migration has run. If another node has migrated different data, this
    /// node then removes the losing copy when the two meet.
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
    /// Works like [`try_update_if`](Node::try_update_if), but shares the texts that `edit` makes of plain strings.
    ///
    /// If it makes any, it is only a trial. Their conversions and `again` follow under the same lock. The rule checks
    /// `again` too, because another writer can have edited the shared text.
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
        // The error `None` ends a successful trial.
        let edit = |json: JsonEditor<'_>| {
            let value = edit(json).map_err(Some)?;
            strings.replace(json.copied_strings());
            Ok(value)
        };
        let check = |change: &Delta<Json>, doc: &Doc<Json>| {
            rule.as_ref().map_or(Ok(()), |rule| rule(&doc.offered(change), doc))
        };
        let accepts = |change: &Delta<Json>, doc: &Doc<Json>| {
            check(change, doc).map_err(Some)?;
            if strings.borrow().is_empty() { Ok(()) } else { Err(None) }
        };
        Ok(self.write(|engine, now| {
            engine.assume_order(!has_rule);
            match engine.write_if(now, None, edit, accepts) {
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
