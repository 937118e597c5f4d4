//! Front coding for version 2 of the envelope: each entry omits the prefix that it shares with the previous one.
//!
//! For example, `user:18` after `user:17` shares 6 bytes and has the same length. It takes two bytes:
//! 6 * 2 + 1 = 13, and the character `8`. The encoding is canonical, because the decoder rejects a shorter prefix
//! and a redundant length.

use alloc::vec::Vec;
use core::mem;

use super::{DecodeError, EncodeError, Reader, Wire, Writer};

/// The maximum number of bytes that an entry can share with the previous one.
///
/// The limit bounds the expansion of one input byte, and lets the shared length fit into one byte.
const MAX_SHARED: usize = 63;

/// Front-codes a sequence of entries, reusing two buffers.
pub(super) struct Folder {
    before: Writer,
    next: Writer,
    full_bytes: usize,
}

impl Default for Folder {
    fn default() -> Self {
        Self { before: Writer::checked(), next: Writer::checked(), full_bytes: 0 }
    }
}

impl Folder {
    /// Writes the entry that `encode` produces.
    pub(super) fn entry<T: Wire>(
        &mut self,
        out: &mut Writer,
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.next.clear();
        self.next.begin_measured::<T>();
        encode(&mut self.next)?;
        fold(self.before.bytes(), self.next.bytes(), out);
        self.full_bytes = self.full_bytes.saturating_add(self.next.len());
        mem::swap(&mut self.before, &mut self.next);
        Ok(())
    }

    /// Returns the total length of the entries before front coding.
    pub(super) fn full_bytes(&self) -> usize {
        self.full_bytes
    }
}

/// Writes `next` without the prefix that it shares with `previous`.
pub(super) fn fold(before: &[u8], next: &[u8], out: &mut Writer) {
    let shared = common_prefix_len(before, next).min(MAX_SHARED);
    let (_, rest) = next.split_at(shared);
    let same_length = before.len() == next.len();
    out.number((shared as u64) << 1 | u64::from(same_length));
    if !same_length {
        out.number(rest.len() as u64);
    }
    out.raw(rest);
}

/// Returns the length of the common prefix, comparing eight bytes at a time. Stops counting soon after `MAX_SHARED`.
fn common_prefix_len(one: &[u8], two: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(two.as_chunks::<8>().0).take(MAX_SHARED / 8 + 1);
    let mut prefix_len = 0;
    for (one, two) in words {
        let differ = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*two);
        prefix_len += (differ.trailing_zeros() / 8) as usize;
        if differ != 0 {
            return prefix_len;
        }
    }
    let rest = one[prefix_len..].iter().zip(&two[prefix_len..]);
    prefix_len + rest.take(7).take_while(|(one, two)| one == two).count()
}

/// Replaces `previous` with the next entry, and returns the length of their shared prefix. Subtracts the entry's
/// expanded length from `byte_budget`, so that a small input cannot expand beyond the reader's limit.
pub(super) fn unfold(
    input: &mut Reader<'_>,
    before: &mut Vec<u8>,
    room: &mut usize,
) -> Result<usize, DecodeError> {
    const RULE: DecodeError =
        DecodeError::Malformed { rule: "an entry shares no more bytes than the previous one has" };
    let head = input.number()?;
    let shared = usize::try_from(head >> 1).map_err(|_| RULE)?;
    if shared > MAX_SHARED {
        return Err(RULE);
    }
    let length = before.len().checked_sub(shared).ok_or(RULE)?;
    let same_length = head & 1 == 1;
    let rest = if same_length { length } else { input.count()? };
    if !same_length && rest == length {
        return Err(DecodeError::Malformed {
            rule: "a length is given only if it differs from the previous one",
        });
    }
    let rest = input.raw(rest)?;
    if shared < MAX_SHARED && !rest.is_empty() && rest.first() == before.get(shared) {
        return Err(DecodeError::Malformed {
            rule: "an entry shares its whole common prefix with the previous one",
        });
    }
    before.truncate(shared);
    before.extend_from_slice(rest);
    *room = room.checked_sub(before.len()).ok_or(DecodeError::TooLarge { limit: "max_bytes" })?;
    Ok(shared)
}
