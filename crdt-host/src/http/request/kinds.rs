//! Lists the kinds of a document's values, in the format of the header `crdt-kinds`.

use std::collections::BTreeMap;

use crdt_core::Json;
use crdt_core::json::{Kind, Value, escape_key};

type KindsByPointer = BTreeMap<String, &'static str>;

/// Returns the kinds at and below `at`. Each returned pointer is absolute, and identifies exactly one value.
pub(super) fn in_subtree(doc: &Json, at: &str) -> KindsByPointer {
    let mut kinds = KindsByPointer::new();
    if let Some((node, mut pointer)) = resolve(doc, at) {
        collect(node, &mut pointer, &mut kinds);
    }
    kinds
}

/// Returns the value at `at` and its pointer, with selectors such as `id=7` replaced by indices. Stops at an atomic
/// value.
fn resolve<'a>(doc: &'a Json, at: &str) -> Option<(&'a Json, String)> {
    let mut node = doc;
    let mut pointer = String::new();
    for step in at.split('/').skip(1) {
        if node.kind() == Some(Kind::Value) {
            break;
        }
        let step = format!("/{step}");
        let next = node.pointer(&step)?;
        if node.kind() == Some(Kind::List) && step.contains('=') {
            pointer += &format!("/{}", node.iter().position(|item| std::ptr::eq(item, next))?);
        } else {
            pointer += &step;
        }
        node = next;
    }
    Some((node, pointer))
}

fn collect(node: &Json, pointer: &mut String, kinds: &mut KindsByPointer) {
    let name = match node.kind() {
        Some(Kind::Text) => Some("text"),
        Some(Kind::Counter) => Some("counter"),
        Some(Kind::Stock) => Some("stock"),
        Some(Kind::Value) if matches!(node.value(), Value::Map(_) | Value::List(_)) => Some("whole"),
        _ => None,
    };
    kinds.extend(name.map(|name| (pointer.clone(), name)));
    let fields = node.entries().map(|(key, json)| (escape_key(key), json));
    let items = node.iter().enumerate().map(|(index, json)| (index.to_string(), json));
    let end = pointer.len();
    for (step, child) in fields.chain(items) {
        pointer.extend(["/", &step]);
        collect(child, pointer, kinds);
        pointer.truncate(end);
    }
}
