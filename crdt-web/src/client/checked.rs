//! The client's side of validation, in which the host accepts or rejects each change.

use crdt_core::UndoLog;
use crdt_core::codec::Wire;
use crdt_sync::proto::{Answer, Engine, Now, PeerError, PeerId};

use super::outbox::{Item, Name, Outbox, Terms};
use super::{Client, OpenError};
use crate::key_value::DamagedStore;

/// The soft limit on the bytes of changes in one message.
const MESSAGE: usize = 64 << 10;

/// Methods for hosts that validate changes.
impl<T: Wire> Client<T> {
    /// Attaches a description to the last write. If the host rejects the write, [`Refused`](super::Refused) has this
    /// text.
    pub fn annotate(&mut self, note: &dyn Fn() -> String) {
        if let Some(name) = self.last_change.take() {
            self.outbox.change(name, &mut |item| item.note = note());
        }
    }

    /// Records that the last write was an undo or a redo from `log`. This prevents a duplicate of the restored data if
    /// the host rejects the original removal. Call it before [`annotate`](Client::annotate).
    pub fn note_undo(&mut self, log: &UndoLog<T>) {
        let Some(undo) = self.last_change else { return };
        let bases = self
            .outbox
            .select(&|item| !self.outbox.footprint(item).needs.intersection(log.restored()).is_empty());
        self.outbox.change(undo, &mut |item| item.bases.clone_from(&bases));
    }

