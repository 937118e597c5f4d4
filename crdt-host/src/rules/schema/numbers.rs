//! Numbers as JSON Schema compares them: `1.0` is the integer 1.

use std::cmp::Ordering;

use crdt_core::json::{Number, Value};

use crate::equality::integer;

/// Returns the value as a non-negative integer, if it is one.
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

/// Implements `multipleOf` on decimal representations, so that 19.99 is a multiple of 0.01. `unit` must be positive.
pub(super) fn is_multiple(number: Number, unit: Number) -> bool {
    let (digits, power) = decimal(number);
    let (unit_digits, unit_power) = decimal(unit);
    let rest = (unit_power..power).fold(digits % unit_digits, |rest, _| rest * 10 % unit_digits);
    let divides_evenly = power >= unit_power && rest == 0;
    if digits == 0 || divides_evenly {
        return true;
    }
    if let Some(number) = integer(number)
        && let Some(unit) = integer(unit)
    {
        return number % unit == 0;
    }
    // A sum such as 0.1 + 0.2 has a rounding error. For a huge quotient, this tolerance would accept every number.
    let quotient = (number.as_f64() / unit.as_f64()).abs();
    (0.5..1e14).contains(&quotient) && (quotient - quotient.round()).abs() <= quotient * 2.0 * f64::EPSILON
}

/// Returns the decimal significand of a number, without sign and trailing zeros, and its exponent.
fn decimal(number: Number) -> (u128, i32) {
    let text = match number.as_integer() {
        Some(integer) => format!("{:e}", integer.unsigned_abs()),
        None => format!("{:e}", number.as_f64().abs()),
    };
    let (digits, power) = text.split_once('e').expect("a JSON number is finite");
    let digits = digits.replace('.', "");
    let power: i32 = power.parse().expect("an exponent is an integer");
    (digits.parse().expect("a number has at most 20 digits"), power + 1 - digits.len() as i32)
}
