//! A pod that restarts and writes every ten seconds, alongside two long-lived nodes.
//!
//! Recovery reads every replica id in the store, so a month of full restarts would take hours. Only the last restart of
//! each day runs in full. The others only add their record to the pod's store, like an incarnation that crashes before
//! it connects.

use std::time::{Duration, Instant};

use crdt_core::{Doc, Dot, LwwMap, Replica, ReplicaId};
use crdt_sync::proto::{Config, Engine, Now, PeerId, Record, Stored};

use crate::Failure;

type Map = LwwMap<u64, String>;

/// The number of pod restarts per day.
pub const STARTS: u64 = 8_640;
/// The pod overwrites this many keys in turn.
const KEYS: u64 = 10;
const FRAME_BUDGET: usize = 16 << 10;

/// The cost of the replica ids after the last day.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The number of ids.
    pub ids: usize,
    /// The heap memory of a document, in bytes.
    pub document: usize,
    /// The bytes of a stored state.
    pub stored: usize,
    /// The bytes in both directions, when the pod reconnects after one more restart.
    pub link: usize,
    /// The time to recover from a stored state.
    pub start: Duration,
    /// The time of a write, with a check of its token, while the token of the write before it is in use.
    pub write: Duration,
}

/// An engine and its store.
struct Node {
    engine: Engine<Map>,
    disk: Stored,
}

#[derive(Default)]
struct World {
    now: Now,
    /// A counter that gives each incarnation its seed and each link its id.
    serial: u64,
    writes: u64,
}

/// Lets the pod restart for some days. Then a new node joins.
///
/// # Errors
/// If a node rejects a frame or its own store, or shows a wrong value.
pub fn run(days: u64) -> Result<Cost, Failure> {
    let mut world = World::default();
    let mut pod = world.start(Stored::default())?;
    let mut near = world.start(Stored::default())?;
    let mut far = world.start(Stored::default())?;
    world.write(&mut pod)?;
    for _ in 0..days {
        world.simulate_crash_loop(&mut pod)?;
        pod = world.start(pod.disk)?;
        world.write(&mut pod)?;
        world.sync(&mut pod, &mut near)?;
        world.sync(&mut near, &mut far)?;
        far = world.start(far.disk)?;
        world.check(&far, &pod)?;
    }
    let mut new = world.start(Stored::default())?;
    world.sync(&mut near, &mut new)?;
    world.check(&world.recover_copy(&near)?, &pod)?;

    let stored = new.disk.state.iter().map(Vec::len).sum();
    let started_at = Instant::now();
    let mut new = world.start(new.disk)?;
    let start = started_at.elapsed();
    world.check(&new, &pod)?;
    pod = world.start(pod.disk)?;
    world.write(&mut pod)?;
    let link = world.sync(&mut pod, &mut new)?;
    let ids = new.engine.status().replicas;
    let document = new.engine.doc().stats().bytes;
    Ok(Cost { ids, document, stored, link, start, write: world.time_writes(&mut new)? })
}

impl World {
    fn start(&mut self, disk: Stored) -> Result<Node, Failure> {
        self.serial += 1;
        Ok(Node { engine: self.open(&disk)?, disk })
    }

