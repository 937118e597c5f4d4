//! Frames that every node must reject. Each exceeds one limit and is otherwise valid.
//!
//! They are written by hand from the table of frames in `crdt-sync`, and share no code with it.

use arbitrary::Arbitrary;
use crdt_sync::proto::Config;

const VERSION: u8 = 1;
/// The first byte of a frame with a single update. The update is complete and has the full id of its writer.
const LONE: u8 = 0x83;
const BEGIN: u8 = 8;
const CHUNK: u8 = 9;

/// A limit that a frame exceeds.
#[derive(Arbitrary, Clone, Copy, Debug)]
pub enum Beyond {
    /// The length of a frame.
    Frame,
    /// The size of one update.
    Update,
    /// The sequence number of an update: zero if true, otherwise larger than the maximum.
    Number(bool),
}

impl Beyond {
    /// Returns frames of which a node must reject at least one.
    pub(super) fn frames(self, config: &Config) -> Vec<Vec<u8>> {
        match self {
            Self::Frame => vec![piece(0, 0, config.max_frame)],
            Self::Update => vec![update(0, config.max_update_bytes as u64 / 2)],
            Self::Number(zero) => vec![update(if zero { 1 } else { 1 << 63 }, 1)],
        }
    }
}

/// Returns the id of the state transfer that this frame begins, if it begins one.
pub(super) fn begun(frame: &[u8]) -> Option<u64> {
    let [VERSION, BEGIN, rest @ ..] = frame else { return None };
    let len = rest.iter().position(|byte| byte & 0x80 == 0)?;
    Some(rest[..=len].iter().rev().fold(0, |id, byte| id << 7 | u64::from(byte & 0x7f)))
}

/// Returns pieces of a chunk of this state transfer. The chunk never ends.
pub(super) fn endless_chunk(walk: u64, config: &Config) -> Vec<Vec<u8>> {
    (0..2).map(|index| piece(walk, index, config.max_chunk_bytes / 2 + 1)).collect()
}

/// Returns a piece of a chunk that is not the last one.
fn piece(walk: u64, index: u64, len: usize) -> Vec<u8> {
    let mut frame = vec![VERSION, CHUNK];
    for field in [walk, index, 0] {
        number(&mut frame, field);
    }
    frame.resize(frame.len() + len, 0);
    frame
}

/// Returns an update that removes this many dots of another replica than its writer. It removes every second
/// dot, so each takes two bytes. `step` is the update's sequence number minus one, in zigzag encoding.
fn update(step: u64, runs: u64) -> Vec<u8> {
    let mut delta = vec![1, 1];
    delta.extend([0xdd; 16]);
    delta.push(0);
    number(&mut delta, runs);
    delta.extend([0, 0].repeat(runs as usize));
    let mut frame = vec![LONE];
    frame.extend([0xee; 16]);
    number(&mut frame, step);
    frame.extend(delta);
    frame
}

/// Appends a number in LEB128 encoding.
fn number(to: &mut Vec<u8>, mut rest: u64) {
    while rest >= 0x80 {
        to.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    to.push(rest as u8);
}
