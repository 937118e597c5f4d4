//! Tells a value that was read as the wrong variant from one that its type has normalised.

use alloc::collections::BTreeMap;
use core::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::value::{read_token, value_len};

/// A part of an encoded value, without its content. A nil is no part, because a type may turn an empty value into
/// `None`, or `None` into a default.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    Bool,
    Integer,
    F32,
    F64,
    Text,
    Bytes,
    Array,
    Map,
    /// A key of a map, or the name of a field.
    Field(&'a [u8]),
}

/// For each path and part, how many more the written value has than the read one.
type Surplus<'a> = BTreeMap<(u64, Part<'a>), i64>;

/// Returns whether `read` lacks a field of `written`, or has another kind of data in place of a part. Other numbers,
/// other strings, fewer items and another order are no loss.
pub(super) fn loses_parts<'a>(mut written: &'a [u8], mut read: &'a [u8]) -> bool {
    if written == read {
        return false;
    }
    let mut surplus = Surplus::new();
    count_parts(&mut written, 0, 1, &mut surplus);
    count_parts(&mut read, 0, -1, &mut surplus);
    surplus.iter().filter(|(_, lost)| **lost > 0).any(|(&(path, part), &lost)| match part {
        // The fields of a removed item go with that item.
        Part::Field(_) => lost > surplus[&(path, Part::Map)],
        _ => surplus.range((path, Part::Bool)..=(path, Part::Map)).any(|(_, lost)| *lost < 0),
    })
}

/// Consumes a value, and adds `step` for each of its parts. `path` is a hash of the enclosing keys. All items of an
/// array have one path, because a `HashSet` has no stable order.
fn count_parts<'a>(bytes: &mut &'a [u8], path: u64, step: i64, surplus: &mut Surplus<'a>) -> Option<()> {
    let (len, items) = read_token(bytes).ok()?;
    let Some(part) = part_of(bytes.split_off(..len)?[0]) else { return Some(()) };
    *surplus.entry((path, part)).or_default() += step;
    // `items` counts the keys and the values of a map.
    let values = if part == Part::Map { items / 2 } else { items };
    for _ in 0..values {
        let mut key: &[u8] = &[];
        if part == Part::Map {
            key = bytes.split_off(..value_len(bytes, usize::MAX).ok()?)?;
            *surplus.entry((path, Part::Field(key))).or_default() += step;
        }
        count_parts(bytes, FixedState::default().hash_one((path, key)), step, surplus)?;
    }
    Some(())
}

/// Returns the part that begins with this MessagePack marker.
fn part_of(marker: u8) -> Option<Part<'static>> {
    Some(match marker {
        0xc0 | 0xc1 => return None,
        0xc2 | 0xc3 => Part::Bool,
        0x00..=0x7f | 0xcc..=0xd3 | 0xe0..=0xff => Part::Integer,
        0xca => Part::F32,
        0xcb => Part::F64,
        0xa0..=0xbf | 0xd9..=0xdb => Part::Text,
        0xc4..=0xc9 | 0xd4..=0xd8 => Part::Bytes,
        0x90..=0x9f | 0xdc | 0xdd => Part::Array,
        0x80..=0x8f | 0xde | 0xdf => Part::Map,
    })
}
