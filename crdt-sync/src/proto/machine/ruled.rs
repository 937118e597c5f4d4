//! Writes of this node that a rule can refuse.

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, Observed, Offered};

use super::Machine;
use crate::proto::document::Typed;
use crate::proto::error::TryUpdateError;
use crate::proto::time::Now;
use crate::proto::token::Written;

impl<T: Wire> Machine<Typed<T>> {
    pub(crate) fn try_update_if<R, E>(
        &mut self,
        now: Now,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        let (mut edit, mut result) = (Some(edit), None);
        let (mut rule, mut refusal) = (Some(rule), None);
        self.any_mut().begin_write(now)?;
        let (doc, writer) = self.state.writing();
        let drawn = doc.edit_if(
            writer,
            observed,
            &mut |editor| {
                result = edit.take().map(|edit| edit(editor));
                matches!(result, Some(Ok(_)))
            },
            &mut |change, doc| {
                refusal = rule.take().and_then(|rule| rule(change, doc).err());
                refusal.is_none()
            },
        );
        let update = self.any_mut().finish_edit(drawn, false, now)?;
        let result = result.expect("the closure of an edit runs once");
        let value = refusal.map_or(result, Err).map_err(TryUpdateError::Closure)?;
        Ok(Written::new(value, self.any().token(), update))
    }

    pub(crate) fn initialize_if<E>(
        &mut self,
        now: Now,
        content: Delta<T>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<()>, TryUpdateError<E>> {
        let doc = self.doc();
        if doc.is_new() && !content.is_empty() {
            rule(&doc.offered(&content), doc).map_err(TryUpdateError::Closure)?;
        }
        Ok(self.initialize(now, content)?)
    }
}
