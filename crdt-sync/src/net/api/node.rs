//! The handle through which an application edits and reads one replicated document.
//!
//! The *engine* is the protocol's state machine, and owns the document. The application and the node's tasks share it behind one
//! read-write lock. An edit goes through `Node::write`: it locks the engine, runs the user's closure, and wakes the tasks that send
//! and store the update. A read goes through `Node::read_engine`. Both keep these rules:
//!
//! - No edit or read waits for a peer or the disk (I18). The async methods wait for them, and hold no lock meanwhile.
//! - If an edit returns an error, nothing was written.
//! - A call from within the node's own closure does not deadlock. It returns an error, or panics if it has no error type.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::editor::NotAResult;
use crdt_core::{Delta, Doc, Dot, Observed};
use tokio::sync::watch;

use super::host_guard::HostGuard;
use super::subscription::Subscription;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::loaded::{Loaded, Unlock};
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::document::typed::Document;
use crate::net::env;
use crate::net::error::{NodeError, TryError, WaitError};
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::seam::{HostLayer, Need};
use crate::net::status::conflicts::ConflictRecord;
use crate::net::tasks::shutdown;
use crate::proto::document::Typed;
use crate::proto::machine::Machine;
use crate::proto::{Now, Token, Written};

/// A running node. All nodes of a cluster hold the same document.
///
/// Most programs need only these calls. The methods below are grouped by task.
///
/// | to | call |
/// |---|---|
/// | start a node | [`builder`](Node::builder) |
/// | wait until it has the cluster's data | [`wait_ready`](Node::wait_ready) |
/// | read | [`read`](Node::read) |
/// | list, rank or search a large map; export | [`index`](Node::index); [`snapshot`](Node::snapshot) |
/// | write | [`update`](Node::update), or [`try_update`](Node::try_update) if the edit can fail |
/// | react to changes | [`watch`](Node::watch) |
/// | wait until a write is on other nodes, or on disk | [`replicated`](Node::replicated) or [`durable`](Node::durable), with the write's [`token`](Written::token) |
/// | read your own write on another node | [`wait_for`](Node::wait_for) |
/// | stop, and learn whether all writes are safe | [`shutdown`](Node::shutdown) |
///
/// Reads and writes are synchronous, wait for no peer, and work offline. A write is visible to every later
/// read on this node. It is safe when other nodes have it, see [`replicated`](Node::replicated).
///
/// This type is a handle, and its clones refer to the same node. Dropping the last one runs [`shutdown`](Node::shutdown), and blocks
/// until the writes are delivered and the port is free. So `main` can simply return. If a static or a detached thread
/// still has a handle then, the store and a connected peer get the writes, but the members see a crash. Call `shutdown` to avoid that, and
/// on a signal.
///
/// # Threads
/// All nodes of a process share a tokio runtime of the library, with one thread for each core, from two to eight. The threads
/// sleep while no node runs. A custom store and the closures of [`watch_value`](Node::watch_value) run there too. All calls work
/// on any thread and executor. A node logs to the `tracing` subscriber of the thread that started it.
///
/// | the last handle is dropped | the drop |
/// |---|---|
/// | in a task of a multi-threaded runtime | blocks that task, while the other tasks move to another thread |
/// | on a single-threaded runtime, or in a `LocalSet` | blocks all its tasks, so await `shutdown` first if they must go on |
/// | in the closure of any node | takes effect when that closure returns |
/// | on a thread of the library | returns at once; the end of the starting runtime or thread waits for the shutdown |
/// | while the closure of a watch is blocked | returns after a second; the end of the thread waits for the shutdown |
///
/// In the last case, the shutdown needs that closure to return. For example, it can be blocked by a mutex of the dropping thread.
///
/// If a handle outlives the runtime or thread that started the node, the end of that runtime or thread waits until the store and
/// a connected peer have the writes.
///
/// A test with a paused tokio clock runs its nodes on its own runtime, so that they follow its time. A drop cannot block there.
/// It shuts a node without a store down in the background, and aborts one with a store.
///
/// # Example
/// ```no_run
/// use std::time::Duration;
///
/// use crdt_core::OrSet;
/// use crdt_sync::{Identity, Node};
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// // All nodes share one result of `Identity::new_secret`.
/// let secret = std::env::var("CLUSTER_SECRET")?;
/// let node = Node::<OrSet<String>>::builder()
///     .listen("0.0.0.0:4433".parse()?)
///     .identity(Identity::from_secret("shop", "tokyo", &secret)?)
///     .peers(["london.example.org:4433"])
///     .start()
///     .await?;
/// node.wait_ready(Duration::from_secs(60)).await?;
/// let written = node.update(|cart| cart.insert("apple".to_owned()))?;
/// assert!(node.read(|cart| cart.contains("apple"))?);
/// node.replicated(&written.token, 1, Duration::from_secs(5)).await?;
/// # Ok(())
/// # }
/// ```
pub struct Node<T: Replicated> {
    handle: Arc<Handle<T>>,
}

