//! One connection with its substreams, and the tables of all peers. Nothing here starts a task.
//!
//! - `outage`: the failed dials to one address
//! - `peer_table`: addresses to dial, and former peers
//! - `overload`: paces dials after slow handshakes
//! - `substreams`: the named documents on one connection
//! - `open_calls`: the calls that wait for a response
//! - `connection`: one connection to a peer
//! - `calls`: requests between the programs of two hosts
//! - `table`: all connections

pub(super) mod calls;
pub(super) mod connection;
mod open_calls;
pub(super) mod outage;
pub(super) mod overload;
pub(super) mod peer_table;
pub(super) mod substreams;
pub(super) mod table;
