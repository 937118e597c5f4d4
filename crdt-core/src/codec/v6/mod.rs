//! Version 6 of the envelope: a prefix tree that stores each key and each branch once.
//!
//! The [parent module](super) describes the bytes. A *route* is the list of fields, keys and items that lead to an entry.
//!
//! The tree is a trie of routes, written in preorder. For example, the entries A1 and A2 under the key "a" of
//! field 1 become four parts. Each begins with `n * 16 + kind * 2 + is_last`:
//!
//! ```text
//! 11          field 1, last child
//! 23 a1 61      key of 2 bytes, last child
//! 48 ...          entry A1: n is 4, twice the zigzag encoding of the difference +1
//! 49 ...          entry A2, last child
//! ```
//!
//! The decoder enforces two invariants:
//!
//! - **A dot has at most one entry.** The header does not list the live dots, so the parser must track them.
//! - **Copies of routes are linear in the size of untrusted input.** Each entry above costs 64 + 64 + 2 = 130
//!   bytes of a *copy budget*. Without it, a key of 1 MiB above 10,000 entries would expand to about 10 GiB.

mod read;
mod route;
mod scale;
mod stem;
mod unknown;
mod write;

pub(super) use route::BUDGET_EXCEEDED;
pub(crate) use route::Leaf;
pub use route::Route;
pub use scale::Scale;
pub use stem::stem_of;
pub use write::Tree;

use super::DecodeError;

/// The first byte of version 6.
pub(super) const V6: u8 = 6;
/// The deepest path becomes the stem if it has at least this many steps.
pub(super) const MIN_STEM_DEPTH: usize = 32;

/// The kinds of parts.
const FIELD: u8 = 0;
const KEY: u8 = 1;
const KNOWN_KEY: u8 = 2;
const ITEM: u8 = 3;
const ENTRY: u8 = 4;
const TEXT: u8 = 5;
const POSITIONS: u8 = 6;
const NAME: u8 = 7;

/// Item names of at least this value enter a dictionary, so that later parts can refer to them by index.
const LONG_NAME: u64 = 1 << 10;

/// Keys of fewer bytes enter a dictionary, so that a `KNOWN_KEY` can refer to them by index.
const SHORT_KEY: usize = 64;

/// The cost of one step of a route in the copy budget, in addition to the bytes of its key.
const STEP_BYTES: u64 = 64;
/// The copy budget is this amount plus `BUDGET_PER_BYTE` per byte of input. Both are part of the format, because the
/// encoder computes its padding from them.
const BASE_BUDGET: u64 = 16 << 20;
const BUDGET_PER_BYTE: u64 = 256;

/// A document stores the common bytes of unknown characters once. So only this many characters of a piece are
/// charged in full, and the cost of each later one is divided by this number.
const SHARING_FACTOR: u64 = 8;

/// Returns the copy budget in bytes for an input of this length.
pub(super) fn copy_budget(input_len: usize) -> u64 {
    BASE_BUDGET.saturating_add((input_len as u64).saturating_mul(BUDGET_PER_BYTE))
}

const fn malformed(rule: &'static str) -> DecodeError {
    DecodeError::Malformed { rule }
}
