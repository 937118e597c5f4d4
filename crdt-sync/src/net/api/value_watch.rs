//! Watches of single values.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use crdt_core::Doc;
use futures_util::Stream;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::blocking::MAX_CLOSURE_TIME;
use super::job_task::drop_quietly;
use super::node::Node;
use crate::net::document::jobs::Job;
use crate::net::error::NodeError;
use crate::net::replicated::Replicated;

/// Follows one value that is computed from a document, from [`Node::watch_value`] or [`Query::watch`](crate::index::Query::watch).
/// It is also a [`Stream`] of the results of [`next`](ValueWatch::next).
///
/// Clones share the closure, and each one gets the changes. The closure is freed after the last clone is dropped.
///
/// A watch does not keep its node running. It does keep a named document open, as long as the host runs.
pub struct ValueWatch<V> {
    values: watch::Receiver<V>,
    /// The last result of `next`.
    reported: Option<V>,
    /// The current wait of the stream. The mutex only makes the watch `Sync`.
    waiting: Mutex<Option<Changed>>,
    /// Declared after the receivers, so that the woken task finds the channel closed.
    registration: Arc<Registration>,
}

/// Waits for a new value, and returns whether there is one.
type Changed = Pin<Box<dyn Future<Output = bool> + Send>>;

/// The task's side of a watch, with the application's closure `F`.
pub(super) struct Publisher<V, F> {
    sender: watch::Sender<V>,
    read: Arc<Mutex<Option<F>>>,
}

/// Ends a watch when its last clone is dropped.
struct Registration {
    /// The closure can own a handle of the node. The dropping thread frees it, because a task cannot wait for the shutdown.
    free_closure: Box<dyn Fn() + Send + Sync>,
    wake: Arc<Notify>,
}

/// # Watching one value
impl<T: Replicated> Node<T> {
    /// Follows the result of `read`. The watch wakes only if a change, or the expiry of a key, makes that result differ.
    ///
    /// `read` runs once in this call, and then in a task of the node after each burst of changes, and within a second of the
    /// deadline of a key in an expiring map. It runs like the closure of [`Node::read`], so keep it short. If it panics in
    /// the task, only this watch ends.
    ///
    /// ```
    /// use crdt_core::LwwMap;
    /// use crdt_sync::{Identity, Node};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Identity::from_secret("shop", "tokyo", &Identity::new_secret())?;
    /// let node = Node::<LwwMap<String, u16>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let mut web = node.watch_value(|ports| ports.get("web").copied())?;
    /// assert_eq!(web.next().await, Some(None));
    ///
    /// node.update(|ports| ports.insert("mail".to_owned(), 25))?; // does not wake the watch
    /// node.update(|ports| ports.insert("web".to_owned(), 80))?;
    /// assert_eq!(web.next().await, Some(Some(80)));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    #[doc(alias("watch_key", "select"))]
    pub fn watch_value<V: Clone + PartialEq + Send + Sync + 'static>(
        &self,
        mut read: impl FnMut(&Doc<T>) -> V + Send + 'static,
    ) -> Result<ValueWatch<V>, NodeError> {
        let (watch, publisher) = ValueWatch::new(self.read(&mut read)?, read, self.typed().jobs.wake());
        // The next round finds any change since the first read.
        self.add_job(Job::Value(Box::new(move |doc| publisher.publish(|read| read(doc)))));
        Ok(watch)
    }
}

impl<V> ValueWatch<V> {
    /// Creates a watch with its first value. Its drop frees `read`, and wakes the document's task.
    pub(super) fn new<F: Send + 'static>(first: V, read: F, wake: &Arc<Notify>) -> (Self, Publisher<V, F>) {
        let (sender, mut values) = watch::channel(first);
        values.mark_changed();
        let read = Arc::new(Mutex::new(Some(read)));
        let shared = Arc::downgrade(&read);
        let free_closure = Box::new(move || {
            let read = shared.upgrade().and_then(|read| read.try_lock_for(MAX_CLOSURE_TIME)?.take());
            drop_quietly(read);
        });
        let registration = Arc::new(Registration { free_closure, wake: wake.clone() });
        (Self { values, reported: None, waiting: Mutex::default(), registration }, Publisher { sender, read })
    }
}

impl<V: Clone + PartialEq> ValueWatch<V> {
    /// Waits until the value differs from the last result of this method, and returns it. The first call does not wait. A slow
    /// reader skips intermediate values, but always gets the latest one. Cancel-safe.
    ///
    /// Returns `None` after the last value, if the node was shut down or dropped, its document was deleted, or the
    /// closure has panicked.
    #[doc(alias = "recv")]
    pub async fn next(&mut self) -> Option<V> {
        loop {
            self.values.changed().await.ok()?;
            if let Some(value) = self.take_new() {
                return Some(value);
            }
        }
    }

    /// Works like [`next`](ValueWatch::next), but only returns whether there is a value. Read it with [`get`](ValueWatch::get).
    pub async fn changed(&mut self) -> bool {
        self.next().await.is_some()
    }

    /// Returns the latest computed value, without the document's lock. It follows a write a moment later, so use
    /// [`Node::read`] to read your own writes.
    #[doc(alias("borrow", "current"))]
    #[must_use]
    pub fn get(&self) -> V {
        self.values.borrow().clone()
    }

    /// Returns the latest value, unless it was reported last. It may have changed and then changed back.
    fn take_new(&mut self) -> Option<V> {
        let value = self.values.borrow_and_update().clone();
        (self.reported.as_ref() != Some(&value)).then(|| self.reported.insert(value).clone())
    }
}

impl<V: Clone + PartialEq + Send + Sync + 'static> Stream for ValueWatch<V> {
    type Item = V;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<V>> {
        let this = self.get_mut();
        loop {
            let changed = this.waiting.get_mut().get_or_insert_with(|| {
                let mut values = this.values.clone();
                Box::pin(async move { values.changed().await.is_ok() })
            });
            let has_value = ready!(changed.as_mut().poll(context));
            *this.waiting.get_mut() = None;
            if !has_value {
                return Poll::Ready(None);
            }
            if let Some(value) = this.take_new() {
                return Poll::Ready(Some(value));
            }
        }
    }
}

// No value is ever pinned.
impl<V> Unpin for ValueWatch<V> {}

impl<V: Clone> Clone for ValueWatch<V> {
    fn clone(&self) -> Self {
        Self {
            values: self.values.clone(),
            reported: self.reported.clone(),
            waiting: Mutex::default(),
            registration: self.registration.clone(),
        }
    }
}

impl<V> fmt::Debug for ValueWatch<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueWatch").finish_non_exhaustive()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        (self.free_closure)();
        self.wake.notify_one();
    }
}

impl<V: PartialEq, F> Publisher<V, F> {
    /// Computes the value with the closure, and publishes it if it has changed. Returns `false` if the watch was dropped.
    pub(super) fn publish(&self, compute: impl FnOnce(&mut F) -> V) -> bool {
        if self.is_closed() {
            return false;
        }
        let Some(value) = self.read.lock().as_mut().map(compute) else { return false };
        self.sender.send_if_modified(|current| {
            let differs = *current != value;
            if differs {
                *current = value;
            }
            differs
        });
        true
    }

    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}
