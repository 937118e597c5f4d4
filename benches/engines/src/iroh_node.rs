//! An `iroh-docs` node with its gossip and its blob store, over QUIC.
//!
//! - Relays, address lookup, port mapping and net reports are off.
//! - A write has arrived when the peer has its entry and its blob. The peer downloads each blob with a request of its
//!   own.
//! - The crate does not repeat a failed download. The program requests missing blobs after one second without events.
//! - A receiver drops gossip if it falls far behind. So the writer stays at most 1,024 writes ahead.
//! - The crate has no transactions. Its figures for single writes also stand in the rows for transactions.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use crdt_engines_scenes::engine::Engine;
use crdt_engines_scenes::workload::{Content, Pair};
use iroh::endpoint::{PortmapperConfig, presets};
use iroh::protocol::Router;
use iroh::{Endpoint, EndpointAddr, NetReportConfig, RelayMode, SecretKey};
use iroh_blobs::api::downloader::Downloader;
use iroh_blobs::store::mem::MemStore;
use iroh_blobs::{BlobsProtocol, Hash};
use iroh_docs::api::Doc;
use iroh_docs::engine::LiveEvent;
use iroh_docs::protocol::Docs;
use iroh_docs::store::Query;
use iroh_docs::{AuthorId, Capability, ContentStatus, NamespaceSecret};
use iroh_gossip::net::Gossip;
use n0_future::{Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::timeout;

/// After this time without events, the node requests the values that it still lacks.
const SILENCE: Duration = Duration::from_secs(1);
/// The number of values in one such request.
const RETRIED: usize = 1000;

pub(crate) struct IrohNode {
    router: Router,
    blobs: MemStore,
    doc: Doc,
    author: AuthorId,
    written: AtomicUsize,
    /// The number of writes of other nodes whose values are here.
    received: watch::Receiver<usize>,
}

impl Engine for IrohNode {
    /// A receiver drops gossip if it falls far behind.
    const LEAD: usize = 1024;

    type Cluster = NamespaceSecret;
    /// A number of writes. It is enough, because a node receives from one writer in every scene.
    type Mark = usize;

    fn cluster(_short_log: bool) -> Result<NamespaceSecret> {
        Ok(NamespaceSecret::from_bytes(&SecretKey::generate().to_bytes()))
    }

    async fn start(namespace: &NamespaceSecret, _name: &str) -> Result<Self> {
        // The minimal preset has no address lookup.
        let endpoint = Endpoint::builder(presets::Minimal)
            .relay_mode(RelayMode::Disabled)
            .portmapper_config(PortmapperConfig::Disabled)
            .net_report_config(NetReportConfig::minimal())
            .clear_ip_transports()
            .bind_addr("127.0.0.1:0")?
            .bind()
            .await?;
        let blobs = MemStore::new();
        let gossip = Gossip::builder().spawn(endpoint.clone());
        let docs = Docs::memory().spawn(endpoint.clone(), (*blobs).clone(), gossip.clone()).await?;
        let doc = docs.import_namespace(Capability::Write(namespace.clone())).await?;
        let author = docs.author_default().await?;
        let router = Router::builder(endpoint)
            .accept(iroh_blobs::ALPN, BlobsProtocol::new(&blobs, None))
            .accept(iroh_gossip::ALPN, gossip)
            .accept(iroh_docs::ALPN, docs)
            .spawn();
        let (count, received) = watch::channel(0);
        tokio::spawn(count_values(doc.subscribe().await?, blobs.downloader(router.endpoint()), count));
        Ok(Self { router, blobs, doc, author, written: AtomicUsize::new(0), received })
    }

    async fn link(&self, other: &Self) -> Result<()> {
        let endpoint = other.router.endpoint();
        let address = EndpointAddr::new(endpoint.id()).with_ip_addr(endpoint.bound_sockets()[0]);
        other.doc.start_sync(Vec::new()).await?;
        self.doc.start_sync(vec![address]).await
    }

    async fn unlink(&self, other: &Self) -> Result<()> {
        self.doc.leave().await?;
        other.doc.leave().await
    }

    async fn write(&self, pairs: &[Pair]) -> Result<()> {
        for (key, value) in pairs {
            self.doc.set_bytes(self.author, key.clone(), value.clone()).await?;
        }
        self.written.fetch_add(pairs.len(), Relaxed);
        Ok(())
    }

    /// Stores the values, so that the node downloads none of them.
    async fn preload(&self, pairs: &[Pair]) -> Result<()> {
        for (_, value) in pairs {
            self.blobs.add_bytes(value.clone()).await?;
        }
        Ok(())
    }

    fn mark(&self) -> Result<usize> {
        Ok(self.written.load(Relaxed))
    }

    async fn reach(&self, mark: &usize) -> Result<()> {
        self.received.clone().wait_for(|count| count >= mark).await?;
        Ok(())
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.router.endpoint().metrics().socket.send_ipv4.get())
    }

    async fn content(&self) -> Result<Content> {
        let mut entries = std::pin::pin!(self.doc.get_many(Query::single_latest_per_key()).await?);
        let mut content = Content::new();
        while let Some(entry) = entries.try_next().await? {
            let value = self.blobs.get_bytes(entry.content_hash()).await?;
            content.insert(String::from_utf8(entry.key().to_vec())?, String::from_utf8(value.to_vec())?);
        }
        Ok(content)
    }
}

/// Counts the values that have arrived. All values differ, and two events can report the same one.
///
/// `iroh-docs` does not repeat a failed download, so this task does.
async fn count_values(
    mut events: impl Stream<Item = Result<LiveEvent>> + Unpin,
    downloader: Downloader,
    count: watch::Sender<usize>,
) {
    let mut arrived = HashSet::new();
    let mut missing = HashMap::new();
    loop {
        match timeout(SILENCE, events.next()).await {
            Ok(Some(Ok(LiveEvent::InsertRemote { entry, content_status, from }))) => {
                let hash = entry.content_hash();
                if content_status == ContentStatus::Complete {
                    arrived.insert(hash);
                } else if !arrived.contains(&hash) {
                    missing.insert(hash, from);
                }
            }
            Ok(Some(Ok(LiveEvent::ContentReady { hash }))) => {
                missing.remove(&hash);
                arrived.insert(hash);
            }
            Ok(Some(Ok(_))) => continue,
            Ok(_) => return,
            Err(_) => {
                let providers: HashSet<_> = missing.values().copied().collect();
                let hashes: Vec<Hash> = missing.keys().copied().collect();
                for part in hashes.chunks(RETRIED) {
                    if downloader.download(part.to_vec(), Vec::from_iter(providers.clone())).await.is_ok() {
                        arrived.extend(part.iter().filter(|hash| missing.remove(*hash).is_some()));
                    }
                }
            }
        }
        count.send_replace(arrived.len());
    }
}
