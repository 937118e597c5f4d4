//! Random histories of deployments, scaling and faults, for pods that write at once and can list a single seed.

use std::time::Duration;

use crdt_sync::sim::SimRng;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::model::{Edit, WriteIds, journal};
use crate::network::{SERVICE, simulate};
use crate::pod::{EVICT_AFTER, Program, Spec, address};
use crate::seeds;

const STEPS: usize = 4;

#[derive(Clone, Copy, Debug)]
struct Settings {
    program: Program,
    size: usize,
    few_links: bool,
    has_stores: bool,
    /// Whether a replacement has the name and the disk of the former pod.
    keeps_names: bool,
    /// Whether the pods find each other by DNS. Otherwise each has the address of one seed.
    has_service: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Rolling,
    BlueGreen,
    Scale,
    Crash,
    LostSeed,
    SlowSeed,
    Partition,
    DnsOutage,
    Restore,
    ScaleInDuringPartition,
    ExitWithoutShutdown,
}

const DEPLOYMENT_STEPS: &[Step] = &[
    Step::Rolling,
    Step::BlueGreen,
    Step::Scale,
    Step::Crash,
    Step::LostSeed,
    Step::SlowSeed,
    Step::Partition,
    Step::DnsOutage,
];
/// Only pods with stores can take the last one.
const OPERATOR_STEPS: &[Step] = &[Step::ScaleInDuringPartition, Step::ExitWithoutShutdown, Step::Restore];

struct History {
    settings: Settings,
    cluster: Cluster,
    rng: SimRng,
    starts: u8,
}

impl Settings {
    fn random(rng: &mut SimRng) -> Self {
        let node = Program::Node { reuses_ids: rng.random(), evicts: rng.random() };
        let few_links = rng.random_ratio(1, 4);
        Self {
            program: if rng.random_ratio(1, 6) && cfg!(feature = "host") { Program::Host } else { node },
            // With few links, only a larger cluster is not a full mesh.
            size: if few_links && rng.random_ratio(1, 5) { 10 } else { rng.random_range(2..=4) },
            few_links,
            has_stores: rng.random_ratio(1, 3),
            keeps_names: rng.random(),
            has_service: rng.random(),
        }
    }

    fn evicts(self) -> bool {
        matches!(self.program, Program::Node { evicts: true, .. })
    }
}

impl History {
    /// Plays one random step of each list.
    async fn play(&mut self, choices: &[&[Step]]) {
        self.cluster.log(format!("{:?}", self.settings));
        let first = self.spec(None);
        self.cluster.start(first.clone());
        self.cluster.until_ready().await;
        self.cluster.write(&first.name, Edit::Hit(10_000)).await;
        self.cluster.write_interval = Some(50);
        self.grow(self.settings.size - 1).await;
        for steps in choices {
            self.pause(8).await;
            self.step(steps).await;
        }
        self.cluster.write_interval = None;
        // A new tombstone shows whether garbage collection works.
        let writer = self.choose(1).remove(0);
        self.cluster.write(&writer, Edit::Set(u8::MAX)).await;
        self.cluster.write(&writer, Edit::Unset(u8::MAX)).await;
        self.cluster.until_replicated().await;
        if !self.settings.evicts() {
            // A member cannot be retired until its links have timed out.
            self.cluster.run(Duration::from_secs(15)).await;
            self.cluster.retire_lost();
        }
        self.cluster.check_recovery().await;
    }

    async fn step(&mut self, steps: &[Step]) {
        use Step::{BlueGreen, Crash, DnsOutage, LostSeed, Partition, Rolling, Scale, SlowSeed};
        let step = *steps.choose(&mut self.rng).unwrap();
        self.cluster.log(format!("== {step:?}"));
        let all = self.choose(self.cluster.pods.len());
        let some = &all[..self.rng.random_range(1..all.len())];
        match step {
            Rolling => {
                for batch in all.chunks(some.len()) {
                    self.replace(batch).await;
                }
            }
            BlueGreen => {
                self.grow(all.len()).await;
                self.cluster.shut_down(&all).await;
            }
            Scale => {
                self.cluster.shut_down(some).await;
                self.pause(5).await;
                let count = self.rng.random_range(1..=some.len() + 1);
                self.grow(count).await;
            }
            Crash => self.crash(some).await,
            LostSeed => self.lose_seed(&all[0]).await,
            SlowSeed => self.join_through_slow_pod().await,
            Partition => self.partition(some).await,
            DnsOutage => {
                self.cluster.dns_up_at = Instant::now() + self.duration(10);
                self.replace(some).await;
                self.cluster.until_replicated().await;
            }
            Step::Restore => self.restore(&all).await,
            Step::ScaleInDuringPartition => self.scale_in_during_partition(some).await,
            Step::ExitWithoutShutdown => {
                for former in self.cluster.exit_without_shutdown(some).await {
                    self.restart_or_replace(former.disk.is_some().then_some(former));
                }
                self.cluster.until_replicated().await;
            }
        }
    }

