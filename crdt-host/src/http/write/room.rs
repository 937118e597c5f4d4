//! The memory that a change takes beyond its body.

use std::cell::Cell;

use crdt_core::JsonEditor;
use crdt_core::json::{Kind, Value, pointer_steps};

use super::pointer;
use crate::http::limits::memory::{self, Share};
use crate::http::message::conditions::json_of;
use crate::http::message::problem::Problem;

/// The limits of one edit. It runs under the lock of its document, so it cannot wait for memory.
pub(crate) struct Room<'a> {
    /// The limit of a request.
    pub(crate) most: usize,
    share: &'a Share,
    /// The memory for the body, and for the copies so far.
    bytes: Cell<usize>,
}

impl<'a> Room<'a> {
    pub(crate) fn new(most: usize, share: &'a Share, body_bytes: usize) -> Self {
        Self { most, share, bytes: Cell::new(body_bytes) }
    }

    /// Reserves the memory for a copy of this JSON at a pointer of `at_bytes`.
    pub(crate) fn copy(&self, json: &[u8], at_bytes: usize) -> Result<(), Problem> {
        self.bytes.set(self.bytes.get().saturating_add(memory::of_change(json, at_bytes)));
        self.reserve(0)
    }

    /// Reserves the memory for an edit inside a value of the kind `whole`. The editor makes a document of it for that time.
    pub(crate) fn enter(&self, whole: &[u8]) -> Result<(), Problem> {
        self.reserve(memory::of_change(whole, 0))
    }

    /// Does the same if a pointer leads to such a value, or into one.
    pub(crate) fn enter_at(&self, json: JsonEditor<'_>, at: &str) -> Result<(), Problem> {
        pointer_steps(at)?;
        let place = pointer::follow(json, at).map(|(place, _)| place);
        match place.filter(|place| place.kind() == Some(Kind::Value)).map(|place| place.value()) {
            Some(whole @ (Value::Map(_) | Value::List(_))) => self.enter(&json_of(&whole)),
            _ => Ok(()),
        }
    }

    fn reserve(&self, more: usize) -> Result<(), Problem> {
        Ok(self.share.try_resize(self.bytes.get().saturating_add(more).max(self.share.bytes()))?)
    }
}
