//! Validation of a change from a client replica or a request before it is merged: its writes, permissions and size.

pub(super) mod pattern;
pub(super) mod size;
pub(super) mod vet;
pub(super) mod writes;
