//! Detects a call to a document from within its own closure, which would deadlock.

use std::cell::RefCell;

use super::loaded::Loaded;
use crate::net::error::NodeError;
use crate::proto::machine::Machine;

thread_local! {
    /// The addresses of the documents whose closures this thread is running.
    static INSIDE: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Marks this thread as running a document's closure, until dropped.
pub(in crate::net) struct Inside;

impl Inside {
    pub(in crate::net) fn enter(document: &Loaded) -> Result<Self, NodeError> {
        let document = std::ptr::from_ref(document).addr();
        INSIDE.with_borrow_mut(|inside| {
            if inside.contains(&document) {
                return Err(NodeError::Reentrant);
            }
            inside.push(document);
            Ok(Self)
        })
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        INSIDE.with_borrow_mut(Vec::pop);
    }
}

impl Loaded {
    /// Reads the engine for the application, and records the access. Fails on a reentrant call.
    pub(in crate::net) fn ask<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        self.visited();
        self.look(read)
    }

    /// Like `user_read`, but for a waiting call whose access is already recorded.
    pub(in crate::net) fn look<R>(&self, read: impl FnOnce(&Machine) -> R) -> Result<R, NodeError> {
        let _inside = Inside::enter(self)?;
        Ok(self.read(read))
    }
}
