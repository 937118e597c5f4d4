//! Outgoing connections.
//!
//! - `configured`: the peers of the configuration
//! - `dns`: host names and their addresses
//! - `overlay`: spare links and visits of a node with few links
//! - `members`: the members that the node has learned of
//! - `lan`: the nodes that multicast DNS finds

pub(in crate::net) mod configured;
pub(in crate::net) mod dns;
#[cfg(feature = "mdns")]
pub(in crate::net) mod lan;
pub(in crate::net) mod members;
pub(in crate::net) mod overlay;

use std::sync::Arc;

use self::configured::dial;
use self::dns::follow;
use crate::net::hub::{Hub, spawn};
use crate::net::link::peer_table::DialTarget;

/// Starts to dial this peer. Returns false if the node dials it already.
pub(in crate::net) fn dial_too(hub: &Arc<Hub>, target: DialTarget) -> bool {
    let host = target.host.clone();
    let is_literal = target.address.is_some();
    let Some(target) = hub.links().peers.add(target) else { return false };
    if is_literal {
        spawn(hub, dial(hub.clone(), target));
    } else {
        spawn(hub, follow(hub.clone(), target, host));
    }
    true
}
