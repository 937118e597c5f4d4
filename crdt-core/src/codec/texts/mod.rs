//! Version 4 of the envelope: the characters of each text are in their order.
//!
//! A *piece* consists of neighbours on one branch with consecutive keys. The module of
//! [sequences](crate::sequence) defines branches and keys.

mod read;
mod write;

pub use read::NewText;
pub use write::Texts;

/// The lowest bit of a step into a field. The other bits are the tag.
const FIELD: u64 = 0;
/// The lowest bit of a step to a key. The other bits are the length of the key, which follows.
const KEY: u64 = 1;
