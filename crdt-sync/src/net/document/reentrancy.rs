//! Detects a call to a document from within its own closure, which would deadlock.

use std::cell::RefCell;

use super::loaded::Loaded;
use crate::net::error::NodeError;
use crate::proto::machine::Machine;

thread_local! {
    /// The addresses of the documents whose closures this thread is running.
    static ENTERED_DOCUMENTS: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Marks this thread as running a document's closure, until dropped.
pub(in crate::net) struct ReentrancyGuard;

impl ReentrancyGuard {
    pub(in crate::net) fn enter(document: &Loaded) -> Result<Self, NodeError> {
        let document = std::ptr::from_ref(document).addr();
        ENTERED_DOCUMENTS.with_borrow_mut(|entered| {
            if entered.contains(&document) {
                return Err(NodeError::Reentrant);
            }
            entered.push(document);
            Ok(Self)
        })
    }
}

impl Drop for ReentrancyGuard {
    fn drop(&mut self) {
        ENTERED_DOCUMENTS.with_borrow_mut(Vec::pop);
    }
}

impl Loaded {
    /// Reads the engine for the application, and records the access. Fails on a reentrant call.
    pub(in crate::net) fn user_read<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        self.record_access();
        self.guarded_read(read)
    }

    /// Like `user_read`, but for a waiting call whose access is already recorded.
    pub(in crate::net) fn guarded_read<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        let _guard = ReentrancyGuard::enter(self)?;
        Ok(self.read(read))
    }
}
