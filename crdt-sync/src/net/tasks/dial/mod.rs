//! Outgoing connections.
//!
//! - `configured`: the peers of the configuration
//! - `dns`: host names and their addresses
//! - `overlay`: spare links and visits of a node with few links
//! - `members`: the members that the node has learned of

pub(in crate::net) mod configured;
pub(in crate::net) mod dns;
pub(in crate::net) mod members;
pub(in crate::net) mod overlay;
