//! The registry as an `LwwMap` on a `crdt-sync` node.

use std::fs;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use anyhow::Result;
use crdt_core::LwwMap;
use crdt_sync::status::{MemberState, NodeStatus};
use crdt_sync::store::RedbStore;
use crdt_sync::{Config, GoneForGood, Identity, Node};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::figures::{Figure, Figures};
use crate::registry::{Arrivals, Entries, Registry, Start, runtime};

const CLUSTER: &str = "fleet";
static SECRET: LazyLock<String> = LazyLock::new(Identity::new_secret);

pub(crate) struct Ours {
    /// It is dropped first, so the node cannot close its links.
    runtime: Runtime,
    node: Node<LwwMap<String, String>>,
    folder: Option<TempDir>,
    short_token_bytes: usize,
}

impl Ours {
    pub(crate) fn status(&self) -> Result<NodeStatus> {
        Ok(self.node.status()?)
    }
}

impl Registry for Ours {
    fn start(start: Start<'_>) -> Result<Self> {
        let mut config = Config::new(CLUSTER);
        config.few_links = start.options.few_links;
        let identity = Identity::from_secret(CLUSTER, &start.name, &SECRET)?;
        let mut builder =
            Node::builder().listen(start.listen).identity(identity).peers(start.seed).config(config);
        let folder = start.has_store.then(TempDir::new).transpose()?;
        if let Some(folder) = &folder {
            builder = builder.store(RedbStore::open(folder.path().join("store"))?);
        }
        // The end of this runtime kills the node.
        let runtime = runtime()?;
        let node: Node<LwwMap<String, String>> = runtime.block_on(builder.on_current_runtime().start())?;
        let token = node.update(|map| map.extend(start.entries))?.short_token();
        Ok(Self { runtime, node, folder, short_token_bytes: serde_json::to_string(&token)?.len() })
    }

    fn address(&self) -> SocketAddr {
        self.node.local_addr()
    }

    fn set(&self, key: &str, value: &str) -> Result<()> {
        self.node.update(|map| map.insert(key.to_owned(), value.to_owned()))?;
        Ok(())
    }

    fn deregister(&self, keys: &[String]) -> Result<()> {
        self.node.update(|map| {
            for key in keys {
                map.remove(key);
            }
        })?;
        Ok(())
    }

    fn retire(&self, name: &str) -> Result<()> {
        Ok(self.node.retire(name, GoneForGood)?)
    }

    fn stop(self) -> Figures {
        let report = self.runtime.block_on(self.node.host().drain());
        Figures::from([
            (Figure::IncompleteStops, f64::from(!report.is_complete)),
            (Figure::UncopiedStops, report.only_here as f64),
        ])
    }

    fn has(&self, key: &str) -> Result<bool> {
        Ok(self.node.read(|map| map.contains_key(key))?)
    }

    fn entries(&self) -> Result<Entries> {
        Ok(self.node.read(|map| map.iter().map(|(key, value)| (key.clone(), value.clone())).collect())?)
    }

    fn observe(&self, arrivals: Arc<Mutex<Arrivals>>) {
        let node = self.node.clone();
        let mut events = node.subscribe();
        self.runtime.spawn(async move {
            while events.changed().await {
                node.read(|map| arrivals.lock().note(|key| map.get(key).map(String::as_str)))?;
            }
            anyhow::Ok(())
        });
    }

    fn links(&self) -> Result<Option<usize>> {
        Ok(Some(self.node.status()?.links.len()))
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.node.status()?.traffic.bytes_sent)
    }

    fn sizes(&self) -> Result<Figures> {
        let status = self.node.status()?;
        let present = status.members.iter().filter(|member| member.state == MemberState::Here).count();
        let tombstones = self.node.read(|map| map.collect_tombstones(&map.context()).dead().len())?;
        let mut sizes = Figures::from([
            (Figure::Links, status.links.len() as f64),
            (Figure::Listed, status.members.len() as f64),
            (Figure::Present, present as f64),
            (Figure::Tombstones, tombstones as f64),
            (Figure::ShortTokenBytes, self.short_token_bytes as f64),
            (Figure::TokenBytes, serde_json::to_string(&self.node.token()?)?.len() as f64),
        ]);
        if let Some(folder) = &self.folder {
            let files = fs::read_dir(folder)?.map(|file| Ok(file?.metadata()?.len()));
            sizes.insert(Figure::StoreBytes, files.sum::<Result<u64>>()? as f64 / 1e3);
        }
        Ok(sizes)
    }
}
