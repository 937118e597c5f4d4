//! Writes that the user can undo.

use std::convert::Infallible;

use crdt_core::codec::Wire;
use crdt_core::inspect::UndoStep;
use crdt_core::{Delta, Dot, ReplicaId, UndoLog};

use super::EditKind;
use crate::proto::document::Typed;
use crate::proto::error::{TryUpdateError, UpdateError};
use crate::proto::machine::Machine;
use crate::proto::time::Now;
use crate::proto::token::Written;

impl<T: Wire> Machine<Typed<T>> {
    pub(crate) fn update_undoable<R>(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, UpdateError> {
        let written = self.try_update_undoable(now, log, |editor| Ok::<_, Infallible>(edit(editor)));
        written.map_err(|error| match error {
            TryUpdateError::Closure(never) => match never {},
            TryUpdateError::Update(error) => error,
        })
    }

    pub(crate) fn try_update_undoable<R, E>(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        let mut edit = Some(edit);
        let mut result = None;
        let (step, update) = self.write_step(now, false, &mut |editor| {
            result = edit.take().map(|edit| edit(editor));
            matches!(result, Some(Ok(_)))
        })?;
        let value = result.expect("the closure of an edit runs once").map_err(TryUpdateError::Closure)?;
        log.record(step);
        Ok(Written::new(value, self.erased().token(), update))
    }

    pub(crate) fn undo(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
    ) -> Result<Option<Written<()>>, UpdateError> {
        self.repair_log(log);
        let mut update = None;
        let is_done =
            log.undo_in(self, Self::doc, |this, edit| this.write_undo_edit(now, edit, &mut update))?;
        Ok(is_done.then(|| Written::new((), self.erased().token(), update)))
    }

    pub(crate) fn redo(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
    ) -> Result<Option<Written<()>>, UpdateError> {
        self.repair_log(log);
        let mut update = None;
        let is_done =
            log.redo_in(self, Self::doc, |this, edit| this.write_undo_edit(now, edit, &mut update))?;
        Ok(is_done.then(|| Written::new((), self.erased().token(), update)))
    }

    /// Returns the id that an undo would use. Before the first write, the node holds no rights under any id.
    pub(crate) fn undo_writer(&self) -> ReplicaId {
        self.erased().state.replica().unwrap_or(ReplicaId::from_u128(0))
    }

    /// Writes the edit of an undo or a redo, and stores its update id in `written`.
    fn write_undo_edit(
        &mut self,
        now: Now,
        edit: &dyn Fn(T::Editor<'_>),
        written: &mut Option<Dot>,
    ) -> Result<UndoStep<T>, UpdateError> {
        let (step, update) = self.write_step(now, true, &mut |editor| {
            edit(editor);
            true
        })?;
        *written = update;
        Ok(step)
    }

    /// Commits an edit, unless `edit` returns false. Returns its undo step and its update id.
    pub(crate) fn write_step(
        &mut self,
        now: Now,
        is_undo: bool,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
    ) -> Result<(UndoStep<T>, Option<Dot>), UpdateError> {
        self.assume_order(true);
        let mut step = None;
        let kind = if is_undo { EditKind::Restoring } else { EditKind::Ordinary };
        let update = self.write(now, None, kind, edit, &mut |delta, doc| {
            step = Some(UndoStep::new(doc, delta));
            true
        })?;
        let mut step = step.unwrap_or_else(|| UndoStep::new(self.doc(), &Delta::default()));
        step.observe(self.doc());
        Ok((step, update))
    }
}
