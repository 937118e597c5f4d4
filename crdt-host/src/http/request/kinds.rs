//! Lists the kinds of a document's values, in the format of the header `crdt-kinds`.

use std::collections::BTreeMap;

use crdt_core::Json;
use crdt_core::json::{Kind, Value, escape_key};

type Found = BTreeMap<String, &'static str>;

/// Returns the kinds at and below `at`. Each returned pointer is absolute, and identifies exactly one value.
pub(super) fn below(doc: &Json, at: &str) -> Found {
    let mut found = Found::new();
    if let Some((place, mut pointer)) = resolve(doc, at) {
        collect(place, &mut pointer, &mut found);
    }
    found
}

/// Returns the value at `at` and its pointer, with selectors such as `id=7` replaced by indices. Stops at an atomic
/// value.
fn resolve<'a>(doc: &'a Json, at: &str) -> Option<(&'a Json, String)> {
    let mut place = doc;
    let mut pointer = String::new();
    for step in at.split('/').skip(1) {
        if place.kind() == Some(Kind::Value) {
            break;
        }
        let step = format!("/{step}");
        let next = place.pointer(&step)?;
        if place.kind() == Some(Kind::List) && step.contains('=') {
            pointer += &format!("/{}", place.iter().position(|item| std::ptr::eq(item, next))?);
        } else {
            pointer += &step;
        }
        place = next;
    }
    Some((place, pointer))
}

fn collect(place: &Json, pointer: &mut String, found: &mut Found) {
    let name = match place.kind() {
        Some(Kind::Text) => Some("text"),
        Some(Kind::Counter) => Some("counter"),
        Some(Kind::Stock) => Some("stock"),
        Some(Kind::Value) if matches!(place.value(), Value::Map(_) | Value::List(_)) => Some("whole"),
        _ => None,
    };
    found.extend(name.map(|name| (pointer.clone(), name)));
    let fields = place.entries().map(|(key, json)| (escape_key(key), json));
    let items = place.iter().enumerate().map(|(index, json)| (index.to_string(), json));
    let end = pointer.len();
    for (step, child) in fields.chain(items) {
        pointer.extend(["/", &step]);
        collect(child, pointer, found);
        pointer.truncate(end);
    }
}
