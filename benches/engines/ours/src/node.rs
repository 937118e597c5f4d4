//! A `crdt-sync` node with an `LwwMap`, over QUIC or with a store.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use crdt_core::LwwMap;
use crdt_engines_scenes::engine::{Durable, Engine};
use crdt_engines_scenes::workload::{Content, Pair};
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbOptions;
use crdt_sync::{Config, Node, Token};

type MapNode = Node<LwwMap<String, String>>;

const CLUSTER: &str = "engines";
/// The scenes have their own time limits.
const NO_LIMIT: Duration = Duration::from_secs(3600);
/// The smallest log that a node accepts. It also limits the size of an update.
const SHORT_LOG_BYTES: usize = 1024;
/// This many pairs fit into an update of a node with a short log.
const SHORT_LOG_PAIRS: usize = 10;

pub(crate) struct Ours {
    node: MapNode,
    pairs_per_update: usize,
}

impl Engine for Ours {
    type Cluster = (Ca, bool);
    type Mark = Token;

    fn cluster(short_log: bool) -> Result<Self::Cluster> {
        Ok((Ca::generate(CLUSTER)?, short_log))
    }

    async fn start((ca, short_log): &Self::Cluster, name: &str) -> Result<Self> {
        let mut config = Config::new(CLUSTER);
        let mut pairs_per_update = usize::MAX;
        if *short_log {
            config.log_bytes = SHORT_LOG_BYTES;
            config.max_update_bytes = SHORT_LOG_BYTES;
            pairs_per_update = SHORT_LOG_PAIRS;
        }
        let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(ca.issue(name)?);
        Ok(Self { node: builder.config(config).start().await?, pairs_per_update })
    }

    async fn link(&self, other: &Self) -> Result<()> {
        self.node.add_peer(other.node.local_addr())?;
        self.node.heal();
        Ok(())
    }

    async fn unlink(&self, _other: &Self) -> Result<()> {
        self.node.cut(None);
        Ok(())
    }

    async fn write(&self, pairs: &[Pair]) -> Result<()> {
        for part in pairs.chunks(self.pairs_per_update) {
            self.node.update(|map| map.extend(part.iter().cloned()))?;
        }
        Ok(())
    }

    fn mark(&self) -> Result<Token> {
        Ok(self.node.token()?)
    }

    async fn reach(&self, mark: &Token) -> Result<()> {
        Ok(self.node.wait_for(mark, NO_LIMIT).await?)
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.node.status()?.traffic.bytes_sent)
    }

    fn state_transfers(&self) -> Result<Option<u64>> {
        Ok(Some(self.node.status()?.engine.counters.walks_in_complete))
    }

    async fn content(&self) -> Result<Content> {
        content(&self.node)
    }
}

pub(crate) struct StoredNode(MapNode);

impl Durable for StoredNode {
    async fn open(folder: &Path, has_journal: bool) -> Result<Self> {
        let store = RedbOptions::default().journal(has_journal).open(folder.join("node.redb"))?;
        let identity = Ca::generate(CLUSTER)?.issue("a")?;
        Ok(Self(
            Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).store(store).start().await?,
        ))
    }

    async fn write(&self, pair: Pair) -> Result<()> {
        self.0.update(|map| map.extend([pair]))?;
        Ok(self.0.durable(&self.0.token()?, NO_LIMIT).await?)
    }

    async fn close(&self) -> Result<()> {
        self.0.shutdown().await;
        Ok(())
    }

    fn content(&self) -> Result<Content> {
        content(&self.0)
    }
}

fn content(node: &MapNode) -> Result<Content> {
    Ok(node.read(|map| map.iter().map(|(key, value)| (key.clone(), value.clone())).collect())?)
}
