//! Compares encoded values part by part, in any order.

use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::value::{read_token, value_len};
use crate::sort;

/// A field of a struct, or an entry of a map.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Field<'a> {
    /// Identifies the enclosing keys. All items of an array have one path.
    pub(super) path: u64,
    /// The encoded key, as a slice of the whole value. It is empty outside of all maps.
    pub(super) key: &'a [u8],
}

/// Returns whether the encoded `value` contains all parts of `other`. It may have extra fields, or a different order,
/// as with a `HashMap`.
pub(super) fn contains_all_parts(value: &[u8], other: &[u8]) -> bool {
    if value == other {
        return true;
    }
    let [parts, wanted] = [value, other].map(sorted_parts);
    // Both lists are sorted, and each `any` continues after the previous match. So a repeated part needs as many matches.
    let mut parts = parts.into_iter();
    wanted.into_iter().all(|wanted| parts.any(|part| part == wanted))
}

/// Returns the hashes of the parts of a value, in ascending order.
pub(super) fn sorted_parts(mut bytes: &[u8]) -> Vec<u64> {
    let mut parts = Vec::new();
    hash_parts(&mut bytes, 0, Field::default(), &mut |hash, _| parts.push(hash));
    sort::ascending(&mut parts);
    parts
}

/// Returns the hash of each part of a value with its innermost field, in the order of the bytes.
pub(super) fn parts_with_fields(mut bytes: &[u8]) -> Vec<(u64, Field<'_>)> {
    let mut parts = Vec::new();
    hash_parts(&mut bytes, 0, Field::default(), &mut |hash, field| parts.push((hash, field)));
    parts
}

/// Consumes a value whose depth was already checked, and yields one hash for the value and for each nested part. Each
/// hash includes `path`, the hash of the enclosing keys.
fn hash_parts<'a>(
    bytes: &mut &'a [u8],
    path: u64,
    field: Field<'a>,
    each: &mut dyn FnMut(u64, Field<'a>),
) -> Option<()> {
    let hash = |bytes: &[u8]| FixedState::default().hash_one((path, bytes));
    let (len, items) = read_token(bytes).ok()?;
    let node = bytes.split_off(..len)?;
    let is_map = matches!(node[0], 0x80..=0x8f | 0xde | 0xdf);
    let is_array = matches!(node[0], 0x90..=0x9f | 0xdc | 0xdd);
    let node_hash = hash(if is_map || is_array { &[] } else { node });
    each(node_hash, field);
    // `items` counts the keys and the values of a map, and each iteration consumes both.
    let values = if is_map { items / 2 } else { items };
    for _ in 0..values {
        if is_map {
            let key = bytes.split_off(..value_len(bytes, usize::MAX).ok()?)?;
            hash_parts(bytes, hash(key), Field { path, key }, each)?;
        } else {
            hash_parts(bytes, node_hash, field, each)?;
        }
    }
    Some(())
}
