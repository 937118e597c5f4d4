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
pub(crate) const MAX_DEPENDENCIES: usize = 128;

/// Encodes the header that precedes the inner frame. `can_shorten` returns whether a short id is unambiguous for the
/// receiver.
pub(crate) fn encode_header(dependencies: &[Dot], can_shorten: impl Fn(ReplicaId) -> bool) -> Vec<u8> {
    debug_assert!((1..=MAX_DEPENDENCIES).contains(&dependencies.len()));
    let mut writer = start(Kind::After);
    writer.count(dependencies.len());
    for dot in dependencies {
        let is_short = can_shorten(dot.replica);
        writer.number(dot.seq << 1 | u64::from(is_short));
        if is_short {
            writer.raw(&short(dot.replica));
        } else {
            writer.id(dot.replica);
        }
    }
    writer.finish()
}

/// Reads the dependencies. Returns `None` if a short id matches none of the known `ids`, or several.
pub(crate) fn read_dependencies(
    reader: &mut Reader<'_>,
    ids: &CausalContext,
) -> Result<Option<Vec<Dot>>, PeerError> {
    let count =
        vector::check_limit(reader.number()?, "the number of overtaken writers", MAX_DEPENDENCIES as u64)?;
    if count == 0 {
        return Err(FrameError::Order.into());
    }
    let mut dependencies: Vec<Dot> = Vec::new();
    for _ in 0..count {
        let tagged_seq = reader.number()?;
        let seq = tagged_seq >> 1;
        if !(1..=Dot::MAX_SEQ).contains(&seq) {
            return Err(FrameError::Number.into());
        }
        let writer = if tagged_seq & 1 == 1 { resolve(reader.array()?, ids) } else { Some(reader.id()?) };
        // Keep reading after an unresolved id, so that the reader ends at the inner frame.
        let Some(writer) = writer else { continue };
        if dependencies.last().is_some_and(|last| last.replica >= writer) {
            return Err(FrameError::Order.into());
        }
        dependencies.push(Dot::new(writer, seq));
    }
    Ok((dependencies.len() as u64 == count).then_some(dependencies))
}
