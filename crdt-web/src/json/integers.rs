//! Preserves integers that JavaScript rounds, such as 64-bit ids, when a value is read and written back.

use std::hash::{DefaultHasher, Hasher};

use crdt_core::json::{Number, Value};

/// A number beyond JavaScript's safe integer range, with hashes of its surroundings as JavaScript sees them.
struct Large<'a> {
    number: &'a mut Number,
    /// The hash of the map keys on the path to the number. List indices are ignored, because items move.
    keys: u64,
    /// The hash of the nearest enclosing list item that is not just the number itself.
    item: Option<u64>,
}

impl Large<'_> {
    fn rounded(&self) -> u64 {
        self.number.as_f64().to_bits()
    }
}

/// Returns `value` with each rounded integer replaced by the exact one from the old value, so that JavaScript can write
/// a value back without loss.
///
/// Ids that were created close together often round to the same number. They are matched first by their unchanged list
/// items, then by their keys, and finally by their order.
pub(super) fn with_exact_integers(value: &Value, old: impl FnOnce() -> Option<Value>) -> Value {
    let mut value = value.clone();
    if !has_large(&value) {
        return value;
    }
    let Some(mut old) = old() else { return value };
    let mut written = Vec::new();
    let mut exact = Vec::new();
    collect(&mut value, 0, &mut written);
    collect(&mut old, 0, &mut exact);
    // Bucket the old numbers by rounded value, to keep the search short. Each bucket is in reverse document order.
    let count = exact.len().max(1);
    let group_of = |large: &Large<'_>| hash(large.rounded(), &[]) as usize % count;
    let mut groups: Vec<_> = (0..count).map(|_| Vec::new()).collect();
    while let Some(large) = exact.pop() {
        groups[group_of(&large)].push(large);
    }
    let tests: [fn(&Large<'_>, &Large<'_>) -> bool; 3] = [
        |new, old| new.keys == old.keys && new.item == old.item,
        |new, old| new.keys == old.keys,
        |_, _| true,
    ];
    for matches in tests {
        written.retain_mut(|new| {
            let group = &mut groups[group_of(new)];
            let at = group.iter().rposition(|old| old.rounded() == new.rounded() && matches(new, old));
            if let Some(at) = at {
                *new.number = *group.remove(at).number;
            }
            at.is_none()
        });
    }
    value
}

fn is_large(number: Number) -> bool {
    number.as_f64().abs() >= (1_u64 << 53) as f64
}

fn has_large(value: &Value) -> bool {
    match value {
        Value::Number(number) => is_large(*number),
        Value::List(items) => items.iter().any(has_large),
        Value::Map(map) => map.values().any(has_large),
        _ => false,
    }
}

/// Appends the large numbers of a value to `out`, in document order. Returns the hash of the rounded value.
fn collect<'a>(value: &'a mut Value, keys: u64, all: &mut Vec<Large<'a>>) -> u64 {
    let mut sum = 0;
    match value {
        Value::Null => {}
        Value::Bool(flag) => sum = hash(1, &[u8::from(*flag)]),
        Value::String(text) => sum = hash(2, text.as_bytes()),
        Value::Number(number) => {
            sum = number.as_f64().to_bits();
            if is_large(*number) {
                all.push(Large { number, keys, item: None });
            }
        }
        Value::List(items) => {
            for item in items {
                let first = all.len();
                let is_number = matches!(item, Value::Number(_));
                let rounded = collect(item, keys, all);
                if !is_number {
                    for large in &mut all[first..] {
                        large.item = large.item.or(Some(rounded));
                    }
                }
                sum = hash(sum, &rounded.to_le_bytes());
            }
        }
        Value::Map(map) => {
            for (key, child) in map {
                let rounded = collect(child, hash(keys, key.as_bytes()), all);
                sum = hash(hash(sum, key.as_bytes()), &rounded.to_le_bytes());
            }
        }
    }
    sum
}

fn hash(before: u64, bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&before.to_le_bytes());
    hasher.write(bytes);
    hasher.finish()
}
