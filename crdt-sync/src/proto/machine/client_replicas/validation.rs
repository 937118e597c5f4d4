//! The host side of validated client replicas: validation results, the removal of conflicting dots, and causal
//! stability.
//!
//! A validated client writes no updates. It submits changes, and the host writes their accepted parts as local updates.
//! A rejection therefore leaves no gap (I13). The entries keep the client's dots, so a change that reaches two hosts
//! counts once.

use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::guest::Ledger;
use crdt_core::inspect::Objection;

use crate::proto::document::client_changes::{Offer, Rejection};
use crate::proto::error::PeerError;
use crate::proto::event::Event;
use crate::proto::frame::{Kind, changes};
use crate::proto::machine::Machine;
use crate::proto::machine::edits::MAX_RUN_BYTES;
use crate::proto::peer::queue::Message;
use crate::proto::peer::validation::ValidatedLink;
use crate::proto::peer::{Peer, Role};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::validation::{Answer, GuestKey, MAX_UNANSWERED, ValidationPolicy};
use crate::proto::wire::Reader;

/// How long later changes are deferred after the rule has deferred one. The client's following changes arrive within
/// this time, and it retries after a second at the earliest.
const DEFER_WINDOW: Duration = Duration::from_millis(500);

/// The debt that a user incurs for each entry that a rejected change would have removed. This limits such validations
/// to a small share of the CPU time.
const DEBT_PER_ENTRY: Duration = Duration::from_micros(20);
/// The changes of a user with a higher debt are deferred without validation.
const MAX_DEBT: Duration = Duration::from_secs(10);

/// A retried change above this size triggers an early stability round.
const LARGE_RETRY_BYTES: usize = 4 << 10;

const INCOMPLETE_REASON: &str =
    "this server is new or was restored, and waits for the data of the other servers";

