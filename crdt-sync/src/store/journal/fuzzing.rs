//! The fuzzing entry point of the journal decoder, for the target `files` in `fuzz/`.

use super::encoding::{entry, read};

/// Decodes entries from offset 0. Panics if the batches do not survive a round trip.
pub fn journal(file: &[u8], epoch: u64) {
    if let Ok(batches) = read(file, 0, epoch) {
        let written = entry(&batches, epoch, 0, usize::MAX).expect("there is room");
        assert_eq!(read(&written, 0, epoch), Ok(batches));
    }
}
