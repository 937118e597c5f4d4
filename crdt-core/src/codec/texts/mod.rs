//! Version 4 of the envelope, which stores the characters of each text in reading order.
//!
//! A *piece* consists of neighbours on one branch with consecutive keys. The module of
//! [sequences](crate::sequence) defines branches and keys.
//!
//! Invariant: each live dot is encoded exactly once, in a piece or as an ordinary entry. The header lists only
//! ordinary entries as live. Its other dots are removed, unless a piece contains them.
//!
//! For example, replica A typed "abc" into field 1 with the dots A1 to A3, wrote a register with A4, and
//! deleted the "b":
//!
//! ```text
//! header    live: A4; remaining: A1 to A3, as one run
//! texts     path 01 02 (one step, field 1); pieces A1 and A3; characters "ac"
//! entries   the register
//! ```
//!
//! No piece contains A2, so the decoder treats it as removed. Pieces are a run-length encoding, like the merged
//! items of Yjs. Unlike in Yjs, a deleted character leaves no item.

mod read;
mod write;

pub use read::NewText;
pub use write::Texts;

/// The lowest bit of a step into a field. The other bits are the tag.
const FIELD: u64 = 0;
/// The lowest bit of a step to a key. The other bits are the length of the key, which follows.
const KEY: u64 = 1;
