//! A link between two members of a mesh. The module `machine::replication::acks::mesh` has the rules.

use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use crate::proto::frame::Reporters;
use crate::proto::log::Log;

/// How long to wait for a confirmation of durability. Stores batch updates for two seconds by default, and two
/// durability rounds fit into this time.
const DURABLE_TIMEOUT: Duration = Duration::from_secs(7);

/// A query is retried after this time, because a frozen peer with a full buffer does not respond.
const QUERY_RETRY: Duration = Duration::from_secs(10);

/// The state of acks and confirmations on one link of a mesh.
#[derive(Debug, Default)]
pub(in crate::proto) struct MeshLink {
    /// The updates that need a direct ack, because the peer has sent, received or requested them. They stay until they
    /// are durable here.
    pub(in crate::proto) awaited: CausalContext,
    /// The time of the peer's last full ack. A missing ack for a later update does not mean that the peer lacks it.
    pub(in crate::proto) responded_at: Duration,
    /// The time of the outstanding query about an overdue update.
    pub(in crate::proto) queried_at: Option<Duration>,
    /// Whether the peer has missed a round, and has sent no ack since.
    pub(in crate::proto) is_silent: bool,
    /// Whether the peer lacked the updates of the last round of each level.
    pub(in crate::proto) has_missed: [bool; 2],
    /// The reporters in the last confirmation to the peer, and in the last one from it.
    pub(in crate::proto) sent_reporters: Option<Arc<Reporters>>,
    pub(in crate::proto) received_reporters: Reporters,
    /// Updates that the peer's store lacked, and the time to query them. The log can drop them sooner.
    pub(in crate::proto) unstored: Option<(CausalContext, Duration)>,
}

impl Peer {
    /// Returns the state of the link, if both sides are in a mesh.
    pub(in crate::proto) fn mesh_link(&self) -> Option<&MeshLink> {
        if self.is_cluster_link() && self.is_live() { self.mesh.as_deref() } else { None }
    }

    /// Returns whether this is a mesh peer without a route, a timer, a parked update, an awaited ack or a state to
    /// offer. Other peers are never idle, because each update starts a timer and an ack for them.
    pub(in crate::proto) fn is_idle(&self, applied: &CausalContext) -> bool {
        self.mesh_link().is_some_and(|link| link.awaited.is_empty())
            && self.relay.holds_all_copies()
            && !self.gap
            && self.batch_until.is_none()
            && self.acks.delayed_ack_due().is_none()
            && self.intake.parked_since().is_none()
            && !self.wants_transfer(applied)
    }

    /// Returns when to query a mesh peer's version vector, unless a confirmation comes first.
    pub(in crate::proto) fn query_due(
        &mut self,
        log: &Log,
        held: &CausalContext,
        timeout: Duration,
        now: Duration,
    ) -> Option<Duration> {
        // A peer with a gap sends its ack after its state transfer.
        if self.mesh_link().is_none() || self.gap {
            return None;
        }
        self.advance_acked(log);
        let link = self.mesh.as_mut()?;
        link.unstored.take_if(|(updates, _)| self.updates.replicated().is_superset(updates));
        if link.unstored.is_none() && !self.updates.is_volatile() {
            let updates = held.difference(self.updates.replicated());
            link.unstored = (!updates.is_empty()).then_some((updates, now + DURABLE_TIMEOUT));
        }
        let overdue =
            log.get(self.acked).map(|(update, _)| update.applied_at.max(link.responded_at) + timeout);
        let unapplied = overdue.map(|due| due.max(self.relay.resumes_at().unwrap_or_default()));
        let unstored = link.unstored.as_ref().map(|(_, due)| *due);
        let due = unapplied.into_iter().chain(unstored).min()?;
        Some(link.queried_at.map_or(due, |queried_at| due.max(queried_at + QUERY_RETRY)))
    }

    /// Returns whether this is a mesh peer that is known to have all updates applied up to `time`.
    pub(in crate::proto) fn is_confirmed_until(&mut self, log: &Log, time: Duration) -> bool {
        if self.mesh_link().is_none() || self.gap || self.vector_follows() || self.updates.has_open_request()
        {
            return false;
        }
        self.advance_acked(log);
        log.get(self.acked).is_none_or(|(update, _)| update.applied_at > time)
    }
}
