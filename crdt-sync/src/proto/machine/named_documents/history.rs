//! Replaces the stored history of a named document with one snapshot, so that no removed value stays in it.

use crdt_core::Json;
use crdt_core::codec::Wire;

use crate::proto::config::Config;
use crate::proto::document::Typed;
use crate::proto::document::untyped::{UntypedBytes, UntypedStruct};
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::recorded_shape;
use crate::proto::persist::Stored;
use crate::proto::persist::snapshot::SnapshotStep;
use crate::proto::time::Now;

/// Returns the same document without its removed and overwritten values. `roster` is its stored list of members.
///
/// A damaged document stays as it is, because its bytes can be all that is left of it.
pub(crate) fn without_removed(stored: Stored, roster: &[u8], is_struct: bool) -> Stored {
    // Only a later update can have removed a value from a snapshot, or from the first update.
    let has_only_header = stored.state.len() == 1;
    if stored.records.len() <= usize::from(has_only_header) {
        return stored;
    }
    let state = if !is_struct {
        snapshot::<UntypedBytes>(&stored, true)
    } else if recorded_shape(roster) == Json::shape().to_bytes() {
        // Without the type, a text would lose its compact format.
        snapshot::<Json>(&stored, false)
    } else {
        snapshot::<UntypedStruct>(&stored, false)
    };
    state.map_or(stored, |state| Stored { state, ..Stored::default() })
}

/// Returns the pieces of a snapshot, or `None` if the document is damaged or has never removed anything.
fn snapshot<T: Wire>(stored: &Stored, is_opaque: bool) -> Option<Vec<Vec<u8>>> {
    // This also rejects a gap in the records, which `recover` would accept.
    stored.updates().ok()?;
    let config = Config::new(stored.cluster().ok()??);
    // Nothing is written, so the machine draws no replica id from the seed.
    let mut machine = Machine::<Typed<T>>::named(config, [0; 32], Now::default(), is_opaque).ok()?;
    let machine = machine.erased_mut();
    machine.recover(Now::default(), stored).ok()?;
    if machine.state.doc().context().len() == machine.state.doc().live_len() as u64 {
        return None;
    }
    machine.state.start_snapshot(&machine.config);
    let mut pieces = Vec::new();
    loop {
        match machine.state.next_snapshot_step(&machine.config) {
            SnapshotStep::Piece(piece) => pieces.push(piece),
            SnapshotStep::Finished(_) => return Some(pieces),
            SnapshotStep::Failed => return None,
        }
    }
}