    /// Returns whether the connected host validates changes.
    #[must_use]
    #[doc(alias = "validated")]
    pub fn is_checked(&self) -> bool {
        self.link.is_some_and(|link| self.linked().is_checked_at(link))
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
                    || other.outbox.footprint(item).gives.get(id).is_some()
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
    pub(super) fn note_write(&mut self) {
        let key = self.engine.key();
        let user = self.outbox.terms().user.clone();
        self.last_change = None;
        if let Some(delta) = self.engine.poll_change() {
            let name =
                self.outbox.push(Item { keys: key.into_iter().collect(), delta, user, ..Item::default() });
            self.offers.add(name, self.now);
            self.engine.set_ahead(true);
            self.last_change = Some(name);
        } else if !self.outbox.terms().is_checked && self.marker.is_none_or(|(_, marked)| Some(marked) != key)
        {
            let marker = |key| Item { keys: vec![key], user, is_update: true, ..Item::default() };
            self.marker = key.map(|key| (key, marker(key))).map(|(key, item)| (self.outbox.push(item), key));
        }
    }

    /// Records a write of initial content in the outbox. Such content has no key, and must reach a host unchanged.
    pub(super) fn note_initial(&mut self, delta: Vec<u8>) -> Name {
        let is_update = self.engine.poll_change().is_none();
        let name = self.outbox.push(Item { delta, is_update, ..Item::default() });
        if !is_update {
            self.offers.add(name, self.now);
            self.engine.set_ahead(true);
        }
        name
    }

    pub(super) fn set_checked(&mut self, is_checked: bool) {
        self.outbox.set_terms(Terms { is_checked, ..self.outbox.terms().clone() });
        self.engine.use_keys(is_checked);
    }

    /// Merges the outbox of an earlier incarnation or another tab.
    pub(super) fn merge_outbox(&mut self, other: &Outbox, now: Now) -> Result<(), OpenError> {
        let items = other.items().iter().filter(|(name, _)| !self.outbox.items().contains_key(name));
        for (name, item) in items.collect::<Vec<_>>() {
            merge_item(&mut self.engine, (*name, item), now)?;
            self.outbox.insert(*name, item.clone());
            if !item.is_update {
                self.offers.add(*name, now.mono);
            }
        }
        // A client that is still in validated mode has no unsent updates, and so needs no keys for them.
        if self.outbox.terms().is_checked {
            self.forget_updates(None);
        }
        self.engine.set_ahead(self.offers.len() > 0);
        Ok(())
    }

    /// Handles the host's responses after a message, and then advances any rebuild and the pending offers.
    pub(super) fn follow_host(&mut self, link: PeerId, now: Now) -> Result<(), PeerError> {
        while let Some(answer) = self.linked_mut().poll_answer() {
            self.handle_answer(answer, now)?;
        }
        self.continue_rebuild(link, now);
        if self.rebuilding.is_some() {
            return Ok(());
        }
        if !self.engine.is_checked_at(link) {
            self.follow_open_host(link, now);
        } else if !self.outbox.terms().is_checked && self.lag(link) == Some(0) {
            // The host has all earlier updates, so the client can switch to validated mode without a rebuild.
            self.forget_updates(None);
            self.set_checked(true);
        }
        // Advance the offers now, because the last verdict of a pass can require a rebuild.
        self.offer(link, now);
        self.engine.set_ahead(self.offers.len() > 0);
        Ok(())
    }

    fn handle_answer(&mut self, answer: Answer, now: Now) -> Result<(), PeerError> {
        match answer {
            Answer::Welcome { user, wall_ms } => {
                let terms = self.outbox.terms();
                if !terms.user.is_empty() && terms.user != user {
                    self.engine.renew_key();
                }
                let clock_lead_ms = self.clock.link(wall_ms.wrapping_sub(now.wall_ms).cast_signed());
                self.outbox.set_terms(Terms { user, clock_lead_ms, is_checked: terms.is_checked });
                if !std::mem::replace(&mut self.is_welcome, true) {
                    self.outbox.forget_taken_of_others();
                    self.offers.restart(&self.outbox);
                }
            }
            Answer::Agreed { changes, has_lost_updates } => {
                self.offers.agree(changes, &mut self.outbox);
                self.is_spoiled |= has_lost_updates;
            }
            verdict => {
                if !self.offers.answer(verdict, &mut self.outbox) {
                    return Err(PeerError::Unexpected { frame: "answers" });
                }
            }
        }
        Ok(())
    }

    /// Sends the outbox as ordinary updates to a host that does not validate changes.
    fn follow_open_host(&mut self, link: PeerId, now: Now) {
        if self.engine.may_write_at(link) != Some(true) {
            return;
        }
        if self.outbox.terms().is_checked || self.offers.len() > 0 {
            self.set_checked(false);
            for name in self.outbox.select(&|item| !item.is_update) {
                if self.engine.publish(&self.outbox.items()[&name].delta, now).is_ok() {
                    self.outbox.change(name, &mut |item| item.is_update = true);
                }
            }
            self.offers.restart(&self.outbox);
            self.written = self.engine.token();
            self.checkpoint = self.written.clone();
            self.checkpoint_name = 0;
        }
        let marker = self.marker.map(|(name, _)| name);
        if self.outbox.items().len() > usize::from(marker.is_some()) && self.unsent() == Some(0) {
            self.forget_updates(marker);
        }
    }

    /// Removes the outbox items that represent updates, except `kept`.
    pub(super) fn forget_updates(&mut self, kept: Option<Name>) {
        for name in self.outbox.select(&|item| item.is_update).into_iter().filter(|name| Some(*name) != kept)
        {
            self.outbox.remove(name);
        }
        if kept.is_none() {
            self.marker = None;
        }
    }

    /// Queues the next changes in the engine for validation.
    pub(super) fn offer(&mut self, link: PeerId, now: Now) {
        let is_ready = self.is_welcome && self.rebuilding.is_none() && self.outbox.terms().is_checked;
        let group = self.engine.group_room(link);
        let mut room = if is_ready { MESSAGE } else { 0 };
        while room > 0
            && let Some(names) = self.offers.next(&mut self.outbox, group, now.mono)
        {
            self.last_offered = names.iter().copied().fold(self.last_offered, Name::max);
            let mut keys = Vec::new();
            let mut deltas = Vec::new();
            for item in names.iter().filter_map(|name| self.outbox.items().get(name)) {
                for key in &item.keys {
                    if !keys.contains(key) {
                        keys.push(*key);
                    }
                }
                deltas.push(&item.delta[..]);
                room = room.saturating_sub(item.delta.len());
            }
            self.engine.offer_group(link, &keys, &deltas);
        }
    }
}

/// Merges the change of an outbox item, if it has one, into the engine's document.
pub(super) fn merge_item<T: Wire>(
    engine: &mut Engine<T>,
    (name, item): (Name, &Item),
    now: Now,
) -> Result<(), DamagedStore> {
    let is_merged = item.delta.is_empty() || engine.merge_change(&item.delta, now).is_ok();
    if is_merged { Ok(()) } else { Err(DamagedStore { key: format!("outbox/{name:032x}") }) }
}
