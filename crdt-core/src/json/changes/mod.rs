//! Change notifications for merges, for programs that keep a copy of the value.

pub(super) mod patch;
pub(super) mod touched;
