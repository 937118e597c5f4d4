//! Generated histories with concurrent writes, partitions, joins and restarts.

use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::sim::SimRng;
use crdt_sync::{Config, Node};
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::model::{App, KEYS, Readers, edit, purge};
use crate::disk::{Disk, try_open};
use crate::network::{Network, simulate};
use crate::pod::{address, identity, pass, unseeded};
use crate::seeds;
#[cfg(not(feature = "host"))]
use crate::stand_in::AsHost;

const PODS: usize = 3;
const TICK: Duration = Duration::from_millis(250);

struct Pod {
    node: Node<App>,
    readers: Readers,
}

struct History {
    network: Network,
    rng: SimRng,
    config: Config,
    /// Whether the pods are hosts with a named document.
    is_named: bool,
    disks: [Disk; PODS],
    pods: Vec<Pod>,
}

impl History {
    fn new(seed: u64, network: Network) -> Self {
        let mut config = Config::new("shop");
        // The log is too short for a partition, so the sides need a state transfer.
        (config.max_update_bytes, config.log_bytes, config.store_log_bytes) = (8 << 10, 8 << 10, 8 << 10);
        let rng = SimRng::seed_from_u64(seed);
        let is_named = seed % 2 == 1 && cfg!(feature = "host");
        Self { network, rng, config, is_named, disks: Default::default(), pods: Vec::new() }
    }

    async fn start(&mut self, number: usize) {
        let store = try_open(&self.disks[number]).unwrap();
        let peers = (0..PODS as u8).map(address);
        let node = match self.is_named {
            #[cfg(feature = "host")]
            true => {
                let host = Host::builder()
                    .listen(address(number as u8))
                    .identity(identity(&format!("host-{number}")));
                let host = host.config(self.config.clone()).store(store).keep_all().peers(peers);
                host.start().await.unwrap().open("app").await.unwrap()
            }
            _ => unseeded(number as u8)
                .peers(peers)
                .config(self.config.clone())
                .store(store)
                .start()
                .await
                .unwrap(),
        };
        self.pods.insert(number, Pod { readers: Readers::new(&node), node });
    }

    async fn restart_one(&mut self) {
        let number = self.rng.random_range(0..self.pods.len());
        let pod = self.pods.remove(number);
        pod.node.host().shutdown().await;
        pod.readers.check_queries(&mut self.rng);
        self.network.simulation.unbind(address(number as u8));
        drop(pod);
        self.start(number).await;
    }

    fn write(&mut self, edits: usize) {
        let node = &self.pods[self.rng.random_range(0..self.pods.len())].node;
        let keys = Vec::from_iter((0..edits).map(|_| self.rng.random_range(0..KEYS)));
        for keys in keys.chunks(50) {
            node.update(|app| keys.iter().for_each(|key| edit(&app, *key, &mut self.rng))).unwrap();
        }
    }

    /// Writes in each tick, and reads one pod at once. The others catch up in the background.
    async fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            let edits = [1, 5, 40, 400][self.rng.random_range(0..4)];
            self.write(edits);
            let number = self.rng.random_range(0..self.pods.len());
            self.pods[number].readers.check_queries(&mut self.rng);
            self.pods[number].readers.check_snapshots(&mut self.rng);
            sleep(TICK).await;
        }
    }

    /// Waits until the short TTLs have ended, and checks all pods.
    async fn settle(&mut self, seconds: u64) {
        pass(seconds).await;
        for pod in &mut self.pods {
            assert!(pod.readers.are_watches_current());
            pod.readers.check_queries(&mut self.rng);
            pod.readers.check_snapshots(&mut self.rng);
        }
    }

    async fn play(&mut self) {
        for number in 0..PODS - 1 {
            self.start(number).await;
        }
        self.write(2_000);
        self.run(8).await;
        self.start(PODS - 1).await;
        self.run(8).await;
        self.settle(8).await;

        self.network.routes().far_side = [address(self.rng.random_range(0..PODS as u8))].into();
        self.run(12).await;
        purge(&self.pods[self.rng.random_range(0..PODS)].node);
        self.restart_one().await;
        self.run(6).await;
        self.settle(8).await;

        self.network.routes().far_side.clear();
        self.run(6).await;
        let entries = |pod: &Pod| pod.node.read(|app| app.live_len()).unwrap();
        let before = entries(&self.pods[0]);
        self.settle(150).await;
        let transfers: u64 =
            self.pods.iter().map(|pod| pod.node.status().unwrap().engine.counters.walks_in).sum();
        assert!(transfers > 0 && entries(&self.pods[0]) != before, "the history is too tame");
    }
}

#[test]
fn each_index_equals_a_full_sort_and_each_snapshot_equals_its_node() {
    seeds::play_all(&[0, 1], |seed| simulate(seed, async |network| History::new(seed, network).play().await));
}