/// One use of a document, which all clones of a [`Node`] share.
struct Handle<T: Replicated> {
    document: Arc<Document<T>>,
    /// Keeps the document in memory.
    guard: DocumentGuard,
    /// Never sends a value. Its drop closes the channel, which ends the subscriptions of this handle.
    subscriptions_end: OnceLock<watch::Sender<()>>,
    /// Keeps the host running. The drop of the last one stops the host.
    running: Arc<HostGuard>,
}

/// # Reading and writing
impl<T: Replicated> Node<T> {
    /// Reads the document. Keep the closure short, because writes wait for it, including those of peers. A task that
    /// waits in `update` blocks its worker thread, unless you set [`NetConfig::block_in_place`](crate::NetConfig::block_in_place).
    ///
    /// To serialise the value, for example as JSON, pass `&**doc` or a field, because the [`Doc`] itself serialises as the
    /// bytes of its whole state, which can include removed keys.
    ///
    /// The node stays locked while the closure runs. If the closure calls another node of the same process,
    /// and a second thread calls the two nodes in the opposite order, both threads can wait forever.
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn read<R>(&self, read: impl FnOnce(&Doc<T>) -> R) -> Result<R, NodeError> {
        self.read_engine(|engine| read(engine.doc()))
    }

    /// Edits the document. Every node will receive the changes.
    ///
    /// All changes of one closure become visible together: here at once, and on other nodes when they arrive.
    /// If the closure panics, nothing is written.
    ///
    /// [`Written::value`](crate::Written::value) is the return value of the closure, which [must not be a
    /// `Result`](NotAResult). Use [`try_update`](Node::try_update) for a closure that can fail, and
    /// [`update_each`](Node::update_each) for very many items.
    ///
    /// This node then shows each value as its peers decode it, for example without the fields that serde skips.
    ///
    /// # Errors
    /// If a key or value [does not survive](crdt_core::codec::EncodeError) its encoding, or the update is larger than
    /// [`max_update_bytes`](crate::Config::max_update_bytes). If the node is frozen, retired or shut down. If
    /// the call comes from within the node's own `update` or `read`. Nothing was written.
    // The aliases serve the search of rustdoc. The compiler does not suggest them in other crates.
    #[doc(alias("transact", "write", "add", "clear", "entry", "insert", "push", "remove", "set"))]
    pub fn update<R, M>(&self, edit: impl FnOnce(T::Editor<'_>) -> R) -> Result<Written<R>, NodeError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update`.
    {
        self.write(|engine, now| engine.update(now, None, edit))?.map_err(NodeError::Update)
    }

    /// Edits the document if the closure succeeds.
    ///
    /// ```
    /// use crdt_core::{BoundedCounter, InsufficientRights, OrMap};
    /// use crdt_sync::{Node, TryError, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let node = Node::<OrMap<String, BoundedCounter>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// node.update(|stock| stock.entry("pens").add(5))?;
    ///
    /// let refused = node.try_update(|stock| {
    ///     stock.entry("ink").add(1);
    ///     stock.entry("pens").sub(6)
    /// });
    /// assert_eq!(refused.unwrap_err(), TryError::Closure(InsufficientRights { asked: 6, held: 5 }));
    /// assert!(!node.read(|stock| stock.contains_key("ink"))?, "all of it or nothing");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If the node lacks escrow rights of a [`BoundedCounter`](crdt_core::BoundedCounter), it requests some from its
    /// peers. Retry when the document has [changed](Subscription::changed).
    ///
    /// # Errors
    /// The closure's error, or the node's as in [`update`](Node::update). Nothing was written. If the closure returns
    /// `anyhow::Error` or `Box<dyn Error>`, call [`TryError::flatten`] before `?`.
    pub fn try_update<R, E>(
        &self,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryError<E>> {
        Ok(self.write(|engine, now| engine.try_update(now, None, edit))??)
    }

    /// Returns the time by this node's clock, for [`ExpiringMap::at`](crdt_core::ExpiringMap::at). You can call it
    /// inside `read` and `update`.
    #[must_use]
    pub fn now(&self) -> Stamp {
        Stamp::from_millis(env::wall_ms_of(self.name()))
    }

    /// Writes [initial content](Delta::initial) if the document never had an entry. Otherwise it writes nothing, and
    /// [`Written::update`](crate::Written::update) is `None`. If several nodes write equal content, it counts once.
    ///
    /// # Errors
    /// As [`update`](Node::update).
    pub fn initialize(&self, content: Delta<T>) -> Result<Written<()>, NodeError> {
        self.write(|engine, now| engine.initialize(now, content))?.map_err(NodeError::Update)
    }
}

/// # Waiting for a write
impl<T: Replicated> Node<T> {
    /// Returns a token for everything that this node has applied so far. Pass it to
    /// [`wait_for`](Node::wait_for) on another node. Later reads there include at least the same data.
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn token(&self) -> Result<Token, NodeError> {
        self.loaded().user_read(Machine::token)
    }

    /// Waits until this node shows all updates of the token.
    ///
    /// If a write was lost with its node, no node ever covers its token, and every call with that token takes the whole
    /// `limit`. A forged token has the same effect. So drop a token after a timeout, for example by deleting its cookie.
    ///
    /// # Errors
    /// [`WaitError::Timeout`] after the limit, with the number of missing updates.
    #[doc(alias("read your writes", "causal"))]
    pub async fn wait_for(&self, token: &Token, limit: Duration) -> Result<(), WaitError> {
        self.loaded().wait_for(self.hub(), token, limit).await
    }

    /// Waits until `count` *other* nodes have acknowledged all updates of the token: in their stores, or in memory if
    /// they have no store. The write then survives the loss of this node.
    ///
    /// # Errors
    /// [`WaitError::NotReplicated`] after the limit, with the number of nodes that have the updates and the
    /// number of linked nodes. The data stays and continues to spread.
    #[doc(alias("quorum", "acknowledged"))]
    pub async fn replicated(&self, token: &Token, count: usize, limit: Duration) -> Result<(), WaitError> {
        self.loaded().replicated(self.hub(), token, count, limit).await
    }

    /// Waits until all updates of the token are in this node's store. They then survive a crash of the
    /// process or the machine, and the node starts with them again.
    ///
    /// Each wait costs a commit, which concurrent callers share. A `RedbStore` appends frequent commits to its journal, with one
    /// sync each. A rare commit writes about 30 kB.
    ///
    /// ```
    /// # #[cfg(feature = "redb")]
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca, store::RedbStore};
    /// use std::time::Duration;
    ///
    /// # let path = std::env::temp_dir().join(format!("crdt-sync-durable-{}.redb", std::process::id()));
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let start = async || -> Result<_, Box<dyn std::error::Error>> {
    ///     let node = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("tokyo")?);
    ///     Ok(node.store(RedbStore::open(&path)?).start().await?)
    /// };
    /// let tokyo = start().await?;
    /// let written = tokyo.update(|cart| cart.insert("apple".to_owned()))?;
    /// tokyo.durable(&written.token, Duration::from_secs(10)).await?;
    /// tokyo.shutdown().await;
    ///
    /// let tokyo = start().await?;
    /// assert!(tokyo.read(|cart| cart.contains("apple"))?);
    /// # drop(tokyo);
    /// # std::fs::remove_file(path).ok();
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "redb"))]
    /// # fn main() {}
    /// ```
    ///
    /// # Errors
    /// [`WaitError::Volatile`] at once if the node has no store that outlives its process.
    /// [`WaitError::NotDurable`] after the limit, with the state of the store. The data stays in the node,
    /// which writes it when the store can.
    #[doc(alias("fsync", "flush"))]
    pub async fn durable(&self, token: &Token, limit: Duration) -> Result<(), WaitError> {
        self.loaded().durable(self.hub(), token, limit).await
    }

