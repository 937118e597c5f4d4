//! One connection with its substreams, and the tables of all peers. Nothing here starts a task.
//!
//! - `peer_table`: addresses to dial, and former peers
//! - `connection`: one connection to a peer

pub(super) mod connection;
pub(super) mod peer_table;
