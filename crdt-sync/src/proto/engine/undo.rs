//! Undo and redo on an engine.

use crdt_core::UndoLog;
use crdt_core::codec::Wire;
use crdt_core::editor::NotAResult;

use super::Engine;
use crate::proto::error::{TryUpdateError, UpdateError};
use crate::proto::time::Now;
use crate::proto::token::Written;

/// Undo and redo of a user's own changes: see [`UndoLog`].
impl<T: Wire> Engine<T> {
    /// Edits the document like [`update`](Self::update), and keeps the change in `log`.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update). The log is then unchanged.
    pub fn update_undoable<R, M>(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, UpdateError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update_undoable`.
    {
        self.machine.update_undoable(now, log, edit)
    }

    /// Edits the document like [`try_update`](Self::try_update), and keeps the change in `log`.
    ///
    /// # Errors
    ///
    /// As [`try_update`](Self::try_update). The log is then unchanged.
    pub fn try_update_undoable<R, E>(
        &mut self,
        now: Now,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.machine.try_update_undoable(now, log, edit)
    }

    /// Undoes the last change in `log`. Returns `None` if there is nothing to undo.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update). The change can then be undone later.
    pub fn undo(&mut self, now: Now, log: &mut UndoLog<T>) -> Result<Option<Written<()>>, UpdateError> {
        self.machine.undo(now, log)
    }

    /// Redoes the last undone change in `log`. Returns `None` if there is nothing to redo.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update). The change can then be redone later.
    pub fn redo(&mut self, now: Now, log: &mut UndoLog<T>) -> Result<Option<Written<()>>, UpdateError> {
        self.machine.redo(now, log)
    }

    /// Returns whether [`undo`](Self::undo) would change the document now: see [`UndoLog::would_undo`].
    #[must_use]
    pub fn would_undo(&self, log: &UndoLog<T>) -> bool {
        log.would_undo(self.doc(), self.machine.undo_writer())
    }

    /// Returns whether [`redo`](Self::redo) would change the document now: see [`UndoLog::would_redo`].
    #[must_use]
    pub fn would_redo(&self, log: &UndoLog<T>) -> bool {
        log.would_redo(self.doc(), self.machine.undo_writer())
    }
}
