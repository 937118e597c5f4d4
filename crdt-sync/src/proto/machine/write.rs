//! Writes of this node, also those that a rule can refuse or the user can undo.

use std::convert::Infallible;

use crdt_core::codec::Wire;
use crdt_core::guest::Ledger;
use crdt_core::{Delta, Doc, Dot, Journal, Observed, Offered, ReplicaId};
use rand::Rng;

use super::Machine;
use super::escrow::InheritedRights;
use crate::proto::checked::GuestKey;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::document::{Drawn, Typed};
use crate::proto::error::{TryUpdateError, UpdateError};
use crate::proto::event::Event;
use crate::proto::peer::{Peer, Role};
use crate::proto::state::Writer;
use crate::proto::time::Now;
use crate::proto::token::Written;

/// The highest value of `max_update_bytes`.
const MAX_RESTORED_BYTES: usize = 1 << 30;

impl<T: Wire> Machine<Typed<T>> {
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

    pub(crate) fn try_update<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.assume_order(true);
        self.write_if(now, observed, edit, |_, _| Ok(()))
    }

    pub(crate) fn try_update_if<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        // A rule would take the hidden edits of other users for a part of this change.
        self.assume_order(false);
        self.write_if(now, observed, edit, |delta, doc| rule(&doc.offered(delta), doc))
    }

    pub(crate) fn initialize(&mut self, now: Now, content: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.any_mut().begin_write(now)?;
        self.state.writing().0.stage_initial(content);
        let update = self.any_mut().finish_edit(Vec::new(), false, now)?;
        Ok(Written::new((), self.any().token(), update))
    }

    pub(crate) fn initialize_if<E>(
        &mut self,
        now: Now,
        content: Delta<T>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<()>, TryUpdateError<E>> {
        let doc = self.doc();
        if doc.is_new() && !content.is_empty() {
            rule(&doc.offered(&content), doc).map_err(TryUpdateError::Closure)?;
        }
        Ok(self.initialize(now, content)?)
    }

    pub(crate) fn take_journal(&mut self) -> Option<Journal<T>> {
        let journal = &mut self.state.doc_mut().journal;
        journal.replace(Box::default()).map(|journal| *journal)
    }

    #[cfg(feature = "quic")]
    pub(crate) fn take_watched(&mut self, watcher: &crate::proto::document::Watcher) -> Journal<T> {
        self.state.doc_mut().take_watched(watcher)
    }

    /// Lets the next edit drop the hidden edits in the place of a new value, if they cannot be early ones. Links keep the order (I15),
    /// but a checked guest can bring an edit from another host. A page cannot tell whether there are such guests.
    pub(crate) fn assume_order(&mut self, is_wanted: bool) {
        let machine = self.any();
        let has_no_guests = machine.offering.is_none()
            && !machine.has_guest_receipts()
            && machine.state.doc().ledger().is_none_or(Ledger::is_blank);
        let is_ordered = T::NEEDS_ORDER && is_wanted && has_no_guests && !machine.has_old_fragment();
        self.state.doc_mut().assume_order(is_ordered);
    }

    /// Writes the change of a closure, unless the closure or the rule fails.
    pub(crate) fn write_if<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Delta<T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        let (mut edit, mut result) = (Some(edit), None);
        let (mut rule, mut refusal) = (Some(rule), None);
        let mut edit = |editor: T::Editor<'_>| {
            result = edit.take().map(|edit| edit(editor));
            matches!(result, Some(Ok(_)))
        };
        let mut accepts = |delta: &Delta<T>, doc: &Doc<T>| {
            refusal = rule.take().and_then(|rule| rule(delta, doc).err());
            refusal.is_none()
        };
        let update = self.write(now, observed, false, &mut edit, &mut accepts)?;
        let result = result.expect("the closure of an edit runs once");
        let value = refusal.map_or(result, Err).map_err(TryUpdateError::Closure)?;
        Ok(Written::new(value, self.any().token(), update))
    }

    /// Makes each edit of the application. It is compiled once per document type, not for each closure. `edit` returns
    /// whether it succeeded. `accepts` gets a change that is not empty, and the document before it.
    pub(super) fn write(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        restores: bool,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
        accepts: &mut dyn FnMut(&Delta<T>, &Doc<T>) -> bool,
    ) -> Result<Option<Dot>, UpdateError> {
        self.any_mut().begin_write(now)?;
        let (doc, writer) = self.state.writing();
        let drawn = doc.edit(writer, observed, edit, accepts);
        // The units of a `Json` stock spread by themselves, so an undo would take back only the share of this node.
        if restores
            && T::GAINS_RIGHTS
            && let Some(units) = self.any().units_elsewhere(&drawn)
        {
            self.any_mut().escrow_after_write(drawn, false, now);
            return Err(UpdateError::UnitsElsewhere { units });
        }
        self.any_mut().finish_edit(drawn, restores, now)
    }
}

