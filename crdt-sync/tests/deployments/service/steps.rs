//! Changes and faults that can overlap. A step often begins before the pods of the previous one are ready.

use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};

use super::environment::Fault;
use super::history::History;
use super::pod::{Fate, Pod, Secrets};
use super::settings::{Discovery, Workload};

const MAX_REPLICAS: usize = 12;
/// No rotation reaches this secret.
const WRONG_SECRET: u8 = 200;

#[derive(Clone, Copy, Debug)]
enum Step {
    Rollout,
    Scale,
    StopDuringJoin,
    ZeroPods,
    Crash,
    CrashLoop,
    LostMachine,
    Stranger,
    Partition,
    RolloutBehindPartition,
    PacketLoss,
    DnsOutage,
    WrongSecret,
    Rotation,
}

const STEPS: [Step; 14] = [
    Step::Rollout,
    Step::Scale,
    Step::StopDuringJoin,
    Step::ZeroPods,
    Step::Crash,
    Step::CrashLoop,
    Step::LostMachine,
    Step::Stranger,
    Step::Partition,
    Step::RolloutBehindPartition,
    Step::PacketLoss,
    Step::DnsOutage,
    Step::WrongSecret,
    Step::Rotation,
];

impl History {
    pub(super) async fn step(&mut self) {
        let step = *STEPS.choose(&mut self.rng).unwrap();
        self.cluster.log(format!("== {step:?}"));
        match step {
            Step::Rollout => self.cluster.desired.revision += 1,
            Step::Scale => self.scale(),
            Step::StopDuringJoin => self.stop_during_join().await,
            Step::ZeroPods => self.stop_all().await,
            Step::Crash => self.crash_some(),
            Step::CrashLoop => self.crash_repeatedly().await,
            Step::LostMachine => self.lose_machine(),
            Step::Stranger => self.give_address_to_stranger().await,
            Step::Partition => {
                let duration = self.duration(150);
                self.partition(duration);
            }
            Step::RolloutBehindPartition => self.roll_out_behind_partition().await,
            Step::PacketLoss => {
                self.cluster.environment.network.routes().loss_percent = self.rng.random_range(1..=20);
                self.disturb_rollout(Fault::PacketLoss);
            }
            Step::DnsOutage => self.disturb_rollout(Fault::DnsOutage),
            Step::WrongSecret => self.try_wrong_secret().await,
            Step::Rotation => self.rotate_secret().await,
        }
        if self.rng.random_ratio(1, 3) {
            self.roll_out().await;
        }
        self.pause(8).await;
        self.cluster.check_values();
    }

    /// Separates some pods from the others, if there are several. New pods start on either side.
    pub(super) fn partition(&mut self, duration: Duration) {
        let count = self.rng.random_range(1..self.cluster.pods.len().max(2));
        let far_side = self.cluster.pods.values().sample(&mut self.rng, count);
        let names: Vec<String> = far_side.iter().map(|pod| pod.name.clone()).collect();
        self.cluster.environment.network.routes().far_side = far_side.iter().map(|pod| pod.address).collect();
        self.cluster.log(format!("separate {names:?}"));
        self.begin_partition(duration, 0.5);
    }

    /// Crashes a pod forever. The controller replaces it.
    pub(super) fn lose_machine(&mut self) {
        if let Some(name) = self.victims().pop() {
            self.cluster.crash(&name, Duration::ZERO);
            self.cluster.stop(&name, Fate::Delete);
        }
    }

    /// Begins a rollout with a wrong secret, and returns the right one.
    pub(super) fn deploy_wrong_secret(&mut self) -> Secrets {
        self.cluster.desired.stops_one_at_a_time = true;
        self.deploy(Secrets::only(WRONG_SECRET))
    }

    /// Begins a rollout with these secrets, and returns the former ones.
    pub(super) fn deploy(&mut self, secrets: Secrets) -> Secrets {
        self.cluster.log(format!("deploy {secrets:?}"));
        self.cluster.desired.revision += 1;
        std::mem::replace(&mut self.cluster.desired.secrets, secrets)
    }

    async fn roll_out_behind_partition(&mut self) {
        let duration = Duration::from_secs(10) + self.duration(30);
        self.cluster.environment.network.routes().far_side.clear();
        self.begin_partition(duration, 1.0);
        self.cluster.desired.revision += 1;
        self.cluster.run(Duration::from_secs(8)).await;
    }

    fn begin_partition(&mut self, duration: Duration, far_share: f64) {
        self.cluster.environment.far_share = far_share;
        self.cluster.environment.begin(Fault::Partition, duration);
        self.cluster.desired.stops_one_at_a_time = true;
    }

    fn disturb_rollout(&mut self, fault: Fault) {
        let duration = self.duration(60);
        self.cluster.environment.begin(fault, duration);
        if self.rng.random() {
            self.cluster.desired.revision += 1;
        }
    }

