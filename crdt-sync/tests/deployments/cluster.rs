//! Starts and stops the pods of a history under writes, and checks each first readiness and each shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::{self, File};
use std::time::Duration;

use crdt_sync::sim::SimRng;
use crdt_sync::store::RedbStore;
use crdt_sync::{GoneForGood, Node};
use rand::RngExt;
use rand::seq::IteratorRandom;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::disk::Disk;
use crate::model::{App, Edit, Model, WriteIds, has_garbage, journal};
use crate::network::{Network, SERVICE};
use crate::pod::Spec;
#[cfg(not(feature = "host"))]
use crate::stand_in::AsHost;

const KEYS: u8 = 4;
/// The interval of readiness probes.
const TICK: Duration = Duration::from_millis(20);
/// The time limit for a recovery. Unreachable members share one dial in ten seconds.
const LIMIT: Duration = Duration::from_secs(600);
/// The drop of a simulated node cannot block, so its process lives this much longer. That covers the whole shutdown.
const EXIT_TIME: Duration = Duration::from_secs(10);

pub(crate) struct Pod {
    pub(crate) spec: Spec,
    pub(crate) node: Node<App>,
    /// The writes that the pod must have at its first readiness. `None` after that.
    awaited: Option<WriteIds>,
}

pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) rng: SimRng,
    pub(crate) model: Model,
    pub(crate) pods: BTreeMap<String, Pod>,
    /// The mean number of ticks between two writes, if the pods write.
    pub(crate) write_interval: Option<u32>,
    /// When the last DNS outage ends.
    pub(crate) dns_up_at: Instant,
    /// During a restore, the writes of the backups. No pod may be ready without them.
    pub(crate) restored_writes: WriteIds,
    /// The former pods that may block garbage collection.
    lost: BTreeSet<String>,
    starting: Vec<(Spec, JoinHandle<Pod>)>,
    started_at: Instant,
    steps: Vec<String>,
}

impl Pod {
    /// Returns whether the pod has joined the cluster that made the first write.
    pub(crate) fn has_data(&self) -> bool {
        self.awaited.is_none() && self.node.read(|app| app.journal.contains(&0)).unwrap()
    }
}

impl Cluster {
    pub(crate) fn new(network: Network, rng: SimRng) -> Self {
        Self {
            network,
            rng,
            model: Model::default(),
            pods: BTreeMap::new(),
            write_interval: None,
            dns_up_at: Instant::now(),
            restored_writes: WriteIds::new(),
            lost: BTreeSet::new(),
            starting: Vec::new(),
            started_at: Instant::now(),
            steps: Vec::new(),
        }
    }

    pub(crate) fn log(&mut self, step: impl Display) {
        self.steps.push(format!("{:8.3} {step}", self.started_at.elapsed().as_secs_f64()));
    }

    pub(crate) fn start(&mut self, spec: Spec) {
        self.log(format!("start {} at {} with {:?}", spec.name, spec.address, spec.peer));
        self.lost.remove(&spec.name);
        let donors = self.pods.values().filter(|pod| pod.has_data());
        let mut awaited =
            donors.map(|pod| journal(&pod.node)).reduce(|all, one| &all & &one).unwrap_or_default();
        if spec.disk.as_ref().is_some_and(|disk| !disk.bytes().is_empty()) {
            // A restarted pod may serve its stored data.
            awaited.retain(|id| *id == 0);
        }
        awaited.extend(&self.restored_writes);
        let listed = spec.clone();
        let pod = async move { Pod { node: spec.clone().start().await, spec, awaited: Some(awaited) } };
        self.starting.push((listed, tokio::spawn(pod)));
    }

    pub(crate) async fn write(&mut self, name: &str, edit: Edit) {
        self.log(format!("{name} writes {edit:?}"));
        // Each write gets a timestamp of its own.
        sleep(Duration::from_millis(1)).await;
        self.model.write(&self.pods[name].node, edit, &mut self.rng);
    }

