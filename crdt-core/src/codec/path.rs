//! The encoding of sequence paths and list item ids.
//!
//! ```text
//! step      distance * 16 + flag * 8 + kind * 2 + more, as one number
//! special   rank * 4 + kind, as one number, if `kind` is 3; the rank is zigzag
//! owner     4 bytes, big endian, if `more` and `flag` are 1: the tag of another replica
//! ```
//! The steps lead from the root to the branch of the entry. `more` is 0 in the last step. `kind` gives the anchor of
//! the branch on its parent:
//!
//! - 0: after the key of the previous step (initially 0) plus `distance`.
//! - 1: after that key minus `distance`, which must not be 0.
//! - 2: at the end.
//! - 3: `special` follows and holds the actual kind. There, 3 means at the start.
//!
//! Branches without `owner` belong to the replica of the entry's dot. In the last step, `flag` is 1 if the key of the
//! entry is negative.
//!
//! The content of an entry follows its path, so neighbouring entries share a prefix.

use core::mem;

use super::{DecodeError, Reader, Writer};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sequence::{END, OWN, Path, SEGMENT, START, Step};

const MORE: u128 = 1;
const FLAG: u128 = 8;

/// The kinds of a list's entries.
pub(crate) const INSERTION: u8 = 0;
pub(crate) const MOVE: u8 = 1;
pub(crate) const CONTENT: u8 = 2;
/// Added to the kind if the item's replica differs from that of the entry's dot.
pub(crate) const OTHER_REPLICA: u8 = 3;

/// Writes the kind of a list entry and its item id. `replica` is `None` if it equals the replica of the entry's dot.
pub(crate) fn encode_item(kind: u8, replica: Option<ReplicaId>, seq: u64, out: &mut Writer) {
    match replica {
        None => out.number(kind),
        Some(replica) => {
            out.number(kind + OTHER_REPLICA);
            out.raw(replica.as_bytes());
        }
    }
    out.number(seq);
}

/// Writes a path. `is_back` is true if the entry's key is negative.
pub(crate) fn encode_path(path: &Path, is_back: bool, out: &mut Writer) {
    let mut last_key = 0;
    for (index, step) in path.steps().enumerate() {
        let more = index + 1 < path.depth();
        let flag = if more { step.owner != OWN } else { is_back };
        encode_step(step, (flag, more), &mut last_key, out);
        if more && flag {
            out.raw(&step.owner.to_be_bytes());
        }
    }
}

/// Writes a step without its owner.
pub(super) fn encode_step(step: Step, (flag, more): (bool, bool), last_key: &mut i64, out: &mut Writer) {
    let (kind, distance) = match step.after {
        END => (2, 0),
        START => (3, 0),
        key => {
            let last = mem::replace(last_key, key);
            (u32::from(key < last), key.abs_diff(last))
        }
    };
    let is_special = step.rank != 0 || kind == 3;
    let bits = u128::from(flag) * FLAG + u128::from(if is_special { 3 } else { kind }) * 2 + u128::from(more);
    out.number(u128::from(distance) * 16 + bits);
    if is_special {
        let zigzag = ((step.rank << 1) ^ (step.rank >> 31)) as u32;
        out.number(u64::from(zigzag) * 4 + u64::from(kind));
    }
}

/// Reads a path from [`encode_path`].
pub(crate) fn decode_path(input: &mut Reader<'_>) -> Result<(Path, bool), DecodeError> {
    let mut prefix = None;
    let mut steps = Few::default();
    let mut last_key = 0;
    loop {
        if steps.len() == SEGMENT {
            prefix = Some(Path::new(prefix, mem::take(&mut steps)));
        }
        let (step, (flag, more)) = decode_step(input, &mut last_key)?;
        if !more {
            steps.push(step);
            return Ok((Path::new(prefix, steps), flag));
        }
        let owner = if flag { u32::from_be_bytes(input.array()?) } else { OWN };
        if flag && owner == OWN {
            return Err(malformed("the tag of a replica is not 0"));
        }
        steps.push(Step { owner, ..step });
    }
}

