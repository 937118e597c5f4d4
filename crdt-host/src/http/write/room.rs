//! Accounts for the memory that an edit needs beyond its request body.

use std::cell::Cell;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Kind, Value};

use super::edit_error::EditError;
use super::pointer;
use crate::http::limits::heavy::MeasuredJson;
use crate::http::limits::memory::{self, Reservation};
use crate::http::message::conditions::json_of;
use crate::http::message::problem::Problem;

/// The memory budget of one edit. An edit runs under its document's lock, so it fails instead of waiting for memory.
pub(crate) struct EditBudget<'a> {
    /// The request size limit.
    pub(crate) request_limit: usize,
    memory: &'a Reservation,
    /// The memory for the body, and for the copies so far.
    bytes: Cell<usize>,
}

impl<'a> EditBudget<'a> {
    pub(crate) fn new(request_limit: usize, memory: &'a Reservation, body_bytes: usize) -> Self {
        Self { request_limit, memory, bytes: Cell::new(body_bytes) }
    }

    /// Reserves the memory for a copy of `json` at a pointer of length `pointer_len`.
    pub(crate) fn reserve_copy(&self, json: &[u8], pointer_len: usize) -> Result<(), Problem> {
        self.bytes.set(
            self.bytes.get().saturating_add(memory::estimate_change(&MeasuredJson::new(json), pointer_len)),
        );
        self.reserve(0)
    }

    /// Reserves the memory for an edit inside a value of the kind `whole`, which the editor temporarily expands into a
    /// document.
    pub(crate) fn reserve_whole(&self, whole: &[u8]) -> Result<(), Problem> {
        self.reserve(memory::estimate_change(&MeasuredJson::new(whole), 0))
    }

    /// Like [`JsonEditor::edit_at`], but first reserves memory if the pointer leads to or into a value of the kind
    /// `whole`.
    pub(crate) fn edit_at(
        &self,
        json: JsonEditor<'_>,
        at: &str,
        edit: impl FnOnce(JsonEditor<'_>, &str) -> Result<(), EditError>,
    ) -> Result<(), EditError> {
        let Some((node, inside)) = pointer::follow(json, at) else { return json.edit_at(at, edit) };
        match node.kind() {
            // A missing value can be declared as `whole`.
            None => {}
            Some(Kind::Value) => match node.value() {
                whole @ (Value::Map(_) | Value::List(_)) => self.reserve_whole(&json_of(&whole))?,
                _ if inside.is_empty() => return edit(json, at),
                _ => {}
            },
            Some(_) => return edit(json, at),
        }
        json.edit_at(at, edit)
    }

    fn reserve(&self, more: usize) -> Result<(), Problem> {
        Ok(self.memory.try_resize(self.bytes.get().saturating_add(more).max(self.memory.bytes()))?)
    }
}
