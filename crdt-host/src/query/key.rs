//! Finds a field in JSON text, and encodes its value as a *key*, whose byte order is the order of the values.
//!
//! Keys are prefix-free, so they can be concatenated, and inverting their bytes reverses the order. Indexes and
//! bookmarks contain keys, so a change of the encoding needs a new format version of the copy.

use crdt_core::json::{pointer_steps, step_index};
use serde::{Deserialize, Serialize};

use crate::json_text::{field, items, text};

/// The type tags, which are the first byte of a key.
pub(super) const MISSING: u8 = 1;
pub(super) const NULL: u8 = 2;
const BOOLEAN: u8 = 3;
const NUMBER: u8 = 4;
pub(super) const STRING: u8 = 5;
/// Lists and objects.
pub(super) const OTHER: u8 = 6;
/// The terminator of a string key. A zero byte within the string is escaped as `0, 1`.
pub(super) const STRING_END: [u8; 2] = [0, 0];

/// A row of the copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Document<'a> {
    pub(super) name: &'a str,
    pub(super) json: &'a str,
}

/// A part of a document.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Field {
    Name,
    Path(Vec<String>),
}

/// A field in a sort or an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Column {
    pub(super) field: Field,
    pub(super) is_descending: bool,
}

impl Field {
    /// Parses `_id`, a JSON Pointer, or a dotted path.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == "_id" {
            return Ok(Self::Name);
        }
        if text.is_empty() || text.starts_with('/') {
            let steps = pointer_steps(text).map_err(|_| format!("`{text:.40}` is not a JSON Pointer"));
            return steps.map(Self::Path);
        }
        let mut steps: Vec<String> = Vec::new();
        for part in text.split('.') {
            match steps.last_mut() {
                Some(step) if step.ends_with('\\') => {
                    step.replace_range(step.len() - 1.., &format!(".{part}"))
                }
                _ if part.starts_with("\\$") => steps.push(part[1..].to_owned()),
                _ => steps.push(part.to_owned()),
            }
        }
        if steps.iter().any(String::is_empty) {
            return Err(format!("the field `{text:.40}` has an empty key; write it as a JSON Pointer"));
        }
        Ok(Self::Path(steps))
    }

    /// Returns the JSON text of this field. The name is no part of the JSON.
    pub(super) fn find<'a>(&self, json: &'a str) -> Option<&'a str> {
        let Self::Path(steps) = self else { return None };
        steps.iter().try_fold(json, |json, step| match json.as_bytes().first()? {
            b'{' => field(json, step),
            b'[' => step_index(step).and_then(|index| items(json)?.get(index).copied()),
            _ => None,
        })
    }

    pub(super) fn key(&self, document: Document<'_>) -> Vec<u8> {
        match self {
            Self::Name => encode_string(document.name),
            Self::Path(_) => self.find(document.json).map_or_else(|| vec![MISSING], encode_json),
        }
    }
}

impl Column {
    pub(super) fn ascending(field: Field) -> Self {
        Self { field, is_descending: false }
    }
}

/// Returns the composite key of a document: the concatenated keys of `columns`.
pub(super) fn composite(columns: &[Column], document: Document<'_>) -> Vec<u8> {
    let mut joined = Vec::new();
    for column in columns {
        let key = column.field.key(document);
        joined.extend(if column.is_descending { inverted(&key) } else { key });
    }
    joined
}

pub(super) fn inverted(key: &[u8]) -> Vec<u8> {
    key.iter().map(|byte| !byte).collect()
}

/// Returns the key of a value.
pub(super) fn encode_json(json: &str) -> Vec<u8> {
    match json.as_bytes().first() {
        Some(b'n') => vec![NULL],
        Some(b'f') => vec![BOOLEAN, 0],
        Some(b't') => vec![BOOLEAN, 1],
        Some(b'"') => text(json).map_or_else(|| vec![OTHER], |text| encode_string(&text)),
        _ => json.parse().map_or_else(|_| vec![OTHER], |double| encode_number(double, integer(json))),
    }
}

/// Returns a number that is written as an integer of 64 bits, with or without a sign.
pub(super) fn integer(json: &str) -> Option<i128> {
    json.parse().ok().filter(|integer| (i64::MIN.into()..=u64::MAX.into()).contains(integer))
}

/// Encodes the nearest double, followed by the distance from it, which distinguishes integers above 2^53.
fn encode_number(double: f64, integer: Option<i128>) -> Vec<u8> {
    const SIGN: u64 = 1 << 63;
    let bits = if double < 0.0 { !double.to_bits() } else { double.to_bits() | SIGN };
    let distance = integer.map_or(0, |integer| integer - double as i128);
    [&[NUMBER][..], &bits.to_be_bytes(), &((distance + 0x8000) as u16).to_be_bytes()].concat()
}

fn encode_string(text: &str) -> Vec<u8> {
    [&[STRING], text.replace('\0', "\0\u{1}").as_bytes(), &STRING_END].concat()
}
