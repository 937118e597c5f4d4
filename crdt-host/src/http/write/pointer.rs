//! JSON Pointers during an edit. A read copies only the addressed value, and a selector such as `id=7` scans its list
//! only once.

use std::borrow::Cow;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{self, Kind, Value, unescape_step};

/// A pointer whose selectors, such as `id=7`, are replaced by list indices. A selector that matches no item is kept.
pub(crate) struct ResolvedPointer<'a> {
    original: &'a str,
    text: Cow<'a, str>,
    selected: Vec<SelectedItem>,
}

/// An item that a step has selected by a field.
struct SelectedItem {
    /// The length of the resolved pointer up to the item.
    end: usize,
    field: String,
    value: Value,
}

impl<'a> ResolvedPointer<'a> {
    pub(crate) fn new(json: JsonEditor<'_>, original: &'a str) -> Self {
        let mut text = String::new();
        let mut selected = Vec::new();
        let mut node = json;
        let mut rest = original;
        while rest.contains('=')
            && let Some((step, after)) = first_step(rest)
        {
            if node.kind() == Some(Kind::List)
                && let Some((field, _)) = step.split_once('=')
            {
                let Ok(index) = node.index(&step) else { break };
                let Ok(item) = node.item(index) else { break };
                text.push('/');
                text.push_str(&index.to_string());
                let value = item.get(field).map(|field| field.value()).unwrap_or_default();
                selected.push(SelectedItem { end: text.len(), field: field.to_owned(), value });
                node = item;
            } else {
                let Some(next) = child(node, &step) else { break };
                text.push_str(&rest[..rest.len() - after.len()]);
                node = next;
            }
            rest = after;
        }
        let text = if selected.is_empty() { original.into() } else { (text + rest).into() };
        Self { original, text, selected }
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the resolved equivalent of a prefix of the original pointer.
    pub(crate) fn prefix(&self, start: &str) -> &str {
        split(&self.text, start.matches('/').count()).0
    }

    /// Returns the pointer to read after the edit: the original one if the edit has changed or removed a selected item.
    pub(crate) fn after_edit(&self, json: JsonEditor<'_>) -> &str {
        let is_selected = |SelectedItem { end, field, value }: &SelectedItem| {
            follow(json, &self.text[..*end])
                .and_then(|(item, _)| item.get(field))
                .is_some_and(|field| field.value() == *value)
        };
        if self.selected.iter().all(is_selected) { &self.text } else { self.original }
    }

    /// Like [`JsonEditor::set_at`] with the original pointer.
    pub(crate) fn set(&self, json: JsonEditor<'_>, value: Value) -> Result<(), json::Error> {
        match self.selected.last().filter(|last| last.end == self.text.len()) {
            None => json.set_at(&self.text, value),
            // An index would let another item replace this one.
            Some(last) if value.get(&last.field) == Some(&last.value) => {
                json.edit_at(&self.text, |json, at| json.at(at)?.set(value))
            }
            Some(_) => json.set_at(self.original, value),
        }
    }
}

/// Splits a pointer after this many steps.
pub(crate) fn split(pointer: &str, steps: usize) -> (&str, &str) {
    pointer.split_at(pointer.match_indices('/').nth(steps).map_or(pointer.len(), |(end, _)| end))
}

/// Returns the editor of an existing key or list item. `step` has no escapes.
fn child<'a>(node: JsonEditor<'a>, step: &str) -> Option<JsonEditor<'a>> {
    if node.kind() == Some(Kind::List) { node.item(node.index(step).ok()?).ok() } else { node.get(step) }
}

/// Splits a pointer into its first step, without escapes, and the rest.
fn first_step(pointer: &str) -> Option<(String, &str)> {
    let steps = pointer.strip_prefix('/')?;
    let (step, rest) = steps.split_at(steps.find('/').unwrap_or(steps.len()));
    Some((unescape_step(step).ok()?, rest))
}

/// Follows a pointer without creating anything. Stops at a plain or whole value, and returns the rest of the pointer.
pub(crate) fn follow<'a, 'b>(json: JsonEditor<'a>, pointer: &'b str) -> Option<(JsonEditor<'a>, &'b str)> {
    let mut node = json;
    let mut pointer = pointer;
    while !pointer.is_empty() && node.kind() != Some(Kind::Value) {
        let (step, rest) = first_step(pointer)?;
        node = child(node, &step)?;
        pointer = rest;
    }
    Some((node, pointer))
}

/// Returns a copy of the value at a pointer, if there is one.
pub(crate) fn value_at(json: JsonEditor<'_>, pointer: &str) -> Option<Value> {
    json.kind()?;
    match follow(json, pointer)? {
        (node, "") => Some(node.value()),
        (whole, inside) => whole.value().pointer(inside).cloned(),
    }
}
