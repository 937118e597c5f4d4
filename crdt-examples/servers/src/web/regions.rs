//! The nodes of three regions, and the links between them.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::Value;
use crdt_sync::certs::Ca;
use crdt_sync::{NetConfig, Node, TryError};
use serde::{Deserialize, Serialize};

const NAMES: [&str; 3] = ["tokyo", "london", "sao-paulo"];

pub(super) struct Regions {
    nodes: Vec<Node<Json>>,
    /// The links that the visitor has cut, each with its ends in the order of `NAMES`.
    cuts: Mutex<BTreeSet<[&'static str; 2]>>,
}

/// A click on a link.
#[derive(Deserialize)]
pub(super) struct LinkOrder {
    ends: [String; 2],
    is_up: bool,
}

#[derive(Serialize)]
pub(super) struct Status {
    regions: Vec<Region>,
    cuts: BTreeSet<[&'static str; 2]>,
}

#[derive(Serialize)]
struct Region {
    name: String,
    /// Updates that another region has and this one lacks.
    behind: u64,
    /// Bytes sent to the other regions.
    sent: u64,
    conflicts: u64,
    fingerprint: String,
}

impl Regions {
    pub(super) async fn start() -> Result<Self, String> {
        let ca = Ca::generate("demo").map_err(text)?;
        // Links come and go by a click. Short pauses suit them.
        let mut net = NetConfig::default();
        (net.dial_backoff_min, net.dial_backoff_max) =
            (Duration::from_millis(20), Duration::from_millis(200));
        let mut nodes: Vec<Node<Json>> = Vec::new();
        for name in NAMES {
            let peers: Vec<SocketAddr> = nodes.iter().map(Node::local_addr).collect();
            let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let node = Node::builder().listen(any).identity(ca.issue(name).map_err(text)?).peers(peers);
            nodes.push(node.net(net.clone()).start().await.map_err(text)?);
        }
        fill(&nodes[0]).map_err(text)?;
        Ok(Self { nodes, cuts: Mutex::default() })
    }

    pub(super) fn node(&self, name: &str) -> Option<Node<Json>> {
        self.nodes.iter().find(|node| node.name() == name).cloned()
    }

    /// Cuts or heals a link. Returns `false` if there is no such link.
    pub(super) fn link(&self, order: &LinkOrder) -> bool {
        let ends: Vec<&'static str> =
            NAMES.into_iter().filter(|name| order.ends.iter().any(|end| end == name)).collect();
        let Ok(ends) = <[&str; 2]>::try_from(ends) else { return false };
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        if order.is_up {
            cuts.remove(&ends)
        } else {
            cuts.insert(ends)
        };
        // `heal` ends all cuts of a node, so the remaining ones are made again.
        for node in self.nodes.iter().filter(|node| ends.contains(&node.name())) {
            let others = cuts.iter().filter(|cut| cut.contains(&node.name())).flatten();
            let others: Vec<_> = others.filter(|name| **name != node.name()).collect();
            if order.is_up {
                node.heal();
            }
            others.into_iter().for_each(|other| node.cut(Some(other)));
        }
        true
    }

    pub(super) fn status(&self) -> Status {
        let all: Vec<_> = self
            .nodes
            .iter()
            .filter_map(|node| Some((node.status().ok()?, node.fingerprint().ok()?)))
            .collect();
        let lag = |name: &str| {
            let linked = all.iter().flat_map(|(status, _)| &status.engine.peers);
            let linked = linked.filter(|peer| peer.name == name).filter_map(|peer| peer.lag_updates);
            let absent = all.iter().flat_map(|(status, _)| &status.engine.absent);
            linked.chain(absent.filter(|peer| peer.name == name).map(|peer| peer.lag_updates)).max()
        };
        let regions = all.iter().map(|(status, fingerprint)| Region {
            name: status.name.clone(),
            behind: lag(&status.name).unwrap_or(0),
            sent: status.traffic.bytes_sent,
            conflicts: status.engine.counters.conflicts,
            fingerprint: format!("{fingerprint:032x}"),
        });
        let cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Status { regions: regions.collect(), cuts }
    }
}

/// Writes the first content.
fn fill(node: &Node<Json>) -> Result<(), TryError<crdt_core::json::Error>> {
    let card = |id: &str, title: &str, column: u8| {
        Value::from([("id", Value::from(id)), ("title", title.into()), ("column", column.into())])
    };
    let cards = vec![
        card("1", "Cut the link between two regions", 0),
        card("2", "Type in both notes", 0),
        card("3", "Heal the link", 0),
        card("4", "Start the demo", 2),
    ];
    node.try_update(|demo| {
        demo.entry("note")?.text()?.push_str("Everybody can type here at the same time.\n");
        demo.entry("stock")?.add(20)?;
        demo.entry("cards")?.set(cards)
    })?;
    Ok(())
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
