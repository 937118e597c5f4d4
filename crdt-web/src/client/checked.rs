//! The client's side of validation, in which the host accepts or rejects each change.

use crdt_core::UndoLog;
use crdt_core::codec::Wire;
use crdt_sync::proto::{Answer, Engine, Now, PeerError, PeerId};

use super::outbox::{ChangeId, Item, Outbox, Session};
use super::{Client, OpenError};
use crate::key_value::DamagedStore;

/// The soft limit on the bytes of changes in one message.
const OFFER_BYTES: usize = 64 << 10;

/// Methods for hosts that validate changes.
impl<T: Wire> Client<T> {
    /// Attaches a description to the last write. If the host rejects the write, [`Refused`](super::Refused) has this
    /// text.
    pub fn annotate(&mut self, note: &dyn Fn() -> String) {
        if let Some(id) = self.last_change.take() {
            self.outbox.modify(id, &mut |item| item.note = note());
        }
    }

    /// Records that the last write was an undo or a redo from `log`. This prevents a duplicate of the restored data if
    /// the host rejects the original removal. Call it before [`annotate`](Client::annotate).
    pub fn note_undo(&mut self, log: &UndoLog<T>) {
        let Some(undo) = self.last_change else { return };
        let bases = self
            .outbox
            .select(&|item| !self.outbox.footprint(item).requires.intersection(log.restored()).is_empty());
        self.outbox.modify(undo, &mut |item| item.bases.clone_from(&bases));
    }

    /// Returns whether the connected host validates changes.
    #[must_use]
    #[doc(alias = "validated")]
    pub fn is_checked(&self) -> bool {
        self.link.is_some_and(|link| self.link_engine().is_checked_at(link))
    }

    /// Returns the reason why a change is deferred. The client retries it automatically.
    #[must_use]
    pub fn waiting(&self) -> Option<&str> {
        self.offers.waiting()
    }

    /// Drops the deferred changes, and returns whether there were any. They stay in the document until the rebuild.
    pub fn drop_waiting(&mut self) -> bool {
        self.link.is_some() && self.offers.drop_waiting(&self.outbox)
    }

    /// Returns whether `other` has the writer keys for all of its entries that this client lacks. A loaded copy has no
    /// keys.
    #[must_use]
    pub fn can_adopt(&self, other: &Self) -> bool {
        let items = || other.outbox.items().values();
        let has_key = |id| {
            items().any(|item| {
                item.keys.iter().any(|key| key.id() == id)
                    || other.outbox.footprint(item).provides.get(id).is_some()
            })
        };
        other.doc().difference(self.doc()).live().iter().all(|(id, _)| has_key(id))
    }

    /// Takes the keys of a client whose document this one has [imported](Client::import).
    pub fn adopt(&mut self, other: &Self) {
        for item in other.outbox.items().values() {
            self.outbox.push(Item { is_update: true, ..item.clone() });
        }
    }

    /// Records a completed write in the outbox: the whole change if writes are validated, and otherwise only the
    /// writer's key.
    pub(super) fn record_write(&mut self) {
        let key = self.engine.key();
        let user = self.outbox.session().user.clone();
        self.last_change = None;
        if let Some(delta) = self.engine.poll_change() {
            let id =
                self.outbox.push(Item { keys: key.into_iter().collect(), delta, user, ..Item::default() });
            self.offers.add(id, self.now);
            self.engine.set_ahead(true);
            self.last_change = Some(id);
        } else if !self.outbox.session().is_validated
            && self.key_item.is_none_or(|(_, marked)| Some(marked) != key)
        {
            let key_item = |key| Item { keys: vec![key], user, is_update: true, ..Item::default() };
            self.key_item =
                key.map(|key| (key, key_item(key))).map(|(key, item)| (self.outbox.push(item), key));
        }
    }

    /// Records a write of initial content in the outbox. Such content has no key, and must reach a host unchanged.
    pub(super) fn record_initial(&mut self, delta: Vec<u8>) -> ChangeId {
        let is_update = self.engine.poll_change().is_none();
        let id = self.outbox.push(Item { delta, is_update, ..Item::default() });
        if !is_update {
            self.offers.add(id, self.now);
            self.engine.set_ahead(true);
        }
        id
    }

    pub(super) fn set_validated(&mut self, is_validated: bool) {
        self.outbox.set_session(Session { is_validated, ..self.outbox.session().clone() });
        self.engine.use_keys(is_validated);
    }

    /// Merges the outbox of an earlier incarnation or another tab.
    pub(super) fn merge_outbox(&mut self, other: &Outbox, now: Now) -> Result<(), OpenError> {
        let items = other.items().iter().filter(|(id, _)| !self.outbox.items().contains_key(id));
        for (id, item) in items.collect::<Vec<_>>() {
            merge_item(&mut self.engine, (*id, item), now)?;
            self.outbox.insert(*id, item.clone());
            if !item.is_update {
                self.offers.add(*id, now.mono);
            }
        }
        // A client that is still in validated mode has no unsent updates, and so needs no keys for them.
        if self.outbox.session().is_validated {
            self.forget_updates(None);
        }
        self.engine.set_ahead(self.offers.len() > 0);
        Ok(())
    }

