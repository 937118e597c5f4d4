//! Expired keys beside absent members (I61). The limits are 30 s and 20 keys, except in the test of the real ones.

use std::ops::Range;
use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::{Crdt, Doc, ExpiringLwwMap, GCounter};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::sim::SimRng;
use crdt_sync::{Config, Node, Replicated};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use super::absence_model::{App, AppEntry, Edit, Key};
use super::{DAY, ENTRIES_PER_LOGIN, Logins, TTL, entries, live_keys, log_in};
use crate::disk::{Disk, try_open};
use crate::network::{Network, simulate};
use crate::pod::{address, builder, identity, pass, unseeded};
use crate::seeds;
use crate::size::size;

const MAX_KEYS: u32 = 20;
const TICK: Duration = Duration::from_millis(500);
const TICKS_PER_CHECK: u32 = 4;
const KEYS: u8 = 12;
/// Each side inserts this many short-lived keys when the partition begins.
const WINDOWS: u32 = MAX_KEYS + 5;

fn scaled_down() -> Config {
    let mut config = Config::new("shop");
    config.scales_down_expiry = true;
    config
}

/// A cluster that a partition splits for so long that both sides free keys.
struct History {
    network: Network,
    rng: SimRng,
    config: Config,
    /// One for each pod.
    disks: Vec<Disk>,
    pods: Vec<Node<App>>,
    keys: Vec<Key>,
}

impl History {
    async fn new(seed: u64, network: Network) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let mut config = scaled_down();
        config.few_links = rng.random_ratio(1, 4);
        config.reuse_replica_ids = rng.random();
        if rng.random() {
            // The log is then too short for the partition, so the sides need a state transfer.
            (config.max_update_bytes, config.log_bytes, config.store_log_bytes) = (1024, 1024, 1024);
        }
        let disks = Vec::from_iter((0..rng.random_range(2..=4)).map(|_| Disk::default()));
        let keys = (0..KEYS).map(Key::new).collect();
        let mut history = Self { network, rng, config, disks, pods: Vec::new(), keys };
        for number in 0..history.disks.len() {
            let pod = history.start(number).await;
            history.pods.push(pod);
        }
        pass(3).await;
        history
    }

    async fn start(&self, number: usize) -> Node<App> {
        let node = unseeded(number as u8).peers((0..self.disks.len() as u8).map(address));
        node.config(self.config.clone()).store(try_open(&self.disks[number]).unwrap()).start().await.unwrap()
    }

    async fn restart_one(&mut self) {
        let number = self.rng.random_range(0..self.pods.len());
        let pod = self.pods.remove(number);
        pod.shutdown().await;
        self.network.simulation.unbind(address(number as u8));
        drop(pod);
        let pod = self.start(number).await;
        self.pods.insert(number, pod);
    }

    /// Writes with this probability in each tick, and regularly checks all keys on all pods.
    async fn run(&mut self, seconds: u32, write_ratio: f64) {
        use Edit::{Change, Insert, Remove, Touch, TouchAndChange};
        for tick in 0..2 * seconds {
            sleep(TICK).await;
            if self.rng.random_bool(write_ratio) {
                let edits = [Insert, Insert, Insert, Touch, TouchAndChange, TouchAndChange, Change, Remove];
                let edit = *edits.choose(&mut self.rng).unwrap();
                let ttl = Duration::from_secs(*[5, 20, 20, 600].choose(&mut self.rng).unwrap());
                let pod = self.pods.choose(&mut self.rng).unwrap();
                self.keys[self.rng.random_range(0..usize::from(KEYS))].write(pod, edit, ttl);
            }
            if tick % TICKS_PER_CHECK != 0 {
                continue;
            }
            let is_partitioned = !self.network.routes().far_side.is_empty();
            for pod in &self.pods {
                for key in &mut self.keys {
                    if is_partitioned {
                        key.observe_partitioned(pod);
                    }
                    key.check(pod);
                }
            }
        }
    }

    async fn play(&mut self) {
        self.run(8, 1.0).await;
        // The last writes are still in flight.
        let split = self.rng.random_range(1..self.pods.len());
        self.network.routes().far_side = (split..self.pods.len()).map(|at| address(at as u8)).collect();
        self.run(20, 0.8).await;
        if self.rng.random_ratio(1, 3) {
            self.restart_one().await;
        }
        for (side, pod) in (0..).zip([&self.pods[0], &self.pods[split]]) {
            let windows = side * WINDOWS..(side + 1) * WINDOWS;
            pod.update_each(windows, |app, key| app.windows.insert(*key, TICK).add(1)).unwrap();
        }
        self.run(5, 0.3).await;
        self.until("both sides have freed keys", |pods| !pods.iter().any(has_windows)).await;
        self.run(3, 0.5).await;
        if self.rng.random_ratio(1, 3) {
            self.restart_one().await;
        }

        self.network.routes().far_side.clear();
        self.run(3, 0.5).await;
        self.until("all pods are equal", |pods| {
            let states = Vec::from_iter(pods.iter().map(|pod| pod.read(Doc::fingerprint).unwrap()));
            states.iter().all(|state| *state == states[0])
        })
        .await;
        // A complete round follows.
        self.run(12, 0.0).await;
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&[Node<App>]) -> bool) {
        let end = Instant::now() + Duration::from_secs(120);
        while !holds(&self.pods) {
            assert!(Instant::now() < end, "waited in vain until {what}");
            self.run(2, 0.0).await;
        }
    }
}

fn has_windows(pod: &Node<App>) -> bool {
    let delta = pod.read(Doc::to_delta).unwrap();
    delta.entries().iter().any(|(_, entry)| matches!(entry, AppEntry::Windows(_)))
}

