//! The registry as the key-value pairs of chitchat's live nodes.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport};
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState,
    ProtocolVersion, spawn_chitchat,
};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use crate::figures::{Figure, Figures};
use crate::registry::{Arrivals, Entries, Registry, Start, runtime};

pub(crate) struct ChitchatNode {
    runtime: Runtime,
    handle: ChitchatHandle,
    sent: Arc<AtomicU64>,
}

impl ChitchatNode {
    fn with<R>(&self, work: impl FnOnce(&mut Chitchat) -> R) -> R {
        work(&mut self.handle.chitchat().blocking_lock())
    }
}

impl Registry for ChitchatNode {
    fn start(start: Start<'_>) -> Result<Self> {
        // The id needs the port before the node opens its socket.
        let address = UdpSocket::bind(start.listen)?.local_addr()?;
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(start.name, 0, address),
            cluster_id: "fleet".to_owned(),
            gossip_interval: start.options.interval,
            listen_addr: address,
            seed_nodes: start.seed.iter().map(SocketAddr::to_string).collect(),
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: Duration::from_secs(15 * 60),
            catchup_callback: None,
            extra_liveness_predicate: None,
            // This version compresses digests.
            protocol_version: ProtocolVersion::V1,
        };
        let transport = CountedUdp(Arc::default());
        let runtime = runtime()?;
        let handle =
            runtime.block_on(spawn_chitchat(config, start.entries.into_iter().collect(), &transport))?;
        Ok(Self { runtime, handle, sent: transport.0 })
    }

    fn address(&self) -> SocketAddr {
        self.handle.chitchat_id().gossip_advertise_addr
    }

    fn set(&self, key: &str, value: &str) -> Result<()> {
        self.with(|node| node.self_node_state().set(key, value));
        Ok(())
    }

    /// The failure detector hides the entries of a node that has left.
    fn deregister(&self, _: &[String]) -> Result<()> {
        Ok(())
    }

    /// Chitchat has no such call. It forgets a dead node after a day.
    fn retire(&self, _: &str) -> Result<()> {
        Ok(())
    }

    fn stop(self) -> Figures {
        // Its stop waits for no peer, so it has no such figures.
        let _ = self.runtime.block_on(self.handle.shutdown());
        Figures::new()
    }

    fn has(&self, key: &str) -> Result<bool> {
        Ok(self.with(|node| node.node_states().values().rev().any(|state| state.contains_key(key))))
    }

    fn entries(&self) -> Result<Entries> {
        Ok(self.with(|node| {
            let pairs =
                node.live_nodes().filter_map(|id| node.node_state(id)).flat_map(NodeState::key_values);
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        }))
    }

    fn observe(&self, arrivals: Arc<Mutex<Arrivals>>) {
        let listener = self.with(|node| {
            node.subscribe_event("", move |event| {
                arrivals.lock().note(|key| (key == event.key).then_some(event.value));
            })
        });
        listener.forever();
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.sent.load(Ordering::Relaxed))
    }

    fn sizes(&self) -> Result<Figures> {
        Ok(self.with(|node| {
            let dead = node.dead_nodes().filter_map(|id| node.node_state(id));
            Figures::from([
                (Figure::Listed, (node.node_states().len() - 1) as f64),
                (Figure::Present, (node.live_nodes().count() - 1) as f64),
                (Figure::Tombstones, dead.map(NodeState::num_key_values).sum::<usize>() as f64),
            ])
        }))
    }
}

/// Chitchat's own transport, with a count of the sent bytes.
struct CountedUdp(Arc<AtomicU64>);

#[async_trait]
impl Transport for CountedUdp {
    async fn open(&self, address: SocketAddr) -> Result<Box<dyn Socket>> {
        Ok(Box::new(CountedSocket { socket: UdpTransport.open(address).await?, sent: self.0.clone() }))
    }
}

struct CountedSocket {
    socket: Box<dyn Socket>,
    sent: Arc<AtomicU64>,
}

#[async_trait]
impl Socket for CountedSocket {
    fn local_addr(&self) -> Result<SocketAddr> {
        self.socket.local_addr()
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> Result<SendOutcome> {
        let outcome = self.socket.send(to, envelope).await?;
        self.sent.fetch_add(outcome.num_bytes_sent as u64, Ordering::Relaxed);
        Ok(outcome)
    }

    async fn recv(&mut self) -> Result<RecvOutcome> {
        self.socket.recv().await
    }
}
