//! A client whose host checks each change.
//!
//! A page cannot take a change out of its document, because the merge never forgets a dot. After a refusal it *rebuilds*: a
//! second engine fetches the state of the host, merges the outbox, and replaces the first one.
//!
//! Until a page has met such a host, its writes are updates, and the outbox has only their keys. If the host lacks some of
//! them, a rebuild *converts* their net effect into one change.

use std::time::Duration;

use crdt_core::Delta;
use crdt_core::codec::{Limits, Wire};
use crdt_sync::proto::{Answer, Engine, Now, PeerError, PeerId, PeerStatus, Stored};

use super::outbox::{Item, Name, Outbox, Terms};
use super::{Client, OpenError};
use crate::key_value::DamagedStore;

/// The bytes of changes in one message, if they are small.
const MESSAGE: usize = 64 << 10;
/// A rebuild needs its link within this time. A later link must first show that the document still exists.
const REBUILD_PATIENCE: Duration = Duration::from_secs(10);
/// A smaller difference between the clocks may be the delay of the network.
const CLOCK_TOLERANCE_MS: u64 = 5_000;

const LOST: &str = "the servers have lost data that this page had, for example by a restore";

/// The reason why a client needs a new link: see [`Client::wants_rebuild`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rebuild {
    /// The document has changes that the host has refused, or data that the cluster has lost.
    Repair,
    /// The document has edits from before the host checked them. Two tabs can have the same ones. They should not convert
    /// them within seconds of each other, because two hosts could take that for a fork.
    Conversion,
}

/// A change that the host has refused, or data that the cluster has lost. The document no longer has it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refused {
    /// The text for the user.
    pub reason: String,
    /// The text of [`Client::annotate`], or nothing.
    pub note: String,
}

/// A rebuild that has begun.
pub(super) struct Rebuilding<T: Wire> {
    pub(super) engine: Engine<T>,
    dropped: Vec<(Name, Option<String>)>,
    until: Duration,
}

/// A host that checks changes.
impl<T: Wire> Client<T> {
    /// Describes the last write. If the host refuses it, [`Refused`] has this text.
    pub fn annotate(&mut self, note: &dyn Fn() -> String) {
        if let Some(name) = self.last_change.take() {
            self.outbox.change(name, &mut |item| item.note = note());
        }
    }

    /// Returns the reason why a change waits. The client offers it again by itself.
    #[must_use]
    pub fn waiting(&self) -> Option<&str> {
        self.offers.waiting()
    }

    /// Drops the changes that wait. Returns whether there were any. They stay in the document until the rebuild.
    pub fn drop_waiting(&mut self) -> bool {
        self.link.is_some() && self.offers.drop_waiting()
    }

    /// Returns whether the document must be fetched again. Then call [`begin_rebuild`](Client::begin_rebuild).
    #[must_use]
    pub fn wants_rebuild(&self) -> Option<Rebuild> {
        let link = self.link.filter(|link| self.rebuilding.is_none() && self.engine.is_checked_at(*link))?;
        if !self.outbox.terms().is_checked {
            return self.lag(link).is_some_and(|lag| lag > 0).then_some(Rebuild::Conversion);
        }
        // A change that builds on lost data gets its report from the same rebuild.
        (self.is_spoiled && !self.offers.has_parts()
            || self.offers.wants_rebuild()
            || self.has_stray_parts(link))
        .then_some(Rebuild::Repair)
    }

    /// Returns whether an unfinished state transfer has left data that this host cannot complete.
    fn has_stray_parts(&self, link: PeerId) -> bool {
        let has_sent_all =
            |host: &PeerStatus| host.peer == link && !host.partial && host.missing_updates == Some(0);
        self.engine.is_partial() && self.engine.status().peers.iter().any(has_sent_all)
    }

    /// Ends the link. Open a new one at once. The client shows the old document and accepts edits until it has the new one.
    pub fn begin_rebuild(&mut self, now: Now) {
        let dropped = self.offers.dropped();
        self.disconnected(now);
        let (now, seed) = (self.time(now), self.engine.draw_seed());
        // The same settings have made the present engine.
        let Ok(mut engine) = Engine::recover(self.engine.config().clone(), seed, now, &Stored::default())
        else {
            return;
        };
        engine.use_keys(true);
        engine.set_ahead(true);
        self.rebuilding = Some(Box::new(Rebuilding { engine, dropped, until: now.mono + REBUILD_PATIENCE }));
    }

