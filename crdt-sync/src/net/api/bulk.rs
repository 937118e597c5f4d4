//! Edits of many items, in several updates.

use std::fmt;
use std::ops::Range;

use super::node::Node;
use crate::net::error::NodeError;
use crate::net::replicated::Replicated;
use crate::proto::{Token, UpdateError};

/// An update holds the lock, so a batch stays below both limits, unless it has a single item. The data of so few items also
/// stays in the processor's cache between their edit and their merge.
const MAX_BATCH_ITEMS: usize = 100;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// The reason why [`Node::update_each`] did not apply all items.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct UpdateEachError {
    /// The indices of the items that have changed nothing, in ascending order. Every other item was applied once.
    pub unapplied: Vec<usize>,
    /// The error of the last one.
    #[source]
    pub cause: NodeError,
}

impl fmt::Display for UpdateEachError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of the items failed and changed nothing, and all others were applied; last error: ",
            self.unapplied.len()
        )?;
        match &self.cause {
            // The node's own text would recommend this very call.
            NodeError::Update(error) => error.fmt(f),
            error => error.fmt(f),
        }
    }
}

/// # Bulk edits
impl<T: Replicated> Node<T> {
    /// Applies an edit to each item in order, in as many updates as the size limit needs. Returns a token for all of them.
    ///
    /// **The call is not atomic.** It releases the lock after at most 100 items, so readers and peers can see a part of
    /// them, and other writes can come between. Only the changes of one item always stay together.
    ///
    /// If a batch turns out too large, it is discarded and split. So `edit` can run several times for an item, but takes
    /// effect once. The call collects all items first and blocks its thread, so use `spawn_blocking` for very many.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let node = Node::<OrSet<u32>>::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    /// node.update_each(0..5_000, |orders, id| orders.insert(*id))?;
    ///
    /// let old: Vec<u32> = node.read(|orders| orders.iter().copied().filter(|id| *id < 4_000).collect())?;
    /// node.update_each(old, |orders, id| _ = orders.remove(id))?;
    /// assert_eq!(node.read(|orders| orders.len())?, 1_000);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`update`](Node::update). The error lists the items that were not applied. The call skips an item that is too
    /// large by itself or cannot be encoded, and continues with the others. Any other cause ends it.
    #[doc(alias("batch", "bulk", "chunks", "update_many"))]
    pub fn update_each<I>(
        &self,
        items: impl IntoIterator<Item = I>,
        edit: impl Fn(&T::Editor<'_>, &I),
    ) -> Result<Token, UpdateEachError> {
        // The iterator may call this node, so it must not run under the lock.
        let items = Vec::from_iter(items);
        self.write_batches(items.len(), &|editor, index| edit(editor, &items[index]))
    }

    fn write_batches(
        &self,
        count: usize,
        edit: &dyn Fn(&T::Editor<'_>, usize),
    ) -> Result<Token, UpdateEachError> {
        let mut unapplied = Vec::new();
        let mut failure = None;
        let mut next = 0;
        let mut batch_len = MAX_BATCH_ITEMS;
        while next < count {
            let batch = next..count.min(next + batch_len);
            match self.write_batch(batch.clone(), edit) {
                Ok(Some(fitting)) => {
                    next = batch.end;
                    batch_len = fitting.clamp(1, MAX_BATCH_ITEMS.min(2 * batch_len));
                }
                Err(cause) if batch.len() == 1 || !depends_on_items(&cause) => {
                    next = if depends_on_items(&cause) { batch.end } else { count };
                    unapplied.extend(batch.start..next);
                    failure = Some(cause);
                }
                // Halving would edit large items many times. One item tells how many fit.
                Ok(None) => batch_len = 1,
                Err(_) => batch_len = batch.len() / 2,
            }
        }
        failure.map_or_else(|| self.token(), Err).map_err(|cause| UpdateEachError { unapplied, cause })
    }

    /// Writes one update. Returns how many such items would fill three quarters of a batch, or `None` if it is too large.
    fn write_batch(
        &self,
        batch: Range<usize>,
        edit: &dyn Fn(&T::Editor<'_>, usize),
    ) -> Result<Option<usize>, NodeError> {
        let edit_all = |editor: T::Editor<'_>| batch.clone().for_each(|index| edit(&editor, index));
        let written = self.write(|engine, now| {
            // Half the limit leaves room for the differences between the formats.
            let half_limit = engine.erased().config().max_update_bytes / 2;
            let max_bytes = MAX_BATCH_BYTES.min(half_limit);
            let allowed = if batch.len() == 1 { half_limit } else { max_bytes };
            match engine.write_within(now, allowed, &edit_all)? {
                Some(bytes) => Ok(Some(batch.len() * (max_bytes / 4 * 3) / bytes.max(1))),
                None if batch.len() == 1 => engine.update(now, None, edit_all).map(|_| Some(1)),
                None => Ok(None),
            }
        })?;
        written.map_err(NodeError::Update)
    }
}

/// Returns whether other items can succeed after this error.
fn depends_on_items(error: &NodeError) -> bool {
    matches!(error, NodeError::Update(UpdateError::TooLarge { .. } | UpdateError::Unencodable { .. }))
}
