//! The nodes of three regions, each of which can go offline.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::Value;
use crdt_sync::certs::Ca;
use crdt_sync::status::NodeStatus;
use crdt_sync::{NetConfig, Node, TryError};
use serde::Serialize;

const NAMES: [&str; 3] = ["tokyo", "london", "sao-paulo"];

pub(super) struct Regions {
    nodes: Vec<Node<Json>>,
    /// The regions that are partitioned from the others. Their browser clients stay connected.
    offline: Mutex<BTreeSet<String>>,
}

#[derive(Serialize)]
pub(super) struct Status {
    name: String,
    is_offline: bool,
    /// Updates that another region has and this one lacks.
    behind: u64,
    /// Bytes sent to the other regions.
    sent: u64,
}

impl Regions {
    pub(super) async fn start() -> Result<Self, String> {
        let ca = Ca::generate("demo").map_err(error_text)?;
        // A click toggles a link, so a short backoff keeps the demo responsive.
        let mut net = NetConfig::default();
        net.dial_backoff_min = Duration::from_millis(20);
        net.dial_backoff_max = Duration::from_millis(200);
        let mut nodes: Vec<Node<Json>> = Vec::new();
        for name in NAMES {
            let peers: Vec<SocketAddr> = nodes.iter().map(Node::local_addr).collect();
            let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let node = Node::builder().listen(any).identity(ca.issue(name).map_err(error_text)?).peers(peers);
            nodes.push(node.net(net.clone()).start().await.map_err(error_text)?);
        }
        fill(&nodes[0]).map_err(error_text)?;
        Ok(Self { nodes, offline: Mutex::default() })
    }

    pub(super) fn node(&self, name: &str) -> Option<Node<Json>> {
        self.nodes.iter().find(|node| node.name() == name).cloned()
    }

    /// Partitions a region from the others, or heals the partition.
    pub(super) fn set_offline(&self, node: &Node<Json>, is_offline: bool) {
        let mut offline = self.offline.lock().unwrap_or_else(PoisonError::into_inner);
        if is_offline {
            offline.insert(node.name().to_owned());
        } else {
            offline.remove(node.name());
        }
        for node in &self.nodes {
            if offline.contains(node.name()) {
                node.cut(None);
                continue;
            }
            // Block the link on this side too. Otherwise the node would keep dialling, and count that as sent bytes.
            node.heal();
            for name in offline.iter() {
                node.cut(Some(name));
            }
        }
    }

    pub(super) fn status(&self) -> Vec<Status> {
        let statuses: Vec<_> = self.nodes.iter().filter_map(|node| node.status().ok()).collect();
        let offline = self.offline.lock().unwrap_or_else(PoisonError::into_inner);
        let regions = statuses.iter().map(|status| Status {
            name: status.name.clone(),
            is_offline: offline.contains(&status.name),
            behind: lag(&statuses, &status.name).unwrap_or(0),
            sent: status.traffic.bytes_sent,
        });
        regions.collect()
    }
}

/// Returns the largest lag in updates that any node reports for the region `name`, linked or absent.
fn lag(statuses: &[NodeStatus], name: &str) -> Option<u64> {
    let peers = statuses.iter().flat_map(|status| &status.engine.peers);
    let linked = peers.filter(|peer| peer.name == name).filter_map(|peer| peer.lag_updates);
    let absent = statuses.iter().flat_map(|status| &status.engine.absent);
    linked.chain(absent.filter(|peer| peer.name == name).map(|peer| peer.lag_updates)).max()
}

/// Writes the initial content.
fn fill(node: &Node<Json>) -> Result<(), TryError<crdt_core::json::Error>> {
    let cards = vec![
        card("Print the posters", 0),
        card("Order the cake", 0),
        card("Book a band", 1),
        card("Pick a date", 2),
    ];
    node.try_update(|demo| {
        demo.entry("note")?.text()?.push_str("The party starts at eight.\nEverybody can type here.");
        demo.entry("stock")?.add(20)?;
        demo.entry("cards")?.set(cards)
    })?;
    Ok(())
}

fn card(title: &str, column: u8) -> Value {
    Value::from([("title", Value::from(title)), ("column", column.into())])
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
