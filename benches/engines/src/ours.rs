//! A `crdt-sync` node with an `LwwMap`, over QUIC.

use std::time::Duration;

use anyhow::Result;
use crdt_core::LwwMap;
use crdt_sync::certs::Ca;
use crdt_sync::{Config, Node, Token};

use crate::engine::Engine;
use crate::workload::{Content, Pair};

const CLUSTER: &str = "engines";
/// The smallest log that a node accepts. It also limits the size of an update.
const SHORT_LOG_BYTES: usize = 1024;
/// This many pairs fit into an update of a node with a short log.
const SHORT_LOG_PAIRS: usize = 10;

pub(crate) struct Ours {
    node: Node<LwwMap<String, String>>,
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
        Ok(self.node.wait_for(mark, Duration::from_secs(3600)).await?)
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.node.status()?.traffic.bytes_sent)
    }

    fn state_transfers(&self) -> Result<Option<u64>> {
        Ok(Some(self.node.status()?.engine.counters.walks_in_complete))
    }

    async fn content(&self) -> Result<Content> {
        Ok(self.node.read(|map| map.iter().map(|(key, value)| (key.clone(), value.clone())).collect())?)
    }
}
