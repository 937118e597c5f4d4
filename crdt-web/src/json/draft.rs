//! Rewrites a loaded copy as new entries, because a validating host rejects entries without their writers' keys.

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds};
use wasm_bindgen::prelude::*;

use super::JsonReplica;

#[wasm_bindgen]
impl JsonReplica {
    /// See [`Client::is_checked`](crate::Client::is_checked).
    #[wasm_bindgen(js_name = isChecked)]
    #[must_use]
    pub fn is_checked(&self) -> bool {
        self.page.0.is_checked()
    }

    /// See [`Client::can_adopt`](crate::Client::can_adopt).
    #[wasm_bindgen(js_name = canAdopt)]
    #[must_use]
    pub fn can_adopt(&self, local: &Self) -> bool {
        self.page.0.can_adopt(&local.page.0)
    }

    /// Returns whether this replica has all changes of another one, except for the receipts of a host.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.page.0.includes(&other.page.0.doc().difference(self.page.0.doc()))
    }

    /// Writes the value and the kinds of another replica: as initial content if this one is new, and otherwise as an edit.
    ///
    /// # Errors
    /// If the value has a bounded counter, or is too large for one update.
    pub fn rewrite(&mut self, source: &Self, kinds: Option<String>) -> Result<(), JsError> {
        let source: &Json = source.page.0.doc();
        let kinds: Kinds = kinds.as_deref().map_or(Ok(Kinds::default()), serde_json::from_str)?;
        let mut copy = |doc: JsonEditor<'_>| {
            doc.with_kinds(&kinds).set(source.value())?;
            Ok(copy_kinds(source, doc)?)
        };
        if self.page.0.doc().is_new() { self.write_initial(&copy) } else { self.write(&mut copy) }
    }
}

/// Recursively gives `target`, which already has the same value, the kinds of `source`.
fn copy_kinds(source: &Json, target: JsonEditor<'_>) -> Result<(), Error> {
    match source.kind() {
        Some(Kind::Map) if target.kind() == Some(Kind::Map) => {
            source.entries().try_for_each(|(key, child)| copy_kinds(child, target.entry(key)?))
        }
        Some(Kind::List) if target.kind() == Some(Kind::List) => {
            source.iter().zip(target.iter()).try_for_each(|(child, item)| copy_kinds(child, item))
        }
        Some(kind) if target.kind() != Some(kind) && !matches!(kind, Kind::Map | Kind::List) => {
            // A value that is declared as a text or counter keeps that kind.
            if kind == Kind::Value && matches!(target.kind(), Some(Kind::Text | Kind::Counter)) {
                return Ok(());
            }
            target.with_kinds(&Kinds::default().with("", kind)?).set(source.value())
        }
        _ => Ok(()),
    }
}
