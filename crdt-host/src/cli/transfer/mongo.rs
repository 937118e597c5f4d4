//! Replaces the wrappers of MongoDB's Extended JSON with plain values. A wrapper without such a value stays.

use std::collections::BTreeMap;

use crdt_core::json::MAX_DEPTH;
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::record::{Fields, raw, unquoted};

pub(super) fn plain(value: &RawValue, depth: usize) -> Box<RawValue> {
    let json = value.get();
    if depth > MAX_DEPTH || !json.contains("\"$") {
        return value.to_owned();
    }
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json) {
        return raw(&items.into_iter().map(|item| plain(item, depth + 1)).collect::<Vec<_>>());
    }
    let Ok(fields) = serde_json::from_str::<Fields<'_>>(json) else { return value.to_owned() };
    let fields: BTreeMap<_, _> =
        fields.into_iter().map(|(key, value)| (key, plain(value, depth + 1))).collect();
    let content = match fields.first_key_value() {
        Some((key, inner)) if fields.len() == 1 => content(key, inner),
        _ => None,
    };
    content.unwrap_or_else(|| raw(&fields))
}

fn content(wrapper: &str, inner: &RawValue) -> Option<Box<RawValue>> {
    let mut text = unquoted(inner);
    match (wrapper, inner.get().starts_with('"')) {
        ("$oid" | "$numberDecimal", true) => Some(inner.to_owned()),
        ("$numberInt" | "$numberLong" | "$numberDouble", _) => {
            text.parse::<serde_json::Number>().ok()?;
            RawValue::from_string(text).ok()
        }
        ("$date", true) => {
            // Old versions write the offset without a colon.
            if let [.., b'+' | b'-', b'0'..=b'2', b'0'..=b'9', b'0'..=b'5', b'0'..=b'9'] = text.as_bytes()
                && text.contains('T')
            {
                text.insert(text.len() - 2, ':');
            }
            Some(raw(&text))
        }
        ("$date", false) => {
            let nanoseconds = i128::from(text.parse::<i64>().ok()?) * 1_000_000;
            Some(raw(&OffsetDateTime::from_unix_timestamp_nanos(nanoseconds).ok()?.format(&Rfc3339).ok()?))
        }
        _ => None,
    }
}