    /// Shuts these pods down at once, each just after a write. Returns their settings.
    pub(crate) async fn shut_down(&mut self, names: &[String]) -> Vec<Spec> {
        let pods = self.remove_after_write(names).await;
        let mut shutdowns = Vec::new();
        for pod in pods {
            let has_peer = self.has_healthy_peer(&pod);
            self.log(format!("shut down {}, with a healthy peer: {has_peer}", pod.spec.name));
            // A restarted peer is ready before its first link. An offline pod leaves its writes in its store, and reports that.
            let is_offline = pod.spec.disk.is_some() && pod.node.host().status().links.is_empty();
            let simulation = self.network.simulation.clone();
            shutdowns.push(tokio::spawn(async move {
                let is_delivered = pod.node.host().shutdown().await;
                simulation.unbind(pod.spec.address);
                assert!(
                    is_delivered || !has_peer || is_offline,
                    "the shutdown of {} has returned false",
                    pod.spec.name
                );
                (pod, has_peer)
            }));
        }
        self.until("the shutdowns end", |_| shutdowns.iter().all(JoinHandle::is_finished)).await;
        let mut specs = Vec::new();
        for shutdown in shutdowns {
            let (pod, had_peer) = shutdown.await.unwrap();
            if !had_peer {
                self.excuse_loss(&pod);
            } else if pod.spec.disk.is_some() {
                self.lost.insert(pod.spec.name.clone());
            }
            specs.push(pod.spec);
        }
        specs
    }

    /// Shuts a pod down just after a write. Returns its settings if the operator must keep its store.
    pub(crate) async fn scale_in(&mut self, name: &str) -> Option<Spec> {
        let pod = self.remove_after_write(&[name.to_owned()]).await.remove(0);
        let is_delivered = pod.node.host().shutdown().await;
        self.log(format!("the shutdown of {name} returns {is_delivered}"));
        self.network.simulation.unbind(pod.spec.address);
        self.lost.insert(name.to_owned());
        if !is_delivered && pod.spec.disk.is_none() {
            self.excuse_loss(&pod);
        }
        (!is_delivered && pod.spec.disk.is_some()).then_some(pod.spec)
    }

    /// Lets the programs of these pods return from `main` just after a write. Returns their settings.
    ///
    /// The drop of a simulated node with a store only closes that store, so such a pod must restart.
    pub(crate) async fn exit_without_shutdown(&mut self, names: &[String]) -> Vec<Spec> {
        let mut specs = Vec::new();
        for pod in self.remove_after_write(names).await {
            let has_peer = self.has_healthy_peer(&pod);
            self.log(format!("drop {}, with a healthy peer: {has_peer}", pod.spec.name));
            if !has_peer && pod.spec.disk.is_none() {
                self.excuse_loss(&pod);
            }
            specs.push(pod.spec);
        }
        self.run(EXIT_TIME).await;
        for spec in &specs {
            self.network.simulation.unbind(spec.address);
        }
        specs
    }

    /// Returns a new disk with the restored backup of a pod.
    pub(crate) async fn back_up(&mut self, name: &str) -> Disk {
        self.log(format!("back up {name}"));
        let folder = TempDir::new().unwrap();
        let [backup, store] = ["backup", "store"].map(|file| folder.path().join(file));
        let node = &self.pods[name].node;
        self.restored_writes = journal(node);
        node.back_up(&backup).await.unwrap();
        RedbStore::restore(File::open(backup).unwrap(), &store, |_| {}).unwrap();
        Disk::from_bytes(fs::read(store).unwrap())
    }

    /// Crashes all pods forever. That excuses no loss, because the backups have all writes.
    pub(crate) fn lose_all_disks(&mut self) {
        let excused = self.model.may_be_lost.clone();
        for name in self.pods.keys().cloned().collect::<Vec<_>>() {
            self.crash(&name);
        }
        self.model.may_be_lost = excused;
    }

    /// Cuts the power of a pod. Returns its settings, with the surviving part of its disk.
    pub(crate) fn crash(&mut self, name: &str) -> Spec {
        self.log(format!("crash {name}"));
        let pod = self.pods.remove(name).unwrap();
        self.network.simulation.unbind(pod.spec.address);
        self.excuse_loss(&pod);
        let disk = pod.spec.disk.as_ref().map(|disk| disk.after_power_failure(&mut self.rng));
        pod.node.host().abort();
        Spec { disk, ..pod.spec }
    }

    /// Retires the former pods, as an operator does.
    pub(crate) fn retire_lost(&mut self) {
        let host = self.pods.values().next().unwrap().node.host();
        for name in std::mem::take(&mut self.lost) {
            let result = host.retire(&name, GoneForGood);
            self.log(format!("retire {name}: {result:?}"));
        }
    }

