//! Converts a change into a row. PostgreSQL cannot store NUL in `text` or `jsonb`, so it is escaped or replaced.

use crdt_host::json_text;
use serde_json::Value;

use super::source::Change;

const NUL_REPLACED: &str = "NUL characters were replaced by U+FFFD";
/// The recursion limit, which exceeds the maximum depth of a document.
const MAX_DEPTH: usize = 256;

/// A pending change to the row of one document.
#[derive(Debug, PartialEq)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) action: Action,
}

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    Write {
        json: Option<String>,
        problem: Option<String>,
    },
    Delete,
    /// The document is on other hosts now. Its row keeps the last value.
    Abandon,
}

impl Row {
    pub(super) fn from_change(change: Change) -> Self {
        let action = match (change.kind.as_str(), change.error) {
            ("deleted", _) => Action::Delete,
            ("dropped", _) => Action::Abandon,
            (_, Some(error)) => Action::Write { json: None, problem: Some(error) },
            (_, None) => write_action(change.value.as_deref().unwrap_or("null")),
        };
        Self { name: escape_name(&change.name), action }
    }
}

fn write_action(json: &str) -> Action {
    if !json.contains("\\u0000") {
        return Action::Write { json: Some(json.to_owned()), problem: None };
    }
    match parse(json, 0) {
        Ok(mut value) => {
            let problem = if replace_nul(&mut value) { Some(NUL_REPLACED.to_owned()) } else { None };
            Action::Write { json: Some(value.to_string()), problem }
        }
        Err(error) => Action::Write { json: None, problem: Some(error.to_string()) },
    }
}

/// Parses one level at a time, because the parser of `Value` treats the key `$serde_json::private::RawValue` specially.
fn parse(json: &str, depth: usize) -> serde_json::Result<Value> {
    if depth > MAX_DEPTH {
        return Err(serde::de::Error::custom("the value is nested too deeply"));
    }
    if let Some(items) = json_text::items(json) {
        return items.into_iter().map(|item| parse(item, depth + 1)).collect();
    }
    match json_text::entries(json) {
        Some(entries) => {
            entries.into_iter().map(|(key, value)| Ok((key, parse(value, depth + 1)?))).collect()
        }
        None => serde_json::from_str(json),
    }
}

/// Escapes a document name for the `name` column. The mapping is injective and preserves prefixes. Names from HTTP have
/// no control characters, so they are unchanged.
pub(super) fn escape_name(document: &str) -> String {
    document.replace('\u{1}', "\u{1}1").replace('\0', "\u{1}0")
}

/// The inverse of [`escape_name`].
pub(super) fn unescape_name(row: &str) -> String {
    row.replace("\u{1}0", "\0").replace("\u{1}1", "\u{1}")
}

/// Replaces NUL with U+FFFD in strings and keys, and returns whether there was any. A changed key is padded with U+FFFD
/// until it is unique.
fn replace_nul(value: &mut Value) -> bool {
    let mut is_changed = false;
    match value {
        Value::String(text) if text.contains('\0') => {
            *text = text.replace('\0', "\u{fffd}");
            is_changed = true;
        }
        Value::Array(items) => {
            for item in items {
                is_changed |= replace_nul(item);
            }
        }
        Value::Object(members) => {
            for member in members.values_mut() {
                is_changed |= replace_nul(member);
            }
            let keys: Vec<String> = members.keys().filter(|key| key.contains('\0')).cloned().collect();
            for key in keys {
                let mut new_key = key.replace('\0', "\u{fffd}");
                while members.contains_key(&new_key) {
                    new_key.push('\u{fffd}');
                }
                let member = members.remove(&key).unwrap_or_default();
                members.insert(new_key, member);
                is_changed = true;
            }
        }
        _ => {}
    }
    is_changed
}
