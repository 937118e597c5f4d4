//! The record format of an export, and helpers for raw JSON.

use std::collections::BTreeMap;

use crdt_core::json::{Value, escape_key};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

/// The key of the first line, which has the version, and that of the last line, which has the number of documents.
pub(super) const START: &str = "crdt-export";
pub(super) const END: &str = "end";

/// The kinds of a document, by pointer.
pub(super) type Kinds = BTreeMap<String, serde_json::Value>;
/// An object whose values stay text, so that no number is rounded.
pub(super) type Fields<'a> = BTreeMap<String, &'a RawValue>;

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    pub(super) name: String,
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<Box<RawValue>>,
    /// In place of the value, a Yjs document as one update in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) yjs: Option<String>,
    #[serde(default, skip_serializing_if = "Kinds::is_empty")]
    pub(super) kinds: Kinds,
    /// The expiry time in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires: Option<u64>,
}

impl Record {
    /// Returns the JSON of the value, or the base64 of the update.
    pub(super) fn content(&self) -> &str {
        self.yjs.as_deref().or(self.value.as_deref().map(RawValue::get)).unwrap_or_default()
    }
}

/// Deserializes `null` as `Some`, to distinguish it from a missing field.
fn present<'a, D: Deserializer<'a>>(field: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(field).map(Some)
}

pub(super) fn to_raw(value: &impl Serialize) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("all keys are strings")
}

/// Returns the content of a string, and the JSON of any other value.
pub(super) fn unquoted(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

pub(super) fn fields(value: &RawValue) -> Result<Fields<'_>, String> {
    if !value.get().starts_with('{') {
        return Err(format!("a record must be an object, and not `{:.40}`", value.get()));
    }
    serde_json::from_str(value.get()).map_err(|error| format!("invalid JSON: {error}"))
}

/// Returns the values that a `--kinds` pointer matches, each with its concrete JSON Pointer.
pub(super) fn select<'a>(value: &'a RawValue, pointer: &str) -> Vec<(String, &'a RawValue)> {
    let mut matches = vec![(String::new(), value)];
    for step in pointer.split('/').skip(1) {
        let mut next = Vec::new();
        for (path, node) in matches {
            next.extend(
                children(node, step).into_iter().map(|(key, child)| (format!("{path}/{key}"), child)),
            );
        }
        matches = next;
    }
    matches
}

/// Returns the children that one step of a pointer names.
fn children<'a>(value: &'a RawValue, step: &str) -> Vec<(String, &'a RawValue)> {
    let fields: Fields<'_> = serde_json::from_str(value.get()).unwrap_or_default();
    let items: Vec<&RawValue> = serde_json::from_str(value.get()).unwrap_or_default();
    let fields = fields.into_iter().map(|(key, field)| (escape_key(&key), field));
    // An import appends all items, so `-` matches each of them.
    let items = (0_usize..).map(|index| index.to_string()).zip(items);
    let items =
        items.filter(|(index, item)| step == "*" || step == "-" || index == step || is_selected(item, step));
    fields.filter(|(key, _)| step == "*" || key == step).chain(items).collect()
}

/// Returns whether a step such as `id=7` selects this list item.
fn is_selected(item: &RawValue, step: &str) -> bool {
    let is_found = |item| Value::List(vec![item]).pointer(&format!("/{step}")).is_some();
    step.contains('=') && serde_json::from_str(item.get()).is_ok_and(is_found)
}
