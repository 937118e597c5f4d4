//! Version 6 of the envelope: a tree in which each key and each branch stands once.
//!
//! The [parent module](super) describes the bytes. A *route* is the list of fields, keys and items that lead to an entry.

mod read;
mod route;
mod scale;
mod stem;
mod unknown;
mod write;

pub(super) use route::COPIES;
pub(crate) use route::Leaf;
pub use route::Route;
pub use scale::Scale;
pub use stem::stem_of;
pub use write::Tree;

use super::DecodeError;

/// The first byte of version 6.
pub(super) const V6: u8 = 6;
/// A path with this many steps is written as the stem.
pub(super) const DEEP: usize = 32;

/// The kinds of parts.
const FIELD: u8 = 0;
const KEY: u8 = 1;
const KNOWN_KEY: u8 = 2;
const ITEM: u8 = 3;
const ENTRY: u8 = 4;
const TEXT: u8 = 5;
const PLACES: u8 = 6;
const NAME: u8 = 7;

/// Names of items from this one on get numbers.
const LONG_NAME: u64 = 1 << 10;

/// Shorter keys get numbers.
const SHORT_KEY: usize = 64;

/// Each entry and each piece gets a copy of its route. A step counts this much beside the bytes of a key.
const STEP_BYTES: u64 = 64;
/// The copies may take this much, and the next amount for each byte of the input.
const FREE_BYTES: u64 = 16 << 20;
const BYTES_PER_BYTE: u64 = 256;

/// In a document, the characters of an unknown text share their bytes. After this many of a piece, as many count as one.
const SHARERS: u64 = 8;

/// Returns how many bytes of copies a decoder makes for an input of this length.
pub(super) fn allowance(input: usize) -> u64 {
    FREE_BYTES.saturating_add((input as u64).saturating_mul(BYTES_PER_BYTE))
}

const fn malformed(rule: &'static str) -> DecodeError {
    DecodeError::Malformed { rule }
}