    pub(crate) async fn run(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            self.tick().await;
        }
    }

    pub(crate) async fn until_ready(&mut self) {
        let is_ready =
            |it: &Self| it.starting.is_empty() && it.pods.values().all(|pod| pod.awaited.is_none());
        self.until("all pods are ready", is_ready).await;
    }

    /// Waits until a new write of each pod has reached all others.
    pub(crate) async fn until_replicated(&mut self) {
        self.until_ready().await;
        for name in self.pods.keys().cloned().collect::<Vec<_>>() {
            self.write(&name, Edit::Hit(0)).await;
        }
        let all: WriteIds = self.pods.values().flat_map(|pod| journal(&pod.node)).collect();
        let has_all = |pod: &Pod| journal(&pod.node).is_superset(&all);
        self.eventually("the writes replicate", has_all).await;
    }

    /// Checks the state after the last fault.
    pub(crate) async fn check_recovery(&mut self) {
        self.eventually("garbage collection resumes", |pod| {
            !has_garbage(&pod.node) && pod.node.host().status().engine.blockers.is_empty()
        })
        .await;
        for pod in self.pods.values() {
            self.model.check(&pod.node);
            assert!(pod.node.host().readiness().is_ready(), "{} is not ready", pod.spec.name);
        }
        let states: BTreeSet<_> =
            self.pods.values().map(|pod| pod.node.read(|app| app.encode().unwrap()).unwrap()).collect();
        assert_eq!(states.len(), 1, "the pods differ");
    }

    async fn eventually(&mut self, what: &str, holds: impl Fn(&Pod) -> bool) {
        let end = Instant::now() + LIMIT;
        while !self.pods.values().all(&holds) {
            assert!(Instant::now() < end, "waited in vain until {what}");
            self.run(25 * TICK).await;
        }
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = Instant::now() + LIMIT;
        while !holds(self) {
            assert!(Instant::now() < end, "waited in vain until {what}");
            self.tick().await;
        }
    }

    async fn tick(&mut self) {
        let specs = self.pods.values().map(|pod| &pod.spec).chain(self.starting.iter().map(|(spec, _)| spec));
        let listed = if Instant::now() < self.dns_up_at {
            Vec::new()
        } else {
            specs.map(|spec| spec.address).collect()
        };
        self.network.simulation.set_addresses(SERVICE, listed);
        sleep(TICK).await;
        for (spec, pod) in self.starting.extract_if(.., |(_, pod)| pod.is_finished()) {
            self.pods.insert(spec.name, pod.await.unwrap());
        }
        let probed = self.pods.values().filter(|pod| pod.awaited.is_some());
        let ready = probed.filter(|pod| pod.node.host().readiness().is_ready());
        for name in ready.map(|pod| pod.spec.name.clone()).collect::<Vec<_>>() {
            self.log(format!("{name} is ready"));
            let awaited = self.pods.get_mut(&name).unwrap().awaited.take().unwrap();
            assert!(
                journal(&self.pods[&name].node).is_superset(&awaited),
                "{name} is ready without the data"
            );
        }
        if self.write_interval.is_some_and(|interval| self.rng.random_ratio(1, interval))
            && let Some(pod) = self.pods.values().filter(|pod| pod.awaited.is_none()).choose(&mut self.rng)
        {
            // Garbage collection cannot wait for a pod that has never joined, so such a pod only counts.
            let edit = if pod.has_data() { Edit::random(&mut self.rng, KEYS) } else { Edit::Hit(0) };
            self.write(&pod.spec.name.clone(), edit).await;
        }
    }

    async fn remove_after_write(&mut self, names: &[String]) -> Vec<Pod> {
        for name in names {
            let padding = if self.rng.random_ratio(1, 3) { 30_000 } else { 0 };
            self.write(name, Edit::Hit(padding)).await;
        }
        names.iter().map(|name| self.pods.remove(name).unwrap()).collect()
    }

    fn has_healthy_peer(&self, pod: &Pod) -> bool {
        let routes = self.network.routes();
        let is_healthy = |pod: &Pod| pod.has_data() && !routes.slow.contains_key(&pod.spec.address);
        is_healthy(pod)
            && self
                .pods
                .values()
                .any(|peer| is_healthy(peer) && routes.connects(pod.spec.address, peer.spec.address))
    }

    fn excuse_loss(&mut self, pod: &Pod) {
        let elsewhere: WriteIds = self.pods.values().flat_map(|pod| journal(&pod.node)).collect();
        self.model.may_be_lost.extend(journal(&pod.node).difference(&elsewhere));
        self.lost.insert(pod.spec.name.clone());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        println!("{}", self.steps.join("\n"));
        for (name, pod) in &self.pods {
            let status = pod.node.host().status();
            let links: Vec<_> = status.links.iter().map(|link| &link.name).collect();
            let members: Vec<_> = status.members.iter().map(|member| (&member.name, member.state)).collect();
            let reasons = pod.node.host().readiness().reasons;
            println!(
                "{name}: links {links:?}, members {members:?}, blockers {:?}, {reasons:?}",
                status.engine.blockers
            );
        }
    }
}
