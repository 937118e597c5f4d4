//! Undo and redo on a node.

use crdt_core::UndoLog;
use crdt_core::editor::NotAResult;

use super::node::Node;
use crate::net::error::{NodeError, TryError};
use crate::net::replicated::Replicated;
use crate::proto::Written;

/// # Undo
/// Undo and redo of a user's own changes: see [`UndoLog`].
impl<T: Replicated> Node<T> {
    /// Edits the document like [`update`](Node::update), and records the change in `log`.
    ///
    /// Use one log per user or window. Several logs can share a node.
    ///
    /// ```
    /// use crdt_core::{Text, UndoLog};
    /// use crdt_sync::{Node, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::<Text>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(Ca::generate("notes")?.issue("tokyo")?).start().await?;
    /// let mut undo = UndoLog::default();
    /// node.update_undoable(&mut undo, |note| note.push_str("hello"))?;
    /// assert!(node.undo(&mut undo)?.is_some());
    /// assert!(node.read(|note| note.is_empty())?);
    /// assert!(node.would_redo(&undo)? && !node.would_undo(&undo)?);
    /// node.redo(&mut undo)?;
    /// assert_eq!(node.read(|note| note.to_string())?, "hello");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`update`](Node::update). The log is then unchanged.
    pub fn update_undoable<R, M>(
        &self,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, NodeError>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update_undoable`.
    {
        self.write(|engine, now| engine.update_undoable(now, log, edit))?.map_err(NodeError::Update)
    }

    /// Edits the document like [`try_update`](Node::try_update), and records the change in `log`.
    ///
    /// # Errors
    /// As [`try_update`](Node::try_update). The log is then unchanged.
    pub fn try_update_undoable<R, E>(
        &self,
        log: &mut UndoLog<T>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<Written<R>, TryError<E>> {
        Ok(self.write(|engine, now| engine.try_update_undoable(now, log, edit))??)
    }

    /// Undoes the last change in `log`, and preserves all other writers' changes. Returns `None` if there is nothing to
    /// undo.
    ///
    /// # Errors
    /// As [`update`](Node::update), and [`UnitsElsewhere`](crate::proto::UpdateError::UnitsElsewhere). The change can then be
    /// undone later.
    pub fn undo(&self, log: &mut UndoLog<T>) -> Result<Option<Written<()>>, NodeError> {
        self.write(|engine, now| engine.undo(now, log))?.map_err(NodeError::Update)
    }

    /// Redoes the last undone change in `log`. Returns `None` if there is nothing to redo.
    ///
    /// # Errors
    /// As [`update`](Node::update). The change can then be redone later.
    pub fn redo(&self, log: &mut UndoLog<T>) -> Result<Option<Written<()>>, NodeError> {
        self.write(|engine, now| engine.redo(now, log))?.map_err(NodeError::Update)
    }

    /// Returns whether [`undo`](Node::undo) would change the document now: see [`UndoLog::would_undo`].
    ///
    /// # Errors
    /// As [`read`](Node::read).
    pub fn would_undo(&self, log: &UndoLog<T>) -> Result<bool, NodeError> {
        self.read_engine(|engine| log.would_undo(engine.doc(), engine.undo_writer()))
    }

    /// Returns whether [`redo`](Node::redo) would change the document now: see [`UndoLog::would_redo`].
    ///
    /// # Errors
    /// As [`read`](Node::read).
    pub fn would_redo(&self, log: &UndoLog<T>) -> Result<bool, NodeError> {
        self.read_engine(|engine| log.would_redo(engine.doc(), engine.undo_writer()))
    }
}
