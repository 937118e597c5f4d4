//! One connection, and the tables of all peers. Nothing here starts a task.
//!
//! - `outage`: the failed dials to one address
//! - `peer_table`: addresses to dial, and former peers
//! - `overload`: paces dials after slow handshakes
//! - `connection`: one connection to a peer
//! - `table`: all connections

pub(crate) mod connection;
pub(super) mod outage;
pub(super) mod overload;
pub(crate) mod peer_table;
pub(super) mod table;
