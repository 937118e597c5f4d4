//! Reads the metadata of a stored document without knowing its type.

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;

use super::{Header, Stored};
use crate::proto::document::is_v6;
use crate::proto::error::{FrameError, RecoverError};
use crate::proto::wire::Reader;

impl Stored {
    /// Returns the name of the cluster, or `None` if no state is stored.
    pub(crate) fn cluster(&self) -> Result<Option<String>, RecoverError> {
        self.state
            .first()
            .map(|header| Header::read_prefix(header).map(|(cluster, _)| cluster.to_owned()))
            .transpose()
    }

    /// Returns the ids of all stored updates. Checks the snapshot's header, and that the records continue it without a
    /// gap.
    pub(crate) fn updates(&self) -> Result<CausalContext, RecoverError> {
        let Some((header, pieces)) = self.state.split_first() else {
            let is_empty = self.records.is_empty();
            return if is_empty {
                Ok(CausalContext::default())
            } else {
                Err(corrupt("the store has log records but no snapshot"))
            };
        };
        let mut seen = CausalContext::default();
        // Only a header of version 3 needs the ids, and its pieces are not in format 6.
        for piece in pieces.iter().filter(|piece| !is_v6(piece)) {
            add_replicas(piece, &mut seen).map_err(|error| corrupt(&error.to_string()))?;
        }
        let Header { end, mut updates, .. } = Header::read_prefix(header)?.1.read(&seen)?;
        let mut next = self.records.first().map_or(end, |record| record.index.min(end));
        for record in &self.records {
            if record.index != next {
                return Err(corrupt("log records are missing"));
            }
            next = next.saturating_add(1);
            match record.group()? {
                Some((ids, _)) => _ = updates.union_with(&ids),
                None => _ = updates.insert(record.number),
            }
        }
        if next < end { Err(corrupt("log records are missing at the end")) } else { Ok(updates) }
    }
}

/// Adds one dot for each replica of a delta. Each old [format](crdt_core::codec) begins with their ids.
fn add_replicas(delta: &[u8], seen: &mut CausalContext) -> Result<(), FrameError> {
    let mut reader = Reader::new(delta);
    reader.u8()?;
    for _ in 0..reader.number()? {
        seen.insert_range(ReplicaId::from_bytes(reader.array()?), 1, 1);
    }
    Ok(())
}

fn corrupt(reason: &str) -> RecoverError {
    RecoverError::Corrupt { reason: reason.to_owned() }
}
