//! Named engines with stores, links that can stall or stay half-open, and an oracle.
//!
//! Each increment adds another bit, so a sum shows exactly which increments count.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::{Crdt, Dot, GCounter, OrMap, PnCounter, ReplicaId, Text};
use crdt_sync::proto::{Config, Engine, Event, Now, PeerError, PeerId, Stored};

/// The node with the lowest name, and so the collector.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
pub(super) const D: usize = 3;
pub(super) const KEY: u8 = 0;
/// The oracle checks the keys below this number.
pub(super) const KEYS: u8 = 2;
/// The seconds in which a collector begins a stability round, and ends it if it can.
pub(super) const ROUND: u64 = 13;

#[derive(Crdt)]
pub(super) struct App {
    pub(super) hits: OrMap<u8, GCounter>,
    pub(super) score: PnCounter,
    pub(super) text: Text,
}

#[derive(Clone, Default)]
pub(super) struct Disk {
    stored: Stored,
    members: Vec<u8>,
}

pub(super) struct Node {
    pub(super) engine: Engine<App>,
    pub(super) disk: Disk,
}

/// One direction of a connection. An end is `None` after a crash that the other end has not noticed.
pub(super) struct Stream {
    peer: PeerId,
    from: Option<usize>,
    to: Option<usize>,
    pub(super) frames: VecDeque<Vec<u8>>,
    pub(super) is_stalled: bool,
}

/// The increments that an update adds to a counter, and those that it removes.
struct Effect {
    key: u8,
    added: u64,
    removed: u64,
}

#[derive(Default)]
pub(super) struct Fleet {
    pub(super) now: Now,
    pub(super) nodes: Vec<Node>,
    pub(super) streams: Vec<Stream>,
    /// All delivered handoff frames, each after its sender and its receiver.
    pub(super) handoffs: Vec<(Option<usize>, usize, Vec<u8>)>,
    effects: BTreeMap<Dot, Effect>,
    /// The last seed or connection number.
    serial: u64,
}

pub(super) fn config(node: usize, reuses_ids: bool) -> Config {
    let mut config = Config::new("lab");
    config.name = format!("node-{node}");
    config.reuse_replica_ids = reuses_ids;
    config
}

/// Nodes.
impl Fleet {
    /// Returns linked nodes. Each element says whether its node reuses ids.
    pub(super) fn new(reuses_ids: &[bool]) -> Self {
        Self::from_configs(
            reuses_ids.iter().enumerate().map(|(node, reuses)| config(node, *reuses)).collect(),
        )
    }

    pub(super) fn from_configs(configs: Vec<Config>) -> Self {
        let mut fleet = Self::default();
        for config in configs {
            let node = fleet.start(config, Disk::default());
            fleet.nodes.push(node);
        }
        fleet.heal();
        fleet
    }

    /// Replaces a node by a new incarnation without links. Its peers keep their ends of the old links.
    pub(super) fn restart_unnoticed(&mut self, node: usize, disk: Disk) {
        self.reconfigure_unnoticed(node, self.nodes[node].engine.config().clone(), disk);
    }

    /// Works like [`restart_unnoticed`](Self::restart_unnoticed), with other settings.
    pub(super) fn reconfigure_unnoticed(&mut self, node: usize, config: Config, disk: Disk) {
        for stream in &mut self.streams {
            stream.from.take_if(|from| *from == node);
            stream.to.take_if(|to| *to == node);
        }
        self.nodes[node] = self.start(config, disk);
    }

    pub(super) fn restart(&mut self, node: usize, disk: Disk) {
        self.restart_unnoticed(node, disk);
        self.close_half_open();
    }

    /// Begins a graceful shutdown, and lets a second pass.
    pub(super) fn leave(&mut self, node: usize) {
        self.nodes[node].engine.leave(self.now);
        self.run(1);
    }

    /// Shuts a node down gracefully, and starts it without data.
    pub(super) fn redeploy(&mut self, node: usize) {
        self.leave(node);
        assert!(self.nodes[node].engine.has_handed_off_ids());
        self.restart(node, Disk::default());
        self.heal();
    }

    pub(super) fn id(&self, node: usize) -> Option<ReplicaId> {
        self.nodes[node].engine.status().replica
    }

