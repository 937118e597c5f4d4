//! The MessagePack form of a `Vec<u8>`, without a call of serde for each byte.
//!
//! Serde writes an array of numbers: a byte below 128 stands for itself, and any other follows the marker `UINT_8`.

use alloc::vec;
use alloc::vec::Vec;

const UINT_8: u8 = 0xcc;
const ARRAY_16: u8 = 0xdc;
const ARRAY_32: u8 = 0xdd;
/// A shorter array has its length in its marker, and serde is fast enough for it.
const MIN_LEN: u32 = 16;

/// Appends the bytes that serde would write. Returns false, and appends nothing, if the length has no fast path.
pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> bool {
    let Ok(len @ MIN_LEN..) = u32::try_from(bytes.len()) else { return false };
    if let Ok(short) = u16::try_from(len) {
        out.push(ARRAY_16);
        out.extend(short.to_be_bytes());
    } else {
        out.push(ARRAY_32);
        out.extend(len.to_be_bytes());
    }
    let start = out.len();
    let markers: usize = bytes.iter().map(|byte| usize::from(byte >> 7)).sum();
    out.resize(start + bytes.len() + markers, UINT_8);
    // The loop has no branch on the data, which a processor could not predict.
    let items = &mut out[start..];
    let mut end = 0;
    for &byte in bytes {
        end += usize::from(byte >> 7);
        items[end] = byte;
        end += 1;
    }
    true
}

/// Reads such an array, and returns its encoded length too. Returns `None` for all other input, which serde then reads or
/// rejects.
pub(super) fn read(input: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (len, items) = match *input {
        [ARRAY_16, a, b, ref items @ ..] => (usize::from(u16::from_be_bytes([a, b])), items),
        [ARRAY_32, a, b, c, d, ref items @ ..] => {
            (usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?, items)
        }
        _ => return None,
    };
    // A forged length must not cause a large allocation.
    if len > items.len() {
        return None;
    }
    let mut bytes = vec![0; len];
    let (mut end, mut has_other_marker) = (0, false);
    for byte in &mut bytes {
        let marker = *items.get(end)?;
        has_other_marker |= (marker >= 0x80) & (marker != UINT_8);
        end += usize::from(marker >> 7);
        *byte = *items.get(end)?;
        end += 1;
    }
    (!has_other_marker).then_some((bytes, input.len() - items.len() + end))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_bytes_are_those_of_serde_at_each_boundary_of_the_length() {
        for len in [15, 16, 17, 255, 256, 65_535, 65_536, 70_000] {
            let bytes: Vec<u8> = (0..len).map(|at| (at * 89 % 256) as u8).collect();
            let expected = rmp_serde::to_vec(&bytes).unwrap();
            let mut written = Vec::new();
            assert_eq!(write(&bytes, &mut written), len >= 16);
            if len >= 16 {
                assert_eq!(written, expected);
                written.push(UINT_8);
                assert_eq!(read(&written), Some((bytes, expected.len())));
            }
        }
    }

    proptest! {
        #[test]
        fn any_input_is_read_as_serde_reads_it_or_left_to_serde(
            len in 0u8..8,
            items in vec(prop_oneof![any::<u8>(), Just(UINT_8), 0u8..128], 0..12),
        ) {
            let input = [&[ARRAY_16, 0, len], &items[..]].concat();
            if let Some((bytes, end)) = read(&input) {
                prop_assert_eq!(rmp_serde::from_slice::<Vec<u8>>(&input[..end]).ok(), Some(bytes));
                prop_assert!(rmp_serde::from_slice::<Vec<u8>>(&input[..end - 1]).is_err());
            }
        }
    }
}
