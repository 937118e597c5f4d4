//! Random histories of partitions, crashes and deployments, with clocks up to two hours apart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_sync::sim::SimRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::cluster::{Cluster, Collection, MAX_TTL, Spec};
use super::model::Violation;
use super::recovery;
use crate::disk::Disk;
use crate::network::{Network, simulate};
use crate::pod::address;
use crate::seeds;

const STEPS: usize = 2;
const HOUR: Duration = Duration::from_secs(3600);
/// Clocks that count as right differ by up to this much, which is more than the margin of the horizon.
const JITTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Settings {
    size: usize,
    few_links: bool,
    has_stores: bool,
    reuses_ids: bool,
    /// Whether a replacement has the name and the disk of the former pod.
    keeps_names: bool,
    clocks: Clocks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Clocks {
    Equal,
    SecondsApart,
    HoursApart,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Partition,
    Crash,
    Rolling,
    BlueGreen,
}

struct History {
    settings: Settings,
    cluster: Cluster,
    rng: SimRng,
    starts: u8,
}

impl Settings {
    fn random(rng: &mut SimRng) -> Self {
        use Clocks::{Equal, HoursApart, SecondsApart};
        let few_links = rng.random_ratio(1, 4);
        Self {
            // With few links, only a larger cluster is not a full mesh.
            size: if few_links && rng.random_ratio(1, 4) { 10 } else { rng.random_range(2..=4) },
            few_links,
            has_stores: rng.random_ratio(1, 3),
            reuses_ids: rng.random(),
            keeps_names: rng.random(),
            clocks: *[Equal, SecondsApart, HoursApart, HoursApart].choose(rng).unwrap(),
        }
    }
}

impl History {
    fn new(seed: u64, network: Network, collection: Collection) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let settings = Settings::random(&mut rng);
        network.routes().latency = Duration::from_millis(*[1, 20, 40, 150].choose(&mut rng).unwrap());
        let cluster = Cluster::new(network, SimRng::seed_from_u64(rng.random()), collection);
        Self { settings, cluster, rng, starts: 0 }
    }

    async fn play_faults(&mut self) {
        self.cluster.log(format!("{:?}", self.settings));
        let first = self.spec();
        self.cluster.found(first).await;
        self.cluster.is_writing = true;
        self.grow(self.settings.size - 1).await;
        for _ in 0..STEPS {
            // A round needs some calm.
            self.pause(MAX_TTL).await;
            self.step().await;
        }
        self.cluster.until("all members are reachable", recovery::are_all_reachable).await;
        // The writes race with the first collections.
        self.pause(MAX_TTL).await;
    }

    async fn check_recovery(&mut self) {
        self.cluster.is_writing = false;
        if recovery::check_collection(&mut self.cluster).await {
            recovery::check_no_rounds_beside_slow_clock(&mut self.cluster).await;
            self.cluster.correct_clocks(2 * HOUR + JITTER);
            assert!(!recovery::check_collection(&mut self.cluster).await);
        }
        recovery::check_idle(&mut self.cluster).await;
    }

    async fn step(&mut self) {
        use Step::{BlueGreen, Crash, Partition, Rolling};
        let step = *[Partition, Partition, Crash, Rolling, BlueGreen].choose(&mut self.rng).unwrap();
        self.cluster.log(format!("== {step:?}"));
        let mut all: Vec<String> = self.cluster.pods.keys().cloned().collect();
        all.shuffle(&mut self.rng);
        let some = &all[..self.rng.random_range(1..all.len())];
        match step {
            Partition => self.partition(some).await,
            Crash => self.crash(some).await,
            Rolling => {
                for name in &all {
                    self.restart(name).await;
                }
            }
            BlueGreen => {
                self.grow(all.len()).await;
                for name in all {
                    self.cluster.shut_down(&name).await;
                    self.cluster.give_up(name);
                }
            }
        }
    }

    async fn grow(&mut self, count: usize) {
        for _ in 0..count {
            let spec = self.spec();
            self.cluster.start(spec).await;
        }
        self.cluster.until_joined().await;
    }

    async fn partition(&mut self, far_side: &[String]) {
        self.cluster.log(format!("separate {far_side:?}"));
        self.cluster.network.routes().far_side =
            far_side.iter().map(|name| self.cluster.pods[name].spec.address).collect();
        self.cluster.run(MAX_TTL).await;
        match self.rng.random_range(0..4) {
            0 if far_side.len() > 1 => self.restart(&far_side[0]).await,
            1 if far_side.len() > 1 => self.crash(&far_side[..1]).await,
            _ => {}
        }
        self.pause(MAX_TTL).await;
        self.cluster.log("heal");
        self.cluster.network.routes().far_side.clear();
        if self.settings.few_links || !self.settings.keeps_names {
            // Otherwise the next step could stop the only pods that know of each other.
            self.cluster.until("the sides have met", recovery::are_all_reachable).await;
        }
    }

    async fn restart(&mut self, name: &str) {
        let former = self.cluster.shut_down(name).await;
        self.pause(Duration::from_secs(3)).await;
        self.replace(vec![former]).await;
    }

    async fn crash(&mut self, names: &[String]) {
        let former = names.iter().map(|name| self.cluster.crash(name)).collect();
        if !self.settings.has_stores || !self.settings.keeps_names {
            for name in names {
                self.cluster.repeat_retirements_of(name);
            }
        }
        self.pause(MAX_TTL).await;
        self.replace(former).await;
    }

    /// Each replacement has the clock of the former pod, and is on the same side of a partition.
    async fn replace(&mut self, former: Vec<Spec>) {
        let mut lost = Vec::new();
        for former in former {
            if self.settings.keeps_names {
                self.cluster.start(former).await;
                continue;
            }
            let spec = Spec { clock_ahead: former.clock_ahead, ..self.spec() };
            if self.cluster.network.routes().far_side.contains(&former.address) {
                self.cluster.network.routes().far_side.insert(spec.address);
            }
            self.cluster.start(spec).await;
            lost.push(former.name);
        }
        self.cluster.until_joined().await;
        for name in lost {
            self.cluster.give_up(name);
        }
    }

    fn spec(&mut self) -> Spec {
        self.starts += 1;
        let Settings { few_links, reuses_ids, has_stores, clocks, .. } = self.settings;
        let jitter = JITTER.mul_f64(self.rng.random());
        Spec {
            // The lowest name collects, so the order of the names must not follow their age.
            name: format!("{}{}", self.rng.random_range('a'..='z'), self.starts),
            address: address(self.starts),
            disk: has_stores.then(Disk::default),
            few_links,
            reuses_ids,
            clock_ahead: match clocks {
                Clocks::Equal => Duration::ZERO,
                Clocks::SecondsApart => jitter,
                Clocks::HoursApart => *[0, 1, 2, 2].choose(&mut self.rng).unwrap() * HOUR + jitter,
            },
        }
    }

    async fn pause(&mut self, at_most: Duration) {
        let duration = at_most.mul_f64(self.rng.random());
        self.cluster.run(duration).await;
    }
}