    /// Waits for the initial sync: until this node has received all data of one peer. Returns `false` on timeout.
    ///
    /// A newly opened document is empty until a peer responds. Use this method if your application must distinguish an
    /// empty document from one that has not synced. There is no "not found" response, because a peer with the document
    /// may connect later. If a peer rejects the document, [`status`](Node::status) reports the cause in `last_error`.
    ///
    /// # Errors
    /// If the node was shut down, or the call comes from within the node's own `update` or `read`.
    #[doc(alias("synced", "ready", "loaded"))]
    pub async fn asked(&self, limit: Duration) -> Result<bool, NodeError> {
        // A named document may not be replicating with any peer yet, in which case no response would arrive.
        self.hub().request(self.loaded(), Need::Changes);
        self.loaded().wait_for_sync(self.hub(), limit).await
    }
}

/// # Stopping
impl<T: Replicated> Node<T> {
    /// Shuts the node down gracefully. Waits until its store and every connected peer have all its data, for at most
    /// [`NetConfig::drain_timeout`](crate::NetConfig::drain_timeout). A peer counts once it has acknowledged the data
    /// as applied. The call does not wait for updates that other members write meanwhile.
    ///
    /// Returns `true` if a peer has the data: all connected peers and the store have everything, or one connected peer has
    /// stored it. A peer that has just crashed therefore does not fail the shutdown if another peer has a store. Peers
    /// without a store lose the data if they all stop too. A node without other members and listed peers needs only its store.
    ///
    /// Otherwise returns `false`, for example behind a partition, or for the last node of a cluster that stops. The store or the
    /// last handle may then hold the only copy of some data. Each further call returns the same result, and the shutdown goes on
    /// if you drop the future.
    ///
    /// Escrow rights of [`BoundedCounter`](crdt_core::BoundedCounter)s stay in the store, and the next incarnation
    /// recovers them. A node without a store, or whose store lacks [`begin_start`](crate::store::Store::begin_start),
    /// first transfers them to a connected peer. If there is no such peer, the result is `false` and no node can spend
    /// them. They are also lost if such a node crashes or is [aborted](Node::abort). The rights in a
    /// [`Json`](crdt_core::Json) document always go to a connected member, and the next incarnation receives its share
    /// again.
    ///
    /// If a node without a store returns `true`, the others garbage-collect removed keys without waiting for it. After
    /// a crash, or if it has yet to take over a retired member's rights, they wait until it rejoins, is
    /// [evicted](crate::Builder::evict_after) or is [retired](Node::retire).
    ///
    /// From now on writes are rejected, but reads still work. The store is closed, unless its disk hangs. The port is
    /// released when the last handle is dropped.
    ///
    /// If the node was started by a [`builder`](Node::builder), this also stops its [host](Node::host) and the host's
    /// other documents. For a document from [`Host::open`](crate::Host::open), only that document shuts down: its
    /// handles reject writes until it is opened again. Its host goes on, so the store and any connected peer suffice for `true`.
    ///
    /// # Several nodes at once
    /// A node without a store waits until its data is on a peer that stays, and dials further members if its peers stop too or
    /// do not respond. It returns `false` if all members that stay are unreachable or too slow. It recognises only peers
    /// without a store as stopping. Announcing its departure on a new connection can take one more second.
    ///
    /// A node with a store or with named documents first finishes its first dials, for up to one more second. With a store, it
    /// also finishes incoming handshakes. If it has no connection and its first dials have failed, it counts as offline and
    /// does not wait. It then delivers to its connected peers. If they do not respond, a node without named documents or
    /// escrow rights also dials further members.
    ///
    /// With [`few_links`](crate::Builder::few_links), all peers can be stopping or have just crashed, so stop fewer than half
    /// of such nodes at a time. A node that has just joined can also lose its seed before it connects to another member. In
    /// both cases, `true` can mean that only stopped nodes have the last writes, so keep their stores.
    #[doc(alias("stop", "close"))]
    pub async fn shutdown(&self) -> bool {
        // The *root*, the document without a name, stands for the whole node. A named one shares its host with others.
        if self.loaded().is_root() {
            shutdown::drain(self.hub()).await.is_complete
        } else {
            shutdown::named_document(self.hub(), self.loaded()).await
        }
    }

