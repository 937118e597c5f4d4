//! Replaces the stored history of a document with one snapshot, so that no removed value stays in it.

use crdt_core::Json;
use crdt_core::codec::{Shape, Wire};

use crate::proto::config::Config;
use crate::proto::document::Typed;
use crate::proto::document::untyped::{UntypedBytes, UntypedStruct};
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::recorded_shape;
use crate::proto::persist::Stored;
use crate::proto::persist::snapshot::SnapshotStep;
use crate::proto::time::Now;

/// Returns the same document without its removed and overwritten values. `roster` is its stored list of members, and
/// `state_hash` is its stored hash.
///
/// A damaged document stays as it is, because its bytes can be all that is left of it.
pub(crate) fn without_removed(stored: Stored, roster: &[u8], is_struct: bool, state_hash: u64) -> Stored {
    // Only a later update can have removed a value from a snapshot, or from the first update.
    let has_only_header = stored.state.len() == 1;
    if stored.records.len() <= usize::from(has_only_header) {
        return stored;
    }
    let state = if !is_struct {
        load::<UntypedBytes>(&stored).and_then(|mut machine| snapshot(machine.erased_mut()))
    } else if let Some(mut machine) = load_json(&stored, recorded_shape(roster), state_hash) {
        snapshot(machine.erased_mut())
    } else {
        load::<UntypedStruct>(&stored).and_then(|mut machine| snapshot(machine.erased_mut()))
    };
    state.map_or(stored, |state| Stored { state, ..Stored::default() })
}

/// Returns whether a stored roster records that its document is a struct or a [`Json`]. Only their entries always have a
/// length, so the unnamed document of another type is unreadable without that type.
pub(crate) fn records_struct(roster: &[u8]) -> bool {
    // The last byte is the number of fields.
    let empty_struct = Shape::of_fields(&[]).to_bytes();
    recorded_shape(roster).starts_with(&empty_struct[..empty_struct.len() - 1])
}

/// Loads a document if it is a [`Json`]. Without the type, a text would lose its compact format, and take ten times the space.
fn load_json(stored: &Stored, shape: &[u8], state_hash: u64) -> Option<Machine<Typed<Json>>> {
    if shape.is_empty() {
        // A host records no type for a document that it has only received. The hash proves that each entry was read right.
        let mut machine = load::<Json>(stored)?;
        return (machine.erased_mut().state_hash() == state_hash).then_some(machine);
    }
    (shape == Json::shape().to_bytes()).then(|| load(stored))?
}

/// Returns `None` if the document is damaged, or has another type.
fn load<T: Wire>(stored: &Stored) -> Option<Machine<Typed<T>>> {
    // This also rejects a gap in the records, which `recover` would accept.
    stored.updates().ok()?;
    let config = Config::new(stored.cluster().ok()??);
    // Nothing is written, so the machine draws no replica id from the seed.
    let mut machine = Machine::<Typed<T>>::named(config, [0; 32], Now::default(), !T::IS_STRUCT).ok()?;
    machine.erased_mut().recover(Now::default(), stored).ok()?;
    Some(machine)
}

/// Returns the pieces of a snapshot, or `None` if the document has never removed anything.
fn snapshot(machine: &mut Machine) -> Option<Vec<Vec<u8>>> {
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
