//! Partial mesh (`few_links`): each node connects only to its neighbours.

use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;
use crdt_sync::status::MemberState;
use crdt_sync::{Builder, Node, WaitError};

use crate::net::support::{LIMIT, Set, add, fast_net, loopback, pace, until};

const NODES: usize = 12;

fn builder(ca: &Ca, name: &str, seed: Option<&Node<Set>>) -> Builder<Set> {
    let (mut net, mut config) = (fast_net(), Config::new("test"));
    net.dial_members = true;
    config.missed_after = Duration::from_millis(800);
    let builder = Node::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    builder.peers(seed.map(Node::local_addr)).net(net).config(config)
}

/// Returns the number of other members that are reachable.
fn reachable_members(node: &Node<Set>) -> usize {
    let members = node.status().unwrap().members;
    members.iter().filter(|member| member.state == MemberState::Here).count()
}

fn links(node: &Node<Set>) -> usize {
    node.status().unwrap().links.len()
}

/// One of the nodes links to all members, as nodes of earlier versions do.
#[tokio::test(start_paused = true)]
async fn a_replication_wait_opens_extra_links_and_closes_them_afterwards() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let mut nodes = vec![builder(&ca, "seed", None).few_links().start().await.unwrap()];
    for number in 2..NODES {
        let node = builder(&ca, &format!("n{number}"), Some(&nodes[0])).few_links();
        nodes.push(node.start().await.unwrap());
    }
    let full = builder(&ca, "full", Some(&nodes[0])).start().await.unwrap();
    // Eight neighbours, and the node with links to all.
    let is_partial_mesh = || nodes.iter().all(|node| links(node) <= 9);
    until("all are known", || nodes.iter().all(|node| reachable_members(node) == NODES - 1)).await;
    until("links to the seed end", is_partial_mesh).await;
    until("one is linked to all", || links(&full) == NODES - 1).await;

    let token = add(&nodes[3], "everywhere");
    nodes[3].replicated(&token, NODES - 1, LIMIT).await.unwrap();
    assert_eq!(links(&nodes[3]), NODES - 1);
    let refused = nodes[3].replicated(&token, 97, LIMIT).await;
    assert_eq!(refused, Err(WaitError::TooManyReplicas { wanted: 97, most: 96 }));
    until("the links for the call end", is_partial_mesh).await;
    assert_eq!(links(&full), NODES - 1, "this node keeps its links");
    until("no running member counts as behind", || nodes[3].status().unwrap().engine.absent.is_empty()).await;
    until("nobody is missed", || reachable_members(&full) == NODES - 1).await;
}
