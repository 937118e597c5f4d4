//! Watches of single values. One task per document computes all of them again after its changes and its deadlines.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crdt_core::Doc;
use crdt_core::clock::Stamp;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::blocking::MAX_CLOSURE_TIME;
use super::node::Node;
use super::subscription::Subscription;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::loaded::Loaded;
use crate::net::document::node_task::node_task;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::typed::Document;
use crate::net::document::value_watches::Refresh;
use crate::net::env;
use crate::net::error::NodeError;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::tasks::shutdown;

/// After a round of all closures, the task pauses for as long as it held the lock, within these limits. So a burst of
/// writes costs few rounds, and slow closures leave time for writers.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Follows one value that is computed from a document, from [`Node::watch_value`].
///
/// Clones share the closure, and each one gets the changes. The closure is freed after the last clone is dropped.
///
/// A watch does not keep its node running. It does keep a named document open, as long as the host runs.
#[derive(Clone)]
pub struct ValueWatch<V> {
    values: watch::Receiver<V>,
    /// The last result of `next`.
    reported: Option<V>,
    /// Declared after `values`, so that the woken task finds the channel closed.
    _registration: Arc<Registration>,
}

/// Ends a watch when its last clone is dropped.
struct Registration {
    /// The closure can own a handle of the node. The dropping thread frees it, because a task cannot wait for the shutdown.
    free_closure: Box<dyn Fn() + Send + Sync>,
    wake: Arc<Notify>,
}

/// The state of the task. It counts as a handle of the document, but does not keep the host running.
struct Refresher<T: Replicated> {
    hub: Arc<Hub>,
    document: Arc<Document<T>>,
    guard: DocumentGuard,
    subscription: Subscription<T>,
    /// Its drop would end the subscription.
    _subscription_end: watch::Sender<()>,
    wake: Arc<Notify>,
    watches: Vec<Refresh<T>>,
    /// Whether the task has ended by itself. The inbox then belongs to its successor.
    has_finished: bool,
}

/// The time at which a round of all closures began.
#[derive(Clone, Copy)]
struct RoundStart {
    wall: Stamp,
    /// The node's first tick after it.
    next_tick: Instant,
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
        let (sender, mut values) = watch::channel(self.read(&mut read)?);
        values.mark_changed();
        let read = Arc::new(Mutex::new(Some(read)));
        let shared = Arc::downgrade(&read);
        let free_closure = Box::new(move || {
            let read = shared.upgrade().and_then(|read| read.try_lock_for(MAX_CLOSURE_TIME)?.take());
            drop_quietly(read);
        });
        let wake = self.add_value_watch(Box::new(move |doc| {
            if sender.is_closed() {
                return false;
            }
            let Some(value) = read.lock().as_mut().map(|read| read(doc)) else { return false };
            sender.send_if_modified(|current| {
                let differs = *current != value;
                if differs {
                    *current = value;
                }
                differs
            });
            true
        }));
        Ok(ValueWatch {
            values,
            reported: None,
            _registration: Arc::new(Registration { free_closure, wake }),
        })
    }

    /// Passes a watch to the task, and returns the signal that wakes it. Its next round finds any change since the first read.
    fn add_value_watch(&self, refresh: Refresh<T>) -> Arc<Notify> {
        let (wake, needs_task) = self.typed().value_watches.add(refresh);
        if needs_task {
            // The task outlives the shutdown by one round, which publishes the last values.
            self.hub().runtime.handle().spawn(node_task(Refresher::new(self, wake.clone()).run()));
        }
        // A named document gets the writes of peers at once only after it was offered to them.
        self.hub().open_substreams_once(self.loaded());
        wake
    }
}

impl<V: Clone + PartialEq> ValueWatch<V> {
    /// Waits until the value differs from the last result of this method, and returns it. The first call does not wait. A slow
    /// reader skips intermediate values, but always gets the latest one. Cancel-safe.
    ///
    /// Returns `None` after the last value, if the node was shut down or dropped, its document was deleted, or the
    /// closure has panicked.
    #[doc(alias("changed", "recv"))]
    pub async fn next(&mut self) -> Option<V> {
        loop {
            self.values.changed().await.ok()?;
            let value = self.values.borrow_and_update().clone();
            // The value may have changed and then changed back.
            if self.reported.as_ref() != Some(&value) {
                self.reported = Some(value.clone());
                return Some(value);
            }
        }
    }

