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

use crate::proto::wire::vector::{self, Run};

/// The updates that one peer has acknowledged, and those that were sent to it on this connection.
///
/// Only update ids are compared. If the peer lacks an update id, it receives the whole update, even if it
/// already has some of its entries.
#[derive(Debug, Default)]
pub(in crate::proto) struct Holdings {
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
    open_question: Option<Question>,
    /// The id of the last request. Ids start at 1.
    last_asked: u64,
    /// The id of the last request whose response established all updates of the peer.
    last_answered: u64,
    /// How many replica ids the peer had when [`limit`](Self::limit) dropped some, or 0.
    replicas_before_cut: usize,
}

/// An outstanding request for the peer's version vector.
#[derive(Debug)]
struct Question {
    id: u64,
    /// The updates sent after the request. They are in transit, so the response may lack them.
    sent_since: CausalContext,
}

/// The result of comparing a peer's response with the updates that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Answer {
    /// The peer has the expected updates, or the response is stale.
    Expected,
    /// The peer lacks an update that this node has sent. It was lost in transit.
    Lost,
    /// The hashes differ, so the two nodes do not have the same list. The peer must send its whole version
    /// vector.
    Unclear,
}

/// Acks and sent updates.
impl Holdings {
    /// Adds a run of updates that were sent to the peer. A *run* is a range of update ids of one writer.
    pub(in crate::proto) fn sent(&mut self, run: Run) {
        run.add_to(&mut self.known);
        // Otherwise the response, which cannot list these updates, would look like a loss.
        if let Some(question) = &mut self.open_question {
            run.add_to(&mut question.sent_since);
        }
    }

    /// Like `mark_sent`, for any set of updates.
    pub(in crate::proto) fn sent_all(&mut self, updates: &CausalContext) {
        self.known.union_with(updates);
        if let Some(question) = &mut self.open_question {
            question.sent_since.union_with(updates);
        }
    }

    /// Adds updates that the peer sent, so it has applied them. They never go back to it.
    pub(in crate::proto) fn received(&mut self, run: Run) {
        run.add_to(&mut self.applied);
        run.add_to(&mut self.known);
    }

    /// Adds updates that the peer has applied. It may have applied others too.
    pub(in crate::proto) fn reported(&mut self, updates: &CausalContext) {
        self.applied.union_with(updates);
        self.known.union_with(updates);
    }

    /// Adds updates that the peer has stored.
    pub(in crate::proto) fn stored(&mut self, updates: &CausalContext) {
        self.durable.union_with(updates);
    }

