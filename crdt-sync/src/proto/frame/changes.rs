//! The frames *changes* and *answers* on the link of a validated client. Each has one or more items, to the end of the
//! frame.
//!
//! A change: the number of keys, the keys (32 bytes each), the length and the bytes of the delta. A group of changes has an empty
//! delta, then the number of its deltas, and each with its length.
//!
//! A response begins with its kind:
//!
//! | kind | response | fields |
//! |---|---|---|
//! | 0 | welcome | name of the user, time of the host in milliseconds |
//! | 1 | taken | |
//! | 2 | part | |
//! | 3 | later | reason |
//! | 4 | refused | reason |
//! | 5 | agreed | number of changes, whether the client has lost updates |

use super::{Kind, start};
use crate::proto::checked::{Answer, GroupRoom, GuestKey};
use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

/// Longer rejection reasons are truncated.
const MAX_REASON: usize = 1000;

/// Appends a change or a group to `frame`. Writes the frame header first if `frame` is empty.
pub(in crate::proto) fn put_offer(frame: &mut Vec<u8>, keys: &[GuestKey], deltas: &[&[u8]]) {
    let mut to = if frame.is_empty() { start(Kind::Changes) } else { Writer::from(std::mem::take(frame)) };
    to.count(keys.len());
    for key in keys {
        to.raw(&key.0);
    }
    if !matches!(deltas, [delta] if !delta.is_empty()) {
        to.bytes(&[]);
        to.count(deltas.len());
    }
    for delta in deltas {
        to.bytes(delta);
    }
    *frame = to.finish();
}

/// Reads one change or group. Returns its keys and its deltas.
pub(in crate::proto) fn read_offer<'a>(
    from: &mut Reader<'a>,
) -> Result<(Vec<GuestKey>, Vec<&'a [u8]>), FrameError> {
    let keys = (0..from.number()?).map(|_| from.array().map(GuestKey)).collect::<Result<_, _>>()?;
    let single = from.bytes()?;
    if !single.is_empty() {
        return Ok((keys, vec![single]));
    }
    let mut room = GroupRoom::new(u64::MAX, true);
    let mut deltas = Vec::new();
    for _ in 0..from.number()? {
        let delta = from.bytes()?;
        if !room.take(delta) {
            return Err(FrameError::Value);
        }
        deltas.push(delta);
    }
    Ok((keys, deltas))
}

/// Encodes the frame *answers*. Returns `None` if there are no responses.
pub(in crate::proto) fn encode_answers(answers: impl Iterator<Item = Answer>) -> Option<Vec<u8>> {
    let mut to = start(Kind::Answers);
    let empty = to.len();
    for answer in answers {
        match &answer {
            Answer::Welcome { user, wall_ms } => {
                to.u8(0);
                to.bytes(user.as_bytes());
                to.number(*wall_ms);
            }
            Answer::Taken => to.u8(1),
            Answer::Part => to.u8(2),
            Answer::Later(reason) | Answer::Refused(reason) => {
                to.u8(if matches!(answer, Answer::Later(_)) { 3 } else { 4 });
                to.bytes(reason.as_bytes());
            }
            Answer::Agreed { changes, has_lost_updates } => {
                to.u8(5);
                to.number(*changes);
                to.flag(*has_lost_updates);
            }
        }
    }
    (to.len() > empty).then(|| to.finish())
}

pub(in crate::proto) fn read_answer(from: &mut Reader<'_>) -> Result<Answer, FrameError> {
    Ok(match from.u8()? {
        0 => Answer::Welcome { user: from.str()?.to_owned(), wall_ms: from.number()? },
        1 => Answer::Taken,
        2 => Answer::Part,
        3 => Answer::Later(from.str()?.to_owned()),
        4 => Answer::Refused(from.str()?.to_owned()),
        5 => Answer::Agreed { changes: from.number()?, has_lost_updates: from.flag()? },
        _ => return Err(FrameError::Value),
    })
}

/// Truncates a reason to `MAX_REASON_BYTES`, at a character boundary.
pub(in crate::proto) fn shortened(reason: &str) -> String {
    let end = (0..=reason.len().min(MAX_REASON)).rev().find(|end| reason.is_char_boundary(*end));
    reason[..end.unwrap_or(0)].to_owned()
}