    /// Returns the latest computed value, without the document's lock. It follows a write a moment later, so use
    /// [`Node::read`] to read your own writes.
    #[doc(alias("borrow", "current"))]
    #[must_use]
    pub fn get(&self) -> V {
        self.values.borrow().clone()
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

impl<T: Replicated> Refresher<T> {
    fn new(node: &Node<T>, wake: Arc<Notify>) -> Self {
        let guard = DocumentGuard::new(node.loaded().clone());
        guard.acquire_handle();
        let end = watch::Sender::default();
        Self {
            hub: node.hub().clone(),
            document: node.typed().clone(),
            guard,
            subscription: Subscription::new(node.hub(), node.loaded(), end.subscribe()),
            _subscription_end: end,
            wake,
            watches: Vec::new(),
            has_finished: false,
        }
    }

    async fn run(mut self) {
        let mut is_shut_down = self.guard.is_shut_down.subscribe();
        let mut last_round = RoundStart::now(&self.hub);
        loop {
            tokio::select! {
                biased;
                () = self.wake.notified() => {}
                _ = self.subscription.changed() => {}
                _ = is_shut_down.wait_for(|is_shut_down| *is_shut_down) => {}
                () = until_expiry(&self.hub, &self.guard, last_round), if T::HAS_EXPIRY => {}
            }
            if self.hub.shutdown.get().is_some() {
                // A closure that waits for the dropping thread would hold the lock that the shutdown needs.
                shutdown::drain(&self.hub).await;
            }
            // The order matters. A watch of a reopened document must not end with the earlier shutdown, and the last round
            // must begin after the last change.
            self.watches.extend(self.document.value_watches.take_added());
            let has_ended =
                self.subscription.has_ended() || *is_shut_down.borrow() || self.guard.is_deleted();
            last_round = RoundStart::now(&self.hub);
            let (held, ended) = self.refresh();
            for watch in ended.into_iter().chain(self.watches.extract_if(.., |_| has_ended)) {
                drop_quietly(watch);
            }
            if self.watches.is_empty() && self.document.value_watches.try_close() {
                self.has_finished = true;
                return;
            }
            sleep(held.clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    /// Runs all closures. Returns how long it held the lock, and the watches that were dropped or have panicked.
    fn refresh(&mut self) -> (Duration, Vec<Refresh<T>>) {
        let _entered = ReentrancyGuard::enter(&self.guard);
        let engine = self.guard.read_lock(&self.document.engine);
        let _held = HeldLock::new(&self.document.engine, LockMode::Read);
        let _running = self.guard.watch_closures.begin();
        let locked_at = env::instant();
        let has_ended = |refresh: &mut Refresh<T>| {
            !catch_unwind(AssertUnwindSafe(|| refresh(engine.doc()))).unwrap_or(false)
        };
        let ended = self.watches.extract_if(.., has_ended).collect();
        (locked_at.elapsed(), ended)
    }
}

impl<T: Replicated> Drop for Refresher<T> {
    fn drop(&mut self) {
        if !self.has_finished {
            self.document.value_watches.close();
        }
        self.guard.release_handle();
    }
}

impl RoundStart {
    fn now(hub: &Hub) -> Self {
        Self {
            wall: Stamp::from_millis(env::wall_ms_of(&hub.name)),
            next_tick: env::instant() + env::until_tick(hub.started),
        }
    }
}

/// Waits for the first tick at which a key may have expired since a round. The other ticks run no closure.
async fn until_expiry(hub: &Hub, document: &Loaded, round: RoundStart) {
    let mut tick = round.next_tick;
    loop {
        sleep_until(tick).await;
        let now = RoundStart::now(hub);
        if document.read(|engine| engine.may_have_expired(round.wall, now.wall)) {
            return;
        }
        tick = now.next_tick;
    }
}

/// Drops a closure without the document's lock. That runs the application's code too, which can call the node or panic.
fn drop_quietly<F>(closure: F) {
    let _ = catch_unwind(AssertUnwindSafe(|| drop(closure)));
}
