//! Runs the pods of a history under random writes, and compares their reads with the oracle.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_sync::sim::SimRng;
use crdt_sync::{GoneForGood, Node};
use rand::RngExt;
use rand::seq::IteratorRandom;
use tokio::time::{Instant, sleep};

use super::model::{Edit, End, Gateway, Key, Model, Violation};
use crate::disk::{Disk, try_open};
use crate::network::{Network, SERVICE};
use crate::pod::identity;

pub(super) const MAX_TTL: Duration = Duration::from_secs(25);
const TICK: Duration = Duration::from_millis(250);
/// All keys are compared at this interval, and a written key also before and after the write.
const TICKS_PER_CHECK: u64 = 20;
/// A member cannot be retired until its links have timed out.
const RETIRE_AFTER: Duration = Duration::from_secs(20);
/// The time limit for a recovery.
const LIMIT: Duration = Duration::from_secs(600);

/// The settings of one incarnation.
#[derive(Clone)]
pub(super) struct Spec {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) disk: Option<Disk>,
    pub(super) few_links: bool,
    pub(super) reuses_ids: bool,
    pub(super) clock_ahead: Duration,
}

pub(super) struct Pod {
    pub(super) spec: Spec,
    pub(super) node: Node<Gateway>,
}

/// The mechanism that deletes ended keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Collection {
    Round,
    /// Each pod deletes the keys that have ended by its own data and clock. This is a planted bug.
    LocalSweep,
}

pub(super) struct Cluster {
    pub(super) network: Network,
    pub(super) model: Model,
    /// The pods that have joined.
    pub(super) pods: BTreeMap<String, Pod>,
    pub(super) is_writing: bool,
    /// The first violation of each key.
    pub(super) violations: BTreeMap<Key, Violation>,
    rng: SimRng,
    collection: Collection,
    joining: Vec<Pod>,
    /// The clocks of the crashed pods that are still members.
    crashed: BTreeMap<String, Duration>,
    /// The pods that never return, with the time of their retirement.
    lost: BTreeMap<String, Instant>,
    /// The names that each pod has retired.
    retirements: BTreeMap<String, Vec<String>>,
    ticks: u64,
    started_at: Instant,
    steps: Vec<String>,
}

impl Cluster {
    pub(super) fn new(network: Network, rng: SimRng, collection: Collection) -> Self {
        Self {
            network,
            model: Model::default(),
            pods: BTreeMap::new(),
            is_writing: false,
            violations: BTreeMap::new(),
            rng,
            collection,
            joining: Vec::new(),
            crashed: BTreeMap::new(),
            lost: BTreeMap::new(),
            retirements: BTreeMap::new(),
            ticks: 0,
            started_at: Instant::now(),
            steps: Vec::new(),
        }
    }

    pub(super) fn log(&mut self, step: impl Display) {
        self.steps.push(format!("{:8.3} {step}", self.started_at.elapsed().as_secs_f64()));
    }

    /// Starts the first pod. Its first write marks the pods that have joined its cluster.
    pub(super) async fn found(&mut self, spec: Spec) {
        self.start(spec).await;
        let node = self.joining[0].node.clone();
        node.wait_ready(LIMIT).await.unwrap();
        let key = self.model.new_key();
        self.model.write(&node, key, Edit::Insert(MAX_TTL));
        self.until_joined().await;
    }

    pub(super) async fn start(&mut self, spec: Spec) {
        self.log(format!("start {} at {}, {:?} ahead", spec.name, spec.address, spec.clock_ahead));
        self.network.simulation.set_clock_ahead(&spec.name, spec.clock_ahead);
        let listed = self.pods.values().chain(&self.joining).map(|pod| pod.spec.address);
        self.network.simulation.set_addresses(SERVICE, listed.chain([spec.address]).collect());
        let mut node = Node::builder().listen(spec.address).identity(identity(&spec.name)).peers([SERVICE]);
        if spec.few_links {
            node = node.few_links();
        }
        if spec.reuses_ids {
            node = node.reuse_replica_ids();
        }
        if let Some(disk) = &spec.disk {
            node = node.store(try_open(disk).unwrap());
        }
        self.joining.push(Pod { node: node.start().await.unwrap(), spec });
    }

    pub(super) async fn shut_down(&mut self, name: &str) -> Spec {
        self.log(format!("shut down {name}"));
        let pod = self.pods.remove(name).unwrap();
        pod.node.shutdown().await;
        self.network.simulation.unbind(pod.spec.address);
        pod.spec
    }

    /// Cuts the power of a pod. Returns its settings, with the surviving part of its disk.
    pub(super) fn crash(&mut self, name: &str) -> Spec {
        self.log(format!("crash {name}"));
        let pod = self.pods.remove(name).unwrap();
        self.network.simulation.unbind(pod.spec.address);
        self.crashed.insert(pod.spec.name.clone(), pod.spec.clock_ahead);
        let disk = pod.spec.disk.as_ref().map(|disk| disk.after_power_failure(&mut self.rng));
        pod.node.abort();
        Spec { disk, ..pod.spec }
    }

    /// Lets an operator retire a stopped pod, when there is no partition.
    pub(super) fn give_up(&mut self, name: String) {
        self.lost.insert(name, Instant::now() + RETIRE_AFTER);
    }

    /// Lets the operator repeat the calls of a pod whose data is lost, because it may have had the only record of them.
    pub(super) fn repeat_retirements_of(&mut self, pod: &str) {
        for name in self.retirements.remove(pod).unwrap_or_default() {
            self.give_up(name);
        }
    }

