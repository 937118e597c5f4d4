//! The frames with which a node without named documents responds on the second stream. `host/proto/multidoc/mux/mod.rs` has
//! their format.
//!
//! The node must respond, because its peers wait for the end of their comparison, and delete a document only if all members accept
//! tombstones.

use crate::proto::FrameError;
use crate::proto::readiness::status_note::{STATUS_KEY, StatusNote, TOMBSTONES_KEY};
use crate::proto::wire::{Reader, Writer};

const HELLO: u8 = 1;
const OPEN: u8 = 2;
const CLOSE: u8 = 4;
const RANGES: u8 = 7;
const DIGESTS: u8 = 8;
const WANT: u8 = 9;
const SYNC: u8 = 13;
const SYNCED: u8 = 14;

const VERSION: u8 = 1;
/// The reason for closing the substream of a document that the sender lacks.
const ABSENT: u8 = 2;

/// The depth and the prefix of the range whose response ends a comparison.
const FENCE: (u8, u64) = (8, u32::MAX as u64);

/// The meaning of a peer's frame.
pub(super) enum Received {
    Hello {
        keeps_all: bool,
    },
    Status(StatusNote),
    /// The response to the [`fence`].
    Compared,
    /// The frames that the peer waits for, if any.
    Respond(Vec<Vec<u8>>),
}

/// Returns the first frames. The empty horizon of the second one is that of a new store, which no peer rejects.
pub(super) fn greeting() -> [Vec<u8>; 2] {
    [vec![HELLO, VERSION, 0], [&[WANT][..], &TOMBSTONES_KEY, &[0; 16]].concat()]
}

/// Returns the request that follows the peer's hello. The peer's roster, which may name further members, has that round trip to
/// arrive on the first stream.
pub(super) fn fence() -> Vec<u8> {
    numbered(&[RANGES, FENCE.0], FENCE.1, &[0; 8])
}

pub(super) fn status(note: &StatusNote) -> Vec<u8> {
    let mut fields = note.to_bytes();
    fields.resize(fields.len().next_multiple_of(STATUS_KEY.len()), 0);
    [&[WANT][..], &STATUS_KEY, &fields].concat()
}

/// Returns whether a response acknowledges a *sync*.
pub(super) fn is_ack(response: &[u8]) -> bool {
    response.first() == Some(&SYNCED)
}

pub(super) fn receive(frame: &[u8]) -> Result<Received, FrameError> {
    let mut reader = Reader::new(frame);
    let mut responses = Vec::new();
    match reader.u8()? {
        HELLO => {
            return match reader.u8()? {
                VERSION => Ok(Received::Hello { keeps_all: reader.flag()? }),
                other => Err(FrameError::Version(other)),
            };
        }
        WANT => {
            if let Some(note) = reader.rest().strip_prefix(&STATUS_KEY).and_then(StatusNote::read) {
                return Ok(Received::Status(note));
            }
        }
        DIGESTS if (reader.u8()?, reader.number()?) == FENCE => return Ok(Received::Compared),
        OPEN => responses.push(numbered(&[CLOSE], reader.number()?, &[ABSENT])),
        // The node has no copy that a tombstone could bury.
        SYNC => responses.push(numbered(&[SYNCED], reader.number()?, &[])),
        RANGES => {
            while !reader.is_empty() {
                let depth = reader.u8()?;
                responses.push(numbered(&[DIGESTS, depth], reader.number()?, &[]));
                let _hash: [u8; 8] = reader.array()?;
            }
        }
        _ => {}
    }
    Ok(Received::Respond(responses))
}

fn numbered(head: &[u8], number: u64, tail: &[u8]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.raw(head);
    writer.number(number);
    writer.raw(tail);
    writer.finish()
}