    /// Stops the node and its whole [host](Node::host) without waiting for any peer, for example to test a crash.
    ///
    /// Peers get no further writes, and wait for this member before they garbage-collect. The call blocks until the store has all
    /// writes and is closed, for at most [`drain_timeout`](crate::NetConfig::drain_timeout) and three seconds.
    #[doc(alias("crash", "kill"))]
    pub fn abort(self) {
        shutdown::abort(self.hub(), "aborted");
    }
}

/// # Writing from a stale screen
impl<T: Replicated> Node<T> {
    /// Edits the document without the entries that were added after `observed` was taken. The closure neither sees nor
    /// removes them.
    ///
    /// Use this to remove by key or id from a stale screen. Call [`Doc::observe`] in the [`read`](Node::read) that fills
    /// the screen. The result is plain data and has the same meaning on every node.
    ///
    /// Replaced and removed entries do not return, so indices and whole values can differ from the screen. For these,
    /// [`commit`](Node::commit) a fork.
    ///
    /// # Errors
    /// As [`update`](Node::update).
    pub fn update_observed<R, M>(
        &self,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, NodeError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update_observed`.
    {
        self.write(|engine, now| engine.update(now, Some(observed), edit))?.map_err(NodeError::Update)
    }

    /// Edits the document like [`update_observed`](Node::update_observed), if the closure succeeds.
    ///
    /// # Errors
    /// As [`try_update`](Node::try_update).
    pub fn try_update_observed<R, E>(
        &self,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryError<E>> {
        Ok(self.write(|engine, now| engine.try_update(now, Some(observed), edit))??)
    }
}

/// # Events and conflicts
impl<T: Replicated> Node<T> {
    /// Subscribes to the node's future events: applied updates, peers that connect or disconnect, state transfers,
    /// clock skew, divergence, and rejected members. A slow subscriber loses events and receives
    /// [`Notice::Lagged`](crate::Notice::Lagged).
    ///
    /// Use [`Subscription::changed`] to show the whole document again after a change. Use [`watch`](Node::watch) to learn
    /// which keys have changed, and [`delta_of`](Node::delta_of) to follow single updates.
    #[must_use]
    pub fn subscribe(&self) -> Subscription<T> {
        // A subscriber wants the writes of peers at once, so a named document starts its exchange with all of them now.
        self.hub().request(self.loaded(), Need::Changes);
        let end = self.handle.subscriptions_end.get_or_init(watch::Sender::default);
        Subscription::new(self.hub(), self.loaded(), end.subscribe())
    }

    /// Returns the changes of one update, for example after [`Event::Applied`](crate::proto::Event::Applied):
    /// its entries, each with its path, and the dots of the entries that it removed.
    ///
    /// Returns `None` if the log has dropped the update or merged it into a group. Within
    /// [`Config::log_bytes`](crate::Config::log_bytes), the log keeps an update until each subscriber has taken the event after
    /// it. An update that arrived in a group has no delta, which can happen if the node was far behind. Updates that
    /// are deferred while the node is [frozen](Node::freeze) are available too. Read the document if there is
    /// no delta, and after a state transfer.
    ///
    /// A removal contains only the dots of the removed entries. [`watch`](Node::watch) has their content.
    ///
    /// ```
    /// # use crdt_core::LwwMap;
    /// use crdt_sync::{Event, Node, Notice, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let node = Node::<LwwMap<String, u8>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let mut changes = node.subscribe();
    /// node.update(|settings| settings.insert("volume".to_owned(), 11))?;
    ///
    /// if let Some(Notice::Event(Event::Applied { update, .. })) = changes.next().await {
    ///     let delta = node.delta_of(update)?.expect("it was just written");
    ///     let (_, (key, written)) = &delta.entries()[0];
    ///     assert_eq!((key.as_str(), written.value), ("volume", Some(11)));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn delta_of(&self, update: Dot) -> Result<Option<Delta<T>>, NodeError> {
        self.read_engine(|engine| engine.delta_of(update))
    }

