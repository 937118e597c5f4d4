//! The conditions that a graceful shutdown waits for.

use super::machine::Machine;

/// Returns whether the engine has left, and no linked peer and no store lacks data. Sent data is not enough: the peer's
/// process may not have read it when the connection closes, or may need a state transfer first.
pub(crate) fn is_flushed(engine: &Machine) -> bool {
    engine.is_drained_to_store()
        && engine.escrow().has_left()
        && engine.is_received_by_all(&engine.updates_to_drain())
}

/// Returns whether a persistent store has all updates that this node is responsible for.
pub(crate) fn is_stored(engine: &Machine) -> bool {
    engine.durable().is_some() && engine.is_drained_to_store()
}

/// Returns whether a connected peer has stored all updates that this node is responsible for, if there are any.
pub(crate) fn is_replicated(engine: &Machine) -> bool {
    let applied = engine.applied_to_drain();
    is_received(engine) && (applied.updates().is_empty() || engine.replicas_covering(&applied) > 0)
}

/// Returns whether a connected peer has received all updates that this node is responsible for, if there are any.
pub(crate) fn is_received(engine: &Machine) -> bool {
    let required = engine.updates_to_drain();
    required.updates().is_empty() || engine.is_received(&required)
}

#[cfg(test)]
mod tests;