    /// Handles the host's responses after a message, and then advances any rebuild and the pending offers.
    pub(super) fn process_responses(&mut self, link: PeerId, now: Now) -> Result<(), PeerError> {
        while let Some(response) = self.link_engine_mut().poll_answer() {
            self.handle_response(response, now)?;
        }
        self.continue_rebuild(link, now);
        if self.rebuilding.is_some() {
            return Ok(());
        }
        if !self.engine.is_checked_at(link) {
            self.publish_unvalidated(link, now);
        } else if !self.outbox.session().is_validated && self.lag(link) == Some(0) {
            // The host has all earlier updates, so the client can switch to validated mode without a rebuild.
            self.forget_updates(None);
            self.set_validated(true);
        }
        // Advance the offers now, because the last verdict of a pass can require a rebuild.
        self.offer(link, now);
        self.engine.set_ahead(self.offers.len() > 0);
        Ok(())
    }

    fn handle_response(&mut self, response: Answer, now: Now) -> Result<(), PeerError> {
        match response {
            Answer::Welcome { user, wall_ms } => {
                let session = self.outbox.session();
                if !session.user.is_empty() && session.user != user {
                    self.engine.renew_key();
                }
                let clock_lead_ms = self.clock.synchronize(wall_ms.wrapping_sub(now.wall_ms).cast_signed());
                self.outbox.set_session(Session { user, clock_lead_ms, is_validated: session.is_validated });
                if !std::mem::replace(&mut self.has_welcome, true) {
                    self.outbox.prune_other_users();
                    self.offers.restart(&self.outbox);
                }
            }
            Answer::Agreed { changes, has_lost_updates } => {
                self.offers.mark_stable(changes, &mut self.outbox);
                self.has_diverged |= has_lost_updates;
            }
            verdict => {
                if !self.offers.handle_verdict(verdict, &mut self.outbox) {
                    return Err(PeerError::Unexpected { frame: "answers" });
                }
            }
        }
        Ok(())
    }

    /// Sends the outbox as ordinary updates to a host that does not validate changes.
    fn publish_unvalidated(&mut self, link: PeerId, now: Now) {
        if self.engine.may_write_at(link) != Some(true) {
            return;
        }
        if self.outbox.session().is_validated || self.offers.len() > 0 {
            self.set_validated(false);
            for id in self.outbox.select(&|item| !item.is_update) {
                if self.engine.publish(&self.outbox.items()[&id].delta, now).is_ok() {
                    self.outbox.modify(id, &mut |item| item.is_update = true);
                }
            }
            self.offers.restart(&self.outbox);
            self.write_token = self.engine.token();
            self.checkpoint = self.write_token.clone();
            self.checkpoint_id = 0;
        }
        let key_item = self.key_item.map(|(id, _)| id);
        if self.outbox.items().len() > usize::from(key_item.is_some()) && self.unsent() == Some(0) {
            self.forget_updates(key_item);
        }
    }

    /// Removes the outbox items that represent updates, except `kept`.
    pub(super) fn forget_updates(&mut self, kept: Option<ChangeId>) {
        for name in self.outbox.select(&|item| item.is_update).into_iter().filter(|id| Some(*id) != kept) {
            self.outbox.remove(name);
        }
        if kept.is_none() {
            self.key_item = None;
        }
    }

    /// Queues the next changes in the engine for validation.
    pub(super) fn offer(&mut self, link: PeerId, now: Now) {
        let is_ready = self.has_welcome && self.rebuilding.is_none() && self.outbox.session().is_validated;
        let group = self.engine.group_room(link);
        let mut budget = if is_ready { OFFER_BYTES } else { 0 };
        while budget > 0
            && let Some(ids) = self.offers.next(&mut self.outbox, group, now.mono)
        {
            self.last_offered = ids.iter().copied().fold(self.last_offered, ChangeId::max);
            let mut keys = Vec::new();
            let mut deltas = Vec::new();
            for item in ids.iter().filter_map(|id| self.outbox.items().get(id)) {
                for key in &item.keys {
                    if !keys.contains(key) {
                        keys.push(*key);
                    }
                }
                deltas.push(&item.delta[..]);
                budget = budget.saturating_sub(item.delta.len());
            }
            self.engine.offer_group(link, &keys, &deltas);
        }
    }
}

/// Merges the change of an outbox item, if it has one, into the engine's document.
pub(super) fn merge_item<T: Wire>(
    engine: &mut Engine<T>,
    (id, item): (ChangeId, &Item),
    now: Now,
) -> Result<(), DamagedStore> {
    let is_merged = item.delta.is_empty() || engine.merge_change(&item.delta, now).is_ok();
    if is_merged { Ok(()) } else { Err(DamagedStore { key: format!("outbox/{id:032x}") }) }
}