    /// Returns the last conflicts that writes of peers caused on this node, oldest first. There are at most
    /// 256, and their values have at most one mebibyte together.
    ///
    /// A conflict needs no action: every node shows the same result. The list tells people which write lost.
    /// [`NodeStatus::conflicts`](crate::status::NodeStatus::conflicts) counts all conflicts.
    /// [`Doc::find_conflicts`](crdt_core::Doc::find_conflicts) finds the open ones, including those from a
    /// state transfer.
    ///
    /// ```
    /// use crdt_core::LwwMap;
    /// use crdt_sync::{ConflictKind, Node, certs::Ca};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// type Prices = LwwMap<String, u32>;
    /// let builder = || Node::<Prices>::builder().listen(any);
    /// let tokyo = builder().identity(ca.issue("tokyo")?).start().await?;
    /// let london = builder().identity(ca.issue("london")?).start().await?;
    /// tokyo.update(|prices| prices.insert("tea".to_owned(), 3))?;
    /// let later = london.update(|prices| prices.insert("tea".to_owned(), 4))?;
    /// tokyo.add_peer(london.local_addr())?;
    /// tokyo.wait_for(&later.token, Duration::from_secs(10)).await?;
    ///
    /// while tokyo.conflicts().is_empty() {
    ///     tokio::time::sleep(Duration::from_millis(1)).await; // it is noted a moment later
    /// }
    /// let conflict = tokyo.conflicts().remove(0);
    /// assert!(matches!(conflict.kind, ConflictKind::Replaced | ConflictKind::Outdone));
    /// let (_, (key, lost)) = &conflict.writes.expect("the values are small").others[0];
    /// println!("{key}: {:?} lost, written at {:?}", lost.value, lost.stamp);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("audit", "history"))]
    #[must_use]
    pub fn conflicts(&self) -> Vec<ConflictRecord<T::Entry>> {
        self.handle.document.conflict_log.records()
    }
}

