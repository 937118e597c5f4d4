//! Changes that a guest or a request offers: what they write, who may write it, and how much they add.

pub(super) mod pattern;
pub(super) mod size;
pub(super) mod vet;
pub(super) mod writes;
