//! The outer layer of a backup: a signature, then blocks with checksums.
//! `docs/internals/store-format.md` has the layout.
//!
//! The reader verifies each block's checksum before it returns any of its bytes, so a corrupt entry length cannot cause
//! a large allocation.

use std::hash::Hasher;
use std::io::{self, ErrorKind, Read, Write};

use siphasher::sip::SipHasher13;

/// The first bytes of a backup. The version follows.
pub(in crate::store) const SIGNATURE: &[u8] = b"crdt-sync backup";
const VERSION: u8 = 1;
/// The largest payload of a block.
const MAX_PAYLOAD: usize = 64 << 10;
/// The framing bytes of a block: the length and the checksum.
const OVERHEAD: u64 = 12;

/// Returns whether a file with these first bytes is a backup, or the beginning of one.
pub(in crate::store) fn is_backup(start: &[u8]) -> bool {
    !start.is_empty() && start.iter().zip(SIGNATURE).all(|(found, expected)| found == expected)
}

/// Returns the size of a backup with this many bytes of entries.
pub(super) fn size(payload: u64) -> u64 {
    SIGNATURE.len() as u64 + 1 + payload + OVERHEAD * (payload.div_ceil(MAX_PAYLOAD as u64) + 1)
}

/// Computes a checksum keyed with that of the previous block. This chain detects missing, repeated and foreign blocks.
fn checksum(previous: u64, payload: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(previous, 0);
    hasher.write(payload);
    hasher.finish()
}

/// Returns the error for bytes that are not a complete backup.
pub(super) fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.into())
}

/// Splits a byte stream into checksummed blocks.
pub(super) struct BlockWriter<'a> {
    writer: &'a mut dyn Write,
    progress: &'a mut dyn FnMut(u64),
    payload: Vec<u8>,
    checksum: u64,
    written: u64,
}

impl<'a> BlockWriter<'a> {
    pub(super) fn new(writer: &'a mut dyn Write, progress: &'a mut dyn FnMut(u64)) -> io::Result<Self> {
        let header = [SIGNATURE, &[VERSION]].concat();
        writer.write_all(&header)?;
        Ok(Self {
            writer,
            progress,
            payload: Vec::with_capacity(MAX_PAYLOAD),
            checksum: 0,
            written: header.len() as u64,
        })
    }

    /// Writes the rest, and the empty block that marks the end. Returns the size of the backup.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        if !self.payload.is_empty() {
            self.write_block()?;
        }
        self.write_block()?;
        self.writer.flush()?;
        Ok(self.written)
    }

    fn write_block(&mut self) -> io::Result<()> {
        self.checksum = checksum(self.checksum, &self.payload);
        let length = (self.payload.len() as u32).to_le_bytes();
        let block = [&length[..], &self.payload, &self.checksum.to_le_bytes()].concat();
        self.writer.write_all(&block)?;
        self.payload.clear();
        self.written += block.len() as u64;
        (self.progress)(self.written);
        Ok(())
    }
}

impl Write for BlockWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.payload.len() == MAX_PAYLOAD {
            self.write_block()?;
        }
        let taken = bytes.len().min(MAX_PAYLOAD - self.payload.len());
        self.payload.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Does nothing, because only the last block may be short.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads and verifies the payload of blocks. The stream must end with the empty block, without trailing data.
pub(super) struct BlockReader<R> {
    reader: R,
    payload: io::Cursor<Vec<u8>>,
    checksum: u64,
    /// The position of the next block.
    offset: u64,
    has_ended: bool,
}

impl<R: Read> BlockReader<R> {
    pub(super) fn new(mut reader: R) -> io::Result<Self> {
        let mut header = [0; SIGNATURE.len() + 1];
        reader.read_exact(&mut header)?;
        if !is_backup(&header) {
            return Err(invalid("the file has no backup header"));
        }
        let version = header[SIGNATURE.len()];
        if version != VERSION {
            return Err(invalid(format!(
                "the backup format version is {version}, but this program reads {VERSION}"
            )));
        }
        Ok(Self {
            reader,
            payload: io::Cursor::default(),
            checksum: 0,
            offset: header.len() as u64,
            has_ended: false,
        })
    }

    fn read_block(&mut self) -> io::Result<()> {
        let offset = self.offset;
        let damaged = || invalid(format!("the block at byte {offset} is damaged"));
        let length = u32::from_le_bytes(read_array(&mut self.reader)?) as usize;
        if length > MAX_PAYLOAD {
            return Err(damaged());
        }
        let mut payload = vec![0; length];
        self.reader.read_exact(&mut payload)?;
        self.checksum = checksum(self.checksum, &payload);
        if u64::from_le_bytes(read_array(&mut self.reader)?) != self.checksum {
            return Err(damaged());
        }
        self.payload = io::Cursor::new(payload);
        self.offset += length as u64 + OVERHEAD;
        self.has_ended = length == 0;
        if self.has_ended && io::copy(&mut self.reader.by_ref().take(1), &mut io::sink())? > 0 {
            return Err(invalid(format!("unexpected data follows its end at byte {}", self.offset)));
        }
        Ok(())
    }
}

impl<R: Read> Read for BlockReader<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if !self.has_ended && self.payload.position() == self.payload.get_ref().len() as u64 {
            self.read_block()?;
        }
        self.payload.read(bytes)
    }
}

pub(super) fn read_array<const N: usize>(reader: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}
