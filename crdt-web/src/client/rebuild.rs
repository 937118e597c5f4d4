//! Removes rejected changes and lost data from a client's document.
//!
//! A client cannot roll a change back, because the merge never forgets a dot. After a rejection it *rebuilds* instead:
//! a second engine fetches the host's state, merges the outbox, and replaces the first engine. If the host has all of
//! the client's updates, the second engine starts from a local copy without the dots of the unaccepted changes, so that
//! only those dots are transferred.
//!
//! Until a client first connects to a validating host, its writes are ordinary updates, and the outbox has only their
//! keys. If the host lacks some of these updates, a rebuild *converts* their net effect into one change.

use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;
use crdt_core::{Delta, Dot};
use crdt_sync::proto::{Engine, Now, PeerId, PeerStatus, Stored};

use super::Client;
use super::chain::Chains;
use super::checked::merge_item;
use super::outbox::{ChangeId, Item};

/// A rebuild must reconnect within this time. A later link must first confirm that the document still exists. A socket
/// can take 20 seconds to open, and its handshake 10.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(30);

const LOST: &str = "the servers have lost data that this client had, for example after restoring a backup";

/// The reason why a client needs a new link: see [`Client::wants_rebuild`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rebuild {
    /// The document has changes that the host has rejected, or data that the cluster has lost.
    Repair,
    /// The document has unsent edits from before validation began. Two tabs can have the same edits. They should not
    /// convert them within seconds of each other, because two hosts could mistake that for a fork.
    Conversion,
}

/// A change that the host has rejected, or data that the cluster has lost. The document no longer contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "rejected")]
pub struct Refused {
    /// The text for the user.
    pub reason: String,
    /// The text from [`Client::annotate`], or an empty string.
    pub note: String,
}

/// A rebuild in progress.
pub(super) struct Rebuilding<T: Wire> {
    pub(super) engine: Engine<T>,
    dropped: Vec<(ChangeId, Option<String>)>,
    deadline: Duration,
    phase: Phase,
}

/// How a rebuild obtains the host's state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The new engine started empty, and receives the whole state.
    FromScratch,
    /// The new engine has a local copy, and waits for the host's version vector.
    FromCopy,
    /// The new engine has requested the data that its copy lacks.
    Fetching,
    /// This host cannot complete the copy, so the rebuild must restart from scratch.
    Failed,
}

impl<T: Wire> Client<T> {
    /// Returns whether the document must be fetched again. Then call [`begin_rebuild`](Client::begin_rebuild).
    #[must_use]
    pub fn wants_rebuild(&self) -> Option<Rebuild> {
        if let Some(rebuilding) = &self.rebuilding {
            return (rebuilding.phase == Phase::Failed).then_some(Rebuild::Repair);
        }
        let link = self.link.filter(|link| self.engine.is_checked_at(*link))?;
        if !self.outbox.session().is_validated {
            return self.lag(link).is_some_and(|lag| lag > 0).then_some(Rebuild::Conversion);
        }
        // Wait for partially accepted changes, so that one rebuild also reports those that depend on lost data.
        let can_repair = self.has_diverged && !self.offers.has_partial();
        let needs_repair = can_repair || self.offers.wants_rebuild() || self.is_stuck_partial(link);
        needs_repair.then_some(Rebuild::Repair)
    }

    /// Returns whether an interrupted state transfer has left data that this host cannot complete.
    fn is_stuck_partial(&self, link: PeerId) -> bool {
        let has_sent_all =
            |host: &PeerStatus| host.peer == link && !host.partial && host.missing_updates == Some(0);
        self.engine.is_partial() && self.engine.status().peers.iter().any(has_sent_all)
    }

    /// Closes the link, and the caller must reconnect immediately. The client shows the old document and accepts edits
    /// until it has the new one.
    pub fn begin_rebuild(&mut self, now: Now) {
        let is_intact = self.outbox.session().is_validated && !self.has_diverged && !self.engine.is_partial();
        let has_copy =
            is_intact && self.rebuilding.is_none() && self.link.and_then(|link| self.lag(link)) == Some(0);
        let dropped = self
            .rebuilding
            .as_mut()
            .map_or_else(|| self.offers.dropped(), |it| std::mem::take(&mut it.dropped));
        let mut pending_dots = CausalContext::default();
        for item in self.offers.pending_ids().filter_map(|id| self.outbox.items().get(&id)) {
            pending_dots.union_with(&self.outbox.footprint(item).provides);
            pending_dots.union_with(&self.outbox.footprint(item).requires);
        }
        self.disconnected(now);
        let now = self.engine_time(now);
        let seed = self.engine.draw_seed();
        // This does not fail, because the current engine was created with the same settings.
        let Ok(mut engine) = Engine::recover(self.engine.config().clone(), seed, now, &Stored::default())
        else {
            return;
        };
        engine.use_keys(true);
        engine.set_ahead(true);
        if has_copy {
            engine.copy_without(&self.engine, &pending_dots, now);
        }
        let phase = if has_copy { Phase::FromCopy } else { Phase::FromScratch };
        self.rebuilding =
            Some(Box::new(Rebuilding { engine, dropped, deadline: now.mono + REBUILD_TIMEOUT, phase }));
    }

    /// Returns the rejected changes if a rebuild has completed since the last call. Any part of the document may have
    /// changed, and earlier undo steps are invalid.
    pub fn take_rebuilt(&mut self) -> Option<Vec<Refused>> {
        self.rebuilt.take()
    }

    /// Cancels a rebuild that did not reconnect before its deadline.
    pub(super) fn expire_rebuild(&mut self, now: Now) {
        self.rebuilding.take_if(|rebuilding| rebuilding.deadline < now.mono);
    }

