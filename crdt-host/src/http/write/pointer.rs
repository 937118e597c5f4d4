//! JSON Pointers during an edit. A read copies only the addressed value, and a selector such as `id=7` scans its list
//! only once.

use std::borrow::Cow;

use crdt_core::JsonEditor;
use crdt_core::json::{self, Kind, Value, unescape_step};

/// A pointer whose selectors, such as `id=7`, are replaced by list indices. A selector that matches no item is kept.
pub(crate) struct Resolved<'a> {
    given: &'a str,
    text: Cow<'a, str>,
    selected: Vec<Selected>,
}

/// An item that a step has selected by a field.
struct Selected {
    /// The length of the resolved pointer up to the item.
    end: usize,
    field: String,
    value: Value,
}

impl<'a> Resolved<'a> {
    pub(crate) fn new(json: JsonEditor<'_>, given: &'a str) -> Self {
        let mut text = String::new();
        let mut selected = Vec::new();
        let mut place = json;
        let mut rest = given;
        while rest.contains('=')
            && let Some((step, after)) = first_step(rest)
        {
            if place.kind() == Some(Kind::List)
                && let Some((field, _)) = step.split_once('=')
            {
                let Ok(index) = place.index(&step) else { break };
                let Ok(item) = place.item(index) else { break };
                text.push('/');
                text.push_str(&index.to_string());
                let value = item.get(field).map(|field| field.value()).unwrap_or_default();
                selected.push(Selected { end: text.len(), field: field.to_owned(), value });
                place = item;
            } else {
                let Some(next) = child(place, &step) else { break };
                text.push_str(&rest[..rest.len() - after.len()]);
                place = next;
            }
            rest = after;
        }
        let text = if selected.is_empty() { given.into() } else { (text + rest).into() };
        Self { given, text, selected }
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the resolved equivalent of a prefix of the original pointer.
    pub(crate) fn start(&self, start: &str) -> &str {
        split(&self.text, start.matches('/').count()).0
    }

    /// Returns the pointer to read after the edit: the original one if the edit has changed or removed a selected item.
    pub(crate) fn after_edit(&self, json: JsonEditor<'_>) -> &str {
        let is_selected = |Selected { end, field, value }: &Selected| {
            follow(json, &self.text[..*end])
                .and_then(|(item, _)| item.get(field))
                .is_some_and(|field| field.value() == *value)
        };
        if self.selected.iter().all(is_selected) { &self.text } else { self.given }
    }

    /// Like [`JsonEditor::set_at`] with the original pointer.
    pub(crate) fn set(&self, json: JsonEditor<'_>, value: Value) -> Result<(), json::Error> {
        match self.selected.last().filter(|last| last.end == self.text.len()) {
            None => json.set_at(&self.text, value),
            // An index would let another item replace this one.
            Some(last) if value.get(&last.field) == Some(&last.value) => {
                json.edit_at(&self.text, |json, at| json.at(at)?.set(value))
            }
            Some(_) => json.set_at(self.given, value),
        }
    }
}

/// Splits a pointer after this many steps.
pub(crate) fn split(pointer: &str, steps: usize) -> (&str, &str) {
    pointer.split_at(pointer.match_indices('/').nth(steps).map_or(pointer.len(), |(end, _)| end))
}

/// Returns the editor of an existing key or list item. `step` has no escapes.
fn child<'a>(place: JsonEditor<'a>, step: &str) -> Option<JsonEditor<'a>> {
    if place.kind() == Some(Kind::List) { place.item(place.index(step).ok()?).ok() } else { place.get(step) }
}

/// Splits a pointer into its first step, without escapes, and the rest.
fn first_step(pointer: &str) -> Option<(String, &str)> {
    let steps = pointer.strip_prefix('/')?;
    let (step, rest) = steps.split_at(steps.find('/').unwrap_or(steps.len()));
    Some((unescape_step(step).ok()?, rest))
}

/// Follows a pointer without creating anything. Stops at a plain or whole value, and returns the rest of the pointer.
pub(crate) fn follow<'a, 'b>(json: JsonEditor<'a>, pointer: &'b str) -> Option<(JsonEditor<'a>, &'b str)> {
    let mut place = json;
    let mut pointer = pointer;
    while !pointer.is_empty() && place.kind() != Some(Kind::Value) {
        let (step, rest) = first_step(pointer)?;
        place = child(place, &step)?;
        pointer = rest;
    }
    Some((place, pointer))
}

/// Returns a copy of the value at a pointer, if there is one.
pub(crate) fn value_at(json: JsonEditor<'_>, pointer: &str) -> Option<Value> {
    json.kind()?;
    match follow(json, pointer)? {
        (place, "") => Some(place.value()),
        (whole, inside) => whole.value().pointer(inside).cloned(),
    }
}
