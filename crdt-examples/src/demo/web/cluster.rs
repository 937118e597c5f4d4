//! Three nodes that replicate over QUIC on loopback, and the writes that they have made.

use std::fmt;
use std::time::Duration;

use crdt_core::{Delta, Dot};
use crdt_sync::{Identity, NetConfig, Node, NodeError, Token};
use serde::{Deserialize, Serialize};

use super::document::{Edit, Shop, Values};
use super::explain::Reasons;

/// The explanations need all writes, so their number is limited.
const MAX_WRITES: usize = 500;
/// The number of recent writes in a view.
const SHOWN_WRITES: usize = 30;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Region {
    Tokyo,
    London,
    SaoPaulo,
}

pub(super) struct Cluster {
    /// The number of restarts before this cluster.
    restarts: u64,
    /// In the order of [`Region`].
    members: Vec<Member>,
    writes: Vec<Write>,
}

struct Member {
    region: Region,
    node: Node<Shop>,
    is_cut: bool,
}

pub(super) struct Write {
    pub(super) region: Region,
    pub(super) edit: Edit,
    pub(super) id: Dot,
    pub(super) delta: Delta<Shop>,
    /// The size of the encoded delta.
    bytes: usize,
}

/// Everything that the page shows.
#[derive(Serialize)]
pub(super) struct View {
    restarts: u64,
    /// Whether the nodes have applied the same updates, and have equal states.
    is_converged: bool,
    has_equal_values: bool,
    regions: Vec<RegionView>,
    /// The newest write comes first.
    deltas: Vec<DeltaView>,
}

#[derive(Serialize)]
struct RegionView {
    region: Region,
    is_cut: bool,
    values: Values,
    reasons: Reasons,
    /// The number of updates that only other regions have.
    lacks: usize,
    fingerprint: String,
    bytes_sent: u64,
    #[serde(skip)]
    applied: Token,
}

#[derive(Serialize)]
struct DeltaView {
    number: usize,
    region: Region,
    edit: Edit,
    bytes: usize,
    /// The regions that have applied the delta, including its writer.
    reached: Vec<Region>,
}

#[derive(Debug)]
pub(super) enum Error {
    /// The visitor's input is at fault.
    Rejected(String),
    Node(String),
}

impl Cluster {
    pub(super) async fn start(restarts: u64) -> Result<Self, Error> {
        let secret = Identity::new_secret();
        // A click heals a partition, so a short backoff keeps the demo responsive.
        let mut net = NetConfig::default();
        net.dial_backoff_min = Duration::from_millis(20);
        net.dial_backoff_max = Duration::from_millis(200);
        let mut members: Vec<Member> = Vec::new();
        for (region, name) in
            [(Region::Tokyo, "tokyo"), (Region::London, "london"), (Region::SaoPaulo, "sao-paulo")]
        {
            let identity = Identity::from_secret("demo", name, &secret).map_err(Error::node)?;
            let builder = Node::<Shop>::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
            let node = builder.net(net.clone()).start().await.map_err(Error::node)?;
            for peer in &members {
                node.add_peer(peer.node.local_addr())?;
            }
            members.push(Member { region, node, is_cut: false });
        }
        Ok(Self { restarts, members, writes: Vec::new() })
    }

    /// Replaces the nodes with empty ones.
    pub(super) async fn restart(&mut self) -> Result<(), Error> {
        let new = Self::start(self.restarts + 1).await?;
        for member in std::mem::replace(self, new).members {
            member.node.abort();
        }
        Ok(())
    }

    pub(super) fn write(&mut self, region: Region, edit: Edit) -> Result<(), Error> {
        edit.check().map_err(Error::Rejected)?;
        if self.writes.len() == MAX_WRITES {
            return Err(Error::Rejected(format!("the demo keeps {MAX_WRITES} writes, so start over")));
        }
        let node = &self.members[region as usize].node;
        let Some(id) = edit.clone().apply(node)?.update else {
            return Err(Error::Rejected(format!("{region} does not have this tag")));
        };
        let delta = node.delta_of(id)?.ok_or_else(|| Error::node("its log lacks the newest delta"))?;
        let bytes = delta.encode().map_err(Error::node)?.len();
        self.writes.push(Write { region, edit, id, delta, bytes });
        Ok(())
    }

    /// Partitions a region from the others, or heals its partition.
    pub(super) fn switch(&mut self, region: Region, is_cut: bool) {
        self.members[region as usize].is_cut = is_cut;
        for member in &self.members {
            if member.is_cut {
                member.node.cut(None);
                continue;
            }
            // Block the link on this side too. Otherwise the node would keep dialling, and count that as sent bytes.
            member.node.heal();
            for peer in self.members.iter().filter(|peer| peer.is_cut) {
                member.node.cut(Some(peer.node.name()));
            }
        }
    }

    pub(super) fn view(&self) -> Result<View, Error> {
        let regions = self.members.iter().map(|member| self.view_of(member));
        let regions = regions.collect::<Result<Vec<_>, _>>()?;
        let recent = self.writes.iter().enumerate().rev().take(SHOWN_WRITES);
        let deltas = recent.map(|(index, write)| {
            let reached = regions.iter().filter(|view| view.applied.updates().contains(write.id));
            DeltaView {
                number: index + 1,
                region: write.region,
                edit: write.edit.clone(),
                bytes: write.bytes,
                reached: reached.map(|view| view.region).collect(),
            }
        });
        let first = &regions[0];
        let is_same =
            |view: &RegionView| view.applied == first.applied && view.fingerprint == first.fingerprint;
        Ok(View {
            restarts: self.restarts,
            is_converged: regions.iter().all(is_same),
            has_equal_values: regions.iter().all(|view| view.values == first.values),
            deltas: deltas.collect(),
            regions,
        })
    }

    fn view_of(&self, member: &Member) -> Result<RegionView, NodeError> {
        let node = &member.node;
        // If a delta arrives between these reads, they describe different states. Only a finite number can be on the way.
        let (applied, values, fingerprint) = loop {
            let read = (node.token()?, Values::read(node)?, node.fingerprint()?);
            if read.0 == node.token()? {
                break read;
            }
        };
        let writes: Vec<_> =
            self.writes.iter().filter(|write| applied.updates().contains(write.id)).collect();
        Ok(RegionView {
            region: member.region,
            is_cut: member.is_cut,
            values,
            reasons: Reasons::of(&writes),
            lacks: self.writes.len() - writes.len(),
            fingerprint: format!("{fingerprint:032x}"),
            bytes_sent: node.status()?.traffic.bytes_sent,
            applied,
        })
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tokyo => "Tokyo",
            Self::London => "London",
            Self::SaoPaulo => "São Paulo",
        })
    }
}

impl Error {
    fn node(cause: impl fmt::Display) -> Self {
        Self::Node(format!("a node failed: {cause}"))
    }
}

impl From<NodeError> for Error {
    fn from(error: NodeError) -> Self {
        Self::node(error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(cause) => write!(f, "Nothing was written: {cause}."),
            Self::Node(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for Error {}
