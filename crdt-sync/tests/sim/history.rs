//! One run of a cluster, checked by an oracle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, OrSet, OrSetEditor};
use crdt_sync::proto::{Config, Engine, Event, Now, Token, WalkOutcome, WalkRole};
use crdt_sync::sim::{Act, Cluster, Plan, SimConfig, SimRng};
use rand::{RngExt, SeedableRng};

use crate::sim::GROUPED;
use crate::sim::oracle::{Effect, Oracle};

/// Counts the events of one run or of many. A test that looks for faults asserts that they occurred.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally(BTreeMap<&'static str, u64>);

impl Tally {
    pub(crate) fn get(&self, event: &str) -> u64 {
        self.0.get(event).copied().unwrap_or(0)
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(event, times)| self.count(event, *times));
    }

    fn count(&mut self, event: &'static str, times: u64) {
        *self.0.entry(event).or_default() += times;
    }
}

/// A cluster of sets, and its oracle.
pub(crate) struct History {
    pub(crate) cluster: Cluster<OrSet<u64>>,
    pub(crate) tally: Tally,
    /// Whether disks can lose acknowledged data.
    restores_backups: bool,
    /// Whether the logs have a size at which groups occur. Counting groups takes a tenth of the time.
    has_groups: bool,
    /// Whether streams deliver all frames in order, as causal order requires.
    has_reliable_streams: bool,
    loses_frames: bool,
    /// The time that a node can take to notice the end of a link.
    detection: Duration,
    /// Until then, a node can release a parked update of the last crashed node. No vector shows such a copy.
    parked_until: Duration,
    config: Config,
    oracle: Oracle,
    rng: SimRng,
    next_unique: u64,
    /// For each node, the number of updates that arrived in groups, and the number of duplicates.
    last_counters: BTreeMap<usize, (u64, u64)>,
    /// The nodes that are receiving a state transfer.
    receivers: BTreeSet<usize>,
}

/// Elements below this are inserted repeatedly, and all others once.
const SHARED: u64 = 6;
const TIMEOUT: Duration = Duration::from_secs(600);
/// Each lost frame restarts a state transfer, which needs many round trips if `walk_ranges` is small.
const LOSSY_TIMEOUT: Duration = TIMEOUT.saturating_mul(3);

impl History {
    pub(crate) fn new(config: SimConfig, seed: u64) -> Self {
        Self {
            restores_backups: false,
            has_groups: GROUPED.contains(&config.engine.log_bytes),
            has_reliable_streams: config.frame_loss + config.frame_duplication + config.frame_reordering
                == 0.0,
            loses_frames: config.frame_loss > 0.0,
            detection: config.detection,
            parked_until: Duration::ZERO,
            config: config.engine.clone(),
            cluster: Cluster::new(config, seed).expect("a configuration that works"),
            tally: Tally::default(),
            oracle: Oracle::default(),
            rng: SimRng::seed_from_u64(!seed),
            next_unique: SHARED,
            last_counters: BTreeMap::new(),
            receivers: BTreeSet::new(),
        }
    }

    /// Plays a plan, which ends with a repair, and then lets the cluster converge.
    pub(crate) fn play(&mut self, plan: &Plan) {
        self.restores_backups = plan.restores > 0;
        for (at, act) in plan.draw(self.cluster.len(), &mut self.rng) {
            self.run_until(at);
            self.act(act);
        }
        self.converge();
        self.finish();
    }

    fn repair(&mut self) {
        self.cluster.heal();
        for node in 0..self.cluster.len() {
            self.cluster.fail_disk(node, None);
            self.cluster.thaw(node);
            self.restart(node);
        }
    }

    fn act(&mut self, act: Act) {
        match act {
            Act::Write { node, .. } => self.write(node),
            Act::Partition { group } => self.cluster.partition(&[&group]),
            Act::Heal => self.cluster.heal(),
            Act::Cut { a, b } => self.cluster.cut(a, b),
            Act::Crash { node } => self.crash(node),
            Act::Restart { node } => self.restart(node),
            Act::Restore { node, commits } => self.restore(node, commits),
            Act::Disk { node, fault } => self.cluster.fail_disk(node, fault),
            Act::Clock { node, ahead } => self.cluster.set_clock(node, ahead),
            Act::Freeze { node } => self.cluster.freeze(node),
            Act::Thaw { node } => self.cluster.thaw(node),
            Act::Repair => self.repair(),
            _ => unreachable!("every act is known"),
        }
    }

