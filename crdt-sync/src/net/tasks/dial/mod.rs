//! Outgoing connections.
//!
//! - `pacing`: postpones dials under overload
//! - `failures`: records and logs failed dials
//! - `configured`: the configured peers
//! - `dns`: resolution of host names
//! - `overlay`: maintenance of the partial mesh under `few_links`
//! - `members`: members learned through gossip
//! - `lan`: discovery through multicast DNS

pub(in crate::net) mod configured;
pub(in crate::net) mod dns;
mod failures;
#[cfg(feature = "mdns")]
pub(in crate::net) mod lan;
pub(in crate::net) mod members;
pub(in crate::net) mod overlay;
mod pacing;

use std::sync::Arc;

use self::configured::dial;
use self::dns::resolve_loop;
use crate::net::hub::{Hub, spawn};
use crate::net::link::peer_table::DialTarget;

/// Adds a target and spawns its dial task. Returns `false` if the target already exists.
pub(in crate::net) fn start_dialling(hub: &Arc<Hub>, target: DialTarget) -> bool {
    let host = target.host.clone();
    let is_literal = target.address.is_some();
    let Some(target) = hub.links().peers.add(target) else { return false };
    if is_literal {
        spawn(hub, dial(hub.clone(), target));
    } else {
        spawn(hub, resolve_loop(hub.clone(), target, host));
    }
    true
}
