//! The write path, from request body to response.

// The layers. Each one uses only those above it.
// - `edit_error`: a failed edit, with its cause
// - `pointer`: JSON Pointers during an edit
// - `room`: limits the memory that an edit needs beyond its body
// - `operation`: the operations of POST
// - `json_patch`: JSON Patch
// - `merge_patch`: JSON Merge Patch
// - `action`: the parsed body of a change
// - `touched`: the parts of a document that a change can alter
// - `idempotency`: the header `Idempotency-Key`, and the hash of a request
// - `growth`: charges a change to the user's quotas
// - `change`: one validated change, from a standalone request or a batch
// - `stale`: edits with `crdt-seen`
// - `acknowledgement`: waits for durability and replication, and builds the response
// - `expiry`: the parameter `expires`
// - `unique`: the parameter `unique`
// - `deletion`: the deletion of a whole document
// - `forward`: sends a creation to the owner of its name
// - `apply`: applies a change, subject to its preconditions, its idempotency key and the rules
// - `forwarded`: performs the creations that other hosts send

pub(super) mod acknowledgement;
mod action;
mod apply;
pub(super) mod change;
mod deletion;
mod edit_error;
pub(super) mod expiry;
pub(super) mod forward;
pub(super) mod forwarded;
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
