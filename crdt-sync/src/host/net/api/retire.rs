//! Permanent removal of members, and recovery of stranded escrow rights, on a host.

use std::time::Duration;

use super::host::Host;
use crate::host::net::error::OpenError;
use crate::host::net::tasks::stock::{self, ReclaimReport};
use crate::net::api::retire::{reclaim_rights, retire};
use crate::net::error::NodeError;
use crate::proto::GoneForGood;

/// # Retirement and stranded stock
impl Host {
    /// Takes over the escrow rights of this host's earlier incarnations: see [`Node::reclaim_rights`](crate::Node::reclaim_rights).
    ///
    /// # Errors
    /// As [`Node::reclaim_rights`](crate::Node::reclaim_rights).
    pub fn reclaim_rights(&self, _: GoneForGood) -> Result<(), NodeError> {
        reclaim_rights(self.hub())
    }

    /// Takes over all escrow rights that this host reports as
    /// [`Reason::RightsStranded`](crate::Reason::RightsStranded), and waits up to `limit` for the result. The rights
    /// come from its own lost or restored stores, and from former replica hosts that lost theirs. Call it on each host
    /// that reports stranded rights, once that host is ready.
    ///
    /// A document's rights move after all its replica hosts have completed a stability round. A takeover that is
    /// pending after `limit` continues while the host runs. The call also covers evicted documents if the host knows
    /// their type: from [`keep_all_as`](crate::HostBuilder::keep_all_as), or because the program has opened them since
    /// startup. A custom store must also implement `Store::documents_with_starts` for that.
    ///
    /// [`GoneForGood`] confirms that the lost stores will never be used again. If only such a store recorded a
    /// decrement, its rights can be spent twice.
    ///
    /// # Errors
    /// If this host was shut down, or its store cannot be read.
    pub async fn reclaim(&self, _: GoneForGood, limit: Duration) -> Result<ReclaimReport, OpenError> {
        stock::reclaim(self.hub(), limit).await
    }

    /// Retires a member that has stopped permanently: see [`Node::retire`](crate::Node::retire).
    ///
    /// # Errors
    /// As [`Node::retire`](crate::Node::retire).
    #[doc(alias("decommission", "removenode"))]
    pub fn retire(&self, member: &str, _: GoneForGood) -> Result<(), NodeError> {
        retire(self.hub(), member)
    }
}
