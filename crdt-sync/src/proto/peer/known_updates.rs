//! The updates that a peer has, as far as this node knows.
//!
//! Push sends a peer each update that is not [known](PeerUpdates::known) to be there. That set has two sources:
//!
//! - The peer has acknowledged an update, or has sent it. That is a fact.
//! - This node has sent the update. That is an assumption, which saves a round trip for each write.
//!
//! Anti-entropy checks the assumption by requesting the peer's version vector. The request travels behind the updates
//! that were sent before it, so the response must list all of those. A missing one was lost, leaves the known set, and
//! is sent again.
//!
//! If a set wrongly lacks an update, that costs only a duplicate or a wait. But an update that is wrongly in the applied or the
//! durable set counts as a copy that does not exist. So an assumption never enters these two.

use crdt_core::clock::CausalContext;

use crate::proto::time::Now;
use crate::proto::wire::vector::{self, Run};

/// The updates that one peer has acknowledged, and those that were sent to it on this connection.
///
/// Only update ids are compared. If the peer lacks an update id, it receives the whole update, even if it
/// already has some of its entries.
#[derive(Debug, Default)]
pub(in crate::proto) struct PeerUpdates {
    /// Whether the peer has no durable store. Its acks of applied updates then count instead.
    volatile: bool,
    /// The updates that the peer has acknowledged as durable.
    durable: CausalContext,
    /// The updates that the peer has acknowledged as applied.
    applied: CausalContext,
    /// The same updates, and those sent since. The stream delivers them, or the connection is lost and this
    /// value with it.
    known: CausalContext,
    /// The last vector request, until its response arrives.
    open_request: Option<VectorRequest>,
    /// The id of the last request. Ids start at 1.
    last_request_id: u64,
    /// The id of the last request whose response established all updates of the peer.
    last_response_id: u64,
    /// The peer's wall time before that response, and this node's monotonic time at its arrival.
    clock: Option<Now>,
    /// How many replica ids the peer had when [`limit`](Self::limit) dropped some, or 0.
    untruncated_replicas: usize,
}

/// An outstanding request for the peer's version vector.
#[derive(Debug)]
struct VectorRequest {
    id: u64,
    /// The updates sent after the request. They are in transit, so the response may lack them.
    sent_since: CausalContext,
}

/// The result of comparing a peer's response with the updates that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum VectorCheck {
    /// The peer has the expected updates, or the response is stale.
    Expected,
    /// The peer lacks an update that this node has sent. It was lost in transit.
    Lost,
    /// The hashes differ, so the two nodes do not have the same list. The peer must send its whole version
    /// vector.
    HashMismatch,
}

/// Acks and sent updates.
impl PeerUpdates {
    /// Adds a run of updates that were sent to the peer. A *run* is a range of update ids of one writer.
    pub(in crate::proto) fn mark_sent(&mut self, run: Run) {
        run.add_to(&mut self.known);
        // Otherwise the response, which cannot list these updates, would look like a loss.
        if let Some(request) = &mut self.open_request {
            run.add_to(&mut request.sent_since);
        }
    }

    /// Like `mark_sent`, for any set of updates.
    pub(in crate::proto) fn mark_all_sent(&mut self, updates: &CausalContext) {
        self.known.union_with(updates);
        if let Some(request) = &mut self.open_request {
            request.sent_since.union_with(updates);
        }
    }

    /// Adds updates that the peer sent, so it has applied them. They never go back to it.
    pub(in crate::proto) fn mark_received(&mut self, run: Run) {
        run.add_to(&mut self.applied);
        run.add_to(&mut self.known);
    }

    /// Adds updates that the peer has applied. It may have applied others too.
    pub(in crate::proto) fn mark_applied(&mut self, updates: &CausalContext) {
        self.applied.union_with(updates);
        self.known.union_with(updates);
    }

    /// Adds updates that the peer has stored.
    pub(in crate::proto) fn mark_durable(&mut self, updates: &CausalContext) {
        self.durable.union_with(updates);
    }

    /// Counts only the acknowledged updates from now on, because the peer has dropped data.
    pub(in crate::proto) fn forget_sent(&mut self) {
        self.known = self.applied.clone();
        // Otherwise the response would bring the dropped updates back into `known`.
        if let Some(request) = &mut self.open_request {
            request.sent_since = CausalContext::default();
        }
    }

    /// Sets whether the peer has no durable store, according to its hello.
    pub(in crate::proto) fn set_volatile(&mut self, volatile: bool) {
        self.volatile = volatile;
    }