    /// Advances the rebuild after a message from the host.
    pub(super) fn continue_rebuild(&mut self, link: PeerId, now: Now) {
        let Some(mut phase) = self.rebuilding.as_ref().map(|rebuilding| rebuilding.phase) else { return };
        if phase == Phase::FromCopy && self.may_write().is_some() {
            phase = match self.lag(link) {
                _ if !self.is_checked() => Phase::Failed,
                Some(0) => Phase::Fetching,
                Some(_) => Phase::Failed,
                None => Phase::FromCopy,
            };
            if phase == Phase::Fetching {
                self.link_engine_mut().fetch_state(link, now);
            }
            if let Some(rebuilding) = &mut self.rebuilding {
                rebuilding.phase = phase;
            }
        }
        let is_fetched =
            phase == Phase::Fetching && self.link_engine().status().counters.walks_in_complete > 0;
        if (phase == Phase::FromScratch || is_fetched) && self.is_current() {
            self.finish_rebuild(now);
        }
    }

    /// Returns the changes to remove from the outbox, with their reasons. If a newer change depends on a dropped one,
    /// as an undo during the rebuild does, both are validated again. That happens only once, so that a client that
    /// keeps writing still learns of the rejection.
    fn changes_to_discard(
        &mut self,
        dropped: &[(ChangeId, Option<String>)],
    ) -> Vec<(ChangeId, Option<String>)> {
        let reason = |id: &ChangeId| Some(&dropped[dropped.binary_search_by_key(id, |it| it.0).ok()?].1);
        let is_final = dropped.first().is_some_and(|(id, _)| *id <= self.retried_up_to);
        let mut chains = Chains::new(is_final);
        for (id, item) in self.outbox.items() {
            if reason(id).is_some() || !item.is_accepted && chains.cascades_to(*id, &self.outbox) {
                chains.add(*id, &self.outbox);
            }
        }
        let mut discarded = Vec::new();
        for chain in chains.take_if(&|_| true) {
            if !is_final && chain.ids.iter().any(|id| reason(id).is_none()) {
                self.retried_up_to = self.outbox.end();
                continue;
            }
            let first = chain.ids.iter().find_map(reason);
            discarded.extend(chain.ids.iter().map(|id| (*id, reason(id).or(first).cloned().flatten())));
        }
        discarded
    }

    fn finish_rebuild(&mut self, now: Now) {
        let Some(rebuilding) = self.rebuilding.take() else { return };
        let Rebuilding { mut engine, dropped, .. } = *rebuilding;
        let discarded = self.changes_to_discard(&dropped);
        let rejected = self.rebuilt.get_or_insert_default();
        let has_dropped = !dropped.is_empty();
        for (id, reason) in discarded {
            // A conversion is not reported, because its edit reports the rejection.
            let item = self.outbox.remove(id).filter(|item| !item.is_conversion());
            rejected.extend(item.zip(reason).map(|(item, reason)| Refused { reason, note: item.note }));
        }
        for (id, item) in self.outbox.items() {
            // This cannot fail, because the current engine has decoded the same bytes.
            let _ = merge_item(&mut engine, (*id, item), now);
        }
        let old = std::mem::replace(&mut self.engine, engine);
        let missing = old.doc().difference(self.engine.doc());
        if !self.outbox.session().is_validated {
            self.convert_updates(missing, now);
        } else if !has_dropped && !self.includes(&missing) {
            self.rebuilt
                .get_or_insert_default()
                .push(Refused { reason: LOST.to_owned(), note: String::new() });
        }
        self.set_validated(true);
        self.offers.restart(&self.outbox);
        self.write_token = self.engine.token();
        self.has_diverged = false;
        self.checkpoint = self.write_token.clone();
        self.replace_store(now);
    }

    /// Returns whether merging `difference` would add or remove only receipts, and no application data.
    pub(crate) fn includes(&self, difference: &Delta<T>) -> bool {
        self.doc().offered(difference).entries().all(|entry| T::opaque(entry).is_some())
    }

    /// Converts the updates that the host lacks into one change for validation.
    fn convert_updates(&mut self, unsent: Delta<T>, now: Now) {
        let dots = unsent.context();
        let mut change = Item::default();
        let mut texts = Vec::new();
        let mut conversions = Vec::new();
        for item_id in self.outbox.select(&|item| item.is_update) {
            let item = &self.outbox.items()[&item_id];
            for key in item.keys.iter().filter(|key| dots.get(key.id()).is_some()) {
                if !change.keys.contains(key) {
                    change.keys.push(*key);
                    change.user.clone_from(&item.user);
                }
            }
            // A converted text conflicts with its string. If the document lacks that string, the new change creates its
            // path, so the text must follow that change.
            let has_string = |(id, _)| self.doc().is_contested(Dot::new(id, 1));
            if item.is_conversion()
                && item.keys.is_empty()
                && !self.outbox.footprint(item).provides.iter().any(has_string)
            {
                texts.push(item.clone());
            } else if !item.delta.is_empty() {
                if item.is_conversion() {
                    conversions.push(item_id);
                } else if item.keys.is_empty() {
                    change.bases.push(item_id);
                }
                self.outbox.modify(item_id, &mut |item| item.is_update = false);
            }
        }
        self.forget_updates(None);
        let mut bases = Vec::new();
        if let Some(delta) = unsent
            .encode()
            .ok()
            .filter(|delta| !unsent.is_empty() && self.engine.merge_change(delta, now).is_ok())
        {
            let edit = self.outbox.push(Item { delta, ..change });
            self.outbox.bind(&conversions, edit);
            bases.push(edit);
        }
        for text in texts {
            self.outbox.push(Item { is_update: false, bases: bases.clone(), ..text });
        }
        self.checkpoint_id = self.outbox.end();
    }
}
