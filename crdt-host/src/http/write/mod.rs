//! The path of a change, from its body to its answer.

// The layers. Each one uses only those above it.
// - `edit_error`: a failed edit, with its cause
// - `pointer`: JSON Pointers during an edit
// - `room`: the memory of a change beyond its body
// - `operation`: the operations of POST
// - `json_patch`: JSON Patch
// - `merge_patch`: JSON Merge Patch
// - `action`: what a change does, by its method and its body
// - `touched`: the parts of a document that a change can alter
// - `idempotency`: the header `Idempotency-Key`, and the hash of a request
// - `growth`: the share of a change in the quotas of its user
// - `change`: one typed change, from a request of its own or from a batch
// - `stale`: edits with `crdt-seen`
// - `acknowledgement`: the wait for the store and for copies, and the answer
// - `expiry`: the parameter `expires`
// - `unique`: the parameter `unique`
// - `deletion`: the deletion of a whole document
// - `apply`: makes a change, within its conditions, its key and the rules

pub(super) mod acknowledgement;
mod action;
mod apply;
pub(super) mod change;
mod deletion;
mod edit_error;
pub(super) mod expiry;
mod growth;
pub(super) mod idempotency;
mod json_patch;
mod merge_patch;
mod operation;
mod pointer;
mod room;
mod stale;
mod touched;
mod unique;
