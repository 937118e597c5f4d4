//! Hashes of values, and the likeness of list items without an id.

use core::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::json::Value;
use crate::json::node::notes;

/// A string counts as this many other values, because strings usually tell items apart.
const STRING: usize = 3;

/// Returns a hash that is equal on all machines and in all releases.
pub(in crate::json) fn hash(value: &Value) -> u64 {
    notes::hash(|hasher| write(value, hasher))
}

fn write(value: &Value, hasher: &mut SipHasher13) {
    let mut head = |tag: u8, number: u64| {
        hasher.write_u8(tag);
        hasher.write(&number.to_le_bytes());
    };
    match value {
        Value::Null => head(0, 0),
        Value::Bool(value) => head(1, u64::from(*value)),
        Value::Number(number) => match number.as_integer() {
            Some(integer) => head(2 + u8::from(integer < 0), integer as u64),
            None => head(4, number.as_f64().to_bits()),
        },
        Value::String(text) => {
            head(5, text.len() as u64);
            hasher.write(text.as_bytes());
        }
        Value::List(items) => {
            head(6, items.len() as u64);
            items.iter().for_each(|item| write(item, hasher));
        }
        Value::Map(map) => {
            head(7, map.len() as u64);
            for (key, value) in map {
                hasher.write(&(key.len() as u64).to_le_bytes());
                hasher.write(key.as_bytes());
                write(value, hasher);
            }
        }
    }
}

/// Returns the weight of the plain values in an item.
pub(in crate::json) fn weight(value: &Value) -> usize {
    match value {
        Value::Map(map) => map.values().map(weight).sum(),
        Value::List(items) => items.iter().map(weight).sum(),
        Value::String(_) => STRING,
        _ => 1,
    }
}

/// Returns the weight of the plain values that stay in their places. A string also stays if it only grows or shrinks at its ends.
pub(in crate::json) fn kept(old: &Value, new: &Value) -> usize {
    match (old, new) {
        (Value::Map(old), Value::Map(new)) => {
            old.iter().filter_map(|(key, old)| Some(kept(old, new.get(key)?))).sum()
        }
        (Value::List(old), Value::List(new)) => {
            // An insertion or a removal shifts the items behind it.
            let forward = old.iter().zip(new).map(|(old, new)| kept(old, new)).sum::<usize>();
            let equal = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new);
            forward.max(equal.map(|(old, _)| weight(old)).sum())
        }
        (Value::String(old), Value::String(new)) => {
            let (short, long) = if old.len() < new.len() { (old, new) } else { (new, old) };
            let is_part = long.starts_with(short.as_str()) || long.ends_with(short.as_str());
            if is_part && (!short.is_empty() || old.is_empty()) { STRING } else { 0 }
        }
        _ => usize::from(old == new),
    }
}
