//! The encoding of sets of replica ids and of names: a count, followed by the items.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

pub(super) fn write_ids(ids: &BTreeSet<ReplicaId>, to: &mut Writer) {
    to.count(ids.len());
    for id in ids {
        to.id(*id);
    }
}

pub(super) fn read_ids(from: &mut Reader<'_>) -> Result<BTreeSet<ReplicaId>, FrameError> {
    (0..from.number()?).map(|_| from.id()).collect()
}

pub(super) fn write_names<'a>(names: impl ExactSizeIterator<Item = &'a String>, to: &mut Writer) {
    to.count(names.len());
    for name in names {
        to.bytes(name.as_bytes());
    }
}

pub(super) fn read_names(from: &mut Reader<'_>) -> Result<Vec<String>, FrameError> {
    (0..from.number()?).map(|_| from.str().map(str::to_owned)).collect()
}
