//! Nodes with partitions, crashes, old backups, freezes, failing disks and short logs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crdt_core::{BoundedCounter, Crdt, Text};
use crdt_sync::proto::{Event, WalkOutcome, WalkRole};
use crdt_sync::sim::{Act, Cluster, Links, Plan, SimConfig, SimRng};
use crdt_sync::store::DiskFault;
use rand::{RngExt, SeedableRng};

use super::oracle::{Ledger, Oracle, book};

/// A sale waits for the store. A text gives the document the compact format, which prefers state transfers.
#[derive(Crdt)]
struct Shop {
    ledger: Ledger,
    stock: BoundedCounter,
    notes: Text,
}

const PLAN: Plan = Plan {
    duration: Duration::from_secs(6),
    writes: 80,
    partitions: 1,
    cuts: 3,
    crashes: 2,
    restores: 1,
    disk_faults: 2,
    clock_jumps: 0,
    freezes: 3,
};
/// The nodes link before the plan begins.
const START: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(60);

fn pick<T: Copy>(rng: &mut SimRng, values: &[T]) -> T {
    values[rng.random_range(0..values.len())]
}

fn config(rng: &mut SimRng) -> SimConfig {
    let millis = Duration::from_millis;
    let mut config = SimConfig::quic(pick(rng, &[2, 3, 3, 4, 5, 7]));
    config.links = match rng.random_range(0..5) {
        0 => Links::Rings(1),
        1 => Links::Pairs((1..config.nodes).map(|leaf| (0, leaf)).collect()),
        _ => Links::All,
    };
    config.names = rng.random_bool(0.8);
    config.latency = (millis(1), millis(pick(rng, &[20, 150])));
    config.detection = millis(pick(rng, &[100, 2_000]));
    config.reconnect = (millis(10), millis(500));
    config.frame_budget = pick(rng, &[60, 16 << 10]);
    config.disk = pick(rng, &[None, Some(20), Some(300)]).map(|max| (millis(1), millis(max)));
    let engine = &mut config.engine;
    engine.max_update_bytes = 1024;
    engine.log_bytes = pick(rng, &[1024, 6 << 10, 1 << 20]);
    engine.held_bytes = pick(rng, &[400, 1 << 20]);
    engine.walk_entries = pick(rng, &[4, 256]);
    engine.walk_retry = millis(pick(rng, &[100, 1_000]));
    // A snapshot can take several batches, so that a crash falls between them.
    engine.store_batch_bytes = pick(rng, &[200, 1 << 20]);
    engine.batch_bytes = pick(rng, &[200, 64 << 10]);
    config
}

/// The hard cases that the histories have reached.
#[derive(Debug, Default)]
struct Coverage {
    complete_transfers: u64,
    cut_transfers: u64,
    dropped_while_frozen: u64,
}

struct History<'a> {
    cluster: Cluster<Shop>,
    oracle: Oracle,
    /// The fingerprint of each node after the last step.
    fingerprints: BTreeMap<usize, u128>,
    /// The coming acts, sorted by their times.
    acts: VecDeque<(Duration, Act)>,
    rng: SimRng,
    reached: &'a mut Coverage,
}

