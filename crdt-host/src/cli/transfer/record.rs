//! A document in an export.

use std::collections::BTreeMap;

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
    /// The deadline in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires: Option<u64>,
}

impl Record {
    /// Returns the JSON of the value, or the base64 of the update.
    pub(super) fn content(&self) -> &str {
        self.yjs.as_deref().or(self.value.as_deref().map(RawValue::get)).unwrap_or_default()
    }
}

/// Reads `null` as a value.
fn present<'a, D: Deserializer<'a>>(field: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(field).map(Some)
}

pub(super) fn raw(value: &impl Serialize) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("all keys are strings")
}

/// Returns the content of a string, and the JSON of any other value.
pub(super) fn unquoted(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}
