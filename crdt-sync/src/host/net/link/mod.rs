//! The substreams and calls of one connection. Nothing here starts a task.
//!
//! - `open_calls`: the calls that wait for a response
//! - `substreams`: the named documents on one connection
//! - `calls`: requests between the programs of two hosts

pub(crate) mod calls;
pub(crate) mod open_calls;
pub(crate) mod substreams;
