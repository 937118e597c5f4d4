//! The encoding for a reader whose type differs from that of the writer. `crdt-sync` needs it, and it is no stable API.
//!
//! Version 6 of the format packs runs of characters, but a reader keeps an unknown field as one entry for each character. Such
//! a peer therefore gets the versions 1 to 4, whose length shows the memory that it needs.

use alloc::vec::Vec;

use super::{Checks, EncodeError, Wire};
use crate::doc::{Delta, Doc};

/// Encodes a delta.
///
/// # Errors
/// If a user's key or value cannot be serialised.
pub fn encode<T: Wire>(delta: &Delta<T>) -> Result<Vec<u8>, EncodeError> {
    delta.encode_without_v6()
}

/// Works like [`encode`]. With `is_measured`, it always writes version 2. Returns `None` as soon as a decoder with this
/// `max_bytes` would reject the result.
///
/// # Errors
/// If a user's key or value cannot be serialised.
pub fn encode_within<T: Wire>(
    delta: &Delta<T>,
    is_measured: bool,
    max_bytes: usize,
    checks: Checks,
) -> Result<Option<Vec<u8>>, EncodeError> {
    delta.encode_without_v6_within(is_measured, max_bytes, checks)
}

/// Encodes a whole document. Saved files have these versions too, so the tests of their readers need this writer.
///
/// # Errors
/// If a user's key or value cannot be serialised.
pub fn encode_doc<T: Wire>(doc: &Doc<T>) -> Result<Vec<u8>, EncodeError> {
    doc.encode_without_v6()
}