fn play(seed: u64) -> u64 {
    simulate(seed, async |network| {
        let mut history = History::new(seed, network, Collection::Round);
        history.play_faults().await;
        history.check_recovery().await;
    })
}

const SEEDS: &[u64] = &[0, 1, 2, 3];

/// No logout is undone. No extended key is deleted, except beside a long absent member (I59, I61).
#[test]
fn collection_changes_no_read_frees_keys_in_time_and_ends() {
    seeds::play_all(SEEDS, play);
}

/// This proves that the histories and the oracle can find the bugs that the round prevents.
#[test]
fn a_local_sweep_undoes_logouts_and_deletes_extended_keys() {
    let defaults = Vec::from_iter(0..40);
    let seeds = seeds::selected(&defaults);
    let mut histories = BTreeMap::<Violation, usize>::new();
    let has_both = |histories: &BTreeMap<Violation, usize>| {
        [Violation::LogoutUndone, Violation::LiveKeyDeleted].iter().all(|kind| histories.contains_key(kind))
    };
    let (mut played, mut failed) = (0, 0);
    for &seed in &seeds {
        // A selected range runs to its end, for the count.
        if seeds == defaults && has_both(&histories) {
            break;
        }
        played += 1;
        simulate(seed, async |network| {
            let mut history = History::new(seed, network, Collection::LocalSweep);
            history.play_faults().await;
            failed += usize::from(!history.cluster.violations.is_empty());
            for violation in BTreeSet::from_iter(history.cluster.violations.values()) {
                *histories.entry(*violation).or_default() += 1;
            }
        });
    }
    println!("{failed} of {played} histories fail: {histories:?}");
    assert!(has_both(&histories));
}
