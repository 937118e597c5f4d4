//! Prefix compression for the rows of a table in a frame. Rows are sorted by name, so neighbours share a prefix.
//!
//! ```text
//! count     the number of lines, then for each:
//! shared    how many bytes it takes over from the line before it, at most 63
//! rest      the length of the other bytes, and these bytes
//! ```

use super::{Reader, Writer};
use crate::proto::error::FrameError;

/// Limits the work that two bytes of a frame can cause.
const MAX_SHARED: usize = 63;

/// Collects rows for a frame.
#[derive(Default)]
pub(in crate::proto) struct Rows {
    count: usize,
    bytes: Writer,
    last: Vec<u8>,
}

impl Rows {
    pub(in crate::proto) fn push(&mut self, row: Vec<u8>) {
        let shared = row.iter().zip(&self.last).take(MAX_SHARED).take_while(|(new, old)| new == old).count();
        self.bytes.count(shared);
        self.bytes.bytes(&row[shared..]);
        self.count += 1;
        self.last = row;
    }

    /// Returns the encoded size of the rows in bytes.
    pub(in crate::proto) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(in crate::proto) fn write(self, writer: &mut Writer) {
        writer.count(self.count);
        writer.raw(&self.bytes.finish());
    }
}

/// Calls `visit` for every row, until a call fails.
pub(in crate::proto) fn read(
    reader: &mut Reader<'_>,
    mut visit: impl FnMut(&[u8]) -> Result<(), FrameError>,
) -> Result<(), FrameError> {
    let mut row = Vec::new();
    for _ in 0..reader.number()? {
        let shared = usize::from(reader.u8()?);
        if shared > row.len().min(MAX_SHARED) {
            return Err(FrameError::Value);
        }
        row.truncate(shared);
        row.extend_from_slice(reader.bytes()?);
        visit(&row)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(bytes: &[u8]) -> Result<Vec<Vec<u8>>, FrameError> {
        let mut rows = Vec::new();
        read(&mut Reader::new(bytes), |row| {
            rows.push(row.to_vec());
            Ok(())
        })?;
        Ok(rows)
    }

    #[test]
    fn rows_round_trip_and_omit_shared_prefixes() {
        let written = [b"node-10".to_vec(), b"node-11".to_vec(), b"no".to_vec(), vec![7; 100], vec![7; 100]];
        let (mut rows, mut frame) = (Rows::default(), Writer::default());
        written.iter().for_each(|row| rows.push(row.clone()));
        rows.write(&mut frame);
        let frame = frame.finish();
        assert_eq!(frame[..15], *b"\x05\x00\x07node-10\x06\x011\x02\x00");
        assert_eq!((frame.len(), all(&frame)), (15 + 102 + 39, Ok(written.to_vec())));
    }

    #[test]
    fn a_prefix_longer_than_the_previous_row_is_rejected() {
        assert_eq!(all(b"\x02\x00\x01a\x02\x00"), Err(FrameError::Value));
    }
}
