//! Local writes.
//!
//! Each write has three steps:
//!
//! 1. [`begin_write`](Machine::begin_write) makes sure that the node may write, and has a replica id.
//! 2. The application's closure *stages* a delta outside the document. A validation *rule* can still reject that delta.
//! 3. [`finish_edit`](Machine::finish_edit) commits it: the delta gets the next update id, is merged, and enters the log.
//!
//! Only the last step changes the document (I6). So if the closure, the rule or the encoding fails, nothing is written, and the
//! update ids get no gap. A write waits neither for a peer nor for the store (I18), which both read the log later.
//!
//! This file has the ordinary write. The other files have special ones: `batch`, [`undo`], [`imports`] and migrations, [`saved`] copies, and
//! for JSON, [`conversions`] and [`idempotency`].
//!
//! It uses from later layers: `roster`, `escrow`, `escrow_mut`, `clients`, `commit_change`,
//! `may_have_validated_clients`, `note_size`.

#[cfg(feature = "quic")]
mod batch;
mod conversions;
mod idempotency;
mod imports;
mod saved;
mod undo;

use std::convert::Infallible;
use std::num::NonZeroU64;

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, Dot, Journal, Observed, Offered, ReplicaId};
use rand::Rng;
use rand::rngs::ChaCha12Rng;

pub(super) use self::conversions::ConvertingEdit;
use self::imports::MigrationRepair;
use super::{Content, Machine, MemberOnly};
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::document::{RightsDemand, Typed};
use crate::proto::error::{TryUpdateError, UpdateError};
use crate::proto::event::Event;
use crate::proto::peer::Role;
use crate::proto::time::Now;
use crate::proto::token::Written;

/// The highest value of `max_update_bytes`.
const MAX_RESTORED_BYTES: usize = 1 << 30;

/// An upper bound on the encoded size of a run of removed dots, including its replica id.
pub(super) const MAX_RUN_BYTES: usize = 64;

/// The state of the edits, and of the repairs that this node writes by itself.
#[derive(Default)]
pub(super) struct Edits {
    /// The counts of retried requests and of conflicts when such requests were last deduplicated.
    last_dedup_counts: Option<(NonZeroU64, u64)>,
    /// Set if the application has run a migration.
    migrations: MemberOnly<MigrationRepair>,
    /// Whether the next edit of the application reaches peers only once it is durable.
    withholds_next: bool,
}

/// The origin of the data in an edit, which decides its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EditKind {
    /// The application can divide the edit, so it must fit into `max_update_bytes`.
    Ordinary,
    /// An undo or an import brings back data that can be more than one update may add. Peers then get it by a state
    /// transfer (I13).
    Restoring,
}

impl<T: Wire> Machine<Typed<T>> {
    /// Writes the change of a closure. With `observed`, the edit supersedes only the entries that this earlier read saw.
    pub(crate) fn update<R>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, UpdateError> {
        let written = self.try_update(now, observed, |editor| Ok::<_, Infallible>(edit(editor)));
        written.map_err(|error| match error {
            TryUpdateError::Closure(never) => match never {},
            TryUpdateError::Update(error) => error,
        })
    }

