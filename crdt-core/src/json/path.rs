//! JSON Pointer (RFC 6901).

use alloc::borrow::ToOwned;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{Error, Value};

/// Returns the steps of a path.
#[doc(hidden)]
pub fn steps(pointer: &str) -> Result<Vec<String>, Error> {
    if pointer.is_empty() {
        return Ok(Vec::new());
    }
    pointer.strip_prefix('/').ok_or(Error::Pointer)?.split('/').map(unescape_step).collect()
}

/// Returns the key that a step stands for.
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

/// Returns the index that a step stands for, if it is one. An index has no leading zero.
#[doc(hidden)]
#[must_use]
pub fn index(step: &str) -> Option<usize> {
    let is_index = step.bytes().all(|byte| byte.is_ascii_digit()) && (step == "0" || !step.starts_with('0'));
    if is_index { step.parse().ok() } else { None }
}

/// Returns the step for a key.
#[doc(hidden)]
#[must_use]
pub fn escape_key(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Returns the pointer with these steps.
pub(super) fn pointer(steps: &[String]) -> String {
    steps.iter().fold(String::new(), |pointer, step| pointer + "/" + &escape_key(step))
}

/// Returns the index that a step stands for in a list: a number, or `FIELD=VALUE` for the first item with this field.
/// `field` returns a field of the item at an index.
pub(super) fn item(step: &str, len: usize, field: &dyn Fn(usize, &str) -> Option<Value>) -> Option<usize> {
    let Some((name, wanted)) = step.split_once('=') else { return index(step) };
    (0..len).find(|at| field(*at, name).is_some_and(|value| is_written_as(&value, wanted)))
}

/// Returns whether a string, a number or a boolean has this text in a step.
pub(super) fn is_written_as(value: &Value, text: &str) -> bool {
    match value {
        Value::String(string) => string == text,
        Value::Number(number) => number.to_string() == text,
        Value::Bool(value) => text.parse() == Ok(*value),
        _ => false,
    }
}

/// Returns the part of a plain value at these steps.
pub(super) fn inside<'a>(value: &'a Value, steps: &[String]) -> Option<&'a Value> {
    steps.iter().try_fold(value, |value, step| match value {
        Value::List(items) => items.get(item(step, items.len(), &|at, name| items[at].get(name).cloned())?),
        _ => value.get(step),
    })
}