    async fn grow(&mut self, count: usize) {
        self.start_all(vec![None; count]).await;
    }

    async fn replace(&mut self, names: &[String]) {
        let former = self.cluster.shut_down(names).await;
        self.pause(2).await;
        self.start_all(former.into_iter().map(Some).collect()).await;
    }

    async fn start_all(&mut self, former: Vec<Option<Spec>>) {
        for former in former {
            let spec = self.spec(former);
            self.cluster.start(spec);
        }
        self.cluster.until_ready().await;
        if self.settings.has_stores && self.settings.keeps_names && !self.settings.has_service {
            // A pod with stored data is ready before its first link. Nobody can tell it of the others if its only seed stops then.
            self.cluster.run(Duration::from_secs(2)).await;
        }
    }

    async fn crash(&mut self, names: &[String]) {
        let former = names.iter().map(|name| Some(self.cluster.crash(name))).collect();
        self.pause(20).await;
        self.start_all(former).await;
    }

    /// Two pods join through a seed, which then stops. One of them shuts down.
    async fn lose_seed(&mut self, seed: &str) {
        let peer = Some(self.cluster.pods[seed].spec.address.to_string());
        let pods = [self.spec(None), self.spec(None)];
        for spec in pods.clone() {
            self.cluster.start(Spec { peer: peer.clone(), ..spec });
        }
        self.cluster.until_ready().await;
        if self.rng.random() {
            self.cluster.crash(seed);
        } else {
            self.cluster.shut_down(&[seed.to_owned()]).await;
        }
        self.pause(3).await;
        self.cluster.shut_down(&[pods[0].name.clone()]).await;
    }

    /// The only seed of a pod is still joining.
    async fn join_through_slow_pod(&mut self) {
        let writer = self.choose(1).remove(0);
        self.cluster.write(&writer, Edit::Hit(150_000)).await;
        self.cluster.until_replicated().await;
        let slow = self.spec(None);
        self.cluster.network.routes().slow.insert(slow.address, Instant::now());
        self.cluster.start(slow.clone());
        self.pause(1).await;
        let next = Spec { peer: Some(slow.address.to_string()), ..self.spec(None) };
        self.cluster.start(next);
        self.cluster.until_ready().await;
        self.cluster.network.routes().slow.clear();
        self.cluster.write(&writer, Edit::Hit(1)).await;
        self.cluster.until_replicated().await;
    }

    async fn partition(&mut self, far_side: &[String]) {
        self.separate(far_side);
        let started_at = Instant::now();
        let duration = if self.rng.random() { self.duration(30) } else { 2 * EVICT_AFTER };
        self.cluster.write_interval = Some(150);
        self.cluster.run(duration / 2).await;
        if far_side.len() > 1 && self.rng.random() {
            self.replace(&far_side[..1]).await;
        }
        self.cluster.run(duration / 2).await;
        self.cluster.log("heal");
        self.cluster.write_interval = None;
        self.cluster.network.routes().far_side.clear();
        let journals: Vec<_> = self.cluster.pods.values().map(|pod| journal(&pod.node)).collect();
        self.cluster.until_replicated().await;
        if self.settings.evicts() && started_at.elapsed() > EVICT_AFTER {
            let one_sided: WriteIds = journals.iter().flat_map(|journal| journal ^ &journals[0]).collect();
            self.cluster.model.late.extend(one_sided);
        }
        self.cluster.write_interval = Some(50);
    }

    /// All disks are lost. Pods with new names start, some from backups, and the operator retires the former members.
    async fn restore(&mut self, all: &[String]) {
        self.cluster.write_interval = None;
        self.cluster.until_replicated().await;
        let mut backups = Vec::new();
        for _ in 0..self.rng.random_range(1..=all.len().min(3)) {
            backups.push(self.cluster.back_up(all.choose(&mut self.rng).unwrap()).await);
        }
        self.cluster.lose_all_disks();
        for number in 0..all.len() {
            let spec = self.spec(None);
            self.cluster.start(Spec { disk: backups.pop().or(spec.disk), ..spec });
            if number == 0 && !self.settings.has_service {
                // The first pod is the seed of the others.
                self.cluster.until_ready().await;
            }
        }
        self.cluster.until_replicated().await;
        self.cluster.restored_writes.clear();
        self.cluster.write_interval = Some(50);
        self.pause(5).await;
        self.cluster.retire_lost();
        if self.rng.random() {
            let name = self.choose(1).remove(0);
            let spec = self.cluster.crash(&name);
            self.restart_or_replace(Some(spec));
        }
        self.cluster.until_replicated().await;
    }

    /// The operator deletes the store of the stopped pod, unless `shutdown` has returned `false`.
    async fn scale_in_during_partition(&mut self, far_side: &[String]) {
        self.cluster.until_replicated().await;
        self.separate(far_side);
        let duration = Duration::from_secs(self.rng.random_range(0..25));
        self.cluster.run(duration).await;
        let kept = self.cluster.scale_in(&far_side[0]).await;
        self.cluster.log("heal");
        self.cluster.network.routes().far_side.clear();
        self.restart_or_replace(kept);
        self.cluster.until_replicated().await;
    }