    /// Returns the updates that do not have to be sent to the peer.
    pub(in crate::proto) fn known(&self) -> &CausalContext {
        &self.known
    }

    /// Returns the updates that the peer has acknowledged as applied.
    pub(in crate::proto) fn applied(&self) -> &CausalContext {
        &self.applied
    }

    /// Returns the updates that count as replicated to the peer: those in its store, or those applied if it has no
    /// store.
    pub(in crate::proto) fn replicated(&self) -> &CausalContext {
        if self.volatile { &self.applied } else { &self.durable }
    }

    /// Returns whether the peer has no durable store.
    pub(in crate::proto) fn is_volatile(&self) -> bool {
        self.volatile
    }
}

/// Version vector requests and responses.
impl PeerUpdates {
    /// Opens a request, and returns its id. The caller must send it before any further update.
    ///
    /// It replaces an earlier request, because its response will cover everything that was sent before.
    pub(in crate::proto) fn begin_request(&mut self) -> u64 {
        self.last_request_id += 1;
        self.open_request =
            Some(VectorRequest { id: self.last_request_id, sent_since: CausalContext::default() });
        self.last_request_id
    }

    /// Processes an incremental response: the update ids that the peer had not acknowledged, and the hash of its whole
    /// vector.
    ///
    /// `local` are the updates of this node.
    pub(in crate::proto) fn handle_incremental(
        &mut self,
        id: u64,
        new_ids: &CausalContext,
        hash: u64,
        local: &CausalContext,
    ) -> VectorCheck {
        // Even a stale response is an ack, and the peer will not list these ids again.
        self.mark_applied(new_ids);
        let Some(request) = self.take_request(id) else { return VectorCheck::Expected };
        if vector::hash(&self.applied) == hash {
            return self.close_request(&request);
        }
        // An almost empty node would only truncate the whole vector again. It compares once it has the same updates.
        if self.is_truncated(local) { VectorCheck::Expected } else { VectorCheck::HashMismatch }
    }

    /// Processes a response with the peer's whole version vector. Only updates that were sent after the request may be
    /// missing from it.
    pub(in crate::proto) fn handle_full_vector(&mut self, id: u64, updates: CausalContext) -> VectorCheck {
        let Some(request) = self.take_request(id) else { return VectorCheck::Expected };
        self.applied = updates;
        self.untruncated_replicas = 0;
        self.close_request(&request)
    }

    /// Returns whether a request has no response yet.
    pub(in crate::proto) fn has_open_request(&self) -> bool {
        self.open_request.is_some()
    }

    /// Returns the id of the next request.
    pub(in crate::proto) fn next_request_id(&self) -> u64 {
        self.last_request_id + 1
    }

    /// Returns whether the peer has listed all its updates in response to this request or a later one.
    pub(in crate::proto) fn has_responded(&self, request_id: u64) -> bool {
        self.last_response_id >= request_id
    }

    /// Records the clock that came with the response to a request, if that response has listed all updates.
    pub(in crate::proto) fn record_clock(&mut self, request_id: u64, clock: Now) {
        if request_id == self.last_response_id {
            self.clock = Some(clock);
        }
    }

    /// Returns a time of the peer's clock before which all its writes are listed here.
    pub(in crate::proto) fn clock(&self) -> Option<Now> {
        self.clock
    }

    /// Takes the open request, if it has this id. The response to an earlier one lacks the updates that were sent
    /// between the two, which would then look lost.
    fn take_request(&mut self, id: u64) -> Option<VectorRequest> {
        self.open_request.take_if(|request| request.id == id)
    }

    /// Replaces the assumption by the response. `applied` must be exactly the peer's vector.
    fn close_request(&mut self, request: &VectorRequest) -> VectorCheck {
        debug_assert_eq!(request.id, self.last_request_id, "only the last question is open");
        debug_assert!(request.id > self.last_response_id, "a question is closed once");
        self.last_response_id = request.id;

        // The peer has these updates, or they are still in transit. Any other one that was sent is lost.
        let mut accounted_for = self.applied.clone();
        accounted_for.union_with(&request.sent_since);
        let has_loss = !accounted_for.is_superset(&self.known);
        self.known = accounted_for;
        if has_loss { VectorCheck::Lost } else { VectorCheck::Expected }
    }
}

