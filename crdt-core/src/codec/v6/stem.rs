//! The stem: the deepest sequence path of a delta, encoded independently of the rest of the delta.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use super::{FIELD, KEY, V6, malformed};
use crate::codec::header::decode_runs;
use crate::codec::path::{decode_step, encode_step};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::sequence::{OWN, Step};

/// Returns two ranges in the bytes of a delta: its stem with the replica ids, and the fields and keys above its first entry.
/// Returns `None` if it has no stem.
///
/// Successive updates at one deep position of a text or list have nearly identical bytes in these ranges, so a
/// transport can deduplicate them.
#[must_use]
pub fn stem_of(delta: &[u8]) -> Option<[Range<usize>; 2]> {
    let mut input = Reader::new(delta.strip_prefix(&[V6])?, &Limits::TRUSTED);
    let offset = |input: &Reader<'_>| delta.len() - input.len();
    let len = input.count().ok().filter(|len| *len > 0)?;
    let start = offset(&input);
    input.raw(len).ok()?;
    let ids = input.count().ok()?;
    input.raw(ids.checked_mul(16)?).ok()?;
    let stem = start..offset(&input);
    (0..ids).try_for_each(|_| decode_runs(&mut input).map(drop)).ok()?;
    let mut route = offset(&input)..offset(&input);
    loop {
        let header = input.wide().ok()?;
        match (header >> 1 & 7) as u8 {
            FIELD => {}
            KEY => _ = input.raw(usize::try_from(header >> 4).ok()?).ok()?,
            _ => return Some([stem, route]),
        }
        route.end = offset(&input);
    }
}

/// Writes the length-prefixed steps. An owner's tag is written on first use, and referred to by index afterwards.
pub(super) fn encode(steps: impl Iterator<Item = Step>, to: &mut Writer) {
    let mut out = Writer::default();
    let mut owners = BTreeMap::new();
    let mut owner = OWN;
    let mut last_key = 0;
    for step in steps {
        encode_step(step, (step.owner != owner, false), &mut last_key, &mut out);
        if step.owner != owner {
            owner = step.owner;
            let next = owners.len();
            let index = *owners.entry(owner).or_insert(next);
            out.number(index as u64);
            if index == next {
                out.raw(&owner.to_be_bytes());
            }
        }
    }
    to.number(out.len() as u64);
    to.raw(out.bytes());
}

pub(super) fn decode(from: &mut Reader<'_>) -> Result<Vec<Step>, DecodeError> {
    let len = from.count()?;
    let stem = from.raw(len)?;
    let mut input = from.with_bytes(stem);
    let mut steps = Vec::new();
    let mut owners = Vec::new();
    let mut owner = OWN;
    let mut last_key = 0;
    while !input.is_empty() {
        let (step, (has_owner, more)) = decode_step(&mut input, &mut last_key)?;
        if has_owner {
            let index = usize::try_from(input.number()?).unwrap_or(usize::MAX);
            if index == owners.len() {
                owners.push(u32::from_be_bytes(input.array()?));
            }
            owner = owners.get(index).copied().unwrap_or(OWN);
        }
        if owner == OWN || more {
            return Err(malformed("each step of the stem has an owner, and the bit `more` is 0"));
        }
        steps.push(Step { owner, ..step });
    }
    Ok(steps)
}
