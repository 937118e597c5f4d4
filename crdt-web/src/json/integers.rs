//! Preserves integers that JavaScript rounds, such as 64-bit ids, when a value is read and written back.

use std::hash::{DefaultHasher, Hasher};

use crdt_core::json::{Number, Value};

/// A number beyond JavaScript's safe integer range, with hashes of its surroundings as JavaScript sees them.
struct LargeNumber<'a> {
    number: &'a mut Number,
    /// The hash of the map keys on the path to the number. List indices are ignored, because items move.
    path_hash: u64,
    /// The hash of the nearest enclosing list item that is not just the number itself.
    item_hash: Option<u64>,
}

impl LargeNumber<'_> {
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
    collect_large(&mut value, 0, &mut written);
    collect_large(&mut old, 0, &mut exact);
    // Bucket the old numbers by rounded value, to keep the search short. Each bucket is in reverse document order.
    let count = exact.len().max(1);
    let bucket_of = |large: &LargeNumber<'_>| hash(large.rounded(), &[]) as usize % count;
    let mut buckets: Vec<_> = (0..count).map(|_| Vec::new()).collect();
    while let Some(large) = exact.pop() {
        buckets[bucket_of(&large)].push(large);
    }
    let matchers: [fn(&LargeNumber<'_>, &LargeNumber<'_>) -> bool; 3] = [
        |new, old| new.path_hash == old.path_hash && new.item_hash == old.item_hash,
        |new, old| new.path_hash == old.path_hash,
        |_, _| true,
    ];
    for matches in matchers {
        written.retain_mut(|new| {
            let bucket = &mut buckets[bucket_of(new)];
            let at = bucket.iter().rposition(|old| old.rounded() == new.rounded() && matches(new, old));
            if let Some(at) = at {
                *new.number = *bucket.remove(at).number;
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
fn collect_large<'a>(value: &'a mut Value, path_hash: u64, out: &mut Vec<LargeNumber<'a>>) -> u64 {
    let mut digest = 0;
    match value {
        Value::Null => {}
        Value::Bool(flag) => digest = hash(1, &[u8::from(*flag)]),
        Value::String(text) => digest = hash(2, text.as_bytes()),
        Value::Number(number) => {
            digest = number.as_f64().to_bits();
            if is_large(*number) {
                out.push(LargeNumber { number, path_hash, item_hash: None });
            }
        }
        Value::List(items) => {
            for item in items {
                let first = out.len();
                let is_number = matches!(item, Value::Number(_));
                let rounded = collect_large(item, path_hash, out);
                if !is_number {
                    for large in &mut out[first..] {
                        large.item_hash = large.item_hash.or(Some(rounded));
                    }
                }
                digest = hash(digest, &rounded.to_le_bytes());
            }
        }
        Value::Map(map) => {
            for (key, child) in map {
                let rounded = collect_large(child, hash(path_hash, key.as_bytes()), out);
                digest = hash(hash(digest, key.as_bytes()), &rounded.to_le_bytes());
            }
        }
    }
    digest
}

fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&seed.to_le_bytes());
    hasher.write(bytes);
    hasher.finish()
}