/// # Names and addresses
impl<T: Replicated> Node<T> {
    /// Returns the name of the node, from its certificate.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.hub().name
    }

    /// Returns the name of the cluster, from the certificate of the node.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.hub().cluster
    }

    /// Returns the name of the document. It is empty for a node from [`builder`](Node::builder).
    #[must_use]
    pub fn document(&self) -> &str {
        &self.loaded().name
    }

    /// Returns the address that the node listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.hub().address()
    }
}

/// # Maintenance
impl<T: Replicated> Node<T> {
    /// Returns a hash of the document. It is equal on nodes that show the same data.
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn fingerprint(&self) -> Result<u128, NodeError> {
        self.loaded().user_read(Machine::fingerprint)
    }

    /// Freezes the document until [`thaw`](Node::thaw), for example to copy, migrate or inspect it.
    ///
    /// Reads continue. Writes fail with [`UpdateError::Frozen`](crate::proto::UpdateError::Frozen). The node
    /// defers the updates of its peers: it keeps, stores and forwards them, but does not show them.
    /// [`replicated`](Node::replicated) and [`durable`](Node::durable) count deferred updates, but
    /// [`wait_for`](Node::wait_for) waits until they are applied. [`status`](Node::status) shows their number
    /// and size. Updates beyond [`Config::held_bytes`](crate::proto::Config::held_bytes) are not kept and
    /// arrive again later. The freeze ends with a restart; see
    /// [`Builder::frozen`](crate::Builder::frozen).
    ///
    /// A frozen node neither requests nor gives rights of a [`BoundedCounter`](crdt_core::BoundedCounter). If it
    /// has no store, thaw it before [`shutdown`](Node::shutdown), or its rights are lost.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::<OrSet<String>>::builder()
    ///     .listen("127.0.0.1:0".parse()?)
    ///     .identity(Ca::generate("shop")?.issue("tokyo")?);
    /// let node = node.start().await?;
    /// node.freeze()?;
    /// assert!(node.status()?.engine.frozen);
    /// assert!(node.update(|set| set.insert("apple".to_owned())).is_err());
    /// node.thaw().await?;
    /// assert!(node.update(|set| set.insert("apple".to_owned())).is_ok());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the node was shut down, or the call comes from within the node's own `update` or `read`.
    #[doc(alias("pause", "read-only"))]
    pub fn freeze(&self) -> Result<(), NodeError> {
        self.drive_engine(|engine, now| engine.erased_mut().freeze(now))?;
        tracing::info!(node = %self.name(), "frozen");
        Ok(())
    }

    /// Applies all deferred updates in the order of their arrival, and accepts writes again.
    ///
    /// Readers and other tasks can run in between. If the future is dropped early, the node stays frozen,
    /// with fewer updates left to apply.
    ///
    /// # Errors
    /// If the node was shut down, or the call comes from within the node's own `update` or `read`.
    pub async fn thaw(&self) -> Result<(), NodeError> {
        // Each call applies a limited number of bytes, and returns whether more are left. The lock is free between the calls.
        while self.drive_engine(|engine, now| engine.erased_mut().thaw(now))? {
            tokio::task::yield_now().await;
        }
        tracing::info!(node = %self.name(), "thawed");
        Ok(())
    }
}