/// Memory limits. In each method, `local` are the updates of this node.
impl PeerUpdates {
    /// Forgets updates of each set that has too many runs, first those that this node lacks.
    ///
    /// A peer can acknowledge arbitrary ids, so the sets would otherwise grow without a bound (I16). The limit grows
    /// with the local vector, because any number of replica ids is valid (I28).
    pub(in crate::proto) fn limit(&mut self, local: &CausalContext, max_runs: usize) {
        let max_runs = max_runs.max(2 * local.replicas());
        for updates in [&mut self.durable, &mut self.applied, &mut self.known] {
            self.untruncated_replicas =
                self.untruncated_replicas.max(vector::limit(updates, local, max_runs));
        }
    }

    /// Lets the sets share memory with the vector of this node.
    pub(in crate::proto) fn share(&mut self, local: &CausalContext) {
        for updates in [&mut self.durable, &mut self.applied, &mut self.known] {
            updates.share(local);
        }
    }

    /// Returns how many updates the peer has and this node lacks.
    pub(in crate::proto) fn ahead_by(&self, local: &CausalContext) -> u64 {
        // Each dropped replica id stands for at least one update. Otherwise a new node could seem to have caught up.
        let dropped_replicas =
            if self.is_truncated(local) { self.untruncated_replicas - local.replicas() } else { 0 };
        self.applied.difference(local).len().max(dropped_replicas as u64)
    }

    /// Returns whether [`limit`](Self::limit) has truncated the peer's vector, and would truncate it again, because
    /// this node still has less than half of its replica ids.
    fn is_truncated(&self, local: &CausalContext) -> bool {
        local.replicas() < self.untruncated_replicas / 2
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::{Dot, ReplicaId};

    use super::*;

    fn ids(seqs: &[u64]) -> CausalContext {
        seqs.iter().map(|seq| update_id(*seq)).collect()
    }

    fn update_id(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_u128(1), seq)
    }

    fn run(seq: u64) -> Run {
        Run { id: ReplicaId::from_u128(1), first: seq, last: seq }
    }

    fn respond(holdings: &mut PeerUpdates, id: u64, seqs: &[u64]) -> VectorCheck {
        holdings.handle_full_vector(id, ids(seqs))
    }

    #[test]
    fn news_are_an_answer_if_both_mean_the_same_numbers() {
        let mut holdings = PeerUpdates::default();
        holdings.mark_applied(&ids(&[1]));
        holdings.mark_sent(run(2));
        let id = holdings.begin_request();
        let hash = |seqs| vector::hash(&ids(seqs));
        assert_eq!(
            holdings.handle_incremental(id, &ids(&[3]), hash(&[1, 3]), &ids(&[])),
            VectorCheck::Lost,
            "2 was lost"
        );
        assert_eq!(*holdings.known(), ids(&[1, 3]));
        let id = holdings.begin_request();
        let answer = holdings.handle_incremental(id, &ids(&[4]), hash(&[1, 2, 3, 4]), &ids(&[]));
        assert_eq!(answer, VectorCheck::HashMismatch, "the peer had told 2, and that was lost");
        assert_eq!(*holdings.applied(), ids(&[1, 3, 4]));
    }

    #[test]
    fn an_answer_replaces_assumed_updates() {
        let mut holdings = PeerUpdates::default();
        holdings.mark_applied(&ids(&[1]));
        holdings.mark_sent(run(2));
        let id = holdings.begin_request();
        assert_eq!(respond(&mut holdings, id, &[1]), VectorCheck::Lost, "2 was lost");
        assert_eq!(*holdings.known(), ids(&[1]));
    }

    #[test]
    fn updates_sent_after_the_question_do_not_count_as_lost() {
        let mut holdings = PeerUpdates::default();
        let id = holdings.begin_request();
        holdings.mark_sent(run(1));
        assert_eq!(respond(&mut holdings, id, &[]), VectorCheck::Expected);
        assert_eq!(*holdings.known(), ids(&[1]));
        assert_eq!(*holdings.applied(), ids(&[]));
    }

    #[test]
    fn an_old_answer_says_nothing() {
        let mut holdings = PeerUpdates::default();
        let old = holdings.begin_request();
        let new = holdings.begin_request();
        holdings.mark_sent(run(1));
        assert_eq!(respond(&mut holdings, old, &[]), VectorCheck::Expected);
        assert_eq!(respond(&mut holdings, new, &[1]), VectorCheck::Expected);
        assert_eq!(respond(&mut holdings, new, &[]), VectorCheck::Expected, "answered twice");
        assert_eq!(*holdings.known(), ids(&[1]));
    }
}
