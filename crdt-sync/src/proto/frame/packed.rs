//! The compact encoding of an update, which omits the prefix that most updates share.
//!
//! These bytes come from the format of a delta, version 1, in `crdt_core::codec`.

use crdt_core::ReplicaId;

use crate::proto::wire::{Reader, Writer, number_len};

/// The bytes before the replica id if the update has only dots of its writer: the version of the format, and
/// the number of ids.
const SINGLE_WRITER_HEADER: [u8; 2] = [1, 1];
/// The bytes after the id if the update is an addition: the number of runs of live dots. The sequence number
/// of the dot follows.
const ONE_LIVE_RUN: [u8; 1] = [1];
/// The bytes between that number and the entry: the run has one dot, and no dot is removed.
const SINGLE_DOT: [u8; 2] = [0, 0];

/// An update in its transport format. Each update has exactly one such form, and unpacking restores the same
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packed<'a> {
    pub(super) origin: ReplicaId,
    pub(super) prefix: Prefix,
    /// The bytes after the omitted prefix.
    pub(super) rest: &'a [u8],
}

/// The prefix that packing omits from an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prefix {
    /// Any other update. All bytes are included.
    Empty,
    /// Version 1 and one id, that of the writer.
    SingleWriter,
    /// Like `SingleWriter`, with one live dot and no removed dot. `prev_seq` is the dot's sequence number minus one.
    /// One entry should follow.
    Addition { prev_seq: u64 },
}

impl<'a> Packed<'a> {
    /// Packs the bytes of an update of this writer.
    pub(super) fn new(bytes: &'a [u8], origin: ReplicaId) -> Self {
        let Some(body) = strip_writer(bytes, origin) else {
            return Self { origin, prefix: Prefix::Empty, rest: bytes };
        };
        match parse_addition(body) {
            Some((prev_seq, rest)) => Self { origin, prefix: Prefix::Addition { prev_seq }, rest },
            None => Self { origin, prefix: Prefix::SingleWriter, rest: body },
        }
    }

    /// Returns whether the update has no shorter form.
    pub(super) fn is_shortest(&self) -> bool {
        match self.prefix {
            Prefix::Empty => strip_writer(self.rest, self.origin).is_none(),
            Prefix::SingleWriter => parse_addition(self.rest).is_none(),
            Prefix::Addition { .. } => true,
        }
    }

    /// Returns the size in bytes of the unpacked update.
    pub(super) fn len(&self) -> usize {
        let header_len = SINGLE_WRITER_HEADER.len() + self.origin.as_bytes().len();
        let prefix_len = match self.prefix {
            Prefix::Empty => 0,
            Prefix::SingleWriter => header_len,
            Prefix::Addition { prev_seq: before } => {
                header_len + ONE_LIVE_RUN.len() + number_len(before) + SINGLE_DOT.len()
            }
        };
        prefix_len + self.rest.len()
    }

    /// Replaces the content of `out` with the bytes of the update.
    pub(crate) fn unpack(&self, out: &mut Vec<u8>) {
        out.clear();
        let mut writer = Writer::from(std::mem::take(out));
        if self.prefix != Prefix::Empty {
            writer.raw(&SINGLE_WRITER_HEADER);
            writer.id(self.origin);
        }
        if let Prefix::Addition { prev_seq: before } = self.prefix {
            writer.raw(&ONE_LIVE_RUN);
            writer.number(before);
            writer.raw(&SINGLE_DOT);
        }
        writer.raw(self.rest);
        *out = writer.finish();
    }
}

/// Returns the bytes after the id if the update has only dots of this writer.
fn strip_writer(bytes: &[u8], origin: ReplicaId) -> Option<&[u8]> {
    bytes.strip_prefix(&SINGLE_WRITER_HEADER)?.strip_prefix(origin.as_bytes())
}

/// Returns `prev_seq` and the remaining bytes if the update is an addition.
fn parse_addition(body: &[u8]) -> Option<(u64, &[u8])> {
    let mut reader = Reader::new(body.strip_prefix(&ONE_LIVE_RUN)?);
    let prev_seq = reader.number().ok()?;
    Some((prev_seq, reader.rest().strip_prefix(&SINGLE_DOT)?))
}
