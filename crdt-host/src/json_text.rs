//! Splits and joins valid JSON text without parsing its values.
//!
//! `RawValue` cannot hold every document: since serde_json 1.0.157, it rejects the key `$serde_json::private::RawValue`.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// A JSON string. It is copied only if it has an escape.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Returns the content of a string.
pub(crate) fn text(json: &str) -> Option<Cow<'_, str>> {
    serde_json::from_str(json).ok().map(|Text(text)| text)
}

/// Returns the items of a list.
pub fn items(json: &str) -> Option<Vec<&str>> {
    let mut rest = json.trim_ascii_start().strip_prefix('[')?;
    let mut items = Vec::new();
    while !rest.trim_ascii_start().starts_with(']') {
        items.push(take::<IgnoredAny>(&mut rest)?.1);
    }
    Some(items)
}

/// Returns the keys of an object, with their values. Duplicate keys are kept.
pub fn entries(json: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    let mut rest = json.trim_ascii_start().strip_prefix('{')?;
    let mut entries = Vec::new();
    while !rest.trim_ascii_start().starts_with('}') {
        let (Text(key), _) = take(&mut rest)?;
        entries.push((key, take::<IgnoredAny>(&mut rest)?.1));
    }
    Some(entries)
}

/// Returns the value of a key in an object.
pub fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    entries(json)?.into_iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

/// Appends a field to a compact object. Its name must need no escape.
pub(crate) fn push_field(object: &mut Vec<u8>, name: &str, value: &[u8]) {
    assert_eq!(object.pop(), Some(b'}'), "the text ends with an object");
    if object.last() != Some(&b'{') {
        object.push(b',');
    }
    for part in [b"\"", name.as_bytes(), b"\":", value, b"}"] {
        object.extend_from_slice(part);
    }
}

/// Removes the next key or value, with the separator before it. Returns it parsed, and as text.
fn take<'a, T: Deserialize<'a>>(rest: &mut &'a str) -> Option<(T, &'a str)> {
    let start = rest.trim_ascii_start().trim_start_matches([',', ':']).trim_ascii_start();
    let mut values = Deserializer::from_str(start).into_iter();
    let value = values.next()?.ok()?;
    let (json, tail) = start.split_at(values.byte_offset());
    *rest = tail;
    Some((value, json))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_text_despite_spaces_and_brackets_in_strings() {
        let json = r#" { "a\u0062" : [ 1.50 ,"],", {"x":null} ,true] ,"":{} } "#;
        assert_eq!(items(field(json, "ab").unwrap()).unwrap(), ["1.50", r#""],""#, r#"{"x":null}"#, "true"]);
        assert_eq!(entries(field(json, "").unwrap()), Some(Vec::new()));
        assert_eq!((items(json), items("[1,"), entries("[]"), field(json, "x")), (None, None, None, None));
    }
}
