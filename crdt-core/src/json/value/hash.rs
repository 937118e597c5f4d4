//! The stable hash of a value, which identifies list items and requests.

use core::hash::Hasher;

use siphasher::sip::SipHasher13;

use super::Value;

impl Value {
    /// Returns a hash that is equal on all machines and in all releases. The keys of a map count in their sorted order.
    pub(in crate::json) fn stable_hash(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        write(self, &mut hasher);
        hasher.finish()
    }
}

fn write(value: &Value, hasher: &mut SipHasher13) {
    let mut header = |tag: u8, number: u64| {
        hasher.write_u8(tag);
        hasher.write(&number.to_le_bytes());
    };
    match value {
        Value::Null => header(0, 0),
        Value::Bool(value) => header(1, u64::from(*value)),
        Value::Number(number) => match number.as_integer() {
            Some(integer) => header(2 + u8::from(integer < 0), integer as u64),
            None => header(4, number.as_f64().to_bits()),
        },
        Value::String(text) => {
            header(5, text.len() as u64);
            hasher.write(text.as_bytes());
        }
        Value::List(items) => {
            header(6, items.len() as u64);
            for item in items {
                write(item, hasher);
            }
        }
        Value::Map(map) => {
            header(7, map.len() as u64);
            for (key, value) in map {
                hasher.write(&(key.len() as u64).to_le_bytes());
                hasher.write(key.as_bytes());
                write(value, hasher);
            }
        }
    }
}
