//! Numbers as JSON Schema compares them: `1.0` is the integer 1.

use std::cmp::Ordering;

use crdt_core::json::{Number, Value};

use crate::equality::integer;

/// Returns a whole number that is not negative.
pub(in crate::rules) fn count(value: &Value) -> Option<usize> {
    let Value::Number(number) = value else { return None };
    usize::try_from(integer(*number)?).ok()
}

pub(super) fn compare(one: Number, other: Number) -> Ordering {
    match (integer(one), integer(other)) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => one.as_f64().total_cmp(&other.as_f64()),
    }
}

/// Fractions count as their decimal text, so 19.99 is a multiple of 0.01. `unit` is above 0.
pub(super) fn is_multiple(number: Number, unit: Number) -> bool {
    if let (Some(number), Some(unit)) = (integer(number), integer(unit)) {
        return number % unit == 0;
    }
    let quotient = number.as_f64() / unit.as_f64();
    (quotient - quotient.round()).abs() <= quotient.abs() * 2.0 * f64::EPSILON
}
