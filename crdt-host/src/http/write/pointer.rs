//! Reads at a JSON Pointer during an edit. They copy only the place that the pointer names.

use crdt_core::JsonEditor;
use crdt_core::json::{Kind, Value, unescape_step};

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

/// Follows a pointer without a change. It stops at a plain or whole value, and returns the rest of the pointer.
pub(crate) fn follow<'a, 'b>(json: JsonEditor<'a>, pointer: &'b str) -> Option<(JsonEditor<'a>, &'b str)> {
    let (mut place, mut pointer) = (json, pointer);
    while !pointer.is_empty() && place.kind() != Some(Kind::Value) {
        let (step, rest) = first_step(pointer)?;
        (place, pointer) = (child(place, &step)?, rest);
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
