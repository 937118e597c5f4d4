//! Permanent removal of members, and recovery of escrow rights from earlier incarnations.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::node::Node;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::error::NodeError;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::tasks::persist::roster;
use crate::proto::GoneForGood;
use crate::proto::machine::Machine;

/// # Retirement
impl<T: Replicated> Node<T> {
    /// Retires a member that has stopped permanently. From now on all members reject its name, even after a full
    /// cluster restart, and send it the reason. The retired node then rejects writes, or reports
    /// [`Reason::Split`](crate::Reason::Split) if it keeps enough links. The name cannot be reused: give the machine a
    /// new name and an empty store.
    ///
    /// The call blocks until this node's store has the retirement, for one commit. The other members then learn of it from this
    /// node. If this node and its store are lost before that, repeat the call on another member.
    ///
    /// Peers also reject the member's store and its backups under another name. So after a restore, let each restored node
    /// connect first, and then retire the former members on any node.
    ///
    /// The member's [`BoundedCounter`](crdt_core::BoundedCounter) escrow rights move to this node once all other
    /// members have completed a stability round. [`Status::blockers`](crate::status::Status::blockers) lists the members that
    /// block the round. They also block garbage collection of removed keys.
    ///
    /// In the named documents of a [`Host`](crate::Host), the takeover happens when a program opens them. The rights
    /// move to a member that has the document open.
    ///
    /// Read [`GoneForGood`] before you confirm: if the member is still running somewhere, rights can be spent twice.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{GoneForGood, Node, certs::Ca};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let london = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("london")?).start().await?;
    /// let tokyo = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("tokyo")?);
    /// let tokyo = tokyo.peers([london.local_addr()]).start().await?;
    /// let written = tokyo.update(|cart| cart.insert("apple".to_owned()))?;
    /// tokyo.replicated(&written.token, 1, Duration::from_secs(10)).await?;
    /// assert!(london.retire("tokyo", GoneForGood).is_err(), "it is running");
    ///
    /// tokyo.shutdown().await;
    /// while london.retire("tokyo", GoneForGood).is_err() {
    ///     tokio::time::sleep(Duration::from_millis(10)).await; // the link ends
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the member is linked to this node or unknown, or is this node itself, or if this node was shut down or retired.
    /// Nothing has changed then. [`NodeError::NotStored`] if the store fails or hangs.
    #[doc(alias("decommission", "forget", "removenode"))]
    pub fn retire(&self, member: &str, _: GoneForGood) -> Result<(), NodeError> {
        retire(self.hub(), member)
    }

    /// Declares the membership list complete, so that stability rounds stop waiting for nodes that no member knows.
    ///
    /// A cluster needs this call if a node has recovered data without a complete list: from version 0.1.0, from a
    /// custom store that does not persist the list, or with a list that an earlier version may have truncated at
    /// `max_members`. Call it on one node, after all nodes have been upgraded and connected. The declaration replicates
    /// and is stored with the list. It does not clear a [`Blocker::Unlisted`](crate::status::Blocker::Unlisted) that is caused
    /// by a full list.
    ///
    /// An unlisted node is not rejected if it rejoins, and its old writes can then resurrect removed keys.
    ///
    /// # Errors
    /// If this node was shut down or retired, or the call comes from within its own `update` or `read`.
    /// [`NodeError::NotStored`] if the store fails or hangs.
    pub fn retire_unlisted(&self, _: GoneForGood) -> Result<(), NodeError> {
        let hub = self.hub();
        let _guard = ReentrancyGuard::enter(&hub.root)?;
        check_member(hub)?;
        hub.root.input(hub, |engine, now| engine.retire_unlisted(now));
        tracing::info!(node = %self.name(), "unlisted members retired");
        roster::store(hub).map_err(NodeError::NotStored)
    }

    /// Takes over the [`BoundedCounter`](crdt_core::BoundedCounter) escrow rights that earlier incarnations of this
    /// node left stranded. A node needs this after a restore or with an empty store, and then reports
    /// [`Reason::RightsStranded`](crate::Reason::RightsStranded).
    ///
    /// The rights move once all other members have completed a stability round.
    /// [`Status::blockers`](crate::status::Status::blockers) lists the members that block the round. The call applies to all
    /// documents until the host stops. In a named document, the rights move while a program has it open.
    /// [`Host::reclaim`](crate::Host::reclaim) also loads evicted documents, and waits for the result.
    ///
    /// [`GoneForGood`] confirms that no other process runs with this name, and that the lost store will never be used
    /// again. A decrement that reached no other node is lost with that store, so its rights can be spent twice.
    ///
    /// # Errors
    /// If this node was shut down, or the call comes from within its own `update` or `read`.
    #[doc(alias("restore", "stranded"))]
    pub fn reclaim_rights(&self, _: GoneForGood) -> Result<(), NodeError> {
        reclaim_rights(self.hub())
    }
}

pub(crate) fn retire(hub: &Arc<Hub>, member: &str) -> Result<(), NodeError> {
    let _guard = ReentrancyGuard::enter(&hub.root)?;
    check_member(hub)?;
    hub.root.input(hub, |engine, now| engine.retire(member, now)).map_err(NodeError::Retire)?;
    let away = hub.read(Machine::unreachable_members);
    if !away.is_empty() {
        tracing::warn!(
            node = %hub.name,
            member,
            ?away,
            hint = "start these unreachable members, or retire them too",
            "retirement waits for members that are away"
        );
    }
    roster::store(hub).map_err(NodeError::NotStored)
}

/// A retired node reaches no member. It must not retire its own former name either, because peers would then accept its store.
fn check_member(hub: &Hub) -> Result<(), NodeError> {
    hub.check_running()?;
    if hub.is_retired() { Err(NodeError::Retired) } else { Ok(()) }
}

pub(crate) fn reclaim_rights(hub: &Hub) -> Result<(), NodeError> {
    hub.check_running()?;
    hub.reclaims_rights.store(true, Ordering::SeqCst);
    for document in hub.loaded() {
        let _guard = ReentrancyGuard::enter(&document)?;
        document.input(hub, |engine, now| engine.escrow_mut().reclaim_rights(now));
    }
    Ok(())
}
