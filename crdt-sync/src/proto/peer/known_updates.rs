//! The updates that a peer has, as far as this node knows.

use crdt_core::clock::CausalContext;

use crate::proto::wire::vector::{self, Run};

/// The updates that one peer has reported, and those that were sent to it on this connection.
///
/// Only update ids are compared. If the peer lacks an update id, it receives the whole update, even if it
/// already has some of its entries.
#[derive(Debug, Default)]
pub(in crate::proto) struct Holdings {
    /// Whether the peer has no durable store. Its reports of applied updates then count instead.
    volatile: bool,
    /// The updates in the peer's store, according to its reports.
    durable: CausalContext,
    /// The updates that the peer has applied, according to its reports.
    applied: CausalContext,
    /// The same updates, and those sent since. The stream delivers them, or the connection is lost and this
    /// value with it.
    known: CausalContext,
    /// The open question. Updates sent after it are in transit and may be missing from the answer.
    open: Option<Question>,
    last_id: u64,
    /// The id of the last question with an answer that named all updates of the peer.
    answered: u64,
    /// How many replica ids the peer had when some were dropped, because there were too many for this node.
    cut: usize,
}

#[derive(Debug)]
struct Question {
    id: u64,
    sent_since: CausalContext,
}

/// The result of a peer's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Answer {
    /// The peer has the expected updates, or the answer is old.
    Expected,
    /// The peer lacks an update that this node has sent. It was lost in transit.
    Lost,
    /// The hashes differ, so the two nodes do not have the same list. The peer must send its whole version
    /// vector.
    Unclear,
}

impl Holdings {
    /// Returns the updates that the peer has applied, according to its reports.
    pub(in crate::proto) fn applied(&self) -> &CausalContext {
        &self.applied
    }

    /// Returns the updates that do not have to be sent to the peer.
    pub(in crate::proto) fn known(&self) -> &CausalContext {
        &self.known
    }

    /// Returns the most durable updates of the peer: those in its store, or those applied if it has no store.
    pub(in crate::proto) fn kept(&self) -> &CausalContext {
        if self.volatile { &self.applied } else { &self.durable }
    }

    /// Sets whether the peer has no durable store, according to its hello.
    pub(in crate::proto) fn set_volatile(&mut self, volatile: bool) {
        self.volatile = volatile;
    }

    /// Returns whether the peer has no lasting store.
    pub(in crate::proto) fn is_volatile(&self) -> bool {
        self.volatile
    }

    /// Adds updates that the peer has stored.
    pub(in crate::proto) fn stored(&mut self, updates: &CausalContext) {
        self.durable.union_with(updates);
    }

    /// Adds updates that the peer has applied. It may have applied others too.
    pub(in crate::proto) fn reported(&mut self, updates: &CausalContext) {
        self.applied.union_with(updates);
        self.known.union_with(updates);
    }

    /// Limits the stored reports to a small multiple of `own`, the updates of this node, or to `most` runs.
    pub(in crate::proto) fn limit(&mut self, own: &CausalContext, most: usize) {
        let most = most.max(2 * own.replicas());
        for all in [&mut self.durable, &mut self.applied, &mut self.known] {
            self.cut = self.cut.max(vector::limit(all, own, most));
        }
    }

    /// Lets the vectors share memory with the vector of this node.
    pub(in crate::proto) fn share(&mut self, own: &CausalContext) {
        for all in [&mut self.durable, &mut self.applied, &mut self.known] {
            all.share(own);
        }
    }

    /// Returns how many updates the peer has and this node, which has `own`, lacks. If reports were dropped,
    /// each dropped replica counts as at least one update.
    pub(in crate::proto) fn beyond(&self, own: &CausalContext) -> u64 {
        let forgotten = if self.is_cut(own) { self.cut - own.replicas() } else { 0 };
        self.applied.difference(own).len().max(forgotten as u64)
    }

    /// Returns whether many reports of the peer were dropped. This happens while this node is almost empty.
    fn is_cut(&self, own: &CausalContext) -> bool {
        own.replicas() < self.cut / 2
    }

    /// Adds updates that the peer sent, so it has applied them.
    pub(in crate::proto) fn received(&mut self, run: Run) {
        run.add_to(&mut self.applied);
        run.add_to(&mut self.known);
    }

    /// Adds a run of updates that were sent to the peer.
    pub(in crate::proto) fn sent(&mut self, run: Run) {
        run.add_to(&mut self.known);
        if let Some(question) = &mut self.open {
            run.add_to(&mut question.sent_since);
        }
    }

    /// Adds a set of updates that were sent to the peer.
    pub(in crate::proto) fn sent_all(&mut self, updates: &CausalContext) {
        self.known.union_with(updates);
        if let Some(question) = &mut self.open {
            question.sent_since.union_with(updates);
        }
    }

    /// Counts only the reported updates from now on.
    pub(in crate::proto) fn forget_sent(&mut self) {
        self.known = self.applied.clone();
        if let Some(question) = &mut self.open {
            question.sent_since = CausalContext::default();
        }
    }

    /// Returns whether a question has no answer yet.
    pub(in crate::proto) fn is_asked(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the id of the next question.
    pub(in crate::proto) fn next_question(&self) -> u64 {
        self.last_id + 1
    }

    /// Returns whether the peer has named all its updates in answer to this question or a later one.
    pub(in crate::proto) fn has_answered(&self, question: u64) -> bool {
        self.answered >= question
    }

    /// Opens a question and drops an earlier one. The answer will include everything that was sent before.
    pub(in crate::proto) fn ask(&mut self) -> u64 {
        self.last_id += 1;
        self.open = Some(Question { id: self.last_id, sent_since: CausalContext::default() });
        self.last_id
    }

    /// Processes an answer with the peer's whole version vector. Only updates that were sent after the
    /// question may be missing from it.
    ///
    /// An answer to an earlier question is ignored, because it is old.
    pub(in crate::proto) fn answered(&mut self, id: u64, updates: CausalContext) -> Answer {
        let Some(question) = self.open.take_if(|question| question.id == id) else { return Answer::Expected };
        self.applied = updates;
        self.cut = 0;
        self.close(&question)
    }

    /// Processes an answer with only the update ids that the peer had not reported, and the hash of all.
    pub(in crate::proto) fn answered_news(
        &mut self,
        id: u64,
        news: &CausalContext,
        hash: u64,
        own: &CausalContext,
    ) -> Answer {
        self.reported(news);
        let Some(question) = self.open.take_if(|question| question.id == id) else { return Answer::Expected };
        if vector::hash(&self.applied) != hash {
            // An almost empty node cannot store the whole report. It compares again when it has the same
            // updates.
            return if self.is_cut(own) { Answer::Expected } else { Answer::Unclear };
        }
        self.close(&question)
    }

    /// Closes the question. The peer has exactly `applied`, and updates sent after the question are in
    /// transit.
    fn close(&mut self, question: &Question) -> Answer {
        self.answered = question.id;
        let mut known = self.applied.clone();
        known.union_with(&question.sent_since);
        let lost = !known.is_superset(&self.known);
        self.known = known;
        if lost { Answer::Lost } else { Answer::Expected }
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
