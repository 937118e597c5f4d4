//! Undo and redo for JavaScript. The logs are separate objects, so that they can outlive a replica.

use crdt_core::editor::JsonEditor;
use crdt_core::inspect::UndoStep;
use crdt_core::json::Conversion;
use crdt_core::{Json, UndoLog};
use wasm_bindgen::prelude::*;

use super::JsonReplica;
use super::operation::Operations;
use crate::Client;

/// One change, which several logs can record.
#[wasm_bindgen]
#[derive(Debug)]
pub struct Step {
    change: UndoStep<Json>,
    /// The strings that were converted to texts before the change. An undo keeps these texts, because other users may
    /// be typing in them.
    conversions: Vec<Conversion>,
}

/// A user's undo and redo history.
#[wasm_bindgen]
#[derive(Debug)]
pub struct History(UndoLog<Json>);

#[wasm_bindgen]
impl History {
    /// Creates a log that keeps this many steps.
    #[wasm_bindgen(constructor)]
    #[must_use]
    pub fn new(steps: usize) -> Self {
        Self(UndoLog::with_steps(steps))
    }

    /// Records a change as a new step or, if `joins` is set, as part of the last one.
    pub fn record(&mut self, step: &Step, joins: bool) {
        for conversion in &step.conversions {
            self.0.substitute(conversion.string, &conversion.text);
        }
        if joins {
            self.0.join();
        }
        self.0.record(step.change.clone());
    }

    /// Merges the last two steps.
    #[wasm_bindgen(js_name = joinLast)]
    pub fn join_last(&mut self) {
        self.0.join_last();
    }

    /// Returns whether there is a step to undo, or to redo.
    #[must_use]
    pub fn has(&self, is_undo: bool) -> bool {
        if is_undo { self.0.can_undo() } else { self.0.can_redo() }
    }

    /// Forgets all steps.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

#[wasm_bindgen]
impl JsonReplica {
    /// Works like [`run_with_kinds`](Self::run_with_kinds), and returns the change.
    ///
    /// # Errors
    /// As [`run_with_kinds`](Self::run_with_kinds).
    #[wasm_bindgen(js_name = runAsStep)]
    pub fn run_as_step(&mut self, operations: &str, kinds: Option<String>) -> Result<Step, JsError> {
        let parsed = Operations::parse(operations, kinds.as_deref())?;
        let mut change = None;
        let conversions = self.write_converting(&mut |doc| parsed.run(doc), &mut |client, edit| {
            let mut result = Ok(());
            let step = client.update_as_step(crate::now(), false, &mut |doc| {
                result = edit(doc);
                result.is_ok()
            });
            result?;
            change = Some(step?);
            Ok(())
        })?;
        self.page.0.annotate(&|| operations.to_owned());
        Ok(Step { change: change.expect("a successful write has a step"), conversions })
    }

    /// Undoes or redoes a step. Returns the resulting change, or `None` if there was nothing to revert.
    ///
    /// # Errors
    /// If the change cannot be written. The step then stays.
    pub fn turn(&mut self, history: &mut History, is_undo: bool) -> Result<Option<Step>, JsError> {
        let mut inverse = None;
        let write = |client: &mut Client<Json>, edit: &dyn Fn(JsonEditor<'_>)| {
            let step = client.update_as_step(crate::now(), true, &mut |doc| {
                edit(doc);
                true
            });
            step.inspect(|step| inverse = Some(step.clone()))
        };
        let log = &mut history.0;
        let client = &mut self.page.0;
        let is_done = if is_undo {
            log.undo_in(client, Client::doc, write)
        } else {
            log.redo_in(client, Client::doc, write)
        }?;
        if !is_done {
            return Ok(None);
        }
        client.note_undo(log);
        Ok(inverse.map(|change| Step { change, conversions: Vec::new() }))
    }
}
