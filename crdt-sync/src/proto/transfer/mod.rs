//! State transfers, for peers that the log cannot serve.
//!
//! - `receiver`: the incoming transfer
//! - `sender`: one outgoing transfer

pub(super) mod receiver;
pub(super) mod sender;
