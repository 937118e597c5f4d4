//! The compact encoding of an update, which omits the prefix that most updates share.
//!
//! These bytes come from the format of a delta, version 1, in `crdt_core::codec`.

use crdt_core::ReplicaId;

use crate::proto::wire::{Reader, Writer, number_len};

/// The bytes before the replica id if the update has only dots of its writer: the version of the format, and
/// the number of ids.
const BEGIN: [u8; 2] = [1, 1];
/// The bytes after the id if the update is an addition: the number of runs of live dots. The sequence number
/// of the dot follows.
const LIVE: [u8; 1] = [1];
/// The bytes between that number and the entry: the run has one dot, and no dot is removed.
const ALONE: [u8; 2] = [0, 0];

/// An update in its transport format. Each update has exactly one such form, and unpacking restores the same
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packed<'a> {
    pub(super) origin: ReplicaId,
    pub(super) form: Form,
    /// The bytes after the omitted prefix.
    pub(super) rest: &'a [u8],
}

/// The prefix that packing omits from an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Any other update. All bytes are included.
    Whole,
    /// Version 1 and one id, that of the writer.
    Own,
    /// Like `SingleWriter`, with one live dot and no removed dot. `prev_seq` is the dot's sequence number minus one.
    /// One entry should follow.
    Addition { before: u64 },
}

impl<'a> Packed<'a> {
    /// Packs the bytes of an update of this writer.
    pub(super) fn new(bytes: &'a [u8], origin: ReplicaId) -> Self {
        let Some(own) = own(bytes, origin) else { return Self { origin, form: Form::Whole, rest: bytes } };
        match addition(own) {
            Some((before, rest)) => Self { origin, form: Form::Addition { before }, rest },
            None => Self { origin, form: Form::Own, rest: own },
        }
    }

    /// Returns whether the update has no shorter form.
    pub(super) fn is_shortest(&self) -> bool {
        match self.form {
            Form::Whole => own(self.rest, self.origin).is_none(),
            Form::Own => addition(self.rest).is_none(),
            Form::Addition { .. } => true,
        }
    }

    /// Returns the size in bytes of the unpacked update.
    pub(super) fn len(&self) -> usize {
        let own = BEGIN.len() + self.origin.as_bytes().len();
        let lacking = match self.form {
            Form::Whole => 0,
            Form::Own => own,
            Form::Addition { before } => own + LIVE.len() + number_len(before) + ALONE.len(),
        };
        lacking + self.rest.len()
    }

    /// Replaces the content of `out` with the bytes of the update.
    pub(crate) fn unpack(&self, to: &mut Vec<u8>) {
        to.clear();
        let mut writer = Writer::from(std::mem::take(to));
        if self.form != Form::Whole {
            writer.raw(&BEGIN);
            writer.id(self.origin);
        }
        if let Form::Addition { before } = self.form {
            writer.raw(&LIVE);
            writer.number(before);
            writer.raw(&ALONE);
        }
        writer.raw(self.rest);
        *to = writer.finish();
    }
}

/// Returns the bytes after the id if the update has only dots of this writer.
fn own(bytes: &[u8], origin: ReplicaId) -> Option<&[u8]> {
    bytes.strip_prefix(&BEGIN)?.strip_prefix(origin.as_bytes())
}

/// Returns `prev_seq` and the remaining bytes if the update is an addition.
fn addition(own: &[u8]) -> Option<(u64, &[u8])> {
    let mut from = Reader::new(own.strip_prefix(&LIVE)?);
    let before = from.number().ok()?;
    Some((before, from.rest().strip_prefix(&ALONE)?))
}