    /// Returns the refused changes if a rebuild has ended since the last call. Any part of the document may have changed, and
    /// earlier steps for an undo are invalid.
    pub fn take_rebuilt(&mut self) -> Option<Vec<Refused>> {
        self.rebuilt.take()
    }

    /// Takes the keys of a client whose document this one has [imported](Client::import).
    pub fn adopt(&mut self, other: &Self) {
        for item in other.outbox.items().values() {
            self.outbox.push(Item { is_update: true, ..item.clone() });
        }
    }

    /// Handles the end of a write.
    pub(super) fn note_write(&mut self) {
        let (key, user) = (self.engine.key(), self.outbox.terms().user.clone());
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

    /// Handles the end of a write of initial content. It has no key, and must reach a host unchanged.
    pub(super) fn note_initial(&mut self, delta: Vec<u8>) {
        let is_update = self.engine.poll_change().is_none();
        let name = self.outbox.push(Item { delta, is_update, ..Item::default() });
        if !is_update {
            self.offers.add(name, self.now);
            self.engine.set_ahead(true);
        }
    }

    pub(super) fn set_checked(&mut self, is_checked: bool) {
        self.outbox.set_terms(Terms { is_checked, ..self.outbox.terms().clone() });
        self.engine.use_keys(is_checked);
    }

    /// Merges the changes of the outbox of an earlier start or another tab.
    pub(super) fn merge_outbox(&mut self, other: &Outbox, now: Now) -> Result<(), OpenError> {
        let items = other.items().iter().filter(|(name, _)| !self.outbox.items().contains_key(name));
        for (name, item) in items.collect::<Vec<_>>() {
            merge_item(&mut self.engine, (*name, item), now)?;
            self.outbox.insert(*name, item.clone());
            if !item.is_update {
                self.offers.add(*name, now.mono);
            }
        }
        // A page that is checked now has no unsent update, and needs no key for one.
        if self.outbox.terms().is_checked {
            self.forget_updates(None);
        }
        self.engine.set_ahead(self.offers.len() > 0);
        Ok(())
    }

    /// Continues after a message of the host.
    pub(super) fn follow_host(&mut self, link: PeerId, now: Now) -> Result<(), PeerError> {
        while let Some(answer) = self.linked_mut().poll_answer() {
            self.handle_answer(answer, now)?;
        }
        if self.rebuilding.is_some() {
            if !self.is_current() {
                return Ok(());
            }
            self.finish_rebuild(now);
        }
        if !self.engine.is_checked_at(link) {
            self.follow_open_host(link, now);
        } else if !self.outbox.terms().is_checked && self.lag(link) == Some(0) {
            self.forget_updates(None);
            self.set_checked(true);
        }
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
                let error = wall_ms.wrapping_sub(now.wall_ms).cast_signed();
                let error = if error.unsigned_abs() < CLOCK_TOLERANCE_MS { 0 } else { error };
                let clock_lead_ms = terms.clock_lead_ms.saturating_add(error);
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

    /// Sends the changes as updates to a host that does not check them.
    fn follow_open_host(&mut self, link: PeerId, now: Now) {
        if self.engine.may_write_at(link) != Some(true) {
            return;
        }
        if self.outbox.terms().is_checked || self.offers.len() > 0 {
            self.set_checked(false);
            for (name, item) in self.outbox.items().clone().into_iter().filter(|(_, item)| !item.is_update) {
                if self.engine.publish(&item.delta, now).is_ok() {
                    self.outbox.change(name, &mut |item| item.is_update = true);
                }
            }
            self.offers.restart(&self.outbox);
            self.written = self.engine.token();
            (self.checkpoint, self.checkpoint_name) = (self.written.clone(), 0);
        }
        let marker = self.marker.map(|(name, _)| name);
        if self.outbox.items().len() > usize::from(marker.is_some()) && self.unsent() == Some(0) {
            self.forget_updates(marker);
        }
    }

    /// Forgets the items that stand for updates, except one.
    fn forget_updates(&mut self, kept: Option<Name>) {
        let items = self.outbox.items().iter().filter(|(name, item)| item.is_update && Some(**name) != kept);
        for name in items.map(|(name, _)| *name).collect::<Vec<_>>() {
            self.outbox.remove(name);
        }
        self.marker.take_if(|_| kept.is_none());
    }

    /// Gives the engine the changes for its next message.
    pub(super) fn offer(&mut self, link: PeerId, now: Now) {
        let is_ready = self.is_welcome && self.rebuilding.is_none() && self.outbox.terms().is_checked;
        let only_removes = |item: &Item| {
            Delta::<T>::decode(&item.delta, &Limits::TRUSTED).is_ok_and(|delta| delta.first_dots().len() == 0)
        };
        let mut room = if is_ready { MESSAGE } else { 0 };
        while room > 0
            && let Some(item) = self.offers.next(&self.outbox, &only_removes, now.mono)
        {
            self.engine.offer_change(link, &item.keys, &item.delta);
            room = room.saturating_sub(item.delta.len());
        }
    }

    /// Ends a rebuild whose link comes too late.
    pub(super) fn check_rebuild(&mut self, now: Now) {
        self.rebuilding.take_if(|rebuilding| rebuilding.until < now.mono);
    }

    fn finish_rebuild(&mut self, now: Now) {
        let Some(rebuilding) = self.rebuilding.take() else { return };
        let Rebuilding { mut engine, dropped, .. } = *rebuilding;
        let (refused, has_dropped) = (self.rebuilt.get_or_insert_default(), !dropped.is_empty());
        for (name, reason) in dropped {
            let item = self.outbox.remove(name);
            refused.extend(item.zip(reason).map(|(item, reason)| Refused { reason, note: item.note }));
        }
        for (name, item) in self.outbox.items() {
            // The present engine has decoded the same bytes.
            let _ = merge_item(&mut engine, (*name, item), now);
        }
        let old = std::mem::replace(&mut self.engine, engine);
        let gone = old.doc().difference(self.engine.doc());
        if !self.outbox.terms().is_checked {
            self.convert(gone, now);
        } else if !has_dropped
            && self.engine.doc().offered(&gone).entries().any(|entry| T::opaque(entry).is_none())
        {
            self.rebuilt
                .get_or_insert_default()
                .push(Refused { reason: LOST.to_owned(), note: String::new() });
        }
        self.set_checked(true);
        self.offers.restart(&self.outbox);
        (self.written, self.is_spoiled) = (self.engine.token(), false);
        self.checkpoint = self.written.clone();
        self.replace_store(now);
    }

    /// Makes one change of the updates that the host lacks.
    fn convert(&mut self, unsent: Delta<T>, now: Now) {
        let (dots, mut change) = (unsent.context(), Item::default());
        for (name, item) in self.outbox.items().clone().into_iter().filter(|(_, item)| item.is_update) {
            for key in item.keys.iter().filter(|key| dots.get(key.id()).is_some()) {
                if !change.keys.contains(key) {
                    change.keys.push(*key);
                    change.user.clone_from(&item.user);
                }
            }
            if !item.delta.is_empty() {
                self.outbox.change(name, &mut |item| item.is_update = false);
            }
        }
        self.forget_updates(None);
        if let Some(delta) = unsent
            .encode()
            .ok()
            .filter(|delta| !unsent.is_empty() && self.engine.merge_change(delta, now).is_ok())
        {
            self.outbox.push(Item { delta, ..change });
        }
        self.checkpoint_name = self.outbox.end();
    }
}

pub(super) fn merge_item<T: Wire>(
    engine: &mut Engine<T>,
    (name, item): (Name, &Item),
    now: Now,
) -> Result<(), DamagedStore> {
    let is_merged = item.delta.is_empty() || engine.merge_change(&item.delta, now).is_ok();
    if is_merged { Ok(()) } else { Err(DamagedStore { key: format!("outbox/{name:032x}") }) }
}
