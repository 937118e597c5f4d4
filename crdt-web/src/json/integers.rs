//! Integers that JavaScript rounds, such as ids of 64 bits.

use crdt_core::json::{Number, Value};

/// Returns a value in which each rounded integer is the exact one of the old value again. A page that writes back what it
/// has read then changes none of them. Integers that look equal are matched in their order.
pub(super) fn with_exact_integers(value: &Value, old: impl FnOnce() -> Option<Value>) -> Value {
    let (mut value, mut is_rounded) = (value.clone(), false);
    for_each_large(&mut value, &mut |_| is_rounded = true);
    if let Some(mut old) = is_rounded.then(old).flatten() {
        let mut exact = Vec::new();
        for_each_large(&mut old, &mut |number| exact.push(*number));
        exact.reverse();
        for_each_large(&mut value, &mut |number| {
            if let Some(at) = exact.iter().rposition(|exact| exact.as_f64() == number.as_f64()) {
                *number = exact.remove(at);
            }
        });
    }
    value
}

fn for_each_large(value: &mut Value, each: &mut dyn FnMut(&mut Number)) {
    match value {
        Value::Number(number) if number.as_f64().abs() >= (1_u64 << 53) as f64 => each(number),
        Value::List(items) => items.iter_mut().for_each(|item| for_each_large(item, each)),
        Value::Map(map) => map.values_mut().for_each(|item| for_each_large(item, each)),
        _ => {}
    }
}