    pub(super) fn has_tombstones(&self, node: usize) -> bool {
        let doc = self.nodes[node].engine.doc();
        !doc.collect_removed_keys(&doc.context(), 1).is_empty()
    }

    fn start(&mut self, config: Config, disk: Disk) -> Node {
        self.serial += 1;
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.serial.to_le_bytes());
        let mut engine = Engine::recover(config, seed, self.now, &disk.stored).expect("a valid store");
        engine.recall(&disk.members).expect("a valid roster");
        Node { engine, disk }
    }
}

/// Links and time.
impl Fleet {
    pub(super) fn link(&mut self, a: usize, b: usize) {
        if a == b || self.streams.iter().any(|stream| stream.connects(a, b)) {
            return;
        }
        self.serial += 1;
        let peer = PeerId(self.serial);
        for (from, to) in [(a, b), (b, a)] {
            let name = self.nodes[to].engine.config().name.clone();
            self.nodes[from].engine.connected(peer, &name, self.now);
            let frames = VecDeque::new();
            self.streams.push(Stream { peer, from: Some(from), to: Some(to), frames, is_stalled: false });
        }
    }

    pub(super) fn link_to_all(&mut self, node: usize) {
        for other in 0..self.nodes.len() {
            self.link(node, other);
        }
    }

    pub(super) fn disconnect(&mut self, a: usize, b: usize) {
        self.close(|stream| stream.connects(a, b) || stream.connects(b, a));
    }

    pub(super) fn close_half_open(&mut self) {
        self.close(|stream| stream.from.is_none() || stream.to.is_none());
    }

    pub(super) fn stream(&mut self, from: usize, to: usize) -> &mut Stream {
        self.streams.iter_mut().find(|stream| stream.connects(from, to)).expect("the nodes are linked")
    }

    /// Keeps the frames from these nodes to `to` in flight.
    pub(super) fn stall(&mut self, senders: &[usize], to: usize) {
        for from in senders {
            self.stream(*from, to).is_stalled = true;
        }
    }

    pub(super) fn resume(&mut self, from: usize, to: usize) {
        self.stream(from, to).is_stalled = false;
    }

    /// Delivers all frames in flight, links all nodes, and lets two seconds pass.
    pub(super) fn heal(&mut self) {
        for stream in &mut self.streams {
            stream.is_stalled = false;
        }
        self.settle();
        self.close_half_open();
        for node in 0..self.nodes.len() {
            self.link_to_all(node);
        }
        self.run(2);
    }

    pub(super) fn run(&mut self, seconds: u64) {
        self.settle();
        for _ in 0..4 * seconds {
            self.wait(250);
            self.settle();
        }
    }

    /// Lets time pass without any delivery.
    pub(super) fn wait(&mut self, millis: u64) {
        self.now = self.now.after(Duration::from_millis(millis));
        for Node { engine, .. } in &mut self.nodes {
            if engine.poll_timeout().is_some_and(|due| due <= self.now.mono) {
                engine.handle_timeout(self.now);
            }
        }
    }

    pub(super) fn settle(&mut self) {
        assert!((0..1_000).any(|_| !self.step(|| true)), "the nodes never stop sending");
    }

    /// Delivers one frame on each stream for which `is_chosen` returns true. Returns whether there was any.
    pub(super) fn step(&mut self, mut is_chosen: impl FnMut() -> bool) -> bool {
        for node in 0..self.nodes.len() {
            self.poll(node);
        }
        let mut has_moved = false;
        for stream in &mut self.streams {
            if !stream.is_stalled
                && let Some(to) = stream.to
                && is_chosen()
                && let Some(frame) = stream.frames.pop_front()
            {
                self.nodes[to].engine.handle_message(stream.peer, &frame, self.now).expect("a valid frame");
                if matches!(frame[..], [1, 40, ..]) {
                    self.handoffs.push((stream.from, to, frame));
                }
                has_moved = true;
            }
        }
        has_moved
    }

