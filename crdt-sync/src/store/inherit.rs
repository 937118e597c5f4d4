//! Takes over the escrow rights of earlier incarnations that ran from the same store.

use super::{DocumentInfo, NamedBatch, Store, StoreError};
use crate::proto::Now;
use crate::proto::machine::Machine;

/// If the store lists more ids than this, they are pruned after the takeover.
const PRUNE_THRESHOLD: usize = 64;

/// Registers this incarnation of a document in the store, and takes over the escrow rights of earlier ones. `is_struct`
/// is for the [`DocumentInfo`] of a named document.
///
/// # Errors
/// If the store cannot be written. This incarnation then inherits no rights.
pub(crate) fn inherit(
    engine: &mut Machine,
    store: &mut dyn Store,
    (document, is_struct): (&str, bool),
    now: Now,
) -> Result<(), StoreError> {
    let Some(ids) = engine.escrow_mut().incarnation_ids(now) else { return Ok(()) };
    let Some(predecessors) = store.begin_start(document, &ids)? else { return Ok(()) };
    let prunable = (predecessors.len() > PRUNE_THRESHOLD).then(|| [&predecessors[..], &ids[1..]].concat());
    engine.escrow_mut().inherit(predecessors, ids[1], store.is_moved(), now);
    if !document.is_empty() {
        engine.await_id_registration();
    }
    if let Some(prunable) = prunable
        && flush(engine, store, (document, is_struct), now)
    {
        // The takeover is durable, so the rights of these ids sum to zero. On failure, they merely stay listed.
        let _ = store.forget_starts(document, &prunable);
    }
    Ok(())
}

/// Writes all data that the store lacks. Returns whether this succeeded.
fn flush(engine: &mut Machine, store: &mut dyn Store, (document, is_struct): (&str, bool), now: Now) -> bool {
    while let Some(mut batch) = engine.poll_persist() {
        while engine.extend_persist(&mut batch) {}
        let written = if document.is_empty() {
            store.commit(&batch)
        } else {
            let info = DocumentInfo::new(engine.hash_in_flight().unwrap_or(0), is_struct);
            store.commit_documents(&[NamedBatch::new(document, info, batch)])
        };
        if written.is_err() {
            engine.persist_failed(now);
            return false;
        }
        engine.persisted(now);
    }
    engine.is_stored()
}

#[cfg(test)]
mod tests;
