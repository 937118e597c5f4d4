//! Edits for a client that has sent `crdt-seen`. They fail if they could undo a change that the client has not read.

use crdt_core::json::Value;
use crdt_core::{Json, JsonEditor, Observed};
use crdt_sync::{Node, NodeError, TryError};

use super::change::Change;
use super::edit_error::{Cause, EditError};
use super::pointer::{self, Resolved};
use super::touched::{TouchedPlaces, Trail};
use crate::http::request::seen::{self, Dependence, Read};

/// The part of the current document that the client has read.
pub(super) struct Known<'a> {
    read: &'a Read,
    /// `None` if the dots cannot be recovered from the header.
    pub(super) observed: Option<Observed>,
    /// The observed values that the change can alter, outside of lists. `None` if they cannot make the change safe.
    fields: Option<Value>,
}

/// A value in a list that the client has read, and that is still at its index.
struct Record<'a> {
    place: JsonEditor<'a>,
    trail: Trail,
}

impl Change<'_> {
    pub(super) fn known<'a>(&self, node: &Node<Json>, read: &'a Read) -> Result<Known<'a>, NodeError> {
        let at = &self.call.parameters.at;
        let observed = node.read(|doc| read.observed(doc, &self.call.app.sketches, &self.call.name))?;
        // Only an editor exposes the observed state. Return the copy as an error, so that the edit aborts and writes
        // nothing.
        let copy =
            |json: JsonEditor<'_>| Err::<(), _>(TouchedPlaces::in_maps(json, &self.action, at).copy(json));
        let mut fields = None;
        if let Some(observed) = &observed
            && self.action.dependence(at) == Dependence::Fields
        {
            match node.try_update_observed(observed, copy) {
                Err(TryError::Closure(copied)) => fields = Some(copied),
                Err(TryError::Node(error)) => return Err(error),
                _ => {}
            }
        }
        Ok(Known { read, observed, fields })
    }

    /// Edits the current document. If that fails with [`Cause::Stale`], [`edit_as_read`](Self::edit_as_read) can still
    /// succeed.
    pub(super) fn edit_present(
        &self,
        json: JsonEditor<'_>,
        place: &Resolved<'_>,
        known: &Known<'_>,
    ) -> Result<(), EditError> {
        let at = &self.call.parameters.at;
        let read = known.read;
        let dependence = self.action.dependence(at);
        // This hashes the whole value that was read, so try the cheaper checks of the touched paths first where
        // possible.
        let is_current =
            || read.scope(at).is_some_and(|scope| read.is_current(json.before(), scope, place.start(scope)));
        let needs_all = dependence == Dependence::Everything;
        if needs_all && is_current() {
            return self.edit(json, place);
        }
        let touched = TouchedPlaces::new(json, &self.action, place.text());
        let present = touched.copy(json);
        let record = Record::new(json, place, read, at);
        self.edit(json, place).map_err(|error| match error.cause {
            Cause::Mismatch | Cause::SoldOut if needs_all => EditError::stale(),
            _ => error,
        })?;
        let new = touched.copy(json);
        if present == new {
            return Ok(());
        }
        if dependence == Dependence::Nothing && !seen::creates_object(Some(&present), &new) {
            return Ok(());
        }
        if let Some(fields) = &known.fields
            && seen::changes_only_read_at(&self.action.dependent_places(at), fields, &present, &new)
        {
            return Ok(());
        }
        if !needs_all && is_current() {
            return Ok(());
        }
        match record.zip(known.observed.as_ref()) {
            Some((record, observed)) => record.judge(json, read, observed, !needs_all),
            None => Err(EditError::stale()),
        }
    }

    /// Edits the value that the client has read, using an editor of the observed state. Fails unless all concurrent
    /// changes are additions that the edit preserves.
    pub(super) fn edit_as_read(
        &self,
        json: JsonEditor<'_>,
        place: &Resolved<'_>,
        read: &Read,
    ) -> Result<(), EditError> {
        let scope = read.scope(&self.call.parameters.at).ok_or_else(EditError::stale)?;
        let trail = Trail::new(json, place.start(scope)).ok_or_else(EditError::stale)?;
        let before = trail.edited(json);
        let (_, inside) = pointer::split(scope, trail.depth());
        let value = before.as_ref().and_then(|value| value.pointer(inside)).ok_or_else(EditError::stale)?;
        if !read.has_value(value) || !read.has_items_of_editor(json, scope) {
            return Err(EditError::stale());
        }
        self.edit(json, place)?;
        let present = trail.stored(json.before());
        let new = trail.edited(json);
        let is_safe = seen::keeps_additions(before.as_ref(), present.as_ref(), new.as_ref());
        if is_safe { Ok(()) } else { Err(EditError::stale()) }
    }
}

impl<'a> Record<'a> {
    /// Locates the item that was read. Must be called before the edit.
    fn new(json: JsonEditor<'a>, place: &Resolved<'_>, read: &Read, at: &str) -> Option<Self> {
        let scope = read.scope(at).filter(|scope| place.start(scope) == *scope)?;
        let trail = Trail::new(json, scope).filter(Trail::has_item)?;
        let (place, inside) = pointer::follow(json, scope)?;
        (inside.is_empty() && read.has_items(json.before()?, scope)).then_some(Self { place, trail })
    }

    /// A fast path for the usual cases of [`Change::edit_as_read`], which would visit every item of the list.
    fn judge(
        &self,
        json: JsonEditor<'_>,
        read: &Read,
        observed: &Observed,
        names_fields: bool,
    ) -> Result<(), EditError> {
        let as_read = self.place.observed_value(observed);
        if !read.has_value(&as_read) {
            return Err(seen::refusal().into());
        }
        let is_safe = names_fields
            && matches!(as_read, Value::Map(_))
            && seen::changes_only_read(
                Some(&as_read),
                self.trail.stored(json.before()).as_ref(),
                self.trail.edited(json).as_ref(),
            );
        if is_safe { Ok(()) } else { Err(EditError::stale()) }
    }
}