    pub(super) fn correct_clocks(&mut self, ahead: Duration) {
        self.log("correct the clocks");
        for pod in self.pods.values_mut() {
            pod.spec.clock_ahead = ahead;
            self.network.simulation.set_clock_ahead(&pod.spec.name, ahead);
        }
    }

    pub(super) async fn run(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            self.tick().await;
        }
    }

    pub(super) async fn until_joined(&mut self) {
        self.until("all pods have joined", |cluster| cluster.joining.is_empty()).await;
    }

    pub(super) async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = Instant::now() + LIMIT;
        while !holds(self) {
            assert!(Instant::now() < end, "waited in vain until {what}");
            self.run(4 * TICK).await;
        }
    }

    pub(super) fn has_lost_members(&self) -> bool {
        !self.lost.is_empty()
    }

    pub(super) fn slowest_ms(&self) -> u64 {
        self.pods.values().map(|pod| pod.node.now().millis()).min().unwrap()
    }

    async fn tick(&mut self) {
        sleep(TICK).await;
        self.ticks += 1;
        let has_joined = |pod: &mut Pod| {
            pod.node.readiness().is_ready() && pod.node.read(|doc| doc.journal.contains(&(0, 0))).unwrap()
        };
        for pod in Vec::from_iter(self.joining.extract_if(.., has_joined)) {
            self.admit(pod);
        }
        self.retire_lost();
        if self.is_writing && self.rng.random_ratio(1, 2) {
            self.write();
        }
        // Without writes, only a collection or the time can change a read.
        let interval = if self.is_writing { TICKS_PER_CHECK } else { 4 * TICKS_PER_CHECK };
        if self.ticks.is_multiple_of(interval) {
            for key in Vec::from_iter(self.model.keys()) {
                self.check(key);
            }
            self.sweep();
        }
    }

    /// A pod that is behind all members may miss keys that had expired for all of them before it joined.
    fn admit(&mut self, pod: Pod) {
        self.log(format!("{} has joined", pod.spec.name));
        let members =
            self.pods.values().map(|pod| pod.spec.clock_ahead).chain(self.crashed.values().copied());
        let lag = members.min().unwrap_or_default().saturating_sub(pod.spec.clock_ahead);
        let now_ms = pod.node.now().millis();
        let disputed = End::AtMillis(now_ms + 1)..=End::AtMillis(now_ms + lag.as_millis() as u64);
        for key in Vec::from_iter(self.model.keys()) {
            let mut ends = self.pods.values().filter_map(|member| self.model.end_on(&member.node, key));
            if ends.any(|end| disputed.contains(&end)) {
                self.model.abandon(key);
            }
        }
        self.crashed.remove(&pod.spec.name);
        self.pods.insert(pod.spec.name.clone(), pod);
    }

    fn retire_lost(&mut self) {
        if !self.network.routes().far_side.is_empty() {
            // The other side learns of a crash only after the partition.
            self.lost.values_mut().for_each(|at| *at = Instant::now() + RETIRE_AFTER);
        }
        let due = self.lost.iter().filter(|(_, at)| **at <= Instant::now());
        for name in Vec::from_iter(due.map(|(name, _)| name.clone())) {
            self.lost.remove(&name);
            let node = &self.pods.values().next().unwrap().node;
            let result = node.retire(&name, GoneForGood);
            self.retirements.entry(node.name().to_owned()).or_default().push(name.clone());
            self.crashed.remove(&name);
            self.log(format!("retire {name}: {result:?}"));
        }
    }

    fn write(&mut self) {
        let node = self.pods.values().choose(&mut self.rng).unwrap().node.clone();
        let ttl = MAX_TTL.mul_f64(self.rng.random_range(0.2..1.0));
        // The oldest of the recent keys have usually ended, and may be in collection.
        let recent = self.model.keys().rev().take(*[4, 12].iter().choose(&mut self.rng).unwrap());
        let (key, edit) = match (recent.choose(&mut self.rng), self.rng.random_range(0..20)) {
            (None, _) | (_, 0..=2) => (self.model.new_key(), Edit::Insert(ttl)),
            (Some(key), 3..=11) => (key, Edit::Touch(ttl)),
            (Some(key), 12) => (key, Edit::ChangeIfLive),
            (Some(key), 13 | 14) => (key, Edit::Change),
            (Some(key), 15 | 16) => (key, Edit::Remove),
            (Some(key), 17 | 18) => (key, Edit::Entry(ttl)),
            (Some(key), _) => (key, Edit::Insert(ttl)),
        };
        self.check(key);
        self.log(format!("{} writes key {key}: {edit:?}", node.name()));
        self.model.write(&node, key, edit);
        self.check(key);
    }

    fn check(&mut self, key: Key) {
        let mut results = self.pods.iter().map(|(name, pod)| (name, self.model.check(&pod.node, key)));
        let Some((name, violation)) = results.find_map(|(name, result)| Some((name, result.err()?))) else {
            return;
        };
        assert!(self.collection == Collection::LocalSweep, "{name} reads key {key}: {violation:?}");
        self.violations.entry(key).or_insert(violation);
    }

    fn sweep(&self) {
        for Pod { node, .. } in self.pods.values().filter(|_| self.collection == Collection::LocalSweep) {
            node.import(node.read(|doc| doc.collect_expired(&doc.context(), node.now())).unwrap()).unwrap();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        println!("{}\nfailed at {:?}", self.steps.join("\n"), self.started_at.elapsed());
        for Pod { spec, node } in self.pods.values().chain(&self.joining) {
            let status = node.status().unwrap().engine;
            let reasons = node.readiness().reasons;
            println!(
                "{}: {} expired, blockers {:?}, {reasons:?}",
                spec.name, status.expired, status.blockers
            );
        }
    }
}
