//! A document with a history. Hostile deltas are merged into it.

use crdt_core::clock::CausalContext;
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId, UndoLog};
use crdt_sync::proto::{Config, Engine, Now};

use crate::shapes::Shape;

/// Returns a document that two replicas with the ids 1 and 2 wrote. They removed and rewrote entries, and
/// merged in between.
#[must_use]
pub fn doc<T: Shape>() -> Doc<T> {
    let mut a = Replica::new(ReplicaId::from_u128(1));
    let mut b = Replica::new(ReplicaId::from_u128(2));
    let mut here = Doc::<T>::default();
    let mut there = Doc::<T>::default();
    for salt in 0..3 {
        let _ = here.update(&mut a, |editor| T::scribble(&editor, salt));
        let _ = there.update(&mut b, |editor| T::scribble(&editor, salt + 1));
    }
    there.merge_from(&here);
    let _ = there.update(&mut b, |editor| T::reset(&editor));
    let _ = here.update(&mut a, |editor| T::scribble(&editor, 4));
    let _ = there.update(&mut b, |editor| T::scribble(&editor, 5));
    here.merge_from(&there);
    here
}

/// Returns an engine after three edits and one undo, which `log` records. Each call gives the same dots.
pub fn undoable(log: &mut UndoLog<Json>) -> Engine<Json> {
    let now = Now::default();
    let mut engine = Engine::new(Config::new("fuzz"), [1; 32], now).expect("a valid configuration");
    for salt in 0..3 {
        engine.update_undoable(now, log, |json| Json::scribble(&json, salt)).expect("a small update");
    }
    engine.undo(now, log).expect("a small update");
    engine
}

/// Returns all chunks of a state transfer from a document that does not change.
pub fn chunks<T: Shape>(donor: &Doc<T>, receiver: &CausalContext, size: usize) -> Vec<Delta<T>> {
    let mut walk = donor.walk(receiver, usize::MAX);
    let mut chunks = Vec::new();
    while let Some(chunk) = walk.next_chunk(donor, size, usize::MAX, |_| 1) {
        // A step that only sorts entries returns an empty chunk.
        if !chunk.is_empty() {
            chunks.push(chunk);
        }
    }
    chunks
}
