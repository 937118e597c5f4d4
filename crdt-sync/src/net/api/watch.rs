//! The typed changes of a document.

use std::fmt;
use std::sync::{Arc, Weak};

use crdt_core::{Changes, Doc};
use futures_util::{Stream, StreamExt, stream};
use parking_lot::RwLockWriteGuard;
use tokio::sync::watch;

use super::node::Node;
use super::subscription::Subscription;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::document::typed::Document;
use crate::net::error::NodeError;
use crate::net::replicated::Replicated;
use crate::proto::document::Watcher;

/// Reports the keys, items and pieces of text that change on a node, from [`Node::watch`].
///
/// The first report lists the whole document as added, so no change is missed between a read and the watch. Each later
/// report contains the net local and remote changes since the previous one. A slow reader loses nothing: it gets fewer,
/// larger reports. The first report copies the document's entries only if the closure reads them from its [`Changes`].
///
/// Every waiting watch wakes for every write. To follow one value, use [`Node::watch_value`].
///
/// A watch does not keep its node running. Keep a handle of the node.
pub struct Watch<T: Replicated> {
    document: Weak<Document<T>>,
    subscription: Subscription<T>,
    is_shut_down: watch::Receiver<bool>,
    watcher: Watcher,
}

/// # Watching changes
impl<T: Replicated> Node<T> {
    /// Follows the changes of the document, by key. [`Changes`] tells how to match the entries of each type.
    ///
    /// ```
    /// use crdt_core::LwwMap;
    /// use crdt_sync::{Identity, Node};
    /// use std::collections::HashMap;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Identity::from_secret("shop", "tokyo", &Identity::new_secret())?;
    /// let node = Node::<LwwMap<String, u16>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let (mut watch, mut routes) = (node.watch(), HashMap::new());
    /// let mut follow = async || {
    ///     watch.next(|ports, changes| {
    ///         for name in changes.keys(|_, (name, _)| Some(name)) {
    ///             match ports.get(name) {
    ///                 Some(port) => routes.insert(name.clone(), *port),
    ///                 None => routes.remove(name),
    ///             };
    ///         }
    ///         routes.len()
    ///     }).await
    /// };
    /// node.update(|ports| ports.extend([("web".to_owned(), 80), ("mail".to_owned(), 25)]))?;
    /// assert_eq!(follow().await, Some(2));
    /// node.update(|ports| ports.remove("mail"))?;
    /// assert_eq!(follow().await, Some(1));
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("observe", "on_change", "diff"))]
    #[must_use]
    pub fn watch(&self) -> Watch<T> {
        let document = Arc::downgrade(self.typed());
        let subscription = self.subscribe();
        let is_shut_down = self.loaded().is_shut_down.subscribe();
        Watch { document, subscription, is_shut_down, watcher: Watcher::default() }
    }
}

impl<T: Replicated> Watch<T> {
    /// Waits for changes, and calls `on_change` with the current document and those changes. Returns `None` after the
    /// node was shut down or dropped, or its document was deleted.
    ///
    /// `on_change` runs like the closure of [`Node::read`], so keep it short and do not call the node from it.
    /// Cancel-safe: the next call reports the changes. If `on_change` panics, its report is lost, so rebuild your copy
    /// with a new watch.
    pub async fn next<R>(&mut self, on_change: impl FnOnce(&Doc<T>, &Changes<T>) -> R) -> Option<R> {
        let mut on_change = Some(on_change);
        loop {
            if let Some(result) =
                self.try_next(|doc, changes| on_change.take().map(|see| see(doc, changes))).ok()?
            {
                return result;
            }
            tokio::select! {
                biased;
                is_running = self.subscription.changed() => {
                    if !is_running {
                        return None;
                    }
                }
                ended = self.is_shut_down.wait_for(|is_shut_down| *is_shut_down) => drop(ended.ok()?),
            }
        }
    }

    /// Works like [`next`](Watch::next), but discards the changes. Returns `false` after the node's end. The first call does not
    /// wait, so `while watch.changed().await` also runs once for the current state.
    pub async fn changed(&mut self) -> bool {
        self.next(|_, _| ()).await.is_some()
    }

    /// Returns a [`Stream`] of the results of [`next`](Watch::next) with this closure.
    pub fn into_stream<R, F>(self, on_change: F) -> impl Stream<Item = R> + Unpin + use<T, R, F>
    where
        F: FnMut(&Doc<T>, &Changes<T>) -> R,
    {
        let results = stream::unfold((self, on_change), |(mut watch, mut on_change)| async move {
            let result = watch.next(&mut on_change).await?;
            Some((result, (watch, on_change)))
        });
        Box::pin(results.fuse())
    }

    /// Works like [`next`](Watch::next) without waiting, for example once for each frame of a user interface. Returns `None` if
    /// nothing has changed.
    ///
    /// # Errors
    /// If the node has ended and all its changes are reported, or the document was deleted. If the call comes from within the
    /// node's own `update` or `read`.
    pub fn try_next<R>(
        &mut self,
        on_change: impl FnOnce(&Doc<T>, &Changes<T>) -> R,
    ) -> Result<Option<R>, NodeError> {
        let document = self.document.upgrade().ok_or(NodeError::Stopped)?;
        let _guard = ReentrancyGuard::enter(&document.loaded)?;
        document.loaded.check_not_deleted()?;
        // Check for shutdown before taking the changes. No change can follow the shutdown, so none is missed.
        let has_ended = self.subscription.has_ended() || *self.is_shut_down.borrow();
        let mut engine = document.loaded.write_lock(&document.engine);
        let journal = engine.take_watched(&mut self.watcher);
        let engine = RwLockWriteGuard::downgrade(engine);
        let is_first = journal.is_none();
        let changes = match journal {
            Some(journal) => journal.changes(engine.doc()),
            None => {
                // The changes are dropped before this read lock. A second one must not queue behind a waiting writer.
                let shared = document.engine.clone();
                Changes::of_all(engine.doc(), Box::new(move |copy| copy(shared.read_recursive().doc())))
            }
        };
        if !is_first && changes.is_empty() {
            return if has_ended { Err(NodeError::Stopped) } else { Ok(None) };
        }
        let _held = HeldLock::new(&document.engine, LockMode::Read);
        let _running = document.loaded.watch_closures.begin();
        Ok(Some(on_change(engine.doc(), &changes)))
    }
}

impl<T: Replicated> fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("subscription", &self.subscription).finish_non_exhaustive()
    }
}
