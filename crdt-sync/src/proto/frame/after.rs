//! The frame *after*: updates that overtook others in the sender's log, with those others as explicit causal
//! dependencies.
//!
//! The fields are:
//!
//! - the number of dependencies, from 1 to [`MAX_DEPENDENCIES`]
//! - for each writer, in the order of their ids, its last overtaken update: twice the sequence number, plus 1 if a
//!   [short id](super::short_ids) follows instead of the whole one
//! - a frame *updates* or *stem*

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};

use super::short_ids::{resolve, short};
use super::{FrameError, Kind, start};
use crate::proto::error::PeerError;
use crate::proto::wire::{Reader, vector};

/// A full mesh has at most about this many writers.
pub(crate) const MAX_NAMES: usize = 128;

/// Encodes the header that precedes the inner frame. `can_shorten` returns whether a short id is unambiguous for the
/// receiver.
pub(crate) fn head(names: &[Dot], is_told: impl Fn(ReplicaId) -> bool) -> Vec<u8> {
    debug_assert!((1..=MAX_NAMES).contains(&names.len()));
    let mut to = start(Kind::After);
    to.count(names.len());
    for name in names {
        let is_short = is_told(name.replica);
        to.number(name.seq << 1 | u64::from(is_short));
        if is_short {
            to.raw(&short(name.replica));
        } else {
            to.id(name.replica);
        }
    }
    to.finish()
}

/// Reads the dependencies. Returns `None` if a short id matches none of the known `ids`, or several.
pub(crate) fn names(from: &mut Reader<'_>, ids: &CausalContext) -> Result<Option<Vec<Dot>>, PeerError> {
    let count = vector::limited(from.number()?, "the number of overtaken writers", MAX_NAMES as u64)?;
    if count == 0 {
        return Err(FrameError::Order.into());
    }
    let mut names: Vec<Dot> = Vec::new();
    for _ in 0..count {
        let head = from.number()?;
        let seq = head >> 1;
        if !(1..=Dot::MAX_SEQ).contains(&seq) {
            return Err(FrameError::Number.into());
        }
        let writer = if head & 1 == 1 { resolve(from.array()?, ids) } else { Some(from.id()?) };
        // Keep reading after an unresolved id, so that the reader ends at the inner frame.
        let Some(writer) = writer else { continue };
        if names.last().is_some_and(|last| last.replica >= writer) {
            return Err(FrameError::Order.into());
        }
        names.push(Dot::new(writer, seq));
    }
    Ok((names.len() as u64 == count).then_some(names))
}