    /// Makes a random write that inserts or removes one or two elements.
    fn write(&mut self, node: usize) {
        let Some(engine) = self.cluster.engine(node) else { return };
        let status = engine.status();
        if status.frozen {
            return;
        }
        let has_chunks = status.limits.iter().any(|line| line.limit == "max_pending_bytes" && line.used > 0);
        let before = engine.vector().clone();
        let shown: Vec<u64> = engine.doc().sorted().into_iter().copied().collect();
        let live = self.oracle.live(&before);
        let mut effect = Effect::default();
        for _ in 0..self.rng.random_range(1..=2u8) {
            self.choose(&shown, &mut effect);
        }
        for element in effect.added.union(&effect.removed) {
            effect.superseded.extend(live.iter().filter(|(_, live)| live == element));
        }
        let edit = |set: OrSetEditor<'_, u64>| {
            effect.removed.iter().for_each(|element| assert!(set.remove(element), "{element} was shown"));
            effect.added.iter().for_each(|element| set.insert(*element));
        };
        let written = self.cluster.write(node, edit).expect("the node is up");
        let Some(update) = written.update else { return };
        effect.seen = self.cluster.engine(node).expect("the node is up").vector().clone();
        self.tally.count("writes", 1);
        self.tally.count("writes within a walk", u64::from(has_chunks || self.receivers.contains(&node)));
        self.tally.count("removals", u64::from(!effect.removed.is_empty()));
        self.oracle.record(update, effect);
    }

    /// Chooses an element to insert or remove.
    fn choose(&mut self, shown: &[u64], effect: &mut Effect) {
        let remove = self.rng.random_bool(0.45);
        if remove {
            if shown.is_empty() {
                return;
            }
            let element = shown[self.rng.random_range(0..shown.len())];
            if !effect.added.contains(&element) {
                effect.removed.insert(element);
            }
        } else if self.rng.random_bool(0.5) {
            effect.added.insert(self.next_unique);
            self.next_unique += 1;
        } else {
            let element = self.rng.random_range(0..SHARED);
            if !effect.removed.contains(&element) {
                effect.added.insert(element);
            }
        }
    }

    fn crash(&mut self, node: usize) {
        if self.cluster.engine(node).is_none() {
            return;
        }
        let acknowledged = self.acknowledged();
        self.cluster.crash(node);
        self.parked_until = self.cluster.now() + self.detection;
        self.receivers.remove(&node);
        self.last_counters.remove(&node);
        self.tally.count("restarts", 1);
        self.mark_lost();
        let surviving = self.oracle.surviving();
        if !self.restores_backups {
            assert!(surviving.is_superset(&acknowledged), "an acknowledged write is lost with node {node}");
        }
        self.tally.count("acknowledged before a crash", acknowledged.len());
    }

    /// Returns the updates that a node reports as durable, or that another node has a copy of.
    fn acknowledged(&self) -> CausalContext {
        let surviving = self.oracle.surviving();
        let updates = surviving.iter().flat_map(|(id, seqs)| {
            seqs.iter().flat_map(|(first, last)| first..=last).map(move |seq| Dot::new(id, seq))
        });
        let acknowledged = |update: &Dot| {
            let token = Token::new(CausalContext::from_iter([*update]));
            let mut engines = self.cluster.engines().map(|(_, engine)| engine);
            engines.any(|engine| {
                engine.covers_durably(&token) || self.has_disks() && engine.replicas_covering(&token) > 0
            })
        };
        updates.filter(acknowledged).collect()
    }

    fn has_disks(&self) -> bool {
        self.cluster.disk(0).is_some()
    }

    /// Returns the vector with which a node would start from its disk.
    fn on_disk(&self, node: usize) -> Option<CausalContext> {
        let (disk, config) = (self.cluster.disk(node)?, &self.config);
        let engine = Engine::<OrSet<u64>>::recover(config.clone(), [0; 32], Now::default(), &disk.content());
        Some(engine.expect("a disk holds what was written").vector().clone())
    }

    /// Starts a node, and checks that it has exactly the updates on its disk.
    fn restart(&mut self, node: usize) {
        let down = self.cluster.engine(node).is_none();
        let stored = self.on_disk(node).filter(|_| down);
        self.cluster.restart(node).expect("it started before");
        if let (Some(stored), Some(engine)) = (stored, self.cluster.engine(node)) {
            assert_eq!(engine.vector(), &stored);
            self.tally.count("updates found on disk", stored.len());
            let disk = self.cluster.disk(node).expect("it was read");
            let content = disk.content();
            self.tally.count("states half on disk", u64::from(!content.unfinished.is_empty()));
            let groups = content.records.iter().filter(|record| record.bytes[0] == 0).count();
            self.tally.count("groups found on disk", groups as u64);
            self.check(node);
        }
    }

    /// Restores a backup. Updates acknowledged after it may be lost.
    fn restore(&mut self, node: usize, commits: usize) {
        let before = self.on_disk(node).map_or(0, |stored| stored.len());
        self.cluster.restore(node, commits);
        let after = self.on_disk(node).map_or(0, |stored| stored.len());
        self.tally.count("updates missing in a backup", before - after);
        self.mark_lost();
    }

    /// Marks updates as lost if no running node and no disk of a stopped node has them.
    fn mark_lost(&mut self) {
        let down = (0..self.cluster.len()).filter(|node| self.cluster.engine(*node).is_none());
        let disks: Vec<CausalContext> = down.filter_map(|node| self.on_disk(node)).collect();
        let up = self.cluster.engines().map(|(_, engine)| engine.held());
        let left: Vec<&CausalContext> = up.chain(&disks).collect();
        let (lost, saved) = self.oracle.mark_lost(&left);
        self.tally.count("updates lost with their last holder", lost);
        self.tally.count("updates that survived a crash", saved);
    }

    pub(crate) fn run_until(&mut self, end: Duration) {
        while let Some(step) = self.cluster.step(end) {
            if step.at <= self.parked_until {
                for (_, engine) in self.cluster.engines() {
                    self.oracle.mark_recovered(engine.held());
                }
            }
            let mut touched: BTreeSet<usize> = step.events.iter().map(|(node, _)| *node).collect();
            // A chunk causes no event.
            touched.extend(&self.receivers);
            for (node, event) in &step.events {
                self.count_event(*node, event);
            }
            for node in touched {
                self.count_groups(node);
                self.check(node);
            }
        }
        assert_eq!(self.cluster.next_refusal(), None, "honest nodes refuse each other nothing");
    }

    fn count_event(&mut self, node: usize, event: &Event) {
        match event {
            Event::Diverged { .. } | Event::ReplicaIdReused { .. } => self.tally.count("diverged", 1),
            Event::WalkStarted { role: WalkRole::Receiver, .. } => _ = self.receivers.insert(node),
            Event::WalkFinished { role: WalkRole::Receiver, outcome, .. } => {
                self.receivers.remove(&node);
                match outcome {
                    WalkOutcome::Complete => self.tally.count("walks complete", 1),
                    WalkOutcome::Overflow => self.tally.count("walks overflowed", 1),
                    _ => self.tally.count("walks cut", 1),
                }
            }
            _ => {}
        }
    }

    /// Counts groups, and those of which the node already knew a part.
    fn count_groups(&mut self, node: usize) {
        let Some(engine) = self.cluster.engine(node).filter(|_| self.has_groups) else { return };
        let counters = engine.status().counters;
        let before =
            self.last_counters.insert(node, (counters.in_groups, counters.duplicates)).unwrap_or_default();
        let new = counters.in_groups > before.0;
        self.tally.count("groups taken", u64::from(new));
        self.tally.count("groups known in part", u64::from(new && counters.duplicates > before.1));
    }

    /// Checks that a node shows exactly the value of the updates in its vector.
    fn check(&mut self, node: usize) {
        let Some(engine) = self.cluster.engine(node) else { return };
        let (applied, now) = (engine.vector(), self.cluster.now());
        let shown: BTreeSet<u64> = engine.doc().iter().copied().collect();
        self.tally.count("checks", 1);
        self.tally.count("checks within one walk", u64::from(self.receivers.contains(&node)));
        assert_eq!(shown, self.oracle.value(applied), "node {node} at {now:?}");
        assert!(!engine.is_partial(), "node {node} at {now:?}");
        if self.has_reliable_streams {
            assert_eq!(
                self.oracle.causal_violation(applied),
                None,
                "an update lacks its past on node {node} at {now:?}"
            );
        }
    }

    fn converge(&mut self) {
        let begin = self.cluster.now();
        let cut_before = self.tally.get("walks cut");
        while !self.cluster.is_converged() {
            let has_restarted = self.loses_frames && self.tally.get("walks cut") > cut_before;
            if self.cluster.now() >= begin + if has_restarted { LOSSY_TIMEOUT } else { TIMEOUT } {
                break;
            }
            self.run_until(self.cluster.now() + Duration::from_millis(100));
        }
        let converged = self.cluster.converge(Duration::ZERO);
        assert!(converged.is_ok(), "{converged:?}");
    }

    /// Checks that every node has all updates that survived, and shows exactly their value.
    fn finish(&mut self) {
        let surviving = self.oracle.surviving();
        for (node, engine) in self.cluster.engines() {
            assert_eq!(engine.vector(), &surviving, "node {node} has every update that can be had");
            let shown: BTreeSet<u64> = engine.doc().iter().copied().collect();
            assert_eq!(shown, self.oracle.value(&surviving), "node {node}");
        }
        self.tally.count("runs", 1);
        self.tally.count("concurrent add and remove", self.oracle.concurrent_add_and_remove());
        for counters in self.cluster.engines().map(|(_, it)| it.status().counters).collect::<Vec<_>>() {
            self.tally.count("updates received again", counters.duplicates);
            self.tally.count("questions in walks", counters.walk_questions_in);
            self.tally.count("updates trimmed from logs", counters.trimmed);
            self.tally.count("updates put into groups", counters.compacted);
            self.tally.count("updates held", counters.held);
            self.tally.count("updates that were too many to hold", counters.not_held);
        }
        let traffic = self.cluster.traffic();
        self.tally.count("frames", traffic.frames);
        self.tally.count("frames lost", traffic.frames_lost);
        self.tally.count("frames doubled", traffic.frames_doubled);
        self.tally.count("frames reordered", traffic.frames_reordered);
        self.tally.count("connections cut", traffic.cuts);
    }
}
