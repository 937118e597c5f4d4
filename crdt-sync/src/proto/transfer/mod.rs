//! State transfers, for peers that the log cannot serve.
//!
//! Chunks are *pending* until the last one arrives. They are not persisted, so the store needs no format for them. A validated
//! client is never a donor (I47), so its quota need not cover them.
//!
//! Pending entries survive an interrupted transfer, but pending removals do not. The next request lists the entries, and its donor
//! sends all its own removals. The hash comparison counts pending entries as live, so it finds those that were removed between
//! two attempts.
//!
//! The receiver merges exactly the state of the last donor. For example, it has 45 entries from a failed donor, and the next
//! donor has seen 30 of them. The other 15 can be a partial update, so they stay pending. For the same reason, a transfer from a
//! client replica discards no pending data from a member.
//!
//! - `admission`: which client replicas get a transfer
//! - `receiver`: the incoming transfer
//! - `sender`: one outgoing transfer

pub(super) mod admission;
pub(super) mod receiver;
pub(super) mod sender;
