//! The encoding of sets of replica ids and of names: a count, followed by the items.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

pub(super) fn write_ids(ids: &BTreeSet<ReplicaId>, writer: &mut Writer) {
    writer.count(ids.len());
    for id in ids {
        writer.id(*id);
    }
}

pub(super) fn read_ids(reader: &mut Reader<'_>) -> Result<BTreeSet<ReplicaId>, FrameError> {
    (0..reader.number()?).map(|_| reader.id()).collect()
}

pub(super) fn write_names<'a>(names: impl ExactSizeIterator<Item = &'a String>, writer: &mut Writer) {
    writer.count(names.len());
    for name in names {
        writer.bytes(name.as_bytes());
    }
}

pub(super) fn read_names(reader: &mut Reader<'_>) -> Result<Vec<String>, FrameError> {
    (0..reader.number()?).map(|_| reader.str().map(str::to_owned)).collect()
}
