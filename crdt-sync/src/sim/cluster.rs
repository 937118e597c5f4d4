//! The simulated cluster: its nodes and its discrete event queue.

mod bandwidth;
mod connections;
mod disks;
mod joins;
mod members;
mod nodes;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::Rng;

use self::bandwidth::Downlink;
use self::disks::recover;
use self::joins::Joiner;
use super::SimRng;
use super::config::SimConfig;
use super::error::{NotConverged, Rejection, SimError};
use super::links::{Graph, Links};
use super::network::{Link, Traffic, random_duration};
use super::rng::{RngStream, derive_rng};
use super::trace::Trace;
use crate::proto::{Batch, Engine, Event, Now, PeerId, Written};
use crate::store::FaultyStore;

/// Engines over a simulated network, in virtual time.
///
/// Nodes are numbered from 0. [`SimConfig::links`] says which nodes are linked, by default all to all.
/// A partition drops the links between its groups.
///
/// A crashed node loses its memory. After a restart it is a new replica. It recovers the data on its disk if
/// nodes have disks ([`SimConfig::disk`]). Otherwise it starts empty.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::sim::{Cluster, SimConfig};
/// use std::time::Duration;
///
/// let mut cluster = Cluster::<OrSet<String>>::new(SimConfig::quic(3), 7)?;
/// cluster.run_for(Duration::from_secs(1));
///
/// cluster.partition(&[&[0], &[1, 2]]);
/// cluster.write(0, |set| set.insert("book".to_owned()))?;
/// cluster.write(1, |set| set.insert("pen".to_owned()))?;
/// cluster.run_for(Duration::from_secs(60));
///
/// cluster.heal();
/// cluster.converge(Duration::from_secs(60))?;
/// let set = cluster.engine(2).expect("it is up").doc();
/// assert_eq!(set.sorted(), ["book", "pen"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Cluster<T: Wire> {
    config: SimConfig,
    seed: u64,
    now: Duration,
    nodes: Vec<Node<T>>,
    graph: Graph,
    /// Whether the nodes choose their links themselves.
    has_dynamic_links: bool,
    /// Sorted by (lower, higher) node.
    links: BTreeMap<(usize, usize), Link>,
    /// Sorted by time, then by the order of scheduling.
    queue: BTreeMap<(Duration, u64), ScheduledEvent>,
    /// The sequence number of the last scheduled event. It breaks ties in `queue`.
    event_seq: u64,
    connections: u64,
    /// The partition group of each node. Messages pass only within a group.
    groups: Vec<usize>,
    trace: Trace,
    traffic: Traffic,
    events: Vec<(usize, Event)>,
    rejections: VecDeque<Rejection>,
}

struct Node<T: Wire> {
    engine: Option<Engine<T>>,
    disk: Option<FaultyStore>,
    joiner: Joiner,
    /// How far its wall clock is ahead of the slowest possible clock.
    clock_offset: Duration,
    incarnation: usize,
    wake_at: Option<Duration>,
    downlink: Downlink,
}

/// An entry of the event queue. `epoch` identifies a connection, and `side` is 0 or 1, an index into `pair`.
enum ScheduledEvent {
    Wake {
        node: usize,
    },
    /// A connection is established. `side` is the dialler.
    Connect {
        pair: (usize, usize),
        side: usize,
    },
    /// A node checks its member list. The event is ignored if the node has restarted since.
    PollMembers {
        node: usize,
        incarnation: usize,
    },
    /// One side detects that its connection has ended.
    Disconnected {
        pair: (usize, usize),
        epoch: u64,
        side: usize,
    },
    /// The downlink of a node has finished transmitting a frame.
    DownlinkDone {
        node: usize,
    },
    /// The disk finishes a batch.
    Stored {
        node: usize,
        batch: Batch,
    },
    /// A frame arrives, or is lost if `bytes` is `None`. It releases `window_bytes` of the sender's flow control
    /// window.
    Frame {
        pair: (usize, usize),
        epoch: u64,
        side: usize,
        bytes: Option<Vec<u8>>,
        window_bytes: usize,
    },
    Datagram {
        pair: (usize, usize),
        epoch: u64,
        side: usize,
        bytes: Vec<u8>,
    },
}

/// The result of one step of a simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Step {
    /// The virtual time since the start.
    pub at: Duration,
    /// The events of the engines, each with its node.
    pub events: Vec<(usize, Event)>,
}

