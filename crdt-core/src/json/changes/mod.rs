//! What a merge has changed, for programs that keep a copy of the value.

pub(super) mod patch;
pub(super) mod touched;