/// The right to write, and the rights of earlier starts, while a document rests. Both are moved, and never copied or
/// stored (I7).
pub(crate) struct ParkedWriter {
    writer: Writer,
    inherited: Option<Box<InheritedRights>>,
}

impl Machine {
    /// Takes the right to write out of a machine that leaves memory.
    pub(crate) fn park_writer(&mut self) -> Option<ParkedWriter> {
        let inherited = self.escrow.park();
        Some(ParkedWriter { writer: self.state.take_writer()?, inherited })
    }

    /// Continues to write under the replica id of an earlier machine, if the document is not older. Returns whether
    /// it is not.
    pub(crate) fn resume(&mut self, parked: ParkedWriter) -> bool {
        let resumes = self.state.resume(parked.writer);
        if resumes {
            self.escrow_after_rest(parked.inherited);
        }
        resumes
    }

    /// Prepares a write: checks that the node is not frozen, and ensures that it has a replica id.
    pub(super) fn begin_write(&mut self, now: Now) -> Result<(), UpdateError> {
        self.now = now.mono;
        if self.state.is_frozen() {
            return Err(UpdateError::Frozen);
        }
        let before = self.state.replica();
        self.ready_writer(now);
        if self.state.replica() != before {
            self.announce();
        }
        Ok(())
    }

    /// Commits a staged edit of the application, like [`finish_write`](Self::finish_write).
    ///
    /// An undo or an import *restores* data, which can be more than one update may add. Peers then get it by a state
    /// transfer (I13).
    pub(super) fn finish_edit(
        &mut self,
        drawn: Vec<Drawn>,
        restores: bool,
        now: Now,
    ) -> Result<Option<Dot>, UpdateError> {
        let max_bytes = if restores { MAX_RESTORED_BYTES } else { self.config.max_update_bytes };
        // After a crash, a guest could bring this run of a request back when the receipt of its repeat is gone.
        let returns_updates = |peer: &Peer| peer.role == Role::Guest && peer.checked.is_none();
        let needs_store = CAN_BE_MEMBER
            && self.peers.values().any(returns_updates)
            && self.state.doc().has_staged_receipt();
        let written = self.commit(drawn, max_bytes, now);
        if needs_store
            && matches!(written, Ok(Some(_)))
            && let Some(disk) = &mut self.disk
        {
            disk.await_durable(self.state.log().end());
        }
        if !self.has_edited && matches!(written, Ok(Some(_))) {
            self.has_edited = true;
            self.keep_shape();
        }
        written
    }

    /// Commits the staged edit. `drawn` lists the rights that it used or lacked. Returns the update id, or
    /// `None` if nothing changed.
    pub(super) fn finish_write(&mut self, drawn: Vec<Drawn>, now: Now) -> Result<Option<Dot>, UpdateError> {
        self.commit(drawn, self.config.max_update_bytes, now)
    }

    fn commit(&mut self, drawn: Vec<Drawn>, max_bytes: usize, now: Now) -> Result<Option<Dot>, UpdateError> {
        if let Some(offering) = self.offering.as_mut().filter(|offering| offering.makes_changes) {
            offering.changes.extend(self.state.commit_change(max_bytes, &self.config)?);
            return Ok(None);
        }
        let written = self.state.commit_edit(now, max_bytes, &self.config);
        if let Ok(Some(update)) = written {
            self.counters.writes += 1;
            self.note_size(self.state.log().last_size());
            self.tell(Event::Applied { update, from: None });
            self.grown(now);
        }
        self.escrow_after_write(drawn, matches!(written, Ok(Some(_))), now);
        written
    }

    /// Ensures that this start has a replica id.
    pub(super) fn ready_writer(&mut self, now: Now) {
        let (rng, offering) = (&mut self.rng, &mut self.offering);
        let mint = || {
            if let Some(offering) = offering {
                let key = offering.key.insert(GuestKey([0; 32]));
                rng.fill_bytes(&mut key.0);
                return key.id();
            }
            let mut id = [0; 16];
            rng.fill_bytes(&mut id);
            ReplicaId::from_bytes(id)
        };
        let before = self.state.replica();
        self.state.ready_writer(mint, now, &self.config);
        if self.state.replica() != before {
            self.list_ids();
        }
        self.tell_step();
    }
}
