//! Peer discovery: members find each other through a common seed.

use std::net::SocketAddr;
use std::time::Duration;

use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;

use crate::net::support::{
    LIMIT, Set, add, builder, fast_net, has, loopback, pace, reserved, start_when_free, until,
};

/// Starts a node that dials all members it discovers, and marks a disconnected member unreachable after 500 ms.
async fn start_discovering(ca: &Ca, name: &str, listen: SocketAddr, peers: &[SocketAddr]) -> Node<Set> {
    let mut net = fast_net();
    net.dial_members = true;
    let mut config = Config::new("test");
    config.missed_after = Duration::from_millis(500);
    let node = || builder(ca, name).listen(listen).peers(peers).net(net.clone()).config(config.clone());
    start_when_free(&node).await
}

fn links(node: &Node<Set>) -> Vec<String> {
    node.status().unwrap().links.into_iter().map(|link| link.name).collect()
}

async fn wait_for_full_mesh(nodes: &[Node<Set>]) {
    let mut names: Vec<_> = nodes.iter().map(|node| node.name().to_owned()).collect();
    names.sort();
    for node in nodes {
        let others: Vec<_> = names.iter().filter(|name| *name != node.name()).cloned().collect();
        until("all are linked to each other", || links(node) == others).await;
    }
}

async fn assert_write_reaches_all(nodes: &[Node<Set>], writer: usize, element: &str) {
    let token = add(&nodes[writer], element);
    for node in nodes {
        node.wait_for(&token, LIMIT).await.unwrap();
        assert!(has(node, element));
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_know_one_seed_find_each_other_and_outlive_it() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let seed = start_discovering(&ca, "seed", reserved(), &[]).await;
    let seeds = [seed.local_addr()];
    let mut nodes = vec![seed];
    for name in ["a", "b", "c"] {
        nodes.push(start_discovering(&ca, name, reserved(), &seeds).await);
    }
    wait_for_full_mesh(&nodes).await;
    nodes.remove(0).shutdown().await;
    wait_for_full_mesh(&nodes).await;
    assert_write_reaches_all(&nodes, 0, "without the seed").await;

    // A restarted node knows only the seed, which is gone. The other nodes find it.
    let (b, other_address) = (nodes.remove(1), nodes[1].local_addr());
    assert_eq!(b.name(), "b");
    let old = b.local_addr();
    assert_ne!(old, other_address);
    b.abort();
    nodes.push(start_discovering(&ca, "b", old, &seeds).await);
    wait_for_full_mesh(&nodes).await;
    assert_write_reaches_all(&nodes, 2, "from the second life").await;
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_returns_elsewhere_is_found_though_another_member_has_its_address() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let seed = start_discovering(&ca, "seed", reserved(), &[]).await;
    let seeds = [seed.local_addr()];
    let a = start_discovering(&ca, "a", loopback(), &seeds).await;
    let b = start_discovering(&ca, "b", loopback(), &seeds).await;
    let mut nodes = vec![a, b, seed];
    wait_for_full_mesh(&nodes).await;
    nodes.pop().unwrap().shutdown().await;
    // Another node now has the address of the seed, and knows no peers.
    nodes.push(start_discovering(&ca, "heir", seeds[0], &[]).await);
    wait_for_full_mesh(&nodes).await;
    // The seed returns at another address, and knows one of the nodes.
    let anybody = [nodes[1].local_addr()];
    nodes.push(start_discovering(&ca, "seed", loopback(), &anybody).await);
    wait_for_full_mesh(&nodes).await;
    assert_write_reaches_all(&nodes, 3, "from the seed").await;
    let refused: u64 = nodes.iter().map(|node| node.status().unwrap().connections.refused).sum();
    assert_eq!(refused, 0, "an old address is nobody's fault");
}

#[tokio::test(start_paused = true)]
async fn discovery_dials_all_members_except_revoked_ones() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let seed = start_discovering(&ca, "seed", reserved(), &[]).await;
    let seeds = [seed.local_addr()];
    let a = start_discovering(&ca, "a", loopback(), &seeds).await;
    let _b = start_discovering(&ca, "b", loopback(), &seeds).await;
    // A node that dials only its configured peers is still dialled by the others, unless they have revoked it.
    let shy = Node::<Set>::builder().listen(loopback()).identity(ca.issue("shy").unwrap()).net(fast_net());
    a.revoke("shy");
    let shy = shy.peers(seeds).start().await.unwrap();
    until("b dialled it", || links(&shy) == ["b", "seed"]).await;
    until("the seed has all", || links(&seed) == ["a", "b", "shy"]).await;
    until("a has all that it takes", || links(&a) == ["b", "seed"]).await;
    let dialled = a.status().unwrap().connections.dialled;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(links(&a), ["b", "seed"]);
    assert_eq!(a.status().unwrap().connections.dialled, dialled, "a does not try");
    assert_eq!(shy.status().unwrap().connections.dialled, 1, "it dials the seed alone");
    a.reinstate("shy");
    until("a dialled it", || links(&a) == ["b", "seed", "shy"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_member_is_dialled_again_only_after_it_was_added() {
    pace();
    let ca = Ca::generate("test").unwrap();
    // This member dials nobody.
    let shy = Node::<Set>::builder().listen(loopback()).identity(ca.issue("shy").unwrap()).net(fast_net());
    let shy = shy.start().await.unwrap();
    let a = start_discovering(&ca, "a", loopback(), &[shy.local_addr()]).await;
    until("a found it", || links(&a) == ["shy"]).await;
    assert!(a.remove_peer(shy.local_addr()) && !a.remove_peer(shy.local_addr()));
    assert_eq!(links(&a), ["shy"], "an open link stays");
    a.cut(None);
    until("the link is gone", || links(&a).is_empty()).await;
    a.heal();
    let dialled = a.status().unwrap().connections.dialled;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!((links(&a).len(), a.status().unwrap().connections.dialled), (0, dialled));
    assert_eq!(a.add_peer(shy.local_addr()), Ok(true));
    until("a dials it again", || links(&a) == ["shy"]).await;
}
