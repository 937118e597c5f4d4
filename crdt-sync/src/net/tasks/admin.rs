//! Operator actions: peers, simulated partitions, certificates and revocation.

use std::sync::Arc;

use super::dial::{configured::redial_once, start_dialling};
use crate::net::error::{NodeError, ReloadError};
use crate::net::hub::{Hub, spawn};
use crate::net::link::peer_table::DialTarget;
use crate::net::tls::certs::Identity;
use crate::net::transport::link_error::Close;
use crate::net::transport::trust::explain;

pub(crate) fn add_peer(hub: &Arc<Hub>, address: String) -> Result<bool, NodeError> {
    let target = DialTarget::new(address, None);
    hub.check_running()?;
    if !target.is_address() {
        return Err(NodeError::PeerAddress { address: target.host });
    }
    Ok(start_dialling(hub, target))
}

pub(crate) fn remove_peer(hub: &Hub, address: &str) -> bool {
    let address = address.to_string();
    let mut links = hub.links();
    let linked = links.live.values().find(|link| link.address().to_string() == address);
    let linked = linked.map(|link| link.name.clone());
    let removed = links.peers.remove(&address, linked);
    drop(links);
    hub.links_changed();
    removed
}

pub(crate) fn cut(hub: &Hub, peer: Option<&str>) {
    let _in_span = hub.span().entered();
    let mut links = hub.links();
    match peer {
        Some(peer) => {
            links.partitioned.insert(peer.to_owned());
        }
        None => links.all_partitioned = true,
    }
    let to_close: Vec<_> =
        links.live.values().filter(|link| peer.is_none_or(|peer| peer == link.name)).cloned().collect();
    // Remember the addresses, so that `heal` can also redial peers that are not configured.
    let addresses = to_close.iter().map(|link| (link.name.clone(), link.connection.remote_address()));
    links.partitioned_addresses.extend(addresses);
    drop(links);
    for link in &to_close {
        link.close(Close::Partitioned, "links cut for a test");
    }
    tracing::info!(peer, "links cut for a test");
    hub.links_changed();
}

pub(crate) fn heal(hub: &Arc<Hub>) {
    let _in_span = hub.span().entered();
    let mut links = hub.links();
    links.partitioned.clear();
    links.all_partitioned = false;
    let to_redial = std::mem::take(&mut links.partitioned_addresses);
    drop(links);
    tracing::info!("healed");
    hub.retry_now();
    for (name, address) in to_redial {
        spawn(hub, redial_once(hub.clone(), name, address));
    }
}

pub(crate) fn reload(hub: &Hub, identity: &Identity) -> Result<(), ReloadError> {
    if hub.is_stopped() {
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
    hub.set_validity(identity.validity());
    hub.recheck_all();
    hub.retry_now();
    Ok(())
}

pub(crate) fn revoke(hub: &Hub, name: &str) -> bool {
    let _in_span = hub.span().entered();
    let newly_revoked = hub.trust.revoke(name);
    tracing::info!(peer = name, "revoked");
    hub.recheck_all();
    hub.links_changed();
    newly_revoked
}

pub(crate) fn reinstate(hub: &Hub, name: &str) -> bool {
    let _in_span = hub.span().entered();
    let was_revoked = hub.trust.reinstate(name);
    tracing::info!(peer = name, "reinstated");
    hub.retry_now();
    was_revoked
}
