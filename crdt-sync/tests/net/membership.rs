//! Persistence of the membership list across restarts.

use std::net::SocketAddr;

use crdt_sync::certs::Ca;
use crdt_sync::proto::MemberState::{self, Here, Missed};
use crdt_sync::store::FaultyStore;
use crdt_sync::{GoneForGood, Host};

use crate::net::support::{fast_net, loopback, pace, reserved, until};

/// Starts a host that dials discovered members, and has no unnamed document.
async fn start(ca: &Ca, name: &str, listen: SocketAddr, seeds: &[SocketAddr], disk: &FaultyStore) -> Host {
    let mut net = fast_net();
    net.dial_members = true;
    let mut config = crdt_sync::proto::Config::new("test");
    config.missed_after = std::time::Duration::from_secs(2);
    let builder = Host::builder().listen(listen).identity(ca.issue(name).unwrap()).peers(seeds);
    builder.net(net).config(config).store(disk.clone()).start().await.unwrap()
}

async fn stop(host: Host) {
    let address = host.local_addr();
    host.shutdown().await;
    drop(host);
    until("the port is free", || std::net::UdpSocket::bind(address).is_ok()).await;
}

fn has_members(host: &Host, expected: &[(&str, SocketAddr, MemberState)]) -> bool {
    let members = host.status().members.into_iter().map(|it| (it.name, it.addresses, it.state));
    members.eq(expected.iter().map(|(name, at, state)| ((*name).to_owned(), vec![at.to_string()], *state)))
}

#[tokio::test(start_paused = true)]
async fn restarted_hosts_reconnect_without_their_seed_and_list_it_until_it_is_retired() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let [at_seed, at_a, at_b] = [reserved(), reserved(), reserved()];
    let disks: [FaultyStore; 3] = Default::default();
    let seed = start(&ca, "seed", at_seed, &[], &disks[0]).await;
    let a = start(&ca, "a", at_a, &[at_seed], &disks[1]).await;
    let b = start(&ca, "b", at_b, &[at_seed], &disks[2]).await;
    until("all are linked", || [&seed, &a, &b].iter().all(|host| host.status().links.len() == 2)).await;
    for host in [seed, a, b] {
        stop(host).await;
    }

    let a = start(&ca, "a", at_a, &[at_seed], &disks[1]).await;
    assert!(has_members(&a, &[("b", at_b, Here), ("seed", at_seed, Here)]), "{:?}", a.status().members);
    until("both are missed", || has_members(&a, &[("b", at_b, Missed), ("seed", at_seed, Missed)])).await;
    // Only the stored address of `a` can link the two, because `b` has moved.
    let b = start(&ca, "b", loopback(), &[at_seed], &disks[2]).await;
    let at_b = b.local_addr();
    until("b is back", || has_members(&a, &[("b", at_b, Here), ("seed", at_seed, Missed)])).await;
    until("b misses the seed", || has_members(&b, &[("a", at_a, Here), ("seed", at_seed, Missed)])).await;

    a.retire("seed", GoneForGood).unwrap();
    stop(a).await;
    let a = start(&ca, "a", at_a, &[], &disks[1]).await;
    assert!(has_members(&a, &[("b", at_b, Here)]), "{:?}", a.status().members);
}