impl<T: Wire> Cluster<T> {
    /// Creates a cluster. All nodes start at once and connect within the first moments.
    ///
    /// # Errors
    ///
    /// If the configuration of the engines is invalid.
    pub fn new(mut config: SimConfig, seed: u64) -> Result<Self, SimError> {
        let has_dynamic_links = matches!(config.links, Links::Members { .. });
        config.names |= has_dynamic_links;
        let mut cluster = Self {
            seed,
            now: Duration::ZERO,
            nodes: Vec::new(),
            graph: config.links.graph(config.nodes, seed),
            has_dynamic_links,
            links: BTreeMap::new(),
            queue: BTreeMap::new(),
            event_seq: 0,
            connections: 0,
            groups: vec![0; config.nodes],
            trace: Trace::default(),
            traffic: Traffic::default(),
            events: Vec::new(),
            rejections: VecDeque::new(),
            config,
        };
        for node in 0..cluster.config.nodes {
            let skew = cluster.config.skew;
            let clock_offset =
                random_duration((Duration::ZERO, skew), &mut cluster.rng(RngStream::Skew, (node, node)));
            let disk = cluster.config.disk.map(|_| FaultyStore::default());
            cluster.nodes.push(Node {
                engine: None,
                disk,
                joiner: Joiner::default(),
                clock_offset,
                incarnation: 0,
                wake_at: None,
                downlink: Downlink::default(),
            });
        }
        for node in 0..cluster.config.nodes {
            cluster.start(node)?;
        }
        cluster.connect_all();
        Ok(cluster)
    }

    /// Returns the virtual time since the start.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns the number of nodes, including crashed ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns whether the cluster has no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns the engine of a node, or `None` if the node is down.
    #[must_use]
    pub fn engine(&self, node: usize) -> Option<&Engine<T>> {
        self.nodes.get(node)?.engine.as_ref()
    }

    /// Returns the engines of all running nodes.
    pub fn engines(&self) -> impl Iterator<Item = (usize, &Engine<T>)> {
        self.nodes.iter().enumerate().filter_map(|(node, state)| Some((node, state.engine.as_ref()?)))
    }

    /// Returns the node at the other end of a connection.
    #[must_use]
    pub fn other_end(&self, node: usize, peer: PeerId) -> Option<usize> {
        let mut links =
            self.links.iter().flat_map(|(&(a, b), link)| [(a, b), (b, a)].into_iter().zip(link.sides));
        links.find(|((here, _), side)| *here == node && *side == Some(peer)).map(|((_, there), _)| there)
    }

    /// Returns whether messages pass between two nodes.
    #[must_use]
    pub fn is_linked(&self, a: usize, b: usize) -> bool {
        self.links.get(&(a.min(b), a.max(b))).is_some_and(|link| link.alive)
    }

