//! Text snapshots, which version 0.1.1 of the npm package diffed to find changes.

use crdt_core::Text;
use wasm_bindgen::prelude::*;

/// The text that an editor shows.
#[wasm_bindgen]
#[derive(Debug)]
pub struct TextCopy(pub(super) Text);

#[wasm_bindgen]
impl TextCopy {
    /// Returns the text.
    #[must_use]
    pub fn value(&self) -> String {
        self.0.to_string()
    }

    /// Updates this copy to a newer one. Returns the changes in order, as a JSON array of `[at, removed, inserted]`.
    /// Indices count UTF-16 code units.
    pub fn update(&mut self, newer: &Self) -> String {
        let mut total_inserted = 0;
        let mut total_removed = 0;
        let changes = newer.0.changes_since(&self.0).into_iter().map(|change| {
            // `change.at` is an index in the newer text. Subtract the effect of the earlier changes to get the old
            // index.
            let old = change.at + total_removed - total_inserted;
            let removed = self.0.char_to_utf16(old + change.removed) - self.0.char_to_utf16(old);
            total_inserted += change.inserted.chars().count();
            total_removed += change.removed;
            (newer.0.char_to_utf16(change.at), removed, change.inserted)
        });
        let changes = serde_json::to_string(&changes.collect::<Vec<_>>()).unwrap_or_default();
        self.0 = newer.0.clone();
        changes
    }
}
