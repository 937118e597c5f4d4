//! State transfers, for peers that the log cannot serve.
//!
//! - `admission`: which client replicas get a transfer
//! - `receiver`: the incoming transfer
//! - `sender`: one outgoing transfer

pub(super) mod admission;
pub(super) mod receiver;
pub(super) mod sender;
