//! JSON Pointer (RFC 6901).

use alloc::borrow::ToOwned;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::node::register::Atom;
use super::{Error, Number, Value};

/// Splits a pointer into its unescaped steps.
#[doc(hidden)]
pub fn steps(pointer: &str) -> Result<Vec<String>, Error> {
    if pointer.is_empty() {
        return Ok(Vec::new());
    }
    pointer.strip_prefix('/').ok_or(Error::Pointer)?.split('/').map(unescape_step).collect()
}

/// Unescapes one step: `~0` becomes `~`, and `~1` becomes `/`.
#[doc(hidden)]
pub fn unescape_step(step: &str) -> Result<String, Error> {
    let mut parts = step.split('~');
    let mut key = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (character, rest) = match part.as_bytes().first() {
            Some(b'0') => ('~', &part[1..]),
            Some(b'1') => ('/', &part[1..]),
            _ => return Err(Error::Pointer),
        };
        key.push(character);
        key.push_str(rest);
    }
    Ok(key)
}

/// Parses a step as a list index. An index has no leading zero.
#[doc(hidden)]
#[must_use]
pub fn index(step: &str) -> Option<usize> {
    let is_index = step.bytes().all(|byte| byte.is_ascii_digit()) && (step == "0" || !step.starts_with('0'));
    if is_index { step.parse().ok() } else { None }
}

/// Escapes a key for use as a step.
#[doc(hidden)]
#[must_use]
pub fn escape_key(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Returns the pointer with these steps.
pub(super) fn pointer(steps: &[String]) -> String {
    steps.iter().fold(String::new(), |pointer, step| pointer + "/" + &escape_key(step))
}

/// A step `FIELD=VALUE`, which selects the first list item with this field.
pub(super) struct Selector<'a> {
    pub(super) field: &'a str,
    text: &'a str,
    integer: Option<i128>,
}

impl<'a> Selector<'a> {
    pub(super) fn parse(step: &'a str) -> Option<Self> {
        let (field, text) = step.split_once('=')?;
        let number = text.parse::<i64>().map(Number::from).or_else(|_| text.parse::<u64>().map(Number::from));
        let integer = number.ok().filter(|number| number.to_string() == text).and_then(Number::as_integer);
        Some(Self { field, text, integer })
    }

    pub(super) fn matches(&self, value: &Value) -> bool {
        equals_text(value, self.text)
    }

    pub(super) fn matches_item(&self, item: &Value) -> bool {
        item.get(self.field).is_some_and(|field| self.matches(field))
    }

    /// Returns whether this entry is a matching item that is replaced as a whole.
    pub(super) fn matches_whole(&self, atom: &Atom) -> bool {
        matches!(atom, Atom::Whole(item) if self.matches_item(item))
    }

    /// Returns whether a node with this entry in its register can match. It is exact for plain values.
    pub(super) fn may_match(&self, atom: &Atom) -> bool {
        match (atom, atom.integer()) {
            (_, Some(integer)) => self.integer == Some(integer),
            (Atom::String(string), _) => string == self.text,
            (Atom::Map | Atom::List | Atom::Whole(_), _) => false,
            _ => atom.plain().is_none_or(|value| self.matches(&value)),
        }
    }
}

/// Returns whether `value` is a string, a number or a boolean whose unquoted text equals `text`.
pub(super) fn equals_text(value: &Value, text: &str) -> bool {
    match value {
        Value::String(string) => string == text,
        Value::Number(number) => number.to_string() == text,
        Value::Bool(value) => text.parse() == Ok(*value),
        _ => false,
    }
}

/// Returns the part of a plain value at these steps.
pub(super) fn lookup<'a>(value: &'a Value, steps: &[String]) -> Option<&'a Value> {
    steps.iter().try_fold(value, |value, step| match value {
        Value::List(items) => match Selector::parse(step) {
            Some(selector) => items.iter().find(|item| selector.matches_item(item)),
            None => items.get(index(step)?),
        },
        _ => value.get(step),
    })
}
