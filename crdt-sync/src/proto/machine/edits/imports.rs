//! Changes that were written outside this node: imports, forks and migrations.

use std::any::Any;

use crdt_core::codec::{InitialError, Migrations, Wire};
use crdt_core::{Delta, Dot, Fork, UndoLog};

use super::{EditKind, Edits};
use crate::proto::document::{Document, Typed};
use crate::proto::error::{TryUpdateError, UpdateError};
use crate::proto::event::Event;
use crate::proto::machine::Machine;
use crate::proto::time::Now;
use crate::proto::token::Written;

/// The migrations that this node watches. If nodes have run one on different data, it removes the losing runs.
pub(super) struct MigrationRepair {
    names: Migrations,
    /// A pointer, so that only a program with migrations compiles the function.
    stage: fn(&mut dyn Any, &Migrations) -> bool,
    /// The state's `generation` at the last repair. `None` if an update may have brought a run since.
    pub(super) checked_generation: Option<u64>,
}

impl Edits {
    /// Schedules a repair if a staged update with these dots may have a run of a migration, which has a new writer.
    pub(in crate::proto::machine) fn watch_migrations(
        &mut self,
        is_group: bool,
        dots: &[Dot],
        doc: &dyn Document,
    ) {
        if let Some(repair) = self.migrations.get_mut()
            && (is_group || dots.iter().any(|dot| doc.last_seen(dot.replica) == 0))
        {
            repair.checked_generation = None;
        }
    }
}

impl<T: Wire> Machine<Typed<T>> {
    pub(crate) fn import(&mut self, now: Now, delta: Delta<T>) -> Result<Written<()>, UpdateError> {
        let unseen = self.doc().news_in(delta);
        let has_counts = self.roster.is_enabled() && unseen.has_counts();
        // A known writer whose updates arrive only by import has left the cluster, but the version vector cannot show that.
        let is_known = |(writer, _)| self.erased().vector().get(writer).is_some();
        let has_known_writer = has_counts && unseen.live().iter().any(is_known);
        let written = self.write_delta(now, unseen)?;
        // The writer's next increment carries its total. Only a tombstone can subtract the removed part.
        if has_known_writer {
            self.roster.admit_clients();
        } else if has_counts {
            self.roster.record_import();
        }
        if let Some(repair) = self.edits.migrations.get_mut() {
            repair.checked_generation = None;
            self.erased_mut().repair_migrations(now);
        }
        Ok(written)
    }

    /// Writes the edits of a fork. Unlike after an import, tombstones stay collectable, because no writer continues a
    /// fork's counts.
    pub(crate) fn commit_fork(&mut self, now: Now, fork: Fork<T>) -> Result<Written<()>, UpdateError> {
        if Fork::adds_stock(&fork) {
            return Err(UpdateError::StockInFork);
        }
        self.write_delta(now, self.doc().news_in(fork.into_delta()))
    }

    pub(crate) fn migrate<E: From<InitialError>>(
        &mut self,
        now: Now,
        name: &str,
        write: impl Fn(&T, T::Editor<'_>) -> Result<(), E>,
    ) -> Result<Written<()>, TryUpdateError<E>> {
        let doc = self.doc();
        let delta = Delta::migration(doc, name, |new| write(doc, new)).map_err(TryUpdateError::Closure)?;
        let new = || MigrationRepair {
            names: Migrations::default(),
            stage: stage_repair::<T>,
            checked_generation: None,
        };
        if let Some(repair) = self.edits.migrations.get_or_insert_with(new) {
            repair.names.insert(name);
        }
        Ok(self.write_delta(now, delta)?)
    }

    /// Keeps an undo or a redo from restoring the losing run of a migration.
    pub(super) fn repair_log(&self, log: &mut UndoLog<T>) {
        if let Some(repair) = self.edits.migrations.get() {
            repair.names.repair_log(self.doc(), log);
        }
    }

    fn write_delta(&mut self, now: Now, delta: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.erased_mut().begin_write(now)?;
        self.state.doc_mut().stage_delta(delta);
        let this = self.erased_mut();
        this.state.observe(now, &this.config);
        let update = this.finish_edit(Vec::new(), EditKind::Restoring, now)?;
        Ok(Written::new((), self.erased().token(), update))
    }
}

impl Machine {
    /// Removes the losing runs of migrations, if a run may have arrived.
    pub(in crate::proto::machine) fn repair_migrations(&mut self, now: Now) {
        let generation = Some(self.state.generation());
        let is_due =
            self.edits.migrations.get().is_some_and(|repair| repair.checked_generation != generation);
        // A fragment may contain only a part of the winning run.
        if !is_due || self.state.has_old_fragment() || !self.may_write_internally() {
            return;
        }
        let Some(repair) = self.edits.migrations.get_mut() else { return };
        repair.checked_generation = generation;
        let doc: &mut dyn Document = self.state.doc_mut();
        if (repair.stage)(doc, &repair.names)
            && self.begin_write(now).is_ok()
            && let Ok(Some(update)) = self.finish_edit(Vec::new(), EditKind::Restoring, now)
        {
            self.emit(Event::MigrationRepaired { update });
        }
    }
}

fn stage_repair<T: Wire>(document: &mut dyn Any, names: &Migrations) -> bool {
    let Some(document) = document.downcast_mut::<Typed<T>>() else { return false };
    let removal = names.repair(document.doc());
    document.stage_delta(removal);
    !document.has_nothing_staged()
}