    /// Like `update`, but writes nothing if the closure fails.
    pub(crate) fn try_update<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.assume_order(true);
        self.write_if(now, observed, edit, |_, _| Ok(()))
    }

    /// Like `try_update`, but also writes nothing if the rule rejects the change.
    pub(crate) fn try_update_if<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        // The rule would mistake the removal of other users' leftovers for a part of this change.
        self.assume_order(false);
        self.write_if(now, observed, edit, |delta, doc| rule(&doc.offered(delta), doc))
    }

    /// Writes the initial content of a new document.
    pub(crate) fn initialize(&mut self, now: Now, content: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.erased_mut().begin_write(now)?;
        let (doc, _) = self.state.doc_and_replica();
        doc.stage_initial(content);
        let update = self.erased_mut().finish_edit(Vec::new(), EditKind::Ordinary, now)?;
        Ok(Written::new((), self.erased().token(), update))
    }

    /// Like `initialize`, but writes nothing if the rule rejects the content.
    pub(crate) fn initialize_if<E>(
        &mut self,
        now: Now,
        content: Delta<T>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<()>, TryUpdateError<E>> {
        let doc = self.doc();
        // In any other case nothing is written, so the rule has no change to judge.
        if doc.is_new() && !content.is_empty() {
            rule(&doc.offered(&content), doc).map_err(TryUpdateError::Closure)?;
        }
        Ok(self.initialize(now, content)?)
    }

    /// Returns the changes since the last call. The first call starts the journal, and returns `None`.
    pub(crate) fn take_journal(&mut self) -> Option<Journal<T>> {
        let journal = &mut self.state.doc_mut().journal;
        journal.replace(Box::default()).map(|journal| *journal)
    }

    /// Returns the changes that this watcher has not taken yet, or `None` for its first call.
    #[cfg(feature = "quic")]
    pub(crate) fn take_watched(
        &mut self,
        watcher: &mut crate::proto::document::Watcher,
    ) -> Option<Journal<T>> {
        self.state.doc_mut().take_watched(watcher)
    }

    /// Tells a follower of all entries, and from now on of each merge.
    #[cfg(feature = "quic")]
    pub(crate) fn add_follower(
        &mut self,
        follower: &std::sync::Arc<dyn crate::proto::document::Follower<T>>,
    ) {
        self.state.doc_mut().add_follower(follower);
    }

    /// Lets the next edit drop the *leftovers* at the path of a new value: the hidden edits of a value that was
    /// removed.
    ///
    /// An edit that has arrived before its value looks the same, and must stay, so this needs causal order. Links keep
    /// that order (I15), but a validated client can bring an edit from another host. A browser client cannot know
    /// whether such clients exist.
    pub(crate) fn assume_order(&mut self, is_wanted: bool) {
        let machine = self.erased();
        let has_no_clients = !machine.may_have_validated_clients();
        // A fragment has entries of an update without all that precede it, so it lacks the order too.
        let is_ordered = T::NEEDS_ORDER && is_wanted && has_no_clients && !machine.has_old_fragment();
        self.state.doc_mut().assume_order(is_ordered);
    }

    /// Writes the change of a closure, unless the closure or the rule fails.
    fn write_if<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Delta<T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        // `write` is not generic over the closures. So they become `dyn FnMut`, and their results leave through these variables.
        let mut edit = Some(edit);
        let mut result = None;
        let mut rule = Some(rule);
        let mut rejection = None;
        let mut run_edit = |editor: T::Editor<'_>| {
            result = edit.take().map(|edit| edit(editor));
            matches!(result, Some(Ok(_)))
        };
        let mut accepts = |delta: &Delta<T>, doc: &Doc<T>| {
            rejection = rule.take().and_then(|rule| rule(delta, doc).err());
            rejection.is_none()
        };
        let update = self.write(now, observed, EditKind::Ordinary, &mut run_edit, &mut accepts)?;
        let result = result.expect("the closure of an edit runs once");
        if let Some(rejection) = rejection {
            return Err(TryUpdateError::Closure(rejection));
        }
        let value = result.map_err(TryUpdateError::Closure)?;
        Ok(Written::new(value, self.erased().token(), update))
    }

    /// Runs and commits an edit of the application. It is compiled once per document type, not for each closure. `edit`
    /// returns whether it succeeded. `accepts` gets a non-empty change, and the document before it.
    fn write(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        kind: EditKind,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
        accepts: &mut dyn FnMut(&Delta<T>, &Doc<T>) -> bool,
    ) -> Result<Option<Dot>, UpdateError> {
        self.erased_mut().begin_write(now)?;
        let is_browser = self.clients.is_browser();
        let (doc, writer) = self.state.doc_and_replica();
        writer.may_be_validated = is_browser;
        // A failed or rejected edit stages an empty delta, which gets no update id below.
        let demands = doc.edit(writer, observed, edit, accepts);
        // The rights of a bounded counter in `Json` are rebalanced automatically, so an undo would revert only this
        // node's share.
        if kind == EditKind::Restoring
            && T::GAINS_RIGHTS
            && let Some(units) = self.erased().escrow().units_elsewhere(&demands)
        {
            let is_committed = false;
            self.erased_mut().escrow_mut().after_write(demands, is_committed, now);
            return Err(UpdateError::UnitsElsewhere { units });
        }
        let parts = if is_browser { ConvertingEdit::encode(self.state.doc().staged()) } else { None };
        let update = self.erased_mut().finish_edit(demands, kind, now)?;
        if let Some(parts) = parts {
            self.clients.split_last_write(parts);
        }
        Ok(update)
    }
}

impl Machine {
    /// Prepares a write: checks that the node is not frozen, and ensures that it has a replica id.
    pub(super) fn begin_write(&mut self, now: Now) -> Result<(), UpdateError> {
        self.now = now.mono;
        // The deferred updates of a frozen node must stay the end of its log (I26).
        if self.state.is_frozen() {
            return Err(UpdateError::Frozen);
        }
        let earlier_id = self.state.replica();
        self.ensure_writer(now);
        // Peers transfer rights of bounded counters to the announced id, so they must learn a new one.
        if self.state.replica() != earlier_id {
            self.escrow_mut().announce();
        }
        Ok(())
    }

