//! A plain map that is fed over a bare QUIC stream.
//!
//! A node sends its map to each node that dials it, and then its later writes. It has no log, compression or
//! acknowledgements of its own, so it cannot reconcile two replicas.

use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context, Result, bail};
use crdt_engines_scenes::engine::Engine;
use crdt_engines_scenes::workload::{Content, Pair};
use crdt_sync::certs::Ca;
use quinn::{Connection, Endpoint};
use tokio::sync::{Notify, watch};

use super::{decode, encode, tls};

#[derive(Clone)]
pub(crate) struct PlainNode(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    replica: Mutex<Replica>,
    /// Wakes the callers of `reach`.
    received: watch::Sender<()>,
}

#[derive(Default)]
struct Replica {
    map: Content,
    connections: Vec<Connection>,
    outboxes: Vec<Outbox>,
}

/// The unsent pairs of one stream.
struct Outbox {
    bytes: Vec<u8>,
    wake: Arc<Notify>,
}

impl Engine for PlainNode {
    type Cluster = Ca;
    /// A number of keys. It is enough, because one node writes, and never overwrites a key.
    type Mark = usize;

    fn cluster(_short_log: bool) -> Result<Ca> {
        Ok(Ca::generate("floor")?)
    }

    async fn start(ca: &Ca, name: &str) -> Result<Self> {
        let endpoint = tls::endpoint(ca, name)?;
        Ok(Self(Arc::new(Shared { endpoint, replica: Mutex::default(), received: watch::Sender::new(()) })))
    }

    async fn link(&self, other: &Self) -> Result<()> {
        let dial = self.0.endpoint.connect(other.0.endpoint.local_addr()?, "floor")?;
        let accept =
            async { anyhow::Ok(other.0.endpoint.accept().await.context("the endpoint is closed")?.await?) };
        let (dialled, accepted) = tokio::join!(dial, accept);
        // A failure of these tasks shows as a node that never gets the data.
        tokio::spawn(self.clone().receive(dialled?));
        tokio::spawn(other.clone().send(accepted?));
        Ok(())
    }

    async fn unlink(&self, _other: &Self) -> Result<()> {
        bail!("the floor cannot reconcile replicas")
    }

    async fn write(&self, pairs: &[Pair]) -> Result<()> {
        let mut replica = self.lock();
        replica.map.extend(pairs.iter().cloned());
        for outbox in &mut replica.outboxes {
            if outbox.bytes.is_empty() {
                outbox.wake.notify_one();
            }
            for (key, value) in pairs {
                encode(key, value, &mut outbox.bytes);
            }
        }
        Ok(())
    }

    fn mark(&self) -> Result<usize> {
        Ok(self.lock().map.len())
    }

    async fn reach(&self, keys: &usize) -> Result<()> {
        let mut received = self.0.received.subscribe();
        while self.mark()? < *keys {
            received.changed().await?;
        }
        Ok(())
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.lock().connections.iter().map(|connection| connection.stats().udp_tx.bytes).sum())
    }

    async fn content(&self) -> Result<Content> {
        Ok(self.lock().map.clone())
    }
}

impl PlainNode {
    async fn send(self, connection: Connection) -> Result<()> {
        let mut stream = connection.open_uni().await?;
        let wake = Arc::new(Notify::new());
        let index = self.add_outbox(connection, wake.clone());
        loop {
            let bytes = std::mem::take(&mut self.lock().outboxes[index].bytes);
            if bytes.is_empty() {
                wake.notified().await;
            } else {
                stream.write_chunk(bytes.into()).await?;
            }
        }
    }

    /// Adds an outbox with the whole map, and returns its index.
    fn add_outbox(&self, connection: Connection, wake: Arc<Notify>) -> usize {
        let mut replica = self.lock();
        let mut bytes = Vec::new();
        for (key, value) in &replica.map {
            encode(key, value, &mut bytes);
        }
        replica.connections.push(connection);
        replica.outboxes.push(Outbox { bytes, wake });
        replica.outboxes.len() - 1
    }

    async fn receive(self, connection: Connection) -> Result<()> {
        self.lock().connections.push(connection.clone());
        let mut stream = connection.accept_uni().await?;
        let mut buffer = vec![0; 64 << 10];
        let mut filled = 0;
        while let Some(count) = stream.read(&mut buffer[filled..]).await? {
            let end = filled + count;
            let mut rest = &buffer[..end];
            self.lock().map.extend(std::iter::from_fn(|| decode(&mut rest)));
            filled = rest.len();
            buffer.copy_within(end - filled..end, 0);
            self.0.received.send_replace(());
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.replica.lock().expect("no thread panics")
    }
}