    /// Counts only the acknowledged updates from now on, because the peer has dropped data.
    pub(in crate::proto) fn forget_sent(&mut self) {
        self.known = self.applied.clone();
        // Otherwise the response would bring the dropped updates back into `known`.
        if let Some(question) = &mut self.open_question {
            question.sent_since = CausalContext::default();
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
    pub(in crate::proto) fn kept(&self) -> &CausalContext {
        if self.volatile { &self.applied } else { &self.durable }
    }

    /// Returns whether the peer has no durable store.
    pub(in crate::proto) fn is_volatile(&self) -> bool {
        self.volatile
    }
}

/// Version vector requests and responses.
impl Holdings {
    /// Opens a request, and returns its id. The caller must send it before any further update.
    ///
    /// It replaces an earlier request, because its response will cover everything that was sent before.
    pub(in crate::proto) fn ask(&mut self) -> u64 {
        self.last_asked += 1;
        self.open_question = Some(Question { id: self.last_asked, sent_since: CausalContext::default() });
        self.last_asked
    }

    /// Processes an incremental response: the update ids that the peer had not acknowledged, and the hash of its whole
    /// vector.
    ///
    /// `local` are the updates of this node.
    pub(in crate::proto) fn answered_news(
        &mut self,
        id: u64,
        news: &CausalContext,
        hash: u64,
        own: &CausalContext,
    ) -> Answer {
        // Even a stale response is an ack, and the peer will not list these ids again.
        self.reported(news);
        let Some(question) = self.take_question(id) else { return Answer::Expected };
        if vector::hash(&self.applied) == hash {
            return self.close(&question);
        }
        // An almost empty node would only truncate the whole vector again. It compares once it has the same updates.
        if self.is_cut(own) { Answer::Expected } else { Answer::Unclear }
    }

    /// Processes a response with the peer's whole version vector. Only updates that were sent after the request may be
    /// missing from it.
    pub(in crate::proto) fn answered(&mut self, id: u64, updates: CausalContext) -> Answer {
        let Some(question) = self.take_question(id) else { return Answer::Expected };
        self.applied = updates;
        self.replicas_before_cut = 0;
        self.close(&question)
    }

    /// Returns whether a request has no response yet.
    pub(in crate::proto) fn is_asked(&self) -> bool {
        self.open_question.is_some()
    }

    /// Returns the id of the next request.
    pub(in crate::proto) fn next_question(&self) -> u64 {
        self.last_asked + 1
    }

    /// Returns whether the peer has listed all its updates in response to this request or a later one.
    pub(in crate::proto) fn has_answered(&self, question: u64) -> bool {
        self.last_answered >= question
    }

    /// Takes the open request, if it has this id. The response to an earlier one lacks the updates that were sent
    /// between the two, which would then look lost.
    fn take_question(&mut self, id: u64) -> Option<Question> {
        self.open_question.take_if(|question| question.id == id)
    }

    /// Replaces the assumption by the response. `applied` must be exactly the peer's vector.
    fn close(&mut self, question: &Question) -> Answer {
        debug_assert_eq!(question.id, self.last_asked, "only the last question is open");
        debug_assert!(question.id > self.last_answered, "a question is closed once");
        self.last_answered = question.id;

        // The peer has these updates, or they are still in transit. Any other one that was sent is lost.
        let mut accounted_for = self.applied.clone();
        accounted_for.union_with(&question.sent_since);
        let has_loss = !accounted_for.is_superset(&self.known);
        self.known = accounted_for;
        if has_loss { Answer::Lost } else { Answer::Expected }
    }
}

/// Memory limits. In each method, `local` are the updates of this node.
impl Holdings {
    /// Forgets updates of each set that has too many runs, first those that this node lacks.
    ///
    /// A peer can acknowledge arbitrary ids, so the sets would otherwise grow without a bound (I16). The limit grows
    /// with the local vector, because any number of replica ids is valid (I28).
    pub(in crate::proto) fn limit(&mut self, own: &CausalContext, max_runs: usize) {
        let max_runs = max_runs.max(2 * own.replicas());
        for updates in [&mut self.durable, &mut self.applied, &mut self.known] {
            self.replicas_before_cut = self.replicas_before_cut.max(vector::limit(updates, own, max_runs));
        }
    }

    /// Lets the sets share memory with the vector of this node.
    pub(in crate::proto) fn share(&mut self, own: &CausalContext) {
        for updates in [&mut self.durable, &mut self.applied, &mut self.known] {
            updates.share(own);
        }
    }

    /// Returns how many updates the peer has and this node lacks.
    pub(in crate::proto) fn beyond(&self, own: &CausalContext) -> u64 {
        // Each dropped replica id stands for at least one update. Otherwise a new node could seem to have caught up.
        let dropped_replicas = if self.is_cut(own) { self.replicas_before_cut - own.replicas() } else { 0 };
        self.applied.difference(own).len().max(dropped_replicas as u64)
    }

    /// Returns whether [`limit`](Self::limit) has truncated the peer's vector, and would truncate it again, because
    /// this node still has less than half of its replica ids.
    fn is_cut(&self, own: &CausalContext) -> bool {
        own.replicas() < self.replicas_before_cut / 2
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::{Dot, ReplicaId};

    use super::*;

    fn numbers(seqs: &[u64]) -> CausalContext {
        seqs.iter().map(|seq| number(*seq)).collect()
    }

    fn number(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_u128(1), seq)
    }

    fn run(seq: u64) -> Run {
        Run { id: ReplicaId::from_u128(1), first: seq, last: seq }
    }

    fn answered(holdings: &mut Holdings, id: u64, seqs: &[u64]) -> Answer {
        holdings.answered(id, numbers(seqs))
    }

    #[test]
    fn news_are_an_answer_if_both_mean_the_same_numbers() {
        let mut holdings = Holdings::default();
        holdings.reported(&numbers(&[1]));
        holdings.sent(run(2));
        let id = holdings.ask();
        let hash = |seqs| vector::hash(&numbers(seqs));
        assert_eq!(
            holdings.answered_news(id, &numbers(&[3]), hash(&[1, 3]), &numbers(&[])),
            Answer::Lost,
            "2 was lost"
        );
        assert_eq!(*holdings.known(), numbers(&[1, 3]));
        let id = holdings.ask();
        let answer = holdings.answered_news(id, &numbers(&[4]), hash(&[1, 2, 3, 4]), &numbers(&[]));
        assert_eq!(answer, Answer::Unclear, "the peer had told 2, and that was lost");
        assert_eq!(*holdings.applied(), numbers(&[1, 3, 4]));
    }

    #[test]
    fn an_answer_replaces_assumed_updates() {
        let mut holdings = Holdings::default();
        holdings.reported(&numbers(&[1]));
        holdings.sent(run(2));
        let id = holdings.ask();
        assert_eq!(answered(&mut holdings, id, &[1]), Answer::Lost, "2 was lost");
        assert_eq!(*holdings.known(), numbers(&[1]));
    }

    #[test]
    fn updates_sent_after_the_question_do_not_count_as_lost() {
        let mut holdings = Holdings::default();
        let id = holdings.ask();
        holdings.sent(run(1));
        assert_eq!(answered(&mut holdings, id, &[]), Answer::Expected);
        assert_eq!(*holdings.known(), numbers(&[1]));
        assert_eq!(*holdings.applied(), numbers(&[]));
    }

    #[test]
    fn an_old_answer_says_nothing() {
        let mut holdings = Holdings::default();
        let old = holdings.ask();
        let new = holdings.ask();
        holdings.sent(run(1));
        assert_eq!(answered(&mut holdings, old, &[]), Answer::Expected);
        assert_eq!(answered(&mut holdings, new, &[1]), Answer::Expected);
        assert_eq!(answered(&mut holdings, new, &[]), Answer::Expected, "answered twice");
        assert_eq!(*holdings.known(), numbers(&[1]));
    }
}
