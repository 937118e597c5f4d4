//! One process of a cluster. It writes each line of its input as a key.
//!
//! It prints one line when it knows all members, and one for each key that it gets.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, ProtocolVersion, spawn_chitchat};
use crdt_core::LwwMap;
use crdt_sync::{Identity, Node};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::time::sleep;

use crate::{Failure, JOINED, NODES};

const LOOK: Duration = Duration::from_millis(50);

fn value(key: &str) -> String {
    format!("{key:0>100}")
}

fn show(key: &str, found: &str) {
    println!("{}", if found == value(key) { key } else { "a wrong value" });
}

pub async fn ours(
    identity: Identity,
    listen: SocketAddr,
    seed: &str,
    few_links: bool,
) -> Result<(), Failure> {
    let node = Node::<LwwMap<String, String>>::builder().listen(listen).identity(identity).peers([seed]);
    let node = if few_links { node.few_links() } else { node }.start().await?;
    while node.host().members().len() < NODES - 1 {
        sleep(LOOK).await;
    }
    println!("{JOINED}");
    let (mut notices, mut shown) = (node.subscribe(), BTreeSet::new());
    let mut keys = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            key = keys.next_line() => {
                let Some(key) = key? else { return Ok(()) };
                node.update(|map| map.insert(key.clone(), value(&key)))?;
            }
            _ = notices.next() => node.read(|map| {
                for (key, found) in map.iter().filter(|(key, _)| shown.insert((*key).clone())) {
                    show(key, found);
                }
            })?,
        }
    }
}

pub async fn chitchat(name: &str, listen: SocketAddr, seed: &str, interval: Duration) -> Result<(), Failure> {
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(name.to_owned(), 0, listen),
        cluster_id: "gossip".to_owned(),
        gossip_interval: interval,
        listen_addr: listen,
        seed_nodes: vec![seed.to_owned()],
        failure_detector_config: Default::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let node = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    while node.with_chitchat(|node| node.node_states().len()).await < NODES {
        sleep(LOOK).await;
    }
    println!("{JOINED}");
    let _listener = node.with_chitchat(|node| node.subscribe_event("", |new| show(new.key, new.value))).await;
    let mut keys = BufReader::new(stdin()).lines();
    while let Some(key) = keys.next_line().await? {
        node.with_chitchat(|node| node.self_node_state().set(&key, value(&key))).await;
    }
    Ok(())
}
