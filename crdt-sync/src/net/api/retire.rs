//! Retirement of members, and of earlier starts.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::host::Host;
use super::node::Node;
use crate::net::document::reentrancy::Inside;
use crate::net::error::{NodeError, OpenError};
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::status::report::ReclaimReport;
use crate::net::tasks::stock;
use crate::proto::GoneForGood;
use crate::proto::machine::Machine;

/// # Retirement
impl<T: Replicated> Node<T> {
    /// Retires a member that has stopped for good. All members refuse this name from now on, also after a restart of
    /// the whole cluster, and they tell the refused node why. That node then rejects writes, or reports
    /// [`Reason::Split`](crate::Reason::Split) if it keeps enough links. The name never returns: give the machine a new name and
    /// an empty store.
    ///
    /// The member's rights of a [`BoundedCounter`](crdt_core::BoundedCounter) move to this node, as soon as all other
    /// members have agreed. [`Status::blockers`](crate::Status::blockers) names members that are missing for this.
    /// They also keep the nodes from freeing the memory of removed keys.
    ///
    /// In the named documents of a [`Host`](crate::Host), this happens when a program opens them. The rights move to a
    /// member that has the document open.
    ///
    /// Read [`GoneForGood`] before you confirm: if the member still runs somewhere, units can be sold twice.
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
    /// If the member is linked to this node or unknown, or is this node itself, or if this node was shut down.
    /// Nothing has changed.
    #[doc(alias("decommission", "forget", "removenode"))]
    pub fn retire(&self, member: &str, _: GoneForGood) -> Result<(), NodeError> {
        retire(self.hub(), member)
    }

    /// Retires all nodes that no member knows. Only clusters with data from version 0.1.0 need this call, once, after
    /// all nodes run a newer version and have been linked. See
    /// [`Blocker::Unlisted`](crate::Blocker::Unlisted).
    ///
    /// # Errors
    /// If this node was shut down, or the call comes from within its own `update` or `read`.
    pub fn retire_unlisted(&self, _: GoneForGood) -> Result<(), NodeError> {
        let hub = self.hub();
        let _inside = Inside::enter(&hub.root)?;
        hub.check_running()?;
        hub.root.input(hub, |engine, now| engine.retire_unlisted(now));
        tracing::info!(node = %self.name(), "unlisted members retired");
        Ok(())
    }

    /// Takes over the rights of a [`BoundedCounter`](crdt_core::BoundedCounter) that earlier starts of this node have
    /// left. A node needs this after a restore or with an empty store, and then reports
    /// [`Reason::RightsStranded`](crate::Reason::RightsStranded).
    ///
    /// The rights move as soon as all other members have agreed. [`Status::blockers`](crate::Status::blockers) names members
    /// that are missing for this. The call covers all documents of the host, until it stops. In a named document, the
    /// rights move while a program has it open. [`Host::reclaim`] also loads resting documents, and waits for the result.
    ///
    /// [`GoneForGood`] confirms that no other process runs with this name, and that the lost store never starts again. A
    /// sale that reached no other node is lost with that store, so its units are sold again.
    ///
    /// # Errors
    /// If this node was shut down, or the call comes from within its own `update` or `read`.
    #[doc(alias("restore", "stranded"))]
    pub fn reclaim_rights(&self, _: GoneForGood) -> Result<(), NodeError> {
        reclaim_rights(self.hub())
    }
}

/// # Retirement and stranded stock
impl Host {
    /// Takes over the rights that earlier starts of this host have left: see [`Node::reclaim_rights`].
    ///
    /// # Errors
    /// As [`Node::reclaim_rights`].
    pub fn reclaim_rights(&self, _: GoneForGood) -> Result<(), NodeError> {
        reclaim_rights(self.hub())
    }

    /// Takes over all stranded units that this host reports as [`Reason::RightsStranded`](crate::Reason::RightsStranded),
    /// and waits up to `limit` for the result. These are the units of its own lost or restored stores, and those of former
    /// holders that have lost theirs. Call it on each host that reports some, when that host is ready.
    ///
    /// The units of a document move after all its keepers have agreed. A takeover that waits at the end of the limit
    /// continues while the host runs. The call also covers resting documents, if the host knows their type: from
    /// [`keep_all_as`](crate::HostBuilder::keep_all_as), or because the program has opened them since the start.
    ///
    /// [`GoneForGood`] confirms that the lost stores never start again. A sale that only such a store had is sold again.
    ///
    /// # Errors
    /// If this host was shut down, or its store cannot be read.
    pub async fn reclaim(&self, _: GoneForGood, limit: Duration) -> Result<ReclaimReport, OpenError> {
        stock::reclaim(self.hub(), limit).await
    }

    /// Retires a member that has stopped for good: see [`Node::retire`].
    ///
    /// # Errors
    /// As [`Node::retire`].
    #[doc(alias("decommission", "removenode"))]
    pub fn retire(&self, member: &str, _: GoneForGood) -> Result<(), NodeError> {
        retire(self.hub(), member)
    }
}

fn retire(hub: &Hub, member: &str) -> Result<(), NodeError> {
    let _inside = Inside::enter(&hub.root)?;
    hub.check_running()?;
    hub.root.input(hub, |engine, now| engine.retire(member, now)).map_err(NodeError::Retire)?;
    let away = hub.read(Machine::away);
    if !away.is_empty() {
        tracing::warn!(node = %hub.name, member, ?away, "retirement waits for members that are away");
    }
    Ok(())
}

fn reclaim_rights(hub: &Hub) -> Result<(), NodeError> {
    hub.check_running()?;
    hub.reclaims_rights.store(true, Ordering::SeqCst);
    for document in hub.loaded() {
        let _inside = Inside::enter(&document)?;
        document.input(hub, Machine::reclaim_rights);
    }
    Ok(())
}
