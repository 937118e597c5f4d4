//! The check of the journal's decoder, for the target `files` in `fuzz/`.

use super::encoding::{entry, read};

/// Reads entries from position 0. Panics if their batches do not survive a second round.
pub fn journal(file: &[u8], epoch: u64) {
    if let Ok(batches) = read(file, 0, epoch) {
        let written = entry(&batches, epoch, 0, usize::MAX).expect("there is room");
        assert_eq!(read(&written, 0, epoch), Ok(batches));
    }
}
