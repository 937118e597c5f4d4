//! Subscriptions to the events of a node.

use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Weak};

use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::watch;

use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::status::notice::Notice;
use crate::proto::Event;
use crate::proto::machine::Machine;

/// A bounded stream of a node's events, from [`Node::subscribe`](crate::Node::subscribe).
pub struct Subscription<T: Replicated> {
    notices: Receiver<Notice>,
    /// Becomes `true` when the host has stopped.
    ended: watch::Receiver<bool>,
    /// Closes when the last handle of the document is dropped.
    dropped: watch::Receiver<()>,
    deleted: watch::Receiver<bool>,
    document: Weak<Loaded>,
    /// The document's number of visible merges when `changed` last reported an update.
    reported_merges: Option<u64>,
    /// The name of the node.
    node: String,
    value: PhantomData<fn() -> T>,
}

impl<T: Replicated> Subscription<T> {
    pub(in crate::net) fn new(hub: &Hub, document: &Arc<Loaded>, dropped: watch::Receiver<()>) -> Self {
        Self {
            notices: document.subscribe(hub.subscriber_events()),
            ended: hub.ended(),
            dropped,
            deleted: document.watch_deleted(),
            document: Arc::downgrade(document),
            reported_merges: None,
            node: hub.name.clone(),
            value: PhantomData,
        }
    }

    /// Returns the next event, or `None` after the node was shut down or dropped, or its document was deleted.
    ///
    /// Safe to cancel: no event is lost.
    pub async fn next(&mut self) -> Option<Notice> {
        let received = tokio::select! {
            // Deliver events that were queued before the shutdown.
            biased;
            received = self.notices.recv() => received,
            // Shutdown needs a separate signal, because the subscriber may hold a handle that keeps the channel open.
            _ = self.ended.wait_for(|ended| *ended) => return None,
            _ = self.deleted.wait_for(|deleted| *deleted) => return None,
            _ = self.dropped.changed() => return None,
        };
        let missed = match received {
            // The engine's event queue overflowed.
            Ok(Notice::Event(Event::Lost { events })) => events,
            Ok(notice) => return Some(notice),
            Err(RecvError::Lagged(missed)) => missed,
            Err(RecvError::Closed) => return None,
        };
        let resume = self.document.upgrade()?.read(Machine::token);
        Some(Notice::Lagged { missed, resume })
    }

    /// Waits until the document has changed since the subscription or the last call. Several changes count as
    /// one, and all other events until then are skipped. Returns `false` if the node has ended.
    ///
    /// Use this to show the whole document again after each change. Safe to cancel: the next call reports a
    /// change that this one did not report.
    ///
    /// The removal of an absent key of an [`LwwMap`](crdt_core::LwwMap) is an update, but no change. So a loop can
    /// remove a key after each call without waking itself.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let node = Node::<OrSet<u32>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let mut changes = node.subscribe(); // before the first reading, so that nothing is missed
    /// let screen = tokio::spawn({
    ///     let node = node.clone();
    ///     async move {
    ///         while node.read(|set| set.len())? < 100 {
    ///             assert!(changes.changed().await);
    ///         }
    ///         Ok::<(), crdt_sync::NodeError>(())
    ///     }
    /// });
    /// for n in 0..100 {
    ///     node.update(|set| set.insert(n))?;
    /// }
    /// screen.await??;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn changed(&mut self) -> bool {
        loop {
            match self.next().await {
                None => return false,
                Some(Notice::Event(Event::Applied { .. })) if !self.take_visible_merges() => {}
                Some(notice) if notice.is_change() => break,
                Some(_) => {}
            }
        }
        while !matches!(self.notices.try_recv(), Err(TryRecvError::Empty | TryRecvError::Closed)) {}
        true
    }

    /// Returns whether the host has stopped, or the last handle of the document was dropped.
    pub(super) fn has_ended(&self) -> bool {
        *self.ended.borrow() || self.dropped.has_changed().is_err()
    }

    /// Returns whether an update may have changed a value since the last call.
    fn take_visible_merges(&mut self) -> bool {
        // Other types have no invisible updates, and so need no lock.
        if !T::HAS_LWW_MAP {
            return true;
        }
        let Some(document) = self.document.upgrade() else { return true };
        let merges = document.read(Machine::visible_merges);
        self.reported_merges.replace(merges) != Some(merges)
    }
}

impl<T: Replicated> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("node", &self.node).finish_non_exhaustive()
    }
}