/// Reads a step without its owner, and the bits `flag` and `more`.
pub(super) fn decode_step(
    input: &mut Reader<'_>,
    last_key: &mut i64,
) -> Result<(Step, (bool, bool)), DecodeError> {
    let header = input.wide()?;
    let mut kind = (header >> 1 & 3) as u64;
    let mut rank = 0;
    if kind == 3 {
        let special = input.number()?;
        let zigzag = u32::try_from(special >> 2).map_err(|_| malformed("a rank has at most 32 bits"))?;
        rank = (zigzag >> 1) as i32 ^ -((zigzag & 1) as i32);
        kind = special & 3;
        if rank == 0 && kind != 3 {
            return Err(malformed("a step has the long form only for a rank or for the start of its parent"));
        }
    }
    let after = decode_anchor(kind, header >> 4, last_key)?;
    Ok((Step { after, rank, owner: OWN }, (header & FLAG != 0, header & MORE != 0)))
}

/// Returns the anchor of a branch: the parent's key that it follows, or `START` or `END`.
fn decode_anchor(kind: u64, distance: u128, last_key: &mut i64) -> Result<i64, DecodeError> {
    let distance = i128::try_from(distance).unwrap_or(i128::MAX);
    let key = match (kind, distance) {
        (2, 0) => return Ok(END),
        (3, 0) => return Ok(START),
        (0, _) => i128::from(*last_key).checked_add(distance),
        (1, 1..) => i128::from(*last_key).checked_sub(distance),
        _ => None,
    };
    let key = key.filter(|key| key.unsigned_abs() <= u128::from(Dot::MAX_SEQ));
    *last_key = key.ok_or(malformed("a branch stands after a key of its parent, or at an end of it"))? as i64;
    Ok(*last_key)
}

fn malformed(rule: &'static str) -> DecodeError {
    DecodeError::Malformed { rule }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Limits;

    fn decode(bytes: &[u8]) -> Result<(Path, bool), DecodeError> {
        let mut input = Reader::new(bytes, &Limits::default());
        let path = decode_path(&mut input)?;
        input.finish()?;
        Ok(path)
    }

    #[test]
    fn every_path_has_one_form() {
        let max_key = Dot::MAX_SEQ as i64;
        let keys = [0, 1, -1, 7, 8, -300, max_key, -max_key, START, END];
        let ranks = [0, 1, -1, 70_000, i32::MIN, i32::MAX];
        let all = keys.iter().flat_map(|after| ranks.iter().map(|rank| (*after, *rank)));
        let steps: Vec<_> = all.flat_map(|at| [(at, OWN), (at, 1), (at, u32::MAX)]).collect();
        for (number, ((after, rank), owner)) in steps.iter().enumerate() {
            let ((next, next_rank), _) = steps[number * 7 % steps.len()];
            let path = [
                Step { after: *after, rank: *rank, owner: *owner },
                Step { after: next, rank: next_rank, owner: OWN },
            ];
            for (path, is_back) in [(&path[..], false), (&path[..], true), (&path[1..], true)] {
                let mut out = Writer::default();
                encode_path(&Path::from_steps(path).expect("a step"), is_back, &mut out);
                let bytes = out.into_bytes();
                let (decoded, back) = decode(&bytes).expect("what was written is read");
                assert_eq!((&*decoded.steps().collect::<Vec<_>>(), back), (path, is_back));
                for (index, change) in
                    (0..bytes.len()).flat_map(|place| (1..=255u8).map(move |change| (place, change)))
                {
                    let mut other = bytes.clone();
                    other[index] ^= change;
                    if let Ok((decoded, back)) = decode(&other) {
                        let mut out = Writer::default();
                        encode_path(&decoded, back, &mut out);
                        assert_eq!(out.into_bytes(), other);
                    }
                }
            }
        }
    }
}
