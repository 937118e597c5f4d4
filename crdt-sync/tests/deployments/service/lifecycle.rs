//! Moves each pod through its phases, and passes each readiness and each exit to the oracles.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::Node;
use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::Instant;

use super::cluster::Cluster;
use super::ledger::Exit;
use super::pod::{Drain, Fate, Join, Phase, Pod, Process};
use super::readiness::Probe;
use super::settings::Discovery;
use crate::model::{App, Edit, journal};
#[cfg(not(feature = "host"))]
use crate::stand_in::{AsHost, Host};

/// A power failure this soon after the first readiness may lose the record of it.
const COMMIT_TIME: Duration = Duration::from_millis(100);

impl Cluster {
    /// Sends SIGTERM to a pod.
    pub(super) fn stop(&mut self, name: &str, fate: Fate) {
        self.log(format!("stop {name}: {fate:?}"));
        let pod = self.pods.get_mut(name).unwrap();
        pod.fate = fate;
        if !pod.is_running() {
            let pod = self.pods.remove(name).unwrap();
            self.follow_fate(pod);
        }
    }

    /// Cuts the power of a pod. It restarts after the pause, with its address and the surviving part of its disk.
    pub(super) fn crash(&mut self, name: &str, pause: Duration) {
        self.log(format!("crash {name}"));
        let mut pod = self.pods.remove(name).unwrap();
        self.environment.network.simulation.unbind(pod.address);
        self.ledger.record_exit(&mut pod, Exit::Crash, &mut self.pods);
        pod.disk = pod.disk.map(|disk| disk.after_power_failure(&mut self.rng));
        pod.ready_at.take_if(|time| time.elapsed() < COMMIT_TIME);
        pod.abort();
        pod.phase = Phase::Crashed { until: Instant::now() + pause };
        self.pods.insert(name.to_owned(), pod);
        if self.settings.has_stores {
            // The pod can return as a donor that lacks its last writes.
            self.await_at_most(self.ledger.origin.into_iter().collect());
        }
    }

    pub(super) fn start_due_pods(&mut self) {
        let now = Instant::now();
        let is_due = |pod: &Pod| matches!(pod.phase, Phase::Pending { until } | Phase::Crashed { until } if until <= now);
        let listed =
            self.pods.values().filter(|pod| is_due(pod) || !matches!(pod.phase, Phase::Pending { .. }));
        if self.environment.publish(listed.map(|pod| pod.address).collect()) {
            self.log("the DNS result changes");
        }
        let due: Vec<String> =
            self.pods.values().filter(|pod| is_due(pod)).map(|pod| pod.name.clone()).collect();
        for name in due {
            self.start(&name);
        }
        self.observe_joins();
    }

    pub(super) async fn advance_pods(&mut self) {
        for name in self.pods.keys().cloned().collect::<Vec<_>>() {
            let pod = &self.pods[&name];
            let is_stopping = pod.fate != Fate::Stay;
            match &pod.phase {
                Phase::Joining(join) if join.task.is_finished() => self.serve(&name).await,
                Phase::Joining(join) if is_stopping => {
                    let Some(host) = join.host.get().cloned() else { continue };
                    join.task.abort();
                    host.announce_stop();
                    self.drain(&name, host, None);
                }
                Phase::Serving(node) if is_stopping => self.announce_stop(&name, node.clone()),
                Phase::Announced { node, until } if *until <= Instant::now() => {
                    let node = node.clone();
                    let padding = if self.rng.random_ratio(1, 6) { 30_000 } else { 0 };
                    self.write(&name, Edit::Hit(padding)).await;
                    self.drain(&name, node.host(), Some(node));
                }
                Phase::Draining(drain) if drain.task.is_finished() => self.exit(&name).await,
                _ => {}
            }
        }
    }

    fn start(&mut self, name: &str) {
        let pod = &self.pods[name];
        let must_join = self.must_join();
        let probe = Probe::new(self, pod);
        let process = Process {
            settings: self.settings,
            identity: pod.secrets.identity(name),
            address: pod.address,
            peers: self.environment.peers(),
            disk: pod.disk.clone(),
            must_join,
        };
        self.log(format!(
            "start {name} at {}, secret {}, must_join: {must_join}",
            pod.address, pod.secrets.own
        ));
        self.ledger.kept_disks.remove(name);
        let host = Arc::new(OnceLock::new());
        let started = host.clone();
        let tick_ended = self.tick_ended.clone();
        let task = tokio::spawn(async move {
            let node = process.join(&started).await;
            let writes = journal(&node);
            tick_ended.notify_one();
            (node, writes)
        });
        self.set_phase(name, Phase::Joining(Join { task, host, probe }));
    }