    fn scale(&mut self) {
        if self.settings.discovery == Discovery::List {
            return;
        }
        // The restart of a single pod without a store would lose all data.
        let min =
            if self.settings.workload == Workload::StatefulSet && !self.settings.has_stores { 2 } else { 1 };
        let replicas = self.rng.random_range(min..=MAX_REPLICAS.min(self.cluster.desired.replicas + 2));
        self.cluster.log(format!("scale to {replicas}"));
        self.cluster.desired.replicas = replicas;
    }

    async fn stop_during_join(&mut self) {
        self.cluster.desired.revision += 1;
        let is_joining = |pod: &Pod| pod.is_running() && pod.node().is_none() && pod.fate == Fate::Stay;
        self.cluster
            .until("a pod joins", |cluster| cluster.pods.values().any(is_joining) || cluster.is_rolled_out())
            .await;
        self.cluster.run(self.settings.latency * self.rng.random_range(0..12)).await;
        self.cluster.desired.revision += 1;
    }

    /// Pods with stores stop together, and restart from them. Other pods stop in turn, and a new cluster begins.
    async fn stop_all(&mut self) {
        self.roll_out().await;
        if self.settings.has_stores {
            for name in self.available_pods() {
                let pause = Duration::from_secs(10) + self.duration(10);
                self.cluster.stop(&name, Fate::Restart(pause));
            }
            return;
        }
        self.cluster.desired.stops_one_at_a_time = true;
        let replicas = std::mem::take(&mut self.cluster.desired.replicas);
        self.roll_out().await;
        self.pause(10).await;
        self.cluster.desired.replicas = replicas;
        self.cluster.desired.is_first_start = self.rng.random();
        self.cluster.ledger.origin = None;
        self.converge(0).await;
        self.cluster.desired.is_first_start = false;
    }

    fn crash_some(&mut self) {
        let mut victims = self.victims();
        if self.settings.has_stores && self.rng.random_ratio(1, 4) {
            victims.extend(self.available_pods());
            victims.sort();
            victims.dedup();
        } else {
            victims.truncate(self.rng.random_range(1..=victims.len().max(1)));
        }
        for name in victims {
            let pause = self.duration(90);
            self.cluster.crash(&name, pause);
        }
    }

    async fn crash_repeatedly(&mut self) {
        let Some(name) = self.victims().pop() else { return };
        for _ in 0..4 {
            if self.victims().contains(&name) {
                let pause = self.duration(3);
                self.cluster.crash(&name, pause);
                self.cluster.run(pause).await;
            }
            self.pause(3).await;
        }
    }

    async fn give_address_to_stranger(&mut self) {
        if self.settings.discovery == Discovery::List || self.cluster.environment.has(Fault::Stranger) {
            return;
        }
        let Some(name) = self.victims().pop() else { return };
        let address = self.cluster.pods[&name].address;
        self.cluster.crash(&name, Duration::ZERO);
        self.cluster.stop(&name, Fate::Delete);
        let duration = Duration::from_secs(10) + self.duration(90);
        self.cluster.environment.start_stranger(address, duration).await;
        self.cluster.run(duration / 2).await;
    }

    async fn try_wrong_secret(&mut self) {
        // A StatefulSet stops its only pod first, so no member could reject the secret.
        if self.cluster.desired.replicas == 1 && self.settings.workload == Workload::StatefulSet {
            return;
        }
        self.roll_out().await;
        let right = self.deploy_wrong_secret();
        self.pause(40).await;
        self.deploy(right);
        self.roll_out().await;
    }

    /// Follows the three steps of the manual, with rollouts or with reloads.
    async fn rotate_secret(&mut self) {
        let old = self.cluster.desired.secrets.own;
        let new = old + 1;
        let uses_rollouts = self.cluster.desired.replicas <= 4 && self.rng.random();
        for (own, also_trusted) in [(old, Some(new)), (new, Some(old)), (new, None)] {
            let secrets = Secrets { own, also_trusted };
            self.roll_out().await;
            if uses_rollouts {
                self.deploy(secrets);
                continue;
            }
            self.cluster.desired.secrets = secrets;
            for name in self.available_pods() {
                self.cluster.log(format!("reload {name} with {secrets:?}"));
                let pod = self.cluster.pods.get_mut(&name).unwrap();
                pod.secrets = secrets;
                pod.node().unwrap().reload(secrets.identity(&name)).unwrap();
                self.pause(1).await;
            }
        }
    }

    /// Returns the pods that may crash, in random order. One available pod is exempt, so that the cluster survives.
    fn victims(&mut self) -> Vec<String> {
        let Some(survivor) = self.available_pods().pop() else { return Vec::new() };
        let running = self.cluster.pods.values().filter(|pod| pod.is_running() && pod.fate == Fate::Stay);
        let names = running.map(|pod| pod.name.clone()).filter(|name| *name != survivor);
        let mut names: Vec<String> = names.collect();
        names.shuffle(&mut self.rng);
        names
    }
}
