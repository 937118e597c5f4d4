//! Equality of JSON values, as JSON Schema and JSON Patch define it: `1.0` is the integer 1.

use crdt_core::json::{Number, Value};

/// Returns the integer that a number equals, if it has fewer than 31 digits.
pub(crate) fn integer(number: Number) -> Option<i128> {
    let double = number.as_f64();
    let is_whole = double.fract() == 0.0 && double.abs() < 1e30;
    number.as_integer().or(is_whole.then_some(double as i128))
}

/// Returns a canonical string. Two values have the same string exactly if the standards consider them equal.
pub(crate) fn canonical(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(value) => value.to_string(),
        Value::Number(number) => {
            integer(*number).map_or_else(|| number.to_string(), |integer| integer.to_string())
        }
        Value::String(text) => format!("{text:?}"),
        Value::List(items) => format!("[{}]", items.iter().map(canonical).collect::<Vec<_>>().join(",")),
        Value::Map(map) => {
            let pairs: Vec<String> =
                map.iter().map(|(key, value)| format!("{key:?}:{}", canonical(value))).collect();
            format!("{{{}}}", pairs.join(","))
        }
    }
}