#[test]
fn both_sides_free_keys_without_undoing_a_logout_or_a_replacement() {
    seeds::play_all(&[3], |seed| {
        simulate(seed, async |network| History::new(seed, network).await.play().await)
    });
}

async fn start<T: Replicated>(number: u8, config: Config) -> Node<T> {
    let node = builder(number).config(config).start().await.unwrap();
    pass(2).await;
    node
}

fn crash<T: Replicated>(network: &Network, number: u8, node: Node<T>) {
    network.simulation.unbind(address(number));
    node.abort();
}

/// Checks that neither the time nor the number of keys suffices alone.
async fn check_both_limits(network: &Network, config: Config, absence_s: u64, max_keys: u32) {
    let expire = |node, keys: Range<u32>| log_in(node, keys, Duration::ZERO);
    let node = start::<Logins>(0, config.clone()).await;
    crash(network, 1, start::<Logins>(1, config).await);
    expire(&node, 0..max_keys + 1);
    pass(absence_s).await;
    assert_eq!(entries(&node), (max_keys as usize + 1) * ENTRIES_PER_LOGIN);
    pass(90).await;
    assert_eq!(entries(&node), 0);

    // A removal mark does not count, and stays.
    node.update(|logins| logins.remove(&u32::MAX)).unwrap();
    expire(&node, 0..max_keys);
    pass(90).await;
    assert_eq!(entries(&node), max_keys as usize * ENTRIES_PER_LOGIN + 1);
    expire(&node, max_keys..max_keys + 1);
    pass(90).await;
    // The last key can be too recent for the horizon of the round that it has caused.
    assert!([1, 1 + ENTRIES_PER_LOGIN].contains(&entries(&node)), "{} entries", entries(&node));
}

#[test]
fn keys_wait_until_the_absence_is_both_long_and_costly() {
    let (config, absence_s, max_keys) =
        size((scaled_down(), 30, MAX_KEYS), (Config::new("shop"), 3600, 100_000));
    simulate(1, async |network| check_both_limits(&network, config, absence_s, max_keys).await);
}

#[test]
fn an_expired_page_loses_its_value_and_still_hides_an_earlier_write_of_the_absent_member() {
    type Pages = ExpiringLwwMap<u32, u16>;
    simulate(1, async |network| {
        let near = start::<Pages>(0, scaled_down()).await;
        let far = start::<Pages>(1, scaled_down()).await;
        network.routes().far_side.insert(address(1));
        far.update(|pages| pages.insert(1, 200, DAY)).unwrap();
        pass(1).await;
        near.update_each(0..=MAX_KEYS, |pages, key| pages.insert(*key, 503, TTL)).unwrap();
        pass(1).await;
        // This write is later than the expired one, but earlier than its collection.
        far.update(|pages| pages.insert(2, 200, DAY)).unwrap();
        pass(90).await;
        let has_values = near.read(|pages| !pages.at(Stamp::default()).is_empty());
        assert_eq!((has_values, entries(&near)), (Ok(false), MAX_KEYS as usize + 1));

        network.routes().far_side.clear();
        pass(70).await;
        for node in [near, far] {
            let keys = node.read(|pages| Vec::from_iter(pages.at(node.now()).keys().copied())).unwrap();
            assert_eq!((keys, entries(&node)), (vec![2], 2), "the live page keeps its losing tombstone");
        }
    });
}

#[test]
fn a_deputy_frees_the_keys_if_the_lowest_name_lacks_the_field() {
    #[derive(Crdt)]
    struct Before {
        #[crdt(tag = 1)]
        hits: GCounter,
    }
    #[derive(Crdt)]
    struct After {
        #[crdt(tag = 1)]
        hits: GCounter,
        #[crdt(tag = 2)]
        logins: Logins,
    }
    simulate(1, async |network| {
        let old = start::<Before>(0, Config::new("shop")).await;
        let new = start::<After>(1, scaled_down()).await;
        crash(&network, 2, start::<After>(2, scaled_down()).await);
        new.update_each(0..=MAX_KEYS, |app, key| app.logins.insert(*key, TTL).set(1)).unwrap();
        new.update(|app| app.logins.remove(&u32::MAX)).unwrap();
        pass(120).await;
        assert_eq!([entries(&old), entries(&new)], [1; 2]);
    });
}

#[test]
#[cfg(feature = "host")]
fn a_named_document_skips_the_absent_host_and_still_asks_an_idle_one() {
    const AHEAD: Duration = Duration::from_secs(2 * 3600);
    simulate(1, async |network| {
        network.simulation.set_clock_ahead("host-0", AHEAD);
        let mut hosts = Vec::new();
        for number in 0..3 {
            let host = Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
            let host = host.config(scaled_down()).store(try_open(&Disk::default()).unwrap()).keep_all();
            hosts.push(host.peers((number > 0).then(|| address(0))).start().await.unwrap());
            pass(2).await;
        }
        let logins = hosts[0].open::<Logins>("logins").await.unwrap();
        // The substreams close before the deadline.
        log_in(&logins, 0..MAX_KEYS + 1, 5 * TTL);
        pass(2).await;
        network.routes().far_side.insert(address(2));
        pass(5 * TTL.as_secs() + 120).await;
        let all = (MAX_KEYS as usize + 1) * ENTRIES_PER_LOGIN;
        assert_eq!(
            (live_keys(&logins), entries(&logins)),
            (vec![], all),
            "the clock of the idle host counts"
        );

        network.simulation.set_clock_ahead("host-1", AHEAD);
        pass(150).await;
        assert_eq!(entries(&logins), 0);
    });
}
