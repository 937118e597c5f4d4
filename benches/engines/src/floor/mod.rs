//! The floor: the least work that moves or stores the same data. It is no rival, because it merges nothing and recovers
//! from no failure.

mod append;
mod streams;
mod tls;

pub(crate) use append::AppendedFile;
pub(crate) use streams::PlainNode;

use crdt_engines_scenes::workload::Pair;

/// Appends a key and a value, each after one byte with its length.
fn encode(key: &str, value: &str, out: &mut Vec<u8>) {
    for text in [key, value] {
        out.push(u8::try_from(text.len()).expect("the workload has only short strings"));
        out.extend_from_slice(text.as_bytes());
    }
}

/// Takes the first pair from `bytes`. Returns `None` and takes nothing if the pair is incomplete.
fn decode(bytes: &mut &[u8]) -> Option<Pair> {
    let (&key_len, rest) = bytes.split_first()?;
    let (key, rest) = rest.split_at_checked(key_len.into())?;
    let (&value_len, rest) = rest.split_first()?;
    let (value, rest) = rest.split_at_checked(value_len.into())?;
    *bytes = rest;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("`encode` wrote a string");
    Some((text(key), text(value)))
}
