//! Finds the nodes of a cluster on the local network, with multicast DNS (RFC 6762 and 6763).
//!
//! Announcements are unauthenticated, so an address is only a hint: the node dials it a few times, and TLS verifies the
//! peer. A hint never becomes a configured peer, because an empty node would wait for it.

use std::io;
use std::net::{SocketAddr, SocketAddrV6};
use std::sync::Arc;
use std::time::Duration;

use mdns_sd::{IfKind, Receiver, ResolvedService, ScopedIp, ServiceDaemon, ServiceEvent, ServiceInfo};
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::configured::{DialGuard, connect};
use super::dns::usable_addresses;
use crate::net::document::node_task::node_task;
use crate::net::env;
use crate::net::hub::{Hub, spawn};
use crate::net::tasks::handshake::{ExpectedPeer, serve};
use crate::net::transport::link_error::LinkError;

const SERVICE: &str = "_crdt-sync._udp.local.";
/// The TXT property that contains a hash of the cluster name.
const CLUSTER: &str = "cluster";
/// The maximum number of hints that are dialled concurrently.
const MAX_HINTS: usize = 64;
/// The maximum number of addresses per hint.
const MAX_ADDRESSES: usize = 8;
/// The delay before each attempt to dial a hint.
const RETRY_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(5)];

/// This node's mDNS registration and browser. Dropping it stops both.
pub(in crate::net) struct Lan {
    daemon: ServiceDaemon,
    events: Receiver<ServiceEvent>,
    local: ServiceInfo,
}

impl Lan {
    /// Announces a node on the interfaces of its address. Its name and that of its cluster stay private.
    pub(in crate::net) fn start(cluster: &str, address: SocketAddr) -> io::Result<Self> {
        let daemon = ServiceDaemon::new().map_err(to_io_error)?;
        let joined = register_and_browse(&daemon, cluster, address);
        if joined.is_err() {
            drop(daemon.shutdown());
        }
        joined.map(|(local, events)| Self { daemon, events, local }).map_err(to_io_error)
    }

    /// Dials each discovered node of the cluster, until the host stops.
    pub(in crate::net) async fn discover(self, hub: Arc<Hub>) {
        let mut hints = JoinSet::new();
        let mut has_warned = false;
        loop {
            tokio::select! {
                event = self.events.recv_async() => match event {
                    Ok(ServiceEvent::ServiceResolved(found)) if self.is_peer(&found) && hints.len() < MAX_HINTS => {
                        hints.spawn(node_task(dial_hint(hub.clone(), addresses(&found))));
                    }
                    Ok(_) => {}
                    Err(_) => return,
                },
                Some(ended) = hints.join_next() => {
                    // Warn only once, because an unauthenticated sender can cause any number of failures.
                    if let Ok(Err((address, error))) = ended && !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            %address,
                            %error,
                            hint = "cannot connect to a discovered node; check the firewall and both nodes' credentials",
                            "node on the local network not linked"
                        );
                    }
                }
            }
        }
    }

    fn is_peer(&self, found: &ResolvedService) -> bool {
        found.get_property_val_str(CLUSTER) == self.local.get_property_val_str(CLUSTER)
            && found.get_fullname() != self.local.get_fullname()
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        // Both fail only if the thread of the daemon has ended already.
        let _ = self.daemon.unregister(self.local.get_fullname());
        let _ = self.daemon.shutdown();
    }
}

fn register_and_browse(
    daemon: &ServiceDaemon,
    cluster: &str,
    address: SocketAddr,
) -> mdns_sd::Result<(ServiceInfo, Receiver<ServiceEvent>)> {
    let name = format!("{:016x}", u64::from_le_bytes(env::random()));
    let hash: String = Sha256::digest(cluster)[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    let ip = address.ip();
    let host = format!("{name}.local.");
    let properties = [(CLUSTER, hash)];
    let local = if ip.is_unspecified() {
        if ip.is_ipv4() {
            daemon.disable_interface(IfKind::IPv6)?;
        }
        ServiceInfo::new(SERVICE, &name, &host, (), address.port(), &properties[..])?.enable_addr_auto()
    } else {
        daemon.disable_interface(IfKind::All)?;
        daemon.enable_interface(IfKind::Addr(ip))?;
        ServiceInfo::new(SERVICE, &name, &host, ip, address.port(), &properties[..])?
    };
    daemon.register(local.clone())?;
    Ok((local, daemon.browse(SERVICE)?))
}

fn to_io_error(error: mdns_sd::Error) -> io::Error {
    io::Error::other(format!("multicast DNS fails: {error}"))
}

fn addresses(found: &ResolvedService) -> Vec<SocketAddr> {
    let mut all: Vec<SocketAddr> = found.addresses.iter().map(|ip| socket_address(ip, found.port)).collect();
    // Try loopback last. A link's address is gossiped to other members, which could not use a loopback address.
    all.sort_unstable_by_key(|address| (address.ip().is_loopback(), *address));
    all.truncate(MAX_ADDRESSES);
    all
}

/// Returns the address for a dial. A link-local address needs its interface.
fn socket_address(ip: &ScopedIp, port: u16) -> SocketAddr {
    match ip {
        ScopedIp::V6(ip) if ip.addr().is_unicast_link_local() => {
            SocketAddrV6::new(*ip.addr(), port, 0, ip.scope_id().index).into()
        }
        ip => SocketAddr::new(ip.to_ip_addr(), port),
    }
}

/// Dials one node's addresses until it responds. The error is the last failure.
async fn dial_hint(hub: Arc<Hub>, addresses: Vec<SocketAddr>) -> Result<(), (SocketAddr, LinkError)> {
    let mut result = Ok(());
    for delay in RETRY_DELAYS {
        sleep(delay).await;
        for address in usable_addresses(&addresses, hub.address()) {
            if addresses.iter().any(|address| hub.is_linked(None, Some(*address))) {
                return Ok(());
            }
            let _dial_guard = DialGuard::begin(&hub);
            match connect(&hub, address, ExpectedPeer::Any).await {
                Ok(established) => {
                    let task_hub = hub.clone();
                    spawn(&hub, async move { _ = serve(&task_hub, established, None).await });
                    return Ok(());
                }
                Err(failed) => result = Err((address, failed.error)),
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use crdt_core::OrSet;

    use super::*;
    use crate::{Identity, Node};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_hint_links_a_member_behind_a_stranger_and_is_no_configured_peer() {
        let start = async |name, secret: &str| {
            let node = Node::<OrSet<String>>::builder().listen(([127, 0, 0, 1], 0).into());
            node.identity(Identity::from_secret("test", name, secret).unwrap()).start().await.unwrap()
        };
        let (secret, other) = (Identity::new_secret(), Identity::new_secret());
        let (here, member, stranger) =
            (start("a", &secret).await, start("b", &secret).await, start("c", &other).await);
        let token = member.update(|set| set.insert("found".to_owned())).unwrap().token;
        assert_eq!(
            dial_hint(here.hub().clone(), vec![stranger.local_addr(), member.local_addr()]).await,
            Ok(())
        );
        here.wait_for(&token, Duration::from_secs(45)).await.unwrap();
        let peers = here.status().unwrap().peers;
        assert_eq!(
            peers.iter().map(|peer| (peer.name.as_deref(), &peer.configured)).collect::<Vec<_>>(),
            [(Some("b"), &None)]
        );
    }
}