    /// Commits a staged edit of the application, like [`finish_write`](Self::finish_write).
    pub(super) fn finish_edit(
        &mut self,
        demands: Vec<RightsDemand>,
        kind: EditKind,
        now: Now,
    ) -> Result<Option<Dot>, UpdateError> {
        let max_bytes = match kind {
            EditKind::Ordinary => self.config.max_update_bytes,
            EditKind::Restoring => MAX_RESTORED_BYTES,
        };
        // This reads the staged delta, which the commit consumes.
        let needs_store = self.must_store_before_sending();
        let Some(update) = self.commit(demands, max_bytes, now)? else { return Ok(None) };
        if std::mem::take(&mut self.edits.withholds_next) || needs_store {
            self.storage.hold_back(self.state.log().end());
        }
        self.record_edited_shape();
        Ok(Some(update))
    }

    /// Commits a staged write that the node makes by itself. `demands` lists the escrow rights that it used or lacked.
    /// Returns the update id, or `None` if nothing changed.
    pub(super) fn finish_write(
        &mut self,
        demands: Vec<RightsDemand>,
        now: Now,
    ) -> Result<Option<Dot>, UpdateError> {
        self.commit(demands, self.config.max_update_bytes, now)
    }

    /// Ensures that this incarnation has a replica id.
    pub(super) fn ensure_writer(&mut self, now: Now) {
        self.check_id_reuse();
        let earlier_id = self.state.replica();
        let new_id =
            || self.clients.draw_keyed_id(&mut self.rng).unwrap_or_else(|| draw_replica_id(&mut self.rng));
        self.state.ensure_writer(new_id, now, &self.config);
        debug_assert!(self.state.replica().is_some(), "the node has a replica id to write with");
        // If this member is retired, its successor takes over the rights of only those ids that the roster lists.
        if self.state.replica() != earlier_id {
            self.escrow_mut().register_ids();
        }
        // The state has read the wall clock, and may have found a step back.
        self.emit_clock_step();
    }

    /// Reports if another process has written under the id of this node. The next write then takes a new id.
    pub(super) fn check_id_reuse(&mut self) {
        let shared_id = self.state.drop_shared_id();
        if CAN_BE_MEMBER && let Some(replica) = shared_id {
            self.counters.diverged += 1;
            self.emit(Event::ReplicaIdReused { replica });
        }
    }

    /// Merges the staged delta as the next local update, and starts all work that follows a write.
    fn commit(
        &mut self,
        demands: Vec<RightsDemand>,
        max_bytes: usize,
        now: Now,
    ) -> Result<Option<Dot>, UpdateError> {
        // The host can reject a validated client's change. With an update id, that would leave a permanent gap (I13).
        if self.clients.makes_changes() {
            self.commit_change(max_bytes)?;
            return Ok(None);
        }
        let written = self.state.commit_edit(now, max_bytes, &self.config);
        if let Ok(Some(update)) = written {
            debug_assert!(self.state.applied().contains(update), "the vector has each own update");
            self.counters.writes += 1;
            self.note_size(self.state.log().last_size());
            self.emit(Event::Applied { update, from: None });
            self.after_new_updates(now);
        }
        // This also follows an edit that wrote nothing, because a lack of rights makes the node ask its peers for them.
        let is_committed = matches!(written, Ok(Some(_)));
        self.escrow_mut().after_write(demands, is_committed, now);
        written
    }

    /// Returns whether the staged edit has the receipt of a request, and a connected client replica could send it back
    /// as an update (I18).
    ///
    /// A *receipt* makes a request idempotent. If a crash lost this edit, the caller would retry the request. The
    /// client replica could send the lost edit back after the retry's receipt is gone, and the request would count
    /// twice.
    fn must_store_before_sending(&self) -> bool {
        self.peers
            .values()
            .any(|peer| peer.is_client_link() && peer.role == Role::Client && peer.validation.is_none())
            && self.state.doc().has_staged_receipt()
    }
}

impl Machine {
    /// Withholds the next update of the application from peers until it is durable (I18).
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(crate) fn withhold_next_update(&mut self) {
        self.edits.withholds_next = true;
    }

    /// Searches for duplicate requests and losing migrations, even if no update has hinted at them.
    pub(super) fn repeat_repairs(&mut self, now: Now) {
        self.edits.last_dedup_counts = None;
        self.deduplicate_requests(now);
        if let Some(repair) = self.edits.migrations.get_mut() {
            repair.checked_generation = None;
        }
        self.repair_migrations(now);
    }

    /// Returns whether this node is a member whose updates reach the others.
    pub(super) fn may_write_internally(&self) -> bool {
        let mut members = self.peers.values().filter(|peer| peer.is_live() && peer.is_member()).peekable();
        let can_replicate = members.peek().is_none() || members.any(|peer| peer.capabilities.accepts_updates);
        self.content == Content::Readable
            && !self.clients.is_browser()
            && !self.state.is_frozen()
            && can_replicate
    }
}

/// Returns a new random replica id (I7).
fn draw_replica_id(rng: &mut ChaCha12Rng) -> ReplicaId {
    let mut id = [0; 16];
    rng.fill_bytes(&mut id);
    ReplicaId::from_bytes(id)
}
