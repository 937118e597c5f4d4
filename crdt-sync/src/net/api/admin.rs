//! Methods for operators: status, peers, simulated partitions, certificates and revocation.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::node::Node;
use crate::net::error::{NodeError, ReloadError};
use crate::net::replicated::Replicated;
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::status::report::NodeStatus;
use crate::net::tasks::{admin, collect_status, readiness};
use crate::net::tls::certs::Identity;
use crate::proto::Member;
use crate::proto::machine::Machine;

/// # Status, peers and certificates
impl<T: Replicated> Node<T> {
    /// Returns the state of the node, its connections, and all known peers.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{LinkState, Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::<OrSet<String>>::builder()
    ///     .listen("127.0.0.1:0".parse()?)
    ///     .identity(Ca::generate("shop")?.issue("tokyo")?)
    ///     .peers(["localhost:1"]);
    /// let status = node.start().await?.status()?;
    /// assert_eq!((status.connections.made, status.links.len()), (0, 0));
    /// let peer = &status.peers[0];
    /// assert_eq!((peer.configured.as_deref(), &peer.name), (Some("localhost:1"), &None));
    /// assert_ne!(peer.state, LinkState::Up);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn status(&self) -> Result<NodeStatus, NodeError> {
        let hub = self.hub();
        let loaded = self.loaded();
        let engine = loaded.user_read(|engine| engine.status_at(hub.now().mono))?;
        Ok(collect_status::collect_status(hub, loaded, engine, loaded.conflicts.counts()))
    }

    /// Returns whether the node is ready, and all its problems. Load balancers, supervisors and operators need
    /// different parts of the result: see [`Readiness`].
    ///
    /// The method does not wait for peers or the store. If it cannot read the document for a second, it
    /// reports that as a problem.
    #[doc(alias("ready", "healthy", "health check", "probe"))]
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        let Readiness { mut reasons, join_obstacles } = readiness::readiness(self.hub());
        if !self.loaded().is_root() {
            let status = self.loaded().try_read(Duration::ZERO, Machine::status);
            reasons.extend(
                status.filter(|status| status.frozen).map(|status| Reason::Frozen { held: status.held }),
            );
        }
        Readiness { join_obstacles, ..Readiness::new(reasons) }
    }

    /// Returns the other members of the cluster, with their addresses and whether they can be reached.
    ///
    /// # Limits of failure detection
    /// These limits apply to this list and to `Event::Member`:
    ///
    /// - **A node without any connection can keep its last list,** and always does if five or more members were running. For
    ///   example, an offline device lists its server and the other devices as `Here`. Check the readiness reason `Isolated`.
    /// - **A running member can be reported briefly,** usually for one round trip. This happens when a partition heals or one
    ///   connection fails. In a star or a tree, it also happens after a start or the loss of a relay, with or without
    ///   `evict_after` and `retire_after`. So wait two seconds before an expensive reaction.
    /// - **A crash can stay unreported** if a relay fails together with the members behind it. The same holds if up to four
    ///   survivors all restart before they report it, unless they have `evict_after`, or `retire_after` and a majority.
    ///
    /// # Errors
    /// If the call comes from within the node's own `update` or `read`.
    pub fn members(&self) -> Result<Vec<Member>, NodeError> {
        self.hub().root.guarded_read(Machine::members)
    }

    /// Marks the node as not [ready](Node::readiness), so that load balancers route elsewhere before it shuts down. The node keeps
    /// working.
    pub fn announce_stop(&self) {
        self.hub().is_stop_announced.store(true, Ordering::Relaxed);
    }

    /// Dials this peer too, as if it had been among [`Builder::peers`](crate::Builder::peers). Use it for
    /// peers that are found while the node runs. Returns `false` if the node dials this address already.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let tokyo = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("tokyo")?).start().await?;
    /// let london = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("london")?).start().await?;
    /// let written = tokyo.update(|cart| cart.insert("apple".to_owned()))?; // it is alone
    ///
    /// assert!(tokyo.add_peer(london.local_addr())?);
    /// london.wait_for(&written.token, Duration::from_secs(10)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A node that started without peers stays [ready](Node::readiness) while it receives the data of this one. To make a new node
    /// wait for the data, use [`Builder::peers`](crate::Builder::peers).
    ///
    /// # Errors
    /// If the node was shut down, or the address has no port.
    #[doc(alias("connect", "dial"))]
    pub fn add_peer(&self, address: impl ToString) -> Result<bool, NodeError> {
        admin::add_peer(self.hub(), address.to_string())
    }

    /// Stops dialling `address` and the peer that was found there. The address must be spelled as it was added. Returns
    /// whether the node was dialling it.
    ///
    /// An existing link stays open, and the peer may still dial this node. To disconnect and reject the peer,
    /// [`revoke`](Node::revoke) its name. The node dials the peer again after [`add_peer`](Node::add_peer).
    pub fn remove_peer(&self, address: impl ToString) -> bool {
        admin::remove_peer(self.hub(), &address.to_string())
    }

    /// Simulates a network partition from one peer, or from all peers if `peer` is `None`. No data passes and no link
    /// is established until [`heal`](Node::heal).
    #[doc(alias = "partition")]
    pub fn cut(&self, peer: Option<&str>) {
        admin::cut(self.hub(), peer);
    }

    /// Ends all simulated partitions of this node. Immediately dials all partitioned or unreachable peers, skipping the
    /// reconnect backoff.
    pub fn heal(&self) {
        admin::heal(self.hub());
    }

    /// Replaces the certificate and the trusted authorities without a restart.
    ///
    /// New handshakes use the new identity. If a linked peer is no longer acceptable, its link is closed at
    /// once. All other links stay, and no update is lost or sent again.
    ///
    /// To replace an authority, go through all nodes three times. First, make every node trust the old and
    /// the new authority. Then give every node a certificate of the new one. Last, remove the old authority
    /// from every node. In the last round, links that were made with the old certificates are replaced.
    ///
    /// ```
    /// # use crdt_core::OrSet;
    /// # use crdt_sync::{Node, certs::Ca};
    /// use crdt_sync::Identity;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let any = "127.0.0.1:0".parse()?;
    /// let (old, new) = (Ca::generate("shop")?, Ca::generate("shop")?);
    /// let now = old.issue("tokyo")?;
    /// let both = format!("{}{}", old.cert_pem(), new.cert_pem());
    /// let first = Identity::from_pem(&both, now.cert_pem(), now.key_pem())?;
    /// let next = new.issue("tokyo")?;
    /// let second = Identity::from_pem(&both, next.cert_pem(), next.key_pem())?;
    /// # let node = Node::<OrSet<String>>::builder().listen(any).identity(now).start().await?;
    /// for identity in [first, second, next] {
    ///     node.reload(identity)?; // when all nodes have done the one before
    /// }
    /// assert!(node.reload(new.issue("london")?).is_err(), "the name stays");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the certificate has another name or cluster, cannot be used, or would not be accepted by a peer
    /// that trusts the same authorities. Nothing was changed.
    pub fn reload(&self, identity: Identity) -> Result<(), ReloadError> {
        admin::reload(self.hub(), &identity)
    }

    /// Rejects the node with this name from now on, even with a valid certificate, and closes the link to it. Returns
    /// `false` if the name was already revoked.
    ///
    /// The revocation is local to this node and does not survive a restart. Revoke the name on every node, and pass it
    /// to [`Builder::revoked`](crate::Builder::revoked). The revoked node's data is kept, and still replicates from
    /// other nodes that have it.
    ///
    /// ```
    /// # use crdt_core::OrSet;
    /// # use crdt_sync::{Node, certs::Ca};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let builder = Node::<OrSet<String>>::builder().listen("127.0.0.1:0".parse()?);
    /// # let node = builder.identity(Ca::generate("shop")?.issue("tokyo")?).start().await?;
    /// assert!(node.revoke("stolen-laptop"));
    /// assert_eq!(node.status()?.revoked, ["stolen-laptop"]);
    /// assert!(node.reinstate("stolen-laptop"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn revoke(&self, name: &str) -> bool {
        admin::revoke(self.hub(), name)
    }

    /// Accepts the node with this name again if its certificate is valid. Returns whether the name was revoked.
    pub fn reinstate(&self, name: &str) -> bool {
        admin::reinstate(self.hub(), name)
    }
}
