//! Detects a call to a document from within its own closure, which would deadlock.

use std::any::Any;
use std::cell::RefCell;

use super::loaded::Loaded;
use crate::net::error::NodeError;
use crate::proto::machine::Machine;

thread_local! {
    /// The addresses of the documents whose closures this thread is running.
    static ENTERED_DOCUMENTS: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
    /// The values that this thread drops when it leaves its outermost closure.
    static DEFERRED: RefCell<Vec<Box<dyn Any>>> = const { RefCell::new(Vec::new()) };
}

/// Marks this thread as running a document's closure, until dropped. It must outlive the lock of the document.
pub(crate) struct ReentrancyGuard;

impl ReentrancyGuard {
    pub(crate) fn enter(document: &Loaded) -> Result<Self, NodeError> {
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
        let was_outermost = ENTERED_DOCUMENTS.with_borrow_mut(|entered| {
            entered.pop();
            entered.is_empty()
        });
        if was_outermost {
            drop(DEFERRED.try_with(RefCell::take));
        }
    }
}

/// Returns whether this thread runs the closure of any document, and so holds its lock.
pub(in crate::net) fn is_in_closure() -> bool {
    // A node can be dropped while its thread ends.
    ENTERED_DOCUMENTS.try_with(|entered| !entered.borrow().is_empty()) == Ok(true)
}

/// Drops `value` after this thread has released the locks of its closures.
pub(in crate::net) fn drop_after_closures(value: impl Any) {
    DEFERRED.with_borrow_mut(|deferred| deferred.push(Box::new(value)));
}

impl Loaded {
    /// Reads the engine for the application, and records the access. Fails on a reentrant call.
    pub(in crate::net) fn user_read<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        self.record_access();
        self.guarded_read(read)
    }

    /// Like `user_read`, but for a waiting call whose access is already recorded.
    pub(crate) fn guarded_read<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        let _guard = ReentrancyGuard::enter(self)?;
        Ok(self.read(read))
    }
}
