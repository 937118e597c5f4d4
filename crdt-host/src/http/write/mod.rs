//! The path of a change, from its body to its answer.

// The layers. Each one uses only those above it.
// - `edit_error`: a failed edit, with its cause
// - `operation`: the operations of POST
// - `json_patch`: JSON Patch
// - `expiry`: the parameter `expires`
// - `growth`: the share of a change in the quotas of its user
// - `acknowledgement`: the wait for the store and for copies, and the answer
// - `change`: conditions, idempotency keys and rules around an edit
// - `patch`: PATCH
// - `deletion`: DELETE

pub(super) mod acknowledgement;
pub(super) mod change;
pub(super) mod deletion;
mod edit_error;
pub(super) mod expiry;
pub(super) mod growth;
pub(super) mod json_patch;
pub(super) mod operation;
pub(super) mod patch;
