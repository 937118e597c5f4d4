//! Serializes a value, or its changed part, with kinds and item ids as JSON for `crdt-web/npm/tree.js`.
//!
//! | node | format |
//! |---|---|
//! | none | `[]` |
//! | plain value | itself; an array or object that is replaced as a whole is `["whole", value]` |
//! | counter, bounded counter | `["counter", number]`, `["stock", number]` |
//! | whole container | `["Text", string]`, `["Map", key, node, …]`, `["List", id, node, …]` |
//! | changed text | `["text", length, index, removed, inserted, …]`, in UTF-16 units |
//! | changed map | `["map", size, key, node, …]` |
//! | changed list | `["list", size, id, index, whether it was placed, node, …]`; a removed item has the index -1 |

use crdt_core::json::{Kind, Touched, Value};
use crdt_core::{Dot, Json, ReplicaId};

/// Serializes the `touched` part of a value, or all of it if `touched` is `None`.
pub(super) fn write(json: Option<&Json>, touched: Option<&Touched>) -> String {
    let mut out = TreeWriter(Vec::new());
    out.node(json, touched);
    String::from_utf8(out.0).unwrap_or_default()
}

/// Formats an item id in hexadecimal: 32 digits for the replica id, followed by the sequence number.
pub(super) fn write_id(id: Dot) -> String {
    let number = id.seq.to_be_bytes();
    let bytes = id.replica.as_bytes().iter().chain(number.iter().skip_while(|byte| **byte == 0));
    let mut digits = String::with_capacity(48);
    for byte in bytes {
        digits.push(char::from(b"0123456789abcdef"[usize::from(byte >> 4)]));
        digits.push(char::from(b"0123456789abcdef"[usize::from(byte & 15)]));
    }
    digits
}

pub(super) fn read_id(digits: &str) -> Option<Dot> {
    let (replica, number) = digits.split_at_checked(32)?;
    let replica = ReplicaId::from_bytes(u128::from_str_radix(replica, 16).ok()?.to_be_bytes());
    let seq = u64::try_from(u128::from_str_radix(number, 16).ok()?).ok()?;
    (1..=Dot::MAX_SEQ).contains(&seq).then(|| Dot::new(replica, seq))
}

struct TreeWriter(Vec<u8>);

impl TreeWriter {
    fn raw(&mut self, json: &str) {
        self.0.extend_from_slice(json.as_bytes());
    }

    /// Appends a comma and an array element.
    fn element(&mut self, value: impl Into<Value>) {
        self.0.push(b',');
        self.value(&value.into());
    }

    fn value(&mut self, value: &Value) {
        // This cannot fail: writing to a `Vec` succeeds, and every number in a `Value` is valid JSON.
        let _ = serde_json::to_writer(&mut self.0, value);
    }

    fn child(&mut self, json: Option<&Json>, touched: Option<&Touched>) {
        self.0.push(b',');
        self.node(json, touched);
    }

    fn node(&mut self, json: Option<&Json>, touched: Option<&Touched>) {
        let Some((json, kind)) = json.and_then(|json| Some((json, json.kind()?))) else {
            return self.raw("[]");
        };
        match (kind, touched) {
            (Kind::Map | Kind::List | Kind::Text, Some(touched)) => self.changes(json, kind, touched),
            (Kind::Map, None) => {
                self.raw(r#"["Map""#);
                for (key, child) in json.entries() {
                    self.element(key);
                    self.child(Some(child), None);
                }
            }
            (Kind::List, None) => {
                self.raw(r#"["List""#);
                for (id, child) in json.ids().zip(json.iter()) {
                    self.element(write_id(id));
                    self.child(Some(child), None);
                }
            }
            _ => {
                let value = json.value();
                self.raw(match (kind, &value) {
                    (Kind::Text, _) => r#"["Text""#,
                    (Kind::Counter, _) => r#"["counter""#,
                    (Kind::Stock, _) => r#"["stock""#,
                    (_, Value::List(_) | Value::Map(_)) => r#"["whole""#,
                    _ => return self.value(&value),
                });
                self.element(value);
            }
        }
        self.0.push(b']');
    }

    fn changes(&mut self, json: &Json, kind: Kind, touched: &Touched) {
        if let Some(text) = json.as_text() {
            self.raw(r#"["text""#);
            self.element(text.len_utf16() as u64);
            for change in touched.text_changes(text) {
                self.element(change.at_utf16 as u64);
                self.element(change.removed_utf16 as u64);
                self.element(change.inserted);
            }
        } else if kind == Kind::Map {
            self.raw(r#"["map""#);
            self.element(json.size() as u64);
            for (key, touched) in touched.keys() {
                self.element(key);
                self.child(json.get(key), Some(touched));
            }
        } else {
            self.raw(r#"["list""#);
            self.element(json.size() as u64);
            for (id, touched) in touched.items() {
                let index = json.index_of(id);
                self.element(write_id(id));
                self.element(index.map_or(-1, |index| index as i64));
                self.element(touched.is_placed());
                self.child(index.and_then(|index| json.item(index)), Some(touched));
            }
        }
    }
}
