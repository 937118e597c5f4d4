//! The configuration of the simulated cluster and its network.

use std::time::Duration;

use super::links::Links;
use crate::proto::Config;

/// The configuration of a cluster and its network.
///
/// ```
/// use crdt_sync::sim::SimConfig;
///
/// let mut config = SimConfig::quic(5);
/// config.engine.log_bytes = 2 * 1024 * 1024;
/// assert_eq!(config.nodes, 5);
/// assert!(SimConfig::hostile(5).frame_loss > 0.0);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SimConfig {
    /// The number of nodes.
    pub nodes: usize,
    /// The links between the nodes. Default: all to all. If a node never returns and the others are then not
    /// all connected, the cluster cannot converge.
    pub links: Links,
    /// The configuration of every engine.
    pub engine: Config,
    /// Whether nodes have names: `node-0`, `node-1` and so on. They then track membership, garbage-collect removed
    /// keys, and can retire members. Default: off, which saves messages.
    pub names: bool,
    /// Whether a new node waits for the data of its cluster, as a real node with configured peers does: see
    /// [`Cluster::probe_readiness`](super::Cluster::probe_readiness). It needs [`names`](Self::names). Default: off.
    pub joins: bool,
    /// The minimum and maximum one-way latency.
    pub latency: (Duration, Duration),
    /// The bandwidth of a stream in each direction. Frames queue up to the `window`, and then take the `latency`. Default:
    /// no limit.
    pub bits_per_second: Option<u64>,
    /// The share of stream frames that are lost, from 0 to 1. A real stream loses none, but the protocol must
    /// repair the loss.
    pub frame_loss: f64,
    /// The share of stream frames that arrive twice, from 0 to 1.
    pub frame_duplication: f64,
    /// The share of stream frames that may arrive out of order, from 0 to 1.
    pub frame_reordering: f64,
    /// The share of datagrams that are lost, from 0 to 1. Datagrams may always overtake each other.
    pub datagram_loss: f64,
    /// The share of datagrams that arrive twice, from 0 to 1.
    pub datagram_duplication: f64,
    /// The maximum time until a side detects that its connection has ended. Messages that it sends until then are lost.
    pub detection: Duration,
    /// The minimum and maximum delay before two nodes reconnect.
    pub reconnect: (Duration, Duration),
    /// The maximum backoff between dials to one member, with [`Links::Members`]. All unreachable members share three
    /// dials in this period. Default: 1 s, so that nodes reconnect soon after a partition. Real nodes use 30 s.
    pub dial_backoff_max: Duration,
    /// The flow control window of each direction. A stream accepts no more frames once this many bytes are in flight.
    pub window: usize,
    /// The size budget for each frame that the simulator requests from an engine, in bytes.
    pub frame_budget: usize,
    /// The minimum and maximum latency of a disk write. `None`, the default, means that nodes have no disks.
    pub disk: Option<(Duration, Duration)>,
    /// The largest difference between two wall clocks.
    pub skew: Duration,
}

impl SimConfig {
    /// Returns the configuration of a network like QUIC over the internet. Streams deliver everything, and
    /// one datagram in a hundred is lost.
    #[must_use]
    pub fn quic(nodes: usize) -> Self {
        Self {
            nodes,
            links: Links::All,
            engine: Config::new("simulated"),
            names: false,
            joins: false,
            latency: (Duration::from_millis(10), Duration::from_millis(60)),
            bits_per_second: None,
            frame_loss: 0.0,
            frame_duplication: 0.0,
            frame_reordering: 0.0,
            datagram_loss: 0.01,
            datagram_duplication: 0.0,
            detection: Duration::from_secs(2),
            reconnect: (Duration::from_millis(100), Duration::from_millis(1_500)),
            dial_backoff_max: Duration::from_secs(1),
            window: 64 * 1024,
            frame_budget: 16 * 1024,
            disk: None,
            skew: Duration::from_millis(50),
        }
    }

    /// Returns the configuration of a network that loses three of ten messages and duplicates one of ten. One
    /// frame in ten arrives out of order. Streams are affected as well.
    #[must_use]
    pub fn hostile(nodes: usize) -> Self {
        Self {
            frame_loss: 0.3,
            frame_duplication: 0.1,
            frame_reordering: 0.1,
            datagram_loss: 0.3,
            datagram_duplication: 0.1,
            ..Self::quic(nodes)
        }
    }
}
