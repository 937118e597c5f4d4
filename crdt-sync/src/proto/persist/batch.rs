//! The data that the engine and a store exchange.

use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use crate::proto::error::RecoverError;
use crate::proto::frame::group;
use crate::proto::log::Update;
use crate::proto::wire::{Reader, Writer};

/// One stored update, or several updates merged into one.
///
/// ```
/// use crdt_core::{Dot, ReplicaId};
/// use crdt_sync::proto::Record;
///
/// let number = Dot::new(ReplicaId::from_u128(7), 1);
/// let record = Record { index: 0, number, bytes: [1, 2, 3].into() };
/// assert_eq!(record.bytes.len(), 3);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's position among all updates that this node has ever applied, across restarts.
    pub index: u64,
    /// The id of the update. For merged updates, the id of one of them.
    pub number: Dot,
    /// The encoded update, unchanged. For merged updates, their ids and the merged delta.
    pub bytes: Arc<[u8]>,
}

/// The first byte of a record with merged updates. No delta starts with this byte.
const GROUP: u8 = 0;

impl Record {
    pub(super) fn new(index: u64, update: &Update<'_>) -> Self {
        let Update { id: number, bytes, .. } = *update;
        let bytes = update.group.map_or_else(|| bytes.into(), |ids| group_bytes(ids, bytes));
        Self { index, number, bytes }
    }

    /// Returns the ids and the merged delta of a record with merged updates, and `None` for other records.
    pub(in crate::proto) fn group(&self) -> Result<Option<(CausalContext, &[u8])>, RecoverError> {
        let Some((&GROUP, body)) = self.bytes.split_first() else { return Ok(None) };
        let read = group::read(Reader::new(body));
        read.map(Some).map_err(|error| RecoverError::Corrupt { reason: error.to_string() })
    }
}

fn group_bytes(ids: &CausalContext, bytes: &[u8]) -> Arc<[u8]> {
    let mut writer = Writer::default();
    writer.u8(GROUP);
    group::write(ids, bytes, &mut writer);
    writer.finish().into()
}

/// Data for a store, from [`Engine::poll_persist`](crate::proto::Engine::poll_persist). The store must write all of
/// it or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// Pieces of a complete state.
    pub snapshot: Option<Snapshot>,
    /// Records to add, in this order. If a record with the same index exists, it is the same record. A batch
    /// can therefore be written again if its result is unknown.
    pub records: Vec<Record>,
    /// The list of all members, if it has changed. It replaces the previous one. Only the engine can interpret its
    /// bytes. [`Engine::recall`](crate::proto::Engine::recall) takes them at the next start.
    pub members: Option<Vec<u8>>,
}

/// Pieces of a complete state. A large state takes many batches, so that it does not block the node or the
/// store. The previous state stays valid until the last piece is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// Whether these are the first pieces. The store then drops the pieces of an earlier unfinished state.
    pub first: bool,
    /// The next pieces. Only the engine can interpret their bytes.
    pub pieces: Vec<Vec<u8>>,
    /// Set with the last pieces. The new state then replaces the previous one, and the store drops all
    /// records with a lower index than this. With the remaining records, a restarted node can serve its peers
    /// from the log.
    pub keep_from: Option<u64>,
}

/// The content of a store, for [`Engine::recover`](crate::proto::Engine::recover).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The pieces of the last complete state. Empty if there never was one.
    pub state: Vec<Vec<u8>>,
    /// The pieces of an unfinished state. The engine ignores them.
    pub unfinished: Vec<Vec<u8>>,
    /// The records, sorted by index.
    pub records: Vec<Record>,
}

impl Stored {
    /// Applies a batch to this content. Useful for stores that keep their content in this form.
    pub fn apply(&mut self, batch: &Batch) {
        if let Some(snapshot) = &batch.snapshot {
            if snapshot.first {
                self.unfinished.clear();
            }
            self.unfinished.extend_from_slice(&snapshot.pieces);
            if let Some(keep_from) = snapshot.keep_from {
                self.state = std::mem::take(&mut self.unfinished);
                self.records.retain(|record| record.index >= keep_from);
            }
        }
        // Records that are written again replace the existing ones.
        if let Some(first) = batch.records.first() {
            self.records.retain(|record| record.index < first.index);
        }
        self.records.extend_from_slice(&batch.records);
    }
}