    async fn serve(&mut self, name: &str) {
        self.log(format!("{name} is ready"));
        let mut pod = self.pods.remove(name).unwrap();
        let Phase::Joining(join) = pod.phase else { unreachable!("the pod is joining") };
        let (node, writes) = join.task.await.unwrap();
        pod.phase = Phase::Serving(node.clone());
        if pod.disk.is_some() {
            pod.ready_at.get_or_insert_with(Instant::now);
        }
        self.ledger.track_replication(&self.pods);
        self.pods.insert(name.to_owned(), pod);
        self.check_readiness(name, &join.probe, &writes);
        self.ledger.model.check_values(&node);
    }

    fn announce_stop(&mut self, name: &str, node: Node<App>) {
        node.announce_stop();
        assert!(!node.host().readiness().is_ready(), "{name} is ready after it has announced its stop");
        let notice = Duration::from_secs(*[0, 0, 0, 1, 5].choose(&mut self.rng).unwrap());
        if notice.is_zero() {
            self.tick_ended.notify_one();
        }
        self.set_phase(name, Phase::Announced { node, until: Instant::now() + notice });
    }

    fn drain(&mut self, name: &str, host: Host, node: Option<Node<App>>) {
        let pod = &self.pods[name];
        // Without faults, a pod must not depend on the links that it happens to have.
        let is_linked = |peer: &Pod| self.is_calm || pod.is_linked_to(peer) && peer.is_linked_to(pod);
        let peers = self.pods.values().filter(|peer| peer.is_available() && is_linked(peer));
        let peers = peers.filter(|peer| self.environment.connects(pod.address, peer.address));
        let peers: Vec<String> = peers.map(|peer| peer.name.clone()).collect();
        self.log(format!("shut down {name}, with the healthy peers {peers:?}"));
        let tick_ended = self.tick_ended.clone();
        let task = tokio::spawn(async move {
            let is_delivered = host.shutdown().await;
            tick_ended.notify_one();
            is_delivered
        });
        self.set_phase(name, Phase::Draining(Drain { task, node, started_at: Instant::now(), peers }));
    }

    async fn exit(&mut self, name: &str) {
        let mut pod = self.pods.remove(name).unwrap();
        let Phase::Draining(drain) = &mut pod.phase else { unreachable!("the pod is draining") };
        let is_delivered = (&mut drain.task).await.unwrap();
        self.log(format!("the shutdown of {name} returns {is_delivered}"));
        self.environment.network.simulation.unbind(pod.address);
        let has_healthy_peer = self.environment.is_stable_since(drain.started_at)
            && drain.peers.iter().any(|peer| self.pods.get(peer).is_some_and(Pod::is_available));
        assert!(is_delivered || !has_healthy_peer, "the shutdown of {name} has returned false");
        let exit = match (is_delivered, has_healthy_peer) {
            (false, _) => Exit::Undelivered,
            (true, false) => Exit::Delivered,
            (true, true) => Exit::DeliveredToHealthyPeer,
        };
        self.ledger.record_exit(&mut pod, exit, &mut self.pods);
        self.follow_fate(pod);
    }

    /// Deletes or replaces a pod whose process has ended.
    fn follow_fate(&mut self, mut pod: Pod) {
        self.environment.free(pod.address);
        let Fate::Restart(pause) = pod.fate else { return };
        if self.settings.discovery != Discovery::List && self.rng.random() {
            pod.address = self.allocate_address();
        }
        pod.revision = self.desired.revision;
        pod.secrets = self.desired.secrets;
        pod.phase = Phase::Pending { until: Instant::now() + pause };
        pod.fate = Fate::Stay;
        self.pods.insert(pod.name.clone(), pod);
    }

    fn set_phase(&mut self, name: &str, phase: Phase) {
        self.pods.get_mut(name).unwrap().phase = phase;
    }
}
