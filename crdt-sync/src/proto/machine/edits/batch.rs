//! Writes a batch of edits, unless it turns out too large.

use crdt_core::codec::{Checks, Wire, cross_schema};

use super::EditKind;
use crate::proto::document::Typed;
use crate::proto::error::UpdateError;
use crate::proto::machine::Machine;
use crate::proto::time::Now;

impl<T: Wire> Machine<Typed<T>> {
    /// Writes an edit and returns its size. Returns `None` and writes nothing if it exceeds `max_bytes`, or cannot be encoded.
    ///
    /// The error `TooLarge` would leave a gap in the writer's dots, which ends the reuse of its id. This rejection leaves none.
    pub(crate) fn write_within(
        &mut self,
        now: Now,
        max_bytes: usize,
        edit: &dyn Fn(T::Editor<'_>),
    ) -> Result<Option<usize>, UpdateError> {
        debug_assert!(!self.clients.is_browser(), "only a node writes batches");
        self.assume_order(true);
        self.erased_mut().begin_write(now)?;
        let (doc, writer) = self.state.doc_and_replica();
        let has_lengths = doc.has_entry_lengths();
        // Version 6 hides how long the entries are, so its bytes cannot also serve as the weight.
        let checks = if T::SHARES_PATHS { Checks::Off } else { Checks::Deferred };
        let mut encoded = Some(Vec::new());
        let run_edit = &mut |editor: T::Editor<'_>| {
            edit(editor);
            true
        };
        let demands = doc.edit(writer, None, run_edit, &mut |delta, _| {
            encoded = cross_schema::encode_within(delta, has_lengths, max_bytes, checks).ok().flatten();
            encoded.is_some()
        });
        let size = encoded.as_ref().map(Vec::len);
        doc.encoded_edit =
            encoded.filter(|bytes| !T::SHARES_PATHS && !bytes.is_empty()).map(Vec::into_boxed_slice);
        self.erased_mut().finish_edit(demands, EditKind::Ordinary, now)?;
        debug_assert!(self.state.doc().encoded_edit.is_none(), "the commit takes the bytes of its edit");
        Ok(size)
    }
}