    /// Does the work of a driver: stores the batches of a node, and sends its frames.
    pub(super) fn poll(&mut self, node: usize) {
        while let Some((peer, error)) = self.nodes[node].engine.poll_refused() {
            assert_eq!(error, PeerError::HelloTimeout);
            self.close(|stream| stream.peer == peer);
        }
        let Node { engine, disk } = &mut self.nodes[node];
        while let Some(event) = engine.poll_event() {
            assert!(!matches!(event, Event::Diverged { .. }), "node {node} has diverged");
            assert!(!matches!(event, Event::ReplicaIdReused { .. }), "node {node} shares its id");
        }
        while let Some(batch) = engine.poll_persist() {
            disk.stored.apply(&batch);
            if let Some(members) = batch.members {
                disk.members = members;
            }
            engine.persisted(self.now);
        }
        for peer in engine.ready(self.now) {
            let stream =
                self.streams.iter_mut().find(|stream| stream.peer == peer && stream.from == Some(node));
            let frames = &mut stream.expect("a ready peer is connected").frames;
            frames.extend(std::iter::from_fn(|| engine.poll_message(peer, 16 << 10, self.now)));
        }
    }

    fn close(&mut self, is_closed: impl Fn(&Stream) -> bool) {
        for stream in self.streams.extract_if(.., |stream| is_closed(stream)) {
            if let Some(from) = stream.from {
                self.nodes[from].engine.disconnected(stream.peer, self.now);
            }
        }
    }
}

/// Writes and the oracle.
impl Fleet {
    /// Increments a counter by its next unused bit. Returns the replica id of the write.
    pub(super) fn add(&mut self, node: usize, key: u8) -> ReplicaId {
        let added = 1 << self.effects.values().filter(|effect| effect.key == key && effect.added > 0).count();
        let update =
            self.write(node, Effect { key, added, removed: 0 }, &|app| app.hits.entry(&key).add(added));
        update.expect("an increment is a change").replica
    }

    pub(super) fn remove(&mut self, node: usize, key: u8) {
        let removed = self.expected(node, key);
        self.write(node, Effect { key, added: 0, removed }, &|app| _ = app.hits.remove(&key));
    }

    /// Makes an edit of data that the oracle does not check.
    pub(super) fn edit(&mut self, node: usize, edit: &dyn Fn(AppEditor<'_>)) -> Option<Dot> {
        self.write(node, Effect { key: KEY, added: 0, removed: 0 }, edit)
    }

    pub(super) fn sum(&self, node: usize, key: u8) -> u128 {
        self.nodes[node].engine.doc().hits.get(&key).map_or(0, GCounter::value)
    }

    /// Checks that each node has its own id, and shows the sums of the updates in its version vector.
    pub(super) fn check(&self) {
        let ids: Vec<_> = (0..self.nodes.len()).map(|node| self.id(node)).collect();
        for (node, id) in ids.iter().enumerate() {
            assert!(id.is_none() || !ids[..node].contains(id), "two nodes have one id: {ids:?}");
            for key in 0..KEYS {
                assert_eq!(self.sum(node, key), self.expected(node, key).into(), "key {key} on node {node}");
            }
        }
    }

    /// Ends all faults. Checks that the nodes converge to the right sums, and collect all tombstones.
    pub(super) fn finish(&mut self) {
        self.check();
        self.heal();
        let is_done = |fleet: &Self| {
            let first = &fleet.nodes[A].engine;
            let is_equal = |node: &Node| {
                node.engine.vector() == first.vector() && node.engine.fingerprint() == first.fingerprint()
            };
            fleet.nodes.iter().all(is_equal) && !fleet.has_tombstones(A)
        };
        let deadline = self.now.mono + Duration::from_secs(3 * ROUND);
        while !is_done(self) {
            assert!(self.now.mono < deadline, "the nodes differ, or keep tombstones");
            self.heal();
        }
        self.check();
    }

    fn write(&mut self, node: usize, effect: Effect, edit: &dyn Fn(AppEditor<'_>)) -> Option<Dot> {
        let update = self.nodes[node].engine.update(self.now, edit).expect("a small write").update?;
        assert!(self.effects.insert(update, effect).is_none(), "two writes have the id {update:?}");
        Some(update)
    }

    fn expected(&self, node: usize, key: u8) -> u64 {
        let mut added = 0;
        let mut removed = 0;
        for (update, effect) in &self.effects {
            if effect.key == key && self.nodes[node].engine.vector().contains(*update) {
                added |= effect.added;
                removed |= effect.removed;
            }
        }
        added & !removed
    }
}

impl Stream {
    fn connects(&self, from: usize, to: usize) -> bool {
        self.from == Some(from) && self.to == Some(to)
    }
}