    /// Returns the totals of the network traffic so far.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Returns a hash of everything that has happened so far. Equal seeds and calls give equal hashes.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.trace.hash()
    }

    /// Returns the next error with which an engine rejected a connection. All simulated nodes are honest, so every such
    /// error is a bug in the protocol.
    #[must_use]
    #[doc(alias = "next_rejection")]
    pub fn next_refusal(&mut self) -> Option<String> {
        self.rejections.pop_front().map(|refusal| refusal.to_string())
    }

    /// Writes at a node.
    ///
    /// # Errors
    ///
    /// If the node is down, or if its engine rejects the write.
    pub fn write<R>(
        &mut self,
        node: usize,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Result<Written<R>, SimError> {
        let now = self.node_time(node);
        let engine = self.nodes.get_mut(node).and_then(|state| state.engine.as_mut());
        let written = engine.ok_or(SimError::Down { node })?.update(now, edit)?;
        self.trace.record(self.now, node, b'w', &[]);
        self.pump(node);
        Ok(written)
    }

    /// Prepares a node for a graceful shutdown: see [`Engine::leave`]. Let some time pass, then stop the node with
    /// [`crash`](Self::crash).
    pub fn leave(&mut self, node: usize) {
        let now = self.node_time(node);
        if let Some(engine) = self.nodes.get_mut(node).and_then(|state| state.engine.as_mut()) {
            engine.leave(now);
            self.pump(node);
        }
    }

    /// Partitions the network into these groups, and drops all connections between groups. Unlisted nodes form one more
    /// group.
    pub fn partition(&mut self, groups: &[&[usize]]) {
        self.groups = vec![groups.len(); self.nodes.len()];
        for (group, nodes) in groups.iter().enumerate() {
            for node in nodes.iter().filter(|node| **node < self.nodes.len()) {
                self.groups[*node] = group;
            }
        }
        let severed = self.links.keys().copied().filter(|(a, b)| self.groups[*a] != self.groups[*b]);
        for (a, b) in severed.collect::<Vec<_>>() {
            self.cut(a, b);
        }
        self.connect_all();
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.groups.fill(0);
        self.connect_all();
    }

    /// Drops the connection between two nodes. Messages in flight are lost. Both sides detect this after a delay, and
    /// then reconnect.
    #[doc(alias = "disconnect")]
    pub fn cut(&mut self, a: usize, b: usize) {
        self.close_link((a.min(b), a.max(b)), self.config.detection);
    }

    /// Closes a connection. Each side detects that within `max_delay`.
    fn close_link(&mut self, pair: (usize, usize), max_delay: Duration) {
        let Some(link) = self.links.get_mut(&pair).filter(|link| link.alive) else { return };
        link.alive = false;
        let epoch = link.epoch;
        self.traffic.cuts += 1;
        self.trace.record(self.now, pair.0, b'x', &(pair.1 as u64).to_le_bytes());
        let mut rng = self.rng(RngStream::Notice, pair);
        for side in 0..2 {
            let at = self.now + random_duration((Duration::ZERO, max_delay), &mut rng);
            self.schedule(at, ScheduledEvent::Disconnected { pair, epoch, side });
        }
    }

    /// Stops a node. Its memory is lost. A disk write in progress may be completed or lost.
    pub fn crash(&mut self, node: usize) {
        let Some(state) = self.nodes.get_mut(node) else { return };
        state.engine = None;
        state.wake_at = None;
        self.interrupt_write(node);
        self.trace.record(self.now, node, b'c', &[]);
        let links = self.links.keys().copied().filter(|pair| pair.0 == node || pair.1 == node);
        for pair in links.collect::<Vec<_>>() {
            self.cut(pair.0, pair.1);
        }
    }

    /// Starts a crashed node again, with its configuration and the data on its disk.
    ///
    /// # Errors
    ///
    /// If the disk belongs to another cluster. An invalid configuration already fails in [`Cluster::new`].
    pub fn restart(&mut self, node: usize) -> Result<(), SimError> {
        if self.nodes.get(node).is_some_and(|state| state.engine.is_none()) {
            self.start(node)?;
            self.connect_all();
        }
        Ok(())
    }

    /// Advances the virtual time by this duration.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now.saturating_add(duration);
        while self.step(end).is_some() {}
    }

    /// Runs until all running nodes have applied the same updates and hold the same state. Returns the time
    /// that this took.
    ///
    /// # Errors
    ///
    /// If the nodes do not converge within `max`. The cluster stays as it is.
    pub fn converge(&mut self, max: Duration) -> Result<Duration, NotConverged> {
        const CHECK_EVERY: Duration = Duration::from_millis(20);
        let begin = self.now;
        while !self.is_converged() {
            let remaining = (begin + max).saturating_sub(self.now);
            if remaining.is_zero() {
                return Err(self.not_converged(max));
            }
            self.run_for(CHECK_EVERY.min(remaining));
        }
        Ok(self.now - begin)
    }

    /// Returns whether all running nodes have applied the same updates and hold the same state.
    #[must_use]
    pub fn is_converged(&self) -> bool {
        let mut engines = self.engines().map(|(_, engine)| engine);
        let Some(first) = engines.next() else { return true };
        engines.all(|engine| engine.vector() == first.vector() && engine.fingerprint() == first.fingerprint())
    }

    fn not_converged(&self, after: Duration) -> NotConverged {
        let updates = self.engines().map(|(node, engine)| (node, engine.vector().len())).collect();
        let mut fingerprints: Vec<u128> = self.engines().map(|(_, engine)| engine.fingerprint()).collect();
        fingerprints.sort_unstable();
        fingerprints.dedup();
        NotConverged { after, updates, fingerprints: fingerprints.len() }
    }

    /// Processes the next scheduled event, if it is due by `end`, and returns the events of the engines. If
    /// nothing is left to do, moves the time to `end` and returns `None`.
    pub fn step(&mut self, end: Duration) -> Option<Step> {
        let next = self.queue.first_key_value().map(|((at, _), _)| *at);
        if next.is_none_or(|at| at > end) && self.events.is_empty() {
            self.now = self.now.max(end);
            return None;
        }
        if let Some(at) = next.filter(|at| *at <= end)
            && let Some((_, event)) = self.queue.pop_first()
        {
            self.now = at;
            if let Some(event) = self.queue_on_downlink(event) {
                self.dispatch(event);
            }
        }
        Some(Step { at: self.now, events: std::mem::take(&mut self.events) })
    }

    fn dispatch(&mut self, event: ScheduledEvent) {
        match event {
            ScheduledEvent::Wake { node } => self.wake(node),
            ScheduledEvent::Connect { pair, side } => self.connect(pair, side),
            ScheduledEvent::PollMembers { node, incarnation: start } => self.poll_members(node, start),
            ScheduledEvent::Disconnected { pair, epoch, side } => self.notify_disconnect(pair, epoch, side),
            ScheduledEvent::DownlinkDone { node } => self.finish_frame(node),
            ScheduledEvent::Stored { node, batch } => self.finish_write(node, &batch),
            ScheduledEvent::Frame { pair, epoch, side, bytes, window_bytes: settles } => {
                self.handle_arrival(pair, epoch, side, bytes, settles);
            }
            ScheduledEvent::Datagram { pair, epoch, side, bytes } => {
                if let Some(link) = self.live_link(pair, epoch)
                    && let Some(peer) = link.sides[side]
                {
                    self.deliver(pair, side, peer, &bytes, true);
                }
            }
        }
    }

    fn start(&mut self, node: usize) -> Result<(), SimError> {
        let state = &mut self.nodes[node];
        // The seed depends on the incarnation. Otherwise two restarts at the same instant would get the same replica
        // id.
        state.incarnation += 1;
        let incarnation = state.incarnation;
        let mut seed = [0; 32];
        self.rng(RngStream::Start, (node, incarnation)).fill_bytes(&mut seed);
        self.trace.record(self.now, node, b's', &seed);
        let mut config = self.config.engine.clone();
        let now = self.node_time(node);
        if self.config.names {
            config.name = format!("node-{node}");
        }
        let state = &mut self.nodes[node];
        state.engine = Some(match &state.disk {
            Some(disk) if self.config.names => recover(config, seed, now, &mut disk.clone())?,
            Some(disk) => Engine::recover(config, seed, now, &disk.content())?,
            None => Engine::new(config, seed, now)?,
        });
        self.schedule_first_poll(node);
        self.begin_join(node);
        Ok(())
    }

    fn node_time(&self, node: usize) -> Now {
        let ahead = self.nodes.get(node).map_or(Duration::ZERO, |state| state.clock_offset);
        let wall = Now { mono: Duration::ZERO, wall_ms: EPOCH_MS }.after(self.now.saturating_add(ahead));
        Now { mono: self.now, ..wall }
    }

    fn rng(&self, stream: RngStream, nodes: (usize, usize)) -> SimRng {
        derive_rng(self.seed, stream, nodes, self.now)
    }

    fn schedule(&mut self, at: Duration, event: ScheduledEvent) {
        self.event_seq += 1;
        self.queue.insert((at, self.event_seq), event);
    }

    fn wake(&mut self, node: usize) {
        let now = self.node_time(node);
        let state = &mut self.nodes[node];
        // Rescheduling leaves the old timer event in the queue, so ignore stale ones.
        if state.wake_at != Some(self.now) {
            return;
        }
        state.wake_at = None;
        if let Some(engine) = &mut state.engine {
            engine.handle_timeout(now);
            self.pump(node);
        }
    }

    /// Handles a frame that arrives or is lost. In both cases its sender may send more.
    fn handle_arrival(
        &mut self,
        pair: (usize, usize),
        epoch: u64,
        side: usize,
        bytes: Option<Vec<u8>>,
        window_bytes: usize,
    ) {
        let alive = self.live_link(pair, epoch).is_some();
        self.traffic.frames_lost += u64::from(window_bytes > 0 && (bytes.is_none() || !alive));
        let Some(link) = self.links.get_mut(&pair).filter(|link| link.epoch == epoch) else { return };
        let was_full = !link.can_send(1 - side, &self.config);
        link.release_window(1 - side, window_bytes);
        let peer = link.sides[side];
        let (node, sender) = if side == 0 { pair } else { (pair.1, pair.0) };
        if alive
            && let Some(bytes) = bytes
            && let Some(peer) = peer
        {
            debug_assert!(self.nodes[node].engine.is_some(), "a crash cuts links");
            self.deliver(pair, side, peer, &bytes, false);
        }
        if was_full {
            self.pump(sender);
        }
    }

    fn deliver(&mut self, pair: (usize, usize), side: usize, peer: PeerId, bytes: &[u8], datagram: bool) {
        let node = if side == 0 { pair.0 } else { pair.1 };
        let now = self.node_time(node);
        let tag = if datagram { b'd' } else { b'f' };
        self.trace.record(self.now, node, tag, bytes);
        let Some(engine) = &mut self.nodes[node].engine else { return };
        let result = match datagram {
            true => engine.handle_datagram(peer, bytes, now),
            false => engine.handle_frame(peer, bytes, now),
        };
        if let Err(error) = result {
            self.rejections.push_back(Rejection { node, error });
            self.cut(pair.0, pair.1);
        }
        self.pump(node);
    }

    /// Drains all output of an engine, in the order that its contract requires.
    fn pump(&mut self, node: usize) {
        let now = self.node_time(node);
        let Some(mut engine) = self.nodes[node].engine.take() else { return };
        while let Some((peer, error)) = engine.poll_refused() {
            self.rejections.push_back(Rejection { node, error });
            let pair = self.links.iter().find(|(_, link)| link.sides.contains(&Some(peer)));
            if let Some(pair) = pair.map(|(pair, _)| *pair) {
                self.cut(pair.0, pair.1);
            }
        }
        self.advance_join(node, &mut engine);
        // Like the real driver, poll only the peers that the engine reports as ready.
        let ready = engine.ready(now);
        for neighbour in 0..self.graph.neighbours(node).len() {
            let other = self.graph.neighbours(node)[neighbour];
            if !ready.is_empty() {
                self.transmit((node, other), &ready, &mut engine, now);
            }
        }
        while let Some(event) = engine.poll_event() {
            self.events.push((node, event));
        }
        self.persist(node, &mut engine);
        self.reschedule(node, &engine);
        self.nodes[node].engine = Some(engine);
    }

    fn transmit(
        &mut self,
        (node, other): (usize, usize),
        ready: &[PeerId],
        engine: &mut Engine<T>,
        now: Now,
    ) {
        let pair = (node.min(other), node.max(other));
        let side = usize::from(node > other);
        let Some(link) = self.links.get_mut(&pair) else { return };
        let Some(peer) = link.sides[side] else { return };
        let epoch = link.epoch;
        let alive = link.alive;
        if !ready.contains(&peer) {
            return;
        }
        let mut frames = Vec::new();
        let mut datagrams = Vec::new();
        while link.can_send(side, &self.config) {
            let Some(bytes) = engine.poll_transmit(peer, self.config.frame_budget, now) else { break };
            let delivery = link.send_frame(side, bytes.len(), self.now, &self.config, &mut self.traffic);
            frames.push((delivery, bytes));
        }
        while let Some(bytes) = engine.poll_datagram(peer, now) {
            self.traffic.datagrams += 1;
            let delivery = link.send_datagram(self.now, &self.config);
            self.traffic.datagrams_lost += u64::from(delivery.lost || !alive);
            datagrams.push((delivery, bytes));
        }
        let side = 1 - side;
        for (delivery, bytes) in frames {
            let window_bytes = bytes.len();
            if let Some(duplicate_at) = delivery.duplicate_at {
                let bytes = Some(bytes.clone());
                self.schedule(
                    duplicate_at,
                    ScheduledEvent::Frame { pair, epoch, side, bytes, window_bytes: 0 },
                );
            }
            let bytes = (!delivery.lost).then_some(bytes);
            self.schedule(
                delivery.arrives_at,
                ScheduledEvent::Frame { pair, epoch, side, bytes, window_bytes },
            );
        }
        for (delivery, bytes) in datagrams {
            let first = if delivery.lost { None } else { Some(delivery.arrives_at) };
            for at in [delivery.duplicate_at, first].into_iter().flatten() {
                self.schedule(at, ScheduledEvent::Datagram { pair, epoch, side, bytes: bytes.clone() });
            }
        }
    }

    fn reschedule(&mut self, node: usize, engine: &Engine<T>) {
        let wake = engine.poll_timeout().map(|at| at.max(self.now));
        if wake != self.nodes[node].wake_at {
            self.nodes[node].wake_at = wake;
            if let Some(at) = wake {
                self.schedule(at, ScheduledEvent::Wake { node });
            }
        }
    }
}

/// The wall time at the start of the virtual time: a plausible date in Unix milliseconds.
const EPOCH_MS: u64 = 1_700_000_000_000;
