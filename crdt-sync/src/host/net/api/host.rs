//! A host: one process with any number of documents.

use std::any::Any;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::host::net::document::factory::make;
use crate::host::net::error::OpenError;
use crate::host::net::tasks::{documents, evict, expiry};
use crate::net::api::host_guard::HostGuard;
use crate::net::api::node::Node;
use crate::net::api::ready::{self, ReadyError};
use crate::net::error::{NodeError, ReloadError};
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::status::readiness::Readiness;
use crate::net::status::report::{DrainReport, NodeStatus};
use crate::net::tasks::{admin, collect_status, readiness, shutdown};
use crate::net::tls::certs::Identity;
use crate::proto::Member;
use crate::proto::machine::Machine;

/// Holds many documents behind one port, one certificate and one link to each peer.
///
/// Each document has a name and a type. [`open`](Host::open) returns a [`Node`] for it, with the same methods as a
/// standalone node. Two hosts replicate a document if both have it open. A host that has never opened a document does
/// not receive it.
///
/// This type is a handle. The host stops when its last handle and the last [`Node`] of its documents are dropped. That drop
/// works like the one of a `Node`.
///
/// ```
/// use crdt_core::{OrMap, OrSet, PnCounter};
/// use crdt_sync::{Host, certs::Ca};
/// use std::time::Duration;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let (ca, any) = (Ca::generate("boards")?, "127.0.0.1:0".parse()?);
/// let server = Host::builder().listen(any).identity(ca.issue("server")?).start().await?;
/// let phone = Host::builder().listen(any).identity(ca.issue("phone")?);
/// let phone = phone.peers([server.local_addr()]).start().await?;
///
/// type Board = OrMap<String, OrSet<String>>;
/// let here = phone.open::<Board>("boards/42").await?;
/// let there = server.open::<Board>("boards/42").await?;
/// let votes = phone.open::<PnCounter>("votes/42").await?; // another document of another type
/// votes.update(|votes| votes.add(1))?;
///
/// let written = here.update(|board| board.entry("to do").insert("tea".to_owned()))?;
/// there.wait_for(&written.token, Duration::from_secs(10)).await?;
/// assert!(there.read(|board| board.get("to do").is_some_and(|cards| cards.contains("tea")))?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Host {
    running: Arc<HostGuard>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut host = f.debug_struct("Host");
        host.field("name", &self.name()).field("address", &self.local_addr()).finish_non_exhaustive()
    }
}

/// # Documents, peers and status
impl Host {
    pub(crate) fn new(running: Arc<HostGuard>) -> Self {
        Self { running }
    }

    pub(crate) fn hub(&self) -> &Arc<Hub> {
        &self.running.0
    }

    /// Opens a document and immediately returns a handle to the local copy, even while offline.
    ///
    /// An empty document means that no peer has sent anything yet. The document stays on this host, and continues
    /// to be exchanged, until [`forget`](Host::forget). If it is open already, the result is a handle of the same
    /// document.
    ///
    /// Names have 1 to 255 bytes. All hosts must open a document with the same type.
    ///
    /// If the name begins with `volatile/`, no host writes the document to its store. Use this for presence and cursors.
    /// The content is lost when all hosts that have it have stopped.
    ///
    /// # Errors
    /// If the name is invalid, the document is open with another type, or the host was shut down. If the document has
    /// [expired](Host::expire), the call waits for the members that may have extended its TTL, and fails after ten
    /// seconds.
    pub async fn open<T: Replicated>(&self, name: &str) -> Result<Node<T>, OpenError> {
        self.open_as(name, false).await
    }

    pub(super) async fn open_as<T: Replicated>(
        &self,
        name: &str,
        as_draft: bool,
    ) -> Result<Node<T>, OpenError> {
        expiry::resolve_expired(self.hub(), name).await?;
        let (guard, document) = documents::open(self.hub(), name, make::<T>, as_draft).await?;
        let document: Arc<dyn Any + Send + Sync> = document;
        let document = document.downcast().map_err(|_| OpenError::OtherType { name: name.to_owned() })?;
        let node = Node::new(self.running.clone(), guard, document);
        if !as_draft {
            node.loaded().promote_draft(self.hub());
        }
        if node.loaded().mark_first_use() {
            self.hub().open_substreams_for_use(node.loaded());
            evict::enforce_memory_budget(self.hub(), name).await;
        }
        Ok(node)
    }

    /// Removes a document from this host only. Peers keep it, and [`open`](Host::open) gets it back from them. A host
    /// with [`keep_all`](crate::HostBuilder::keep_all) gets it back at the next link. Returns whether the host had it.
    /// To remove it everywhere, call [`delete`](Host::delete).
    ///
    /// # Errors
    /// - The document is in use. Drop its handles first.
    /// - This host holds escrow rights of a [`BoundedCounter`](crdt_core::BoundedCounter) that no connected peer took
    ///   over. Connect a peer that has the document open.
    /// - The host was shut down.
    pub async fn forget(&self, name: &str) -> Result<bool, OpenError> {
        documents::forget(self.hub(), name).await
    }

    /// Applies the rule of [`HostBuilder::access`](crate::HostBuilder::access) to all peers again.
    /// Call it after a change of the rule.
    /// Peers without access get no new data from then on. They keep the data that they have.
    #[doc(alias("revoke access", "recheck"))]
    pub fn recheck_access(&self) {
        self.hub().recheck_access();
    }

