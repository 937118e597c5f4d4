//! Garbage collection frees the memory of removed keys, and no history resurrects one.
//!
//! The oracle knows all writes, and which writes each writer had seen. It finds the value of a key by definition: the
//! latest write that no other write of the key has seen. It knows nothing of tombstones.

use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::{Dot, LwwMap};
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, SimConfig, SimRng};
use crdt_sync::store::DiskFault;

use super::invariants::{Invariant, StableTombstones};
use crate::size;

type Settings = LwwMap<u8, u32>;

const KEYS: u8 = 12;
const SECOND: Duration = Duration::from_secs(1);

struct Write {
    key: u8,
    value: Option<u32>,
    rank: (Stamp, Dot),
    update: Dot,
    /// Everything that the writer had seen.
    seen: CausalContext,
}

struct History {
    cluster: Cluster<Settings>,
    writes: Vec<Write>,
    /// The commits of each disk before all nodes were linked. An earlier backup knows no members.
    initial_commits: Vec<u64>,
    invariant: StableTombstones,
    rng: SimRng,
    collected: u64,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut config = SimConfig::quic(3 + (seed % 2) as usize);
        config.names = true;
        config.disk = Some((Duration::from_millis(1), Duration::from_millis(300)));
        config.skew = Duration::ZERO;
        let cluster = Cluster::new(config, seed).expect("the configuration is valid");
        let rng = SimRng::seed_from_u64(seed);
        let invariant = StableTombstones::new(cluster.len());
        Self { cluster, writes: Vec::new(), initial_commits: Vec::new(), invariant, rng, collected: 0 }
    }

    fn run_for(&mut self, duration: Duration) {
        self.invariant.run_for(&mut self.cluster, duration);
    }

    fn write(&mut self, node: usize) {
        let (key, value) = (self.rng.random_range(0..KEYS), self.rng.random::<u32>());
        let value = self.rng.random_bool(0.5).then_some(value);
        let Some(seen) = self.cluster.engine(node).map(|engine| engine.doc().context()) else { return };
        let written = self.cluster.write(node, |map| match value {
            Some(value) => map.insert(key, value),
            None => _ = map.remove(&key),
        });
        let update = written.expect("it is up").update.expect("the removal of an absent key writes too");
        let engine = self.cluster.engine(node).expect("it is up");
        let delta = engine.delta_of(update).expect("it is new");
        let stamp = engine.doc().stamp(&key).expect("it was just written");
        self.invariant.record_write(node, update, &seen);
        self.writes.push(Write { key, value, rank: (stamp, delta.entries()[0].0), update, seen });
    }

    /// Runs random writes, partitions, crashes and restored backups, and repairs everything.
    fn play(&mut self) {
        let nodes = self.cluster.len();
        self.run_for(5 * SECOND);
        self.initial_commits = (0..nodes).map(|node| self.commits(node)).collect();
        for _ in 0..120 {
            let node = self.rng.random_range(0..nodes);
            match self.rng.random_range(0..100) {
                0..60 => self.write(node),
                60..66 => self.cluster.partition(&[&[node]]),
                66..74 => self.cluster.heal(),
                74..78 => self.cluster.crash(node),
                78..80 => {
                    self.cluster.crash(node);
                    let commits =
                        self.rng.random_range(1..20).min(self.commits(node) - self.initial_commits[node]);
                    self.invariant.before_restore(&self.cluster, node);
                    self.cluster.restore(node, commits as usize);
                    self.initial_commits[node] = 0;
                }
                80..90 => self.cluster.restart(node).expect("its own disk"),
                // Long enough for a stability round.
                _ => self.run_for(25 * SECOND),
            }
            let pause = Duration::from_millis(self.rng.random_range(0..1_500));
            self.run_for(pause);
            self.collected += u64::from(self.has_collected());
        }
        self.cluster.heal();
        (0..nodes).for_each(|node| self.cluster.restart(node).expect("its own disk"));
        self.invariant.converge(&mut self.cluster, 120 * SECOND);
    }

    /// Runs random writes beside stalled links and full disks. All members stay linked, so only the rules of a round protect them.
    fn play_with_delays(&mut self) {
        let nodes = self.cluster.len();
        self.run_for(5 * SECOND);
        for _ in 0..30 {
            let slow = self.rng.random_range(0..nodes);
            let delay = Duration::from_millis(self.rng.random_range(1_000..4_000));
            if self.rng.random_bool(0.3) {
                self.cluster.fail_disk(slow, Some(DiskFault::Full));
            } else {
                (0..nodes).for_each(|other| _ = self.cluster.stall(slow, other, delay));
            }
            for _ in 0..8 {
                let node = self.rng.random_range(0..nodes);
                self.write(node);
                self.write(slow);
                self.run_for(delay / 8);
            }
            self.cluster.fail_disk(slow, None);
        }
        self.invariant.converge(&mut self.cluster, 120 * SECOND);
    }

    fn commits(&self, node: usize) -> u64 {
        self.cluster.disk(node).expect("nodes have disks").commits()
    }

    /// Returns whether the first running node has collected the tombstone of a removal that the oracle knows.
    fn has_collected(&self) -> bool {
        let removals = self.writes.iter().filter(|write| write.value.is_none());
        let mut engines = self.cluster.engines();
        let Some((_, engine)) = engines.next() else { return false };
        let is_gone = |write: &Write| {
            engine.doc().context().contains(write.rank.1) && engine.doc().stamp(&write.key).is_none()
        };
        removals.into_iter().any(is_gone)
    }

    /// Returns the value of a key among the writes that reached the cluster.
    fn expected(&self, key: u8) -> Option<u32> {
        let vector = self.cluster.engine(0).expect("it is up").vector();
        let applied = || self.writes.iter().filter(|write| write.key == key && vector.contains(write.update));
        let latest = applied().filter(|write| !applied().any(|later| later.seen.contains(write.rank.1)));
        latest.max_by_key(|write| write.rank).and_then(|write| write.value)
    }

    fn check(&self, seed: u64) {
        for (node, engine) in self.cluster.engines() {
            for key in 0..KEYS {
                assert_eq!(
                    engine.doc().get(&key).copied(),
                    self.expected(key),
                    "seed {seed}: {key} at {node}"
                );
            }
        }
    }
}

#[test]
fn removed_keys_are_collected_and_stay_removed_in_random_histories() {
    let mut collected = 0;
    let seeds = size(10, 40);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut history = History::new(seed);
        history.play();
        history.check(seed);
        // Without faults, no tombstone is left.
        history.run_for(90 * SECOND);
        history.check(seed);
        for (node, engine) in history.cluster.engines() {
            let doc = engine.doc();
            let left = (0..KEYS).filter(|key| doc.stamp(key).is_some() && doc.get(key).is_none());
            assert_eq!(left.count(), 0, "seed {seed}: node {node} keeps removals");
        }
        assert!(history.invariant.collections > 0, "seed {seed}: the invariant was never checked");
        collected += history.collected;
    }
    assert!(collected > 5 * seeds, "{collected}: removals were forgotten between the faults, too");
}

#[test]
fn a_collection_waits_for_full_disks_and_stalled_links() {
    for seed in 0..size(6, 40) {
        println!("seed {seed}");
        let mut history = History::new(seed);
        history.play_with_delays();
        history.check(seed);
        assert!(history.invariant.collections > 0, "seed {seed}: the invariant was never checked");
    }
}