// Engine access, shared by all methods of the handle.
impl<T: Replicated> Node<T> {
    pub(crate) fn new(running: Arc<HostGuard>, guard: DocumentGuard, document: Arc<Document<T>>) -> Self {
        // Increment the handle count. Dropping `Handle` decrements it.
        guard.acquire_handle();
        let handle = Handle { document, guard, subscriptions_end: OnceLock::new(), running };
        Self { handle: Arc::new(handle) }
    }

    /// Runs an edit on the engine, if this node may write.
    ///
    /// The outer error means that the engine was not called. `R` is the engine's own result, so callers unwrap two results.
    pub(in crate::net) fn write<R>(
        &self,
        edit: impl FnOnce(&mut Machine<Typed<T>>, Now) -> R,
    ) -> Result<R, NodeError> {
        // Peers reject updates from a read-only or retired node. The write would appear to succeed, but never
        // replicate.
        self.loaded().check_writable()?;
        if self.hub().is_retired() {
            return Err(NodeError::Retired);
        }
        self.drive_engine(edit)
    }

    /// Passes an input to the locked engine, and performs the actions that it requests. It needs no permission to write, so edits
    /// must go through [`write`](Self::write).
    fn drive_engine<R>(&self, input: impl FnOnce(&mut Machine<Typed<T>>, Now) -> R) -> Result<R, NodeError> {
        let hub = self.hub();
        let loaded = self.loaded();
        // The lock is not reentrant. A call from within the user's closure must fail here, or it would wait for itself. The guard
        // marks this thread until the function returns.
        let _guard = ReentrancyGuard::enter(loaded)?;
        // This early check only saves a stopped node the wait for the lock.
        self.check_running()?;

        // Recording the access delays eviction. For the root, it also makes busy links pause for application calls.
        loaded.record_access();
        let engine = loaded.write_lock(&self.handle.document.engine);
        // A shutdown or a deletion can have passed while this thread waited. The write would then reach no store and no peer.
        self.check_running()?;
        loaded.check_not_deleted()?;
        let input = |engine: &mut Machine<Typed<T>>, now| {
            let _held = HeldLock::new(&self.handle.document.engine, LockMode::Write);
            input(engine, now)
        };
        // A fair unlock would make a loop of writes wait for the links after each one.
        Ok(loaded.drive(hub, engine, Machine::erased_mut, Unlock::Fast, input))
    }

    /// Returns an error if the shutdown of the host or of this document has begun.
    pub(super) fn check_running(&self) -> Result<(), NodeError> {
        self.hub().check_running()?;
        self.loaded().check_open()
    }

    /// Reads the engine under its shared lock. That also works after a shutdown.
    pub(super) fn read_engine<R>(&self, read: impl FnOnce(&Machine<Typed<T>>) -> R) -> Result<R, NodeError> {
        let loaded = self.loaded();
        // Even a read within a read could deadlock, because a waiting writer blocks new readers.
        let _guard = ReentrancyGuard::enter(loaded)?;
        loaded.record_access();
        let engine = loaded.read_lock(&self.handle.document.engine);
        let _held = HeldLock::new(&self.handle.document.engine, LockMode::Read);
        Ok(read(&engine))
    }

    /// Returns the state that all documents and tasks of the host share.
    pub(crate) fn hub(&self) -> &Arc<Hub> {
        &self.handle.running.0
    }

    pub(crate) fn running(&self) -> &Arc<HostGuard> {
        &self.handle.running
    }

    /// Returns the document in memory, without its type.
    pub(crate) fn loaded(&self) -> &Arc<Loaded> {
        &self.handle.document.loaded
    }

    /// Returns the same document with its type.
    pub(crate) fn typed(&self) -> &Arc<Document<T>> {
        &self.handle.document
    }
}

impl<T: Replicated> Clone for Node<T> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone() }
    }
}

impl<T: Replicated> fmt::Debug for Node<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The engine is not printed: the caller may be inside an `update`, which holds its lock.
        f.debug_struct("Node")
            .field("name", &self.name())
            .field("address", &self.local_addr())
            .finish_non_exhaustive()
    }
}

impl<T: Replicated> Drop for Handle<T> {
    fn drop(&mut self) {
        self.guard.release_handle();
    }
}