    /// Returns the other members of the cluster, with their addresses and whether they can be reached.
    ///
    /// # Panics
    /// With the text of [`NodeError::Reentrant`], if the call comes from within an `update` of the host's [`Node`].
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.hub().read(Machine::members)
    }

    /// Returns whether this host has a document, loaded or evicted. An [expired](Host::expire) one does not count.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        let key = self.hub().key_of(name);
        self.hub().host.documents.contains(&key) && !self.hub().is_expired(&key)
    }

    /// Returns the names of all documents on this host, in memory or in its store, in alphabetical order.
    #[must_use]
    pub fn documents(&self) -> Vec<String> {
        self.documents_after("", "", usize::MAX)
    }

    /// Returns the name of the host, from its certificate.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.hub().name
    }

    /// Returns the address that the host listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.hub().address()
    }

    /// Dials this peer too: see [`Node::add_peer`].
    ///
    /// # Errors
    /// If the host was shut down, or the address has no port.
    pub fn add_peer(&self, address: impl ToString) -> Result<bool, NodeError> {
        admin::add_peer(self.hub(), address.to_string())
    }

    /// Stops dialling this address: see [`Node::remove_peer`].
    pub fn remove_peer(&self, address: impl ToString) -> bool {
        admin::remove_peer(self.hub(), &address.to_string())
    }

    /// Rejects the peer with this name from now on: see [`Node::revoke`].
    pub fn revoke(&self, name: &str) -> bool {
        admin::revoke(self.hub(), name)
    }

    /// Accepts the peer with this name again: see [`Node::reinstate`].
    pub fn reinstate(&self, name: &str) -> bool {
        admin::reinstate(self.hub(), name)
    }

    /// Replaces the certificate and the trusted authorities: see [`Node::reload`].
    ///
    /// # Errors
    /// If the certificate belongs to another host, or cannot be used. Nothing was changed.
    pub fn reload(&self, identity: &Identity) -> Result<(), ReloadError> {
        admin::reload(self.hub(), identity)
    }

    /// Simulates a network partition from one peer, or from all peers: see [`Node::cut`].
    #[doc(alias = "partition")]
    pub fn cut(&self, peer: Option<&str>) {
        admin::cut(self.hub(), peer);
    }

    /// Ends all simulated partitions: see [`Node::heal`].
    pub fn heal(&self) {
        admin::heal(self.hub());
    }

    /// Returns the state of the host and its connections, with sums over all documents. [`Node::status`] returns the state
    /// of one document.
    ///
    /// The call loads no document, so `updates` and `unreadable` include an evicted document only if it has been loaded
    /// since startup. `replicas` and `limits` describe the largest document. The replication lag of named documents may
    /// be up to 200 ms stale.
    ///
    /// # Panics
    /// With the text of [`NodeError::Reentrant`], if the call comes from within an `update` of the host's [`Node`].
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        collect_status::status(self.hub())
    }

    /// Returns whether the host is ready, and all its problems: see [`Node::readiness`].
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        readiness::readiness(self.hub())
    }

    /// Waits until the host is [ready](Host::readiness).
    ///
    /// # Errors
    /// As [`Node::wait_ready`].
    pub async fn wait_ready(&self, limit: Duration) -> Result<(), ReadyError> {
        ready::wait(self.hub(), limit, &|| self.readiness()).await
    }

    /// Marks the host as not ready, so that load balancers route elsewhere before it shuts down. The host keeps
    /// working.
    pub fn announce_stop(&self) {
        self.hub().is_stop_announced.store(true, Ordering::Relaxed);
    }

    /// Gracefully shuts down the host and all its documents: see [`Node::shutdown`].
    pub async fn shutdown(&self) -> bool {
        shutdown::drain(self.hub()).await.is_complete
    }

    /// Stops the host like [`shutdown`](Host::shutdown), and returns which documents depend on it.
    ///
    /// The host starts rejecting writes, then hands off all documents, including evicted ones, to its connected peers.
    /// It waits until one peer has stored each document, and all peers have stored each deletion and expiry time.
    /// [`NetConfig::drain_timeout`](crate::NetConfig::drain_timeout) limits the time.
    #[doc(alias("hand over", "decommission"))]
    pub async fn drain(&self) -> DrainReport {
        shutdown::drain(self.hub()).await
    }

    /// Stops the host without waiting for any peer: see [`Node::abort`].
    #[doc(alias("crash", "kill"))]
    pub fn abort(self) {
        shutdown::abort(self.hub(), "aborted");
    }
}

/// # The host of a node
impl<T: Replicated> Node<T> {
    /// Returns the host of this node. It opens more documents, on the same port and links.
    ///
    /// ```
    /// use crdt_core::{OrSet, PnCounter};
    /// use crdt_sync::{Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::<OrSet<String>>::builder()
    ///     .listen("127.0.0.1:0".parse()?)
    ///     .identity(Ca::generate("shop")?.issue("tokyo")?);
    /// let node = node.start().await?;
    /// let visits = node.host().open::<PnCounter>("visits").await?;
    /// visits.update(|visits| visits.add(1))?;
    /// assert_eq!(visits.local_addr(), node.local_addr());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn host(&self) -> Host {
        Host::new(self.running().clone())
    }
}
