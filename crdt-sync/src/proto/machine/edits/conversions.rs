//! Converts a plain string to a collaborative text at its first edit. `crdt-core/src/json/conversion.rs` has the rule.

use crdt_core::codec::Wire;
use crdt_core::json::Conversion;
use crdt_core::{Delta, Dot, Json};

use super::EditKind;
use crate::proto::document::Typed;
use crate::proto::error::UpdateError;
use crate::proto::machine::Machine;
use crate::proto::time::Now;

/// The encoded parts of an edit that has converted strings.
pub(in crate::proto::machine) struct ConvertingEdit {
    /// The text of each conversion, and the removal of its string.
    pub(in crate::proto::machine) conversions: Vec<[Vec<u8>; 2]>,
    pub(in crate::proto::machine) edit: Vec<u8>,
}

impl ConvertingEdit {
    /// Returns `None` if the edit has no conversion, or cannot be encoded. In the second case, its commit fails too.
    pub(super) fn encode<T: Wire>(delta: &Delta<T>) -> Option<Self> {
        let (all, edit) = delta.parts();
        if all.is_empty() {
            return None;
        }
        let mut conversions = Vec::new();
        for conversion in all {
            conversions.push([conversion.text.encode().ok()?, conversion.removal.encode().ok()?]);
        }
        Some(Self { conversions, edit: edit.encode().ok()? })
    }
}

impl Machine<Typed<Json>> {
    /// Writes the conversion of a string. If that fails, the edit copies the string, and reports its own error.
    pub(crate) fn convert_string(&mut self, now: Now, string: Dot) -> Option<Conversion> {
        let conversion = self.doc().conversion(string)?;
        if self.clients.makes_changes() {
            // A host accepts a keyless change only if all its dots have the replica id that derives from its hash.
            self.write_part(now, conversion.text.clone()).ok()?;
            // The text is written, so the caller must offer it in any case.
            _ = self.write_part(now, conversion.removal.clone());
        } else {
            self.write_part(now, conversion.to_delta()).ok()?;
        }
        Some(conversion)
    }

    fn write_part(&mut self, now: Now, delta: Delta<Json>) -> Result<Option<Dot>, UpdateError> {
        self.erased_mut().begin_write(now)?;
        self.state.doc_mut().stage_delta(delta);
        self.erased_mut().finish_edit(Vec::new(), EditKind::Ordinary, now)
    }
}