    fn open(&self, disk: &Stored) -> Result<Engine<Map>, Failure> {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.serial.to_le_bytes());
        let mut config = Config::new("restarts");
        // The log is shorter than one day, so ids also travel in groups and in state transfers.
        config.log_bytes = config.max_update_bytes;
        config.store_log_bytes = config.max_update_bytes;
        Ok(Engine::recover(config, seed, self.now, disk)?)
    }

    fn recover_copy(&self, node: &Node) -> Result<Node, Failure> {
        Ok(Node { engine: self.open(&node.disk)?, disk: Stored::default() })
    }

    /// Returns the key and the value of the next write.
    fn next_write(&mut self) -> (u64, String) {
        self.writes += 1;
        (self.writes % KEYS, self.writes.to_string())
    }

    fn write(&mut self, node: &mut Node) -> Result<(), Failure> {
        let (key, value) = self.next_write();
        node.engine.update(self.now, |map| map.insert(key, value))?;
        self.store(node);
        Ok(())
    }

    /// Adds the records of one day's incarnations to the store, except for the last one.
    fn simulate_crash_loop(&mut self, pod: &mut Node) -> Result<(), Failure> {
        let mut doc: Doc<Map> = pod.engine.doc().clone();
        let last = pod.disk.records.last().ok_or("the last write is not in the store")?.index;
        for index in last + 1..last + STARTS {
            let (key, value) = self.next_write();
            // An odd factor gives each write a distinct, scattered id.
            let id =
                ReplicaId::from_u128(u128::from(self.writes).wrapping_mul(0x9e37_79b9_7f4a_7c15 << 64 | 1));
            let bytes = doc.update(&mut Replica::new(id), |map| map.insert(key, value)).encode()?;
            pod.disk.records.push(Record { index, number: Dot::new(id, 1), bytes: bytes.into() });
        }
        self.now = self.now.after(Duration::from_secs(10 * STARTS));
        Ok(())
    }

    fn store(&self, node: &mut Node) {
        while let Some(batch) = node.engine.poll_persist() {
            node.disk.apply(&batch);
            node.engine.persisted(self.now);
        }
    }

    /// Links two nodes until they have the same updates. Returns the bytes in both directions.
    fn sync(&mut self, one: &mut Node, other: &mut Node) -> Result<usize, Failure> {
        self.serial += 1;
        let link = PeerId(self.serial);
        let mut bytes = 0;
        one.engine.connected(link, "other", self.now);
        other.engine.connected(link, "one", self.now);
        for _ in 0..100 {
            while let sent @ 1.. = self.deliver(link, one, other)? + self.deliver(link, other, one)? {
                bytes += sent;
            }
            if one.engine.vector() == other.engine.vector() {
                one.engine.disconnected(link, self.now);
                other.engine.disconnected(link, self.now);
                return Ok(bytes);
            }
            self.now = self.now.after(Duration::from_millis(250));
            one.engine.handle_timeout(self.now);
            other.engine.handle_timeout(self.now);
        }
        Err("two nodes do not get the same updates".into())
    }

    fn deliver(&self, link: PeerId, from: &mut Node, to: &mut Node) -> Result<usize, Failure> {
        let mut bytes = 0;
        while let Some(frame) = from.engine.poll_transmit(link, FRAME_BUDGET, self.now) {
            to.engine.handle_frame(link, &frame, self.now)?;
            bytes += frame.len();
        }
        if let Some(digest) = from.engine.poll_datagram(link, self.now) {
            to.engine.handle_datagram(link, &digest, self.now)?;
            bytes += digest.len();
        }
        self.store(to);
        to.engine.poll_refused().map_or(Ok(bytes), |(_, error)| Err(error.into()))
    }

    /// Checks that a node shows the last write of each key, and has the same state as the pod.
    fn check(&self, node: &Node, pod: &Node) -> Result<(), Failure> {
        let shows_last_writes = (self.writes - KEYS + 1..=self.writes)
            .all(|write| node.engine.doc().get(&(write % KEYS)) == Some(&write.to_string()));
        let is_right = shows_last_writes && node.engine.vector().len() == self.writes;
        let is_same = node.engine.fingerprint() == pod.engine.fingerprint();
        if is_right && is_same { Ok(()) } else { Err("a node lacks a write".into()) }
    }

    fn time_writes(&mut self, node: &mut Node) -> Result<Duration, Failure> {
        const WRITES: u32 = 200;
        let started_at = Instant::now();
        let mut token = node.engine.token();
        for _ in 0..WRITES {
            let (key, value) = self.next_write();
            let written = node.engine.update(self.now, |map| map.insert(key, value))?;
            self.store(node);
            if !node.engine.covers_durably(&token) {
                return Err("a stored write does not count as durable".into());
            }
            token = written.token;
        }
        Ok(started_at.elapsed() / WRITES)
    }
}
