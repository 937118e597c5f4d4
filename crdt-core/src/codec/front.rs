//! Front coding for version 2 of the envelope: each entry omits the prefix that it shares with the previous one.
//!
//! For example, `user:18` after `user:17` shares 6 bytes and has the same length. It takes two bytes:
//! 6 * 2 + 1 = 13, and the character `8`. The encoding is canonical, because the decoder rejects a shorter prefix
//! and a redundant length.

use alloc::vec::Vec;
use core::mem;

use super::{Checks, DecodeError, EncodeError, Reader, Wire, Writer};

/// The maximum number of bytes that an entry can share with the previous one.
///
/// The limit bounds the expansion of one input byte, and lets the shared length fit into one byte.
const MAX_SHARED: usize = 63;

/// Front-codes a sequence of entries, reusing two buffers.
pub(super) struct FrontEncoder {
    previous: Writer,
    current: Writer,
    expanded_len: usize,
}

impl FrontEncoder {
    pub(super) fn new(checks: Checks) -> Self {
        let buffer = || Writer::default().with_checks(checks);
        Self { previous: buffer(), current: buffer(), expanded_len: 0 }
    }

    /// Writes the entry that `encode` produces.
    pub(super) fn write_entry<T: Wire>(
        &mut self,
        out: &mut Writer,
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.current.clear();
        self.current.begin_measured::<T>();
        encode(&mut self.current)?;
        front_encode(self.previous.bytes(), self.current.bytes(), out);
        self.expanded_len = self.expanded_len.saturating_add(self.current.len());
        mem::swap(&mut self.previous, &mut self.current);
        Ok(())
    }

    /// Returns the total length of the entries before front coding.
    pub(super) fn expanded_len(&self) -> usize {
        self.expanded_len
    }
}

/// Writes `next` without the prefix that it shares with `previous`.
pub(super) fn front_encode(previous: &[u8], next: &[u8], out: &mut Writer) {
    let shared = common_prefix_len(previous, next).min(MAX_SHARED);
    let (_, rest) = next.split_at(shared);
    let same_length = previous.len() == next.len();
    out.number((shared as u64) << 1 | u64::from(same_length));
    if !same_length {
        out.number(rest.len() as u64);
    }
    out.raw(rest);
}

/// Returns the length of the common prefix, comparing eight bytes at a time. Stops counting soon after `MAX_SHARED`.
fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    let words = left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0).take(MAX_SHARED / 8 + 1);
    let mut prefix_len = 0;
    for (left, right) in words {
        let differ = u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right);
        prefix_len += (differ.trailing_zeros() / 8) as usize;
        if differ != 0 {
            return prefix_len;
        }
    }
    let rest = left[prefix_len..].iter().zip(&right[prefix_len..]);
    prefix_len + rest.take(7).take_while(|(one, two)| one == two).count()
}

/// Replaces `previous` with the next entry, and returns the length of their shared prefix. Subtracts the entry's
/// expanded length from `byte_budget`, so that a small input cannot expand beyond the reader's limit.
pub(super) fn front_decode(
    input: &mut Reader<'_>,
    previous: &mut Vec<u8>,
    byte_budget: &mut usize,
) -> Result<usize, DecodeError> {
    const PREFIX_TOO_LONG: DecodeError =
        DecodeError::Malformed { rule: "an entry shares no more bytes than the previous one has" };
    let header = input.number()?;
    let shared = usize::try_from(header >> 1).map_err(|_| PREFIX_TOO_LONG)?;
    if shared > MAX_SHARED {
        return Err(PREFIX_TOO_LONG);
    }
    let length = previous.len().checked_sub(shared).ok_or(PREFIX_TOO_LONG)?;
    let same_length = header & 1 == 1;
    let rest = if same_length { length } else { input.count()? };
    if !same_length && rest == length {
        return Err(DecodeError::Malformed {
            rule: "a length is given only if it differs from the previous one",
        });
    }
    let rest = input.raw(rest)?;
    if shared < MAX_SHARED && !rest.is_empty() && rest.first() == previous.get(shared) {
        return Err(DecodeError::Malformed {
            rule: "an entry shares its whole common prefix with the previous one",
        });
    }
    previous.truncate(shared);
    previous.extend_from_slice(rest);
    *byte_budget =
        byte_budget.checked_sub(previous.len()).ok_or(DecodeError::TooLarge { limit: "max_bytes" })?;
    Ok(shared)
}