impl History<'_> {
    fn act(&mut self, act: Act) -> Result<(), String> {
        match act {
            Act::Write { node, seed } => self.write(node, seed),
            Act::Partition { group } => self.cluster.partition(&[&group]),
            Act::Heal => self.cluster.heal(),
            Act::Cut { a, b } => self.cluster.cut(a, b),
            Act::Crash { node } => self.cluster.crash(node),
            Act::Restart { node } => self.restart(node)?,
            Act::Restore { node, commits } => self.cluster.restore(node, commits),
            Act::Disk { node, fault } => self.cluster.fail_disk(node, fault),
            Act::Freeze { node } => self.cluster.freeze(node),
            Act::Thaw { node } => self.thaw(node)?,
            Act::Repair => self.repair()?,
            _ => unreachable!("the plan has no other act"),
        }
        Ok(())
    }

    fn write(&mut self, node: usize, seed: u64) {
        let Some(engine) = self.cluster.engine(node).filter(|engine| !engine.status().frozen) else { return };
        let past = engine.vector().clone();
        let mut rng = SimRng::seed_from_u64(seed);
        let written = self.cluster.write(node, |shop| {
            match rng.random_range(0..20) {
                0 => shop.stock.add(10),
                1 | 2 => _ = shop.stock.sub(1),
                3 => shop.notes.insert(0, "note"),
                _ => {}
            }
            book(&shop.ledger, &mut rng)
        });
        self.oracle.record(past, &written.expect("a local write never waits"));
    }

    fn restart(&mut self, node: usize) -> Result<(), String> {
        self.cluster.restart(node).expect("it started before");
        self.check(node).map_err(|reason| format!("{reason}, after a restart"))
    }

    fn thaw(&mut self, node: usize) -> Result<(), String> {
        self.cluster.thaw(node);
        self.check(node)
    }

    fn repair(&mut self) -> Result<(), String> {
        self.cluster.heal();
        for node in 0..self.cluster.len() {
            self.cluster.fail_disk(node, None);
            self.thaw(node)?;
            self.restart(node)?;
        }
        Ok(())
    }

    /// Performs the next step of the cluster, or else the next act.
    fn advance(&mut self) -> Result<(), String> {
        let end = self.acts.front().map_or(self.cluster.now() + START, |(at, _)| *at);
        let Some(step) = self.cluster.step(end) else {
            return self.acts.pop_front().map_or(Ok(()), |(_, act)| self.act(act));
        };
        let mut changed = BTreeSet::new();
        for (node, event) in step.events {
            self.disturb(node, &event);
            match event {
                Event::WalkFinished { role: WalkRole::Receiver, outcome, .. } => {
                    self.reached.complete_transfers += u64::from(outcome == WalkOutcome::Complete);
                    self.reached.cut_transfers += u64::from(outcome == WalkOutcome::Cut);
                    changed.insert(node);
                }
                Event::Applied { .. } => _ = changed.insert(node),
                _ => {}
            }
        }
        // A bug can change a document without an event.
        for (node, engine) in self.cluster.engines() {
            let fingerprint = engine.fingerprint();
            if self.fingerprints.insert(node, fingerprint) != Some(fingerprint) {
                changed.insert(node);
            }
        }
        for node in changed {
            self.check(node)?;
        }
        self.cluster.next_refusal().map_or(Ok(()), Err)
    }

    /// Adds faults during a state transfer and during its snapshot. Random times rarely hit these moments.
    fn disturb(&mut self, node: usize, event: &Event) {
        let acts = match event {
            Event::WalkStarted { role: WalkRole::Receiver, .. } => {
                vec![Act::Freeze { node }, Act::Thaw { node }]
            }
            Event::WalkMerged { .. } => vec![
                Act::Disk { node, fault: Some(DiskFault::Full) },
                Act::Write { node, seed: self.rng.random() },
                Act::Disk { node, fault: None },
                Act::Crash { node },
                Act::Restart { node },
            ],
            _ => return,
        };
        let mut at = self.cluster.now();
        if at > START + PLAN.duration || self.rng.random_bool(0.6) {
            return;
        }
        for act in acts {
            self.acts.insert(self.acts.partition_point(|(other, _)| *other <= at), (at, act));
            at += Duration::from_millis(self.rng.random_range(0..50));
        }
    }

    fn check(&self, node: usize) -> Result<(), String> {
        let Some(engine) = self.cluster.engine(node) else { return Ok(()) };
        let checked = self.oracle.check(engine.vector(), &engine.doc().ledger);
        checked.map_err(|reason| format!("{reason} on node {node} at {:?}", self.cluster.now()))
    }
}

fn play(seed: u64, reached: &mut Coverage) -> Result<(), String> {
    let mut rng = SimRng::seed_from_u64(seed);
    let cluster = Cluster::new(config(&mut rng), seed).expect("a valid configuration");
    let acts = PLAN.draw(cluster.len(), &mut rng).into_iter().map(|(at, act)| (START + at, act)).collect();
    let mut history =
        History { cluster, oracle: Oracle::default(), fingerprints: BTreeMap::new(), acts, rng, reached };
    while !history.acts.is_empty() || !history.cluster.is_converged() && history.cluster.now() < TIMEOUT {
        history.advance()?;
    }
    for (_, engine) in history.cluster.engines() {
        history.reached.dropped_while_frozen += engine.status().counters.not_held;
    }
    history.cluster.converge(Duration::ZERO).map(drop).map_err(|error| error.to_string())
}

#[test]
fn no_node_shows_an_update_before_its_past() {
    let mut reached = Coverage::default();
    super::play_all(super::seeds(), |seed| play(seed, &mut reached));
    println!("{reached:?}");
    let minimum = super::seeds().count() as u64 / 50;
    assert!(reached.cut_transfers >= minimum, "{reached:?}");
    assert!(reached.complete_transfers.min(reached.dropped_while_frozen) >= 20 * minimum, "{reached:?}");
}

/// A transfer begins after a sale and a further write of its donor. A second sale then holds that write back on the links.
#[test]
fn no_transfer_passes_on_a_write_that_waits_for_the_store() {
    assert_eq!(play(18_466, &mut Coverage::default()), Ok(()));
}