impl Machine {
    pub(crate) fn connected_checked(&mut self, id: PeerId, user: &str, policy: ValidationPolicy, now: Now) {
        self.connected_as(id, (user, Role::Reader), now);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.validation = Some(Box::new(ValidatedLink::new(policy)));
        }
    }

    /// Welcomes a client whose hello announces that it can submit changes. Any other client stays read-only.
    pub(in crate::proto::machine) fn welcome_client(&mut self, id: PeerId, now: Now) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(link) = &mut peer.validation else { return };
        link.responses.push_back((Answer::Welcome { user: peer.name.clone(), wall_ms: now.wall_ms }, 0));
        peer.queue.add(Message::Responses);
        self.clients.had_clients = true;
        self.roster.admit_clients();
    }

    /// Validates each change in a frame, and queues the results. Returns whether one of the changes was new.
    pub(in crate::proto::machine) fn handle_changes(
        &mut self,
        id: PeerId,
        mut reader: Reader<'_>,
        now: Now,
    ) -> Result<bool, PeerError> {
        let before = self.counters.applied;
        while !reader.is_empty() {
            let (keys, deltas) = changes::read_offer(&mut reader)?;
            let link = self.peers.get(&id).and_then(|peer| peer.validation.as_ref());
            let link = link.ok_or(PeerError::Unexpected { frame: Kind::Changes.name() })?;
            // The queue can also hold one `Welcome` and one `Agreed`, which belong to no change.
            if link.responses.len() >= MAX_UNANSWERED + 2 {
                let allowed = MAX_UNANSWERED as u64;
                let found = allowed + 1;
                return Err(PeerError::LimitExceeded { limit: "changes without a verdict", found, allowed });
            }
            let admitted = self.validate_and_apply(id, &keys, &deltas, now);
            self.queue_verdict(id, admitted, deltas.len() == 1, now);
        }
        Ok(self.counters.applied > before)
    }

    /// Validates a change and applies its accepted part. Returns whether the document now has the whole change.
    fn validate_and_apply(
        &mut self,
        id: PeerId,
        keys: &[GuestKey],
        deltas: &[&[u8]],
        now: Now,
    ) -> Result<bool, Rejection> {
        if !self.membership.is_complete() {
            return Err(retry_later(INCOMPLETE_REASON));
        }
        self.begin_write(now).map_err(|error| retry_later(&error.to_string()))?;
        let client = self.peers.get(&id).and_then(|peer| Some((&peer.name, peer.validation.as_ref()?)));
        let is_partial = self.state.has_old_fragment();
        let (doc, host) = self.state.doc_and_replica();
        let ((user, link), doc) = client.zip(doc.client_changes()).ok_or_else(|| {
            retry_later(
                "this server cannot validate changes, because it has not opened the document with its type",
            )
        })?;
        let drift = u64::try_from(self.config.max_drift.as_millis()).unwrap_or(u64::MAX);
        let deferral = link.deferral.as_ref().filter(|(until, _)| now.mono < *until);
        let offer = Offer {
            user,
            keys,
            deltas,
            policy: &link.policy,
            limits: &self.config.update_limits(),
            max_stamp: Stamp::from_millis(now.wall_ms.saturating_add(drift)),
            now: now.mono,
            is_partial,
            defer_reason: deferral.map(|(_, reason)| reason.as_str()),
        };
        let debts = &mut self.clients.debts;
        let mut entries_read = 0;
        if debts.get(user).is_some_and(|bucket| bucket.debt(now.mono) > MAX_DEBT) {
            return Err(retry_later(
                "rate limit exceeded: the server has rejected too many of your large removals",
            ));
        }
        let staged = doc.stage_offer(&offer, host, &mut entries_read);
        if staged.is_err() && entries_read > offer.bytes() {
            debts.retain(|_, bucket| !bucket.debt(now.mono).is_zero());
            let cost = DEBT_PER_ENTRY.saturating_mul(u32::try_from(entries_read).unwrap_or(u32::MAX));
            debts.entry(user.clone()).or_default().charge(cost, now.mono);
        }
        let is_whole = staged?;
        self.before_apply(None, None, now);
        let written = self.state.commit_edit(now, self.config.max_update_bytes, &self.config);
        if let Some(update) = written.map_err(|error| Objection::from(error.to_string()))? {
            self.after_apply(update, None, id);
            self.after_new_updates(now);
        } else if is_whole && deltas.iter().map(|delta| delta.len()).sum::<usize>() > LARGE_RETRY_BYTES {
            // A client resends its changes on each link until they are stable. Its links may end before the next
            // regular stability round.
            self.check_stability_soon(now);
        }
        Ok(is_whole)
    }

    /// Queues the validation result. A client splits a rejected group and retries, so only the result for a single
    /// change counts in the metrics, or defers later changes.
    fn queue_verdict(&mut self, id: PeerId, result: Result<bool, Rejection>, is_single: bool, now: Now) {
        let end = self.state.log().end();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(link) = &mut peer.validation else { return };
        // Each response carries the log position that must be durable before it is sent.
        let response = match result {
            Ok(is_whole) => (if is_whole { Answer::Taken } else { Answer::Part }, end),
            Err(Rejection { objection: Objection::Later(reason), is_from_rule: is_of_rule }) => {
                self.counters.changes_put_off += u64::from(is_single);
                let reason = changes::truncate_reason(&reason);
                if is_of_rule && is_single {
                    link.deferral = Some((now.mono + DEFER_WINDOW, reason.clone()));
                }
                (Answer::Later(reason), 0)
            }
            Err(Rejection { objection, .. }) => {
                self.counters.changes_refused += u64::from(is_single);
                (Answer::Refused(changes::truncate_reason(&objection.to_string())), 0)
            }
        };
        self.storage.request_flush(response.1);
        link.changes += 1;
        link.responses.push_back(response);
        peer.queue.add(Message::Responses);
    }

    /// Returns a frame with the responses that no longer wait for the store.
    pub(in crate::proto::machine) fn responses_frame(&mut self, id: PeerId) -> Option<Vec<u8>> {
        let stored = self.storage.stored_end();
        let peer = self
            .peers
            .get_mut(&id)
            .filter(|peer| peer.is_client_link() && peer.queue.has(Message::Responses))?;
        peer.queue.cancel(Message::Responses);
        let responses = &mut peer.validation.as_mut()?.responses;
        let ready = responses.iter().take_while(|(_, until)| *until <= stored).count();
        changes::encode_responses(responses.drain(..ready).map(|(answer, _)| answer))
    }

    /// Removes the dots that two hosts have accepted with different contents.
    pub(in crate::proto::machine) fn remove_conflicting_dots(&mut self, now: Now) {
        if !self.state.doc().ledger().is_some_and(Ledger::may_void) || !self.may_write_internally() {
            return;
        }
        let max_runs = self.config.max_update_bytes / MAX_RUN_BYTES;
        // Stage before `begin_write`, because a document without such conflicts must not allocate a replica id.
        while let Some(users) =
            self.state.doc_mut().client_changes().and_then(|doc| doc.stage_conflict_removal(max_runs))
            && self.begin_write(now).is_ok()
            && let Ok(Some(update)) = self.finish_write(Vec::new(), now)
        {
            self.counters.voids += 1;
            self.emit(Event::Voided { update, users });
        }
    }

    /// Returns whether clients or receipts wait for causal stability. The clients' host runs a round before it evicts
    /// the document.
    pub(in crate::proto::machine) fn clients_need_stability(&self) -> bool {
        self.collects_receipts()
            || self.clients.had_clients && self.peers.values().any(|peer| self.awaits_stability(peer))
    }

    /// Returns whether `peer` is a validated client with changes since the last stability round, or with updates that
    /// this node lacks.
    fn awaits_stability(&self, peer: &Peer) -> bool {
        let Some(link) = &peer.validation else { return false };
        peer.is_live()
            && (link.changes > link.stable_changes.unwrap_or(0)
                || peer.updates.ahead_by(self.state.held()) > 0)
    }

    /// Returns whether this node should garbage-collect receipts. That falls to a host with clients, and to the member
    /// with the lowest name.
    pub(in crate::proto::machine) fn collects_receipts(&self) -> bool {
        if !self.state.doc().ledger().is_some_and(Ledger::has_spare) {
            return false;
        }
        let is_responsible =
            self.clients.had_clients || self.roster.others().all(|name| name > self.roster.local_name());
        is_responsible && self.may_write_internally()
    }

    /// Returns whether this document has had clients or has their receipts. Any member can accept the same clients.
    pub(crate) fn has_client_receipts(&self) -> bool {
        self.clients.had_clients || self.state.doc().ledger().is_some_and(Ledger::has_spare)
    }

    /// Records how many changes of each client the new stability round covers.
    pub(in crate::proto::machine) fn begin_client_round(&mut self) {
        for peer in self.peers.values_mut() {
            let is_known = peer.is_live_with_vector();
            if let Some(link) = &mut peer.validation {
                link.changes_in_round = is_known.then_some(link.changes);
            }
        }
    }

    /// Notifies the clients that a stability round is complete.
    pub(in crate::proto::machine) fn end_client_round(&mut self) {
        for peer in self.peers.values_mut() {
            let Some(link) = &mut peer.validation else { continue };
            // A browser client can load such updates from the store of a closed tab at any time.
            let has_lost_updates = peer.updates.ahead_by(self.state.held()) > 0;
            let Some(changes) = link.changes_in_round.take() else { continue };
            if !has_lost_updates && link.stable_changes == Some(changes) {
                continue;
            }
            link.stable_changes = Some(changes);
            link.responses.retain(|(answer, _)| !matches!(answer, Answer::Agreed { .. }));
            link.responses.push_back((Answer::Agreed { changes, has_lost_updates }, 0));
            peer.queue.add(Message::Responses);
        }
    }

    /// Stages the removal of some receipts that all members have. Returns whether there are any.
    pub(in crate::proto::machine) fn stage_receipt_collection(
        &mut self,
        stable: &CausalContext,
        limit: usize,
    ) -> bool {
        let may_collect = self.collects_receipts();
        let Some(doc) = self.state.doc_mut().client_changes() else { return false };
        may_collect && doc.stage_receipt_collection(stable, limit)
    }

    /// Queues the responses that may have waited for the last commit of the store.
    pub(in crate::proto::machine) fn queue_stored_responses(&mut self) {
        for peer in self.peers.values_mut() {
            if peer.validation.as_ref().is_some_and(|link| !link.responses.is_empty()) {
                peer.queue.add(Message::Responses);
            }
        }
    }

    /// Returns whether a validated client may have written to the document. A browser client cannot know that.
    pub(in crate::proto::machine) fn may_have_validated_clients(&self) -> bool {
        self.clients.is_browser()
            || self.has_client_receipts()
            || self.state.doc().ledger().is_some_and(|ledger| !ledger.is_blank())
    }
}

/// Returns a temporary rejection, after which the client may retry its change.
fn retry_later(reason: &str) -> Rejection {
    Rejection::from(Objection::Later(reason.to_owned()))
}
