//! Writes the bytes of a delta by hand, so that a test can choose entries that no editor makes.

use crdt_core::codec::Writer;

pub(super) fn number(number: usize) -> Vec<u8> {
    let mut out = Writer::default();
    out.number(number as u64);
    out.into_bytes()
}

/// Returns the bytes of a delta of replica 7, with these entries.
pub(super) fn delta_of(entries: &[Vec<u8>]) -> Vec<u8> {
    let header = [&[1, 1][..], &[7; 16], &[1, 0], &number(entries.len() - 1), &[0]].concat();
    [header, entries.concat()].concat()
}