    /// Starts a former pod again with its name and its disk, or else a new pod.
    fn restart_or_replace(&mut self, former: Option<Spec>) {
        let new = self.spec(None);
        self.cluster.start(match former {
            Some(former) => Spec { peer: new.peer, ..former },
            None => new,
        });
    }

    fn separate(&mut self, far_side: &[String]) {
        self.cluster.log(format!("separate {far_side:?}"));
        self.cluster.network.routes().far_side =
            far_side.iter().map(|name| self.cluster.pods[name].spec.address).collect();
    }

    /// Returns the settings of a new pod, or of the replacement for a former one on the same side of a partition.
    fn spec(&mut self, former: Option<Spec>) -> Spec {
        self.starts += 1;
        let mut spec = Spec {
            program: self.settings.program,
            few_links: self.settings.few_links,
            // The lower name dials, so the order of the names must not follow their age.
            name: format!("{}{}", self.rng.random_range('a'..='z'), self.starts),
            address: address(self.starts),
            peer: None,
            disk: self.settings.has_stores.then(Disk::default),
        };
        let mut routes = self.cluster.network.routes();
        if let Some(former) = former {
            if routes.far_side.contains(&former.address) {
                routes.far_side.insert(spec.address);
            }
            if self.settings.keeps_names {
                spec =
                    Spec { address: if self.rng.random() { spec.address } else { former.address }, ..former };
            }
        }
        let running = self.cluster.pods.values().map(|pod| pod.spec.address);
        let seed = running.filter(|seed| routes.connects(spec.address, *seed)).choose(&mut self.rng);
        spec.peer = if self.settings.has_service {
            Some(SERVICE.to_owned())
        } else {
            seed.map(|seed| seed.to_string())
        };
        spec
    }

    fn choose(&mut self, count: usize) -> Vec<String> {
        let mut names: Vec<String> = self.cluster.pods.keys().cloned().collect();
        names.shuffle(&mut self.rng);
        names.truncate(count);
        names
    }

    /// Returns a duration up to this many seconds. Short ones are likelier, because they cause races.
    fn duration(&mut self, seconds: u64) -> Duration {
        Duration::from_secs(seconds).mul_f64(self.rng.random::<f64>().powi(2))
    }

    async fn pause(&mut self, seconds: u64) {
        let duration = self.duration(seconds);
        self.cluster.run(duration).await;
    }
}

/// Plays a history of deployments, and returns the hash of its packets.
fn play(seed: u64) -> u64 {
    run(seed, async |history| history.play(&[DEPLOYMENT_STEPS; STEPS]).await)
}

/// Plays a step of an operator, before or after a deployment.
fn play_operation(seed: u64) -> u64 {
    run(seed, async |history| {
        history.settings.has_stores |= history.rng.random_ratio(2, 3);
        let operations = if history.settings.has_stores { OPERATOR_STEPS } else { &OPERATOR_STEPS[..2] };
        let mut choices = [operations, DEPLOYMENT_STEPS];
        choices.shuffle(&mut history.rng);
        history.play(&choices).await;
    })
}

fn run(seed: u64, steps: impl AsyncFnOnce(&mut History)) -> u64 {
    simulate(seed, async |network| {
        let mut rng = SimRng::seed_from_u64(seed);
        let settings = Settings::random(&mut rng);
        network.routes().latency = Duration::from_millis(*[1, 5, 20, 40].choose(&mut rng).unwrap());
        let cluster = Cluster::new(network, SimRng::seed_from_u64(rng.random()));
        steps(&mut History { settings, cluster, rng, starts: 0 }).await;
    })
}

/// These seeds fail without the rules for shutdown, DNS outages and the member list, and include stores and hosts.
const SEEDS: &[u64] = &[3, 6, 11, 32, 295, 407, 848, 3_458_090, 28_080_082, 13_144_023, 7_014];

#[test]
fn deployments_lose_no_write_serve_no_empty_pod_and_resume_garbage_collection() {
    seeds::play_all(SEEDS, play);
}

/// These seeds fail without the rules for former names (5), the last drop (14) and the result of `shutdown` (62).
#[test]
fn the_steps_of_an_operator_lose_no_write_and_disable_no_pod() {
    seeds::play_all(&[5, 14, 62, 123], play_operation);
}

#[test]
#[cfg(tokio_unstable)]
fn a_seed_replays_its_packets() {
    let seeds = || seeds::selected(SEEDS).into_iter().step_by(6);
    let traces: Vec<u64> = seeds().map(play).collect();
    assert_eq!(seeds().map(play).collect::<Vec<_>>(), traces);
    assert!(traces.windows(2).all(|pair| pair[0] != pair[1]));
}
