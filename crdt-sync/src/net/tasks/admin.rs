//! Operator actions: peers, simulated partitions, certificates and revocation.

use std::sync::Arc;

use super::dial::{configured::call, dial_too};
use crate::net::error::{NodeError, ReloadError};
use crate::net::hub::{Hub, spawn};
use crate::net::link::peer_table::DialTarget;
use crate::net::tls::certs::Identity;
use crate::net::transport::link_error::Close;
use crate::net::transport::trust::explain;

pub(in crate::net) fn add_peer(hub: &Arc<Hub>, address: String) -> Result<bool, NodeError> {
    let target = DialTarget::new(address, None);
    hub.check_running()?;
    if !target.is_address() {
        return Err(NodeError::PeerAddress { address: target.host });
    }
    Ok(dial_too(hub, target))
}

pub(in crate::net) fn remove_peer(hub: &Hub, address: &str) -> bool {
    let address = address.to_string();
    let mut links = hub.links();
    let linked = links.live.values().find(|link| link.address().to_string() == address);
    let linked = linked.map(|link| link.name.clone());
    let removed = links.peers.remove(&address, linked);
    drop(links);
    hub.links_changed();
    removed
}

pub(in crate::net) fn cut(hub: &Hub, peer: Option<&str>) {
    let _in_span = hub.span().entered();
    let mut links = hub.links();
    match peer {
        Some(peer) => {
            links.cut.insert(peer.to_owned());
        }
        None => links.all_cut = true,
    }
    let gone: Vec<_> =
        links.live.values().filter(|link| peer.is_none_or(|peer| peer == link.name)).cloned().collect();
    // Remember the addresses, so that `heal` can also redial peers that are not configured.
    let places = gone.iter().map(|link| (link.name.clone(), link.connection.remote_address()));
    links.cut_off.extend(places);
    drop(links);
    for link in &gone {
        link.close(Close::Cut, "links cut for a test");
    }
    tracing::info!(peer, "links cut for a test");
    hub.links_changed();
}

pub(in crate::net) fn heal(hub: &Arc<Hub>) {
    let _in_span = hub.span().entered();
    let mut links = hub.links();
    links.cut.clear();
    links.all_cut = false;
    let cut_off = std::mem::take(&mut links.cut_off);
    drop(links);
    tracing::info!("healed");
    hub.retry_now();
    for (name, address) in cut_off {
        spawn(hub, call(hub.clone(), name, address));
    }
}

pub(in crate::net) fn reload(hub: &Hub, identity: &Identity) -> Result<(), ReloadError> {
    if hub.is_stopping() {
        return Err(ReloadError::Stopped);
    }
    let names = [("cluster", hub.cluster.as_str(), identity.cluster()), ("name", &hub.name, identity.name())];
    for (field, current, offered) in names {
        if current != offered {
            let current = current.to_owned();
            let offered = offered.to_owned();
            return Err(ReloadError::OtherNode { field, current, offered });
        }
    }
    let _in_span = hub.span().entered();
    let replaced = hub.trust.replace(identity, &hub.endpoint);
    replaced.map_err(|error| ReloadError::Identity { reason: explain(&error) })?;
    tracing::info!("identity replaced");
    hub.shows(identity.validity());
    hub.recheck_all();
    hub.retry_now();
    Ok(())
}

pub(in crate::net) fn revoke(hub: &Hub, name: &str) -> bool {
    let _in_span = hub.span().entered();
    let new = hub.trust.revoke(name);
    tracing::info!(peer = name, "revoked");
    hub.recheck_all();
    hub.links_changed();
    new
}

pub(in crate::net) fn reinstate(hub: &Hub, name: &str) -> bool {
    let _in_span = hub.span().entered();
    let was = hub.trust.reinstate(name);
    tracing::info!(peer = name, "reinstated");
    hub.retry_now();
    was
}
