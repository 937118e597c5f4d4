//! The outline of a history: the first start, scenarios and overlapping steps, and the recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_sync::GoneForGood;
use crdt_sync::sim::SimRng;
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::cluster::Cluster;
use super::pod::Fate;
use super::settings::{HOUR, Settings, Waits};
use crate::model::{Edit, WriteIds, has_garbage, journal};
#[cfg(not(feature = "host"))]
use crate::stand_in::AsHost;

const STEPS: usize = 3;
/// A condition on lag holds after 30 s, and the next scrape sees it.
pub(super) const ALERT_WINDOW: Duration = Duration::from_secs(45);

pub(super) struct History {
    pub(super) settings: Settings,
    pub(super) cluster: Cluster,
    pub(super) rng: SimRng,
}

impl History {
    pub(super) async fn play(&mut self) {
        let has_switch = self.rng.random_ratio(2, 3);
        self.start_cluster(has_switch).await;
        // A scenario needs a healthy cluster, so it comes before the steps or after the recovery from them.
        let has_scenario_first = self.rng.random_ratio(4, 5);
        if has_scenario_first {
            self.scenario().await;
        }
        for _ in 0..STEPS {
            self.step().await;
        }
        self.recover().await;
        if !has_scenario_first {
            self.scenario().await;
            self.recover().await;
        }
        self.expect_lasting_quiet().await;
    }

    pub(super) async fn roll_out(&mut self) {
        self.cluster.until("the rollout is complete", Cluster::is_rolled_out).await;
    }

    /// Waits until a new write of each pod has reached all others. The first write has this much padding.
    pub(super) async fn converge(&mut self, mut padding: usize) {
        self.roll_out().await;
        self.cluster.write_at = None;
        for name in self.available_pods() {
            self.cluster.write(&name, Edit::Hit(std::mem::take(&mut padding))).await;
        }
        let all: WriteIds = self.cluster.nodes().flat_map(journal).collect();
        self.cluster.until_all("the writes replicate", |node| journal(node).is_superset(&all)).await;
        self.cluster.ledger.recent_departures.clear();
        if self.cluster.ledger.origin.is_none() {
            // The origin must survive a power failure.
            self.cluster.run(Duration::from_secs(2)).await;
            self.cluster.ledger.origin = all.last().copied();
        }
        self.cluster.check_values();
        self.cluster.write_at = Some(Instant::now());
    }

    /// Ends all faults, does the work of an operator, and checks the data and the alerts.
    pub(super) async fn recover(&mut self) {
        self.cluster.log("== recovery");
        self.cluster.environment.repair();
        self.converge(0).await;
        self.start_kept_disks().await;
        self.cluster.desired.stops_one_at_a_time = false;
        // A new tombstone shows whether garbage collection works.
        let writer = self.available_pods().remove(0);
        self.cluster.write(&writer, Edit::Set(u8::MAX)).await;
        self.cluster.write(&writer, Edit::Unset(u8::MAX)).await;
        self.converge(0).await;
        self.cluster.write_at = None;
        self.retire_former_pods().await;
        self.cluster
            .until_all("garbage collection resumes", |node| {
                !has_garbage(node) && node.host().status().engine.blockers.is_empty()
            })
            .await;
        self.check_data();
        self.cluster.run(self.settings.dns_cache()).await;
        self.cluster.until("the alerts end", |cluster| cluster.alerts.pending().is_empty()).await;
        self.cluster
            .hold(ALERT_WINDOW, |cluster| assert_eq!(cluster.alerts.pending(), [], "alerts return"))
            .await;
        self.cluster.write_at = Some(Instant::now());
    }

    /// Returns the pods that serve and stay, in random order.
    pub(super) fn available_pods(&mut self) -> Vec<String> {
        let available = self.cluster.pods.values().filter(|pod| pod.is_available());
        let mut names: Vec<String> = available.map(|pod| pod.name.clone()).collect();
        names.shuffle(&mut self.rng);
        names
    }

    /// Returns a duration up to this many seconds. Short ones are likelier, because they cause races.
    pub(super) fn duration(&mut self, seconds: u64) -> Duration {
        Duration::from_secs(seconds).mul_f64(self.rng.random::<f64>().powi(2))
    }

    pub(super) async fn pause(&mut self, seconds: u64) {
        let duration = self.duration(seconds);
        self.cluster.run(duration).await;
    }

    /// Runs each store that has the only copy of a write, until the cluster has its data.
    async fn start_kept_disks(&mut self) {
        while let Some((name, (disk, writes))) = self.cluster.ledger.kept_disks.pop_first() {
            self.cluster.desired.replicas += 1;
            self.cluster.add_pod(name.clone(), Some(disk), writes);
            self.converge(0).await;
            self.cluster.desired.replicas -= 1;
            self.cluster.stop(&name, Fate::Delete);
            self.roll_out().await;
        }
    }

    async fn retire_former_pods(&mut self) {
        let mut names = std::mem::take(&mut self.cluster.ledger.awaited_members);
        names.retain(|name| !self.cluster.pods.contains_key(name));
        // A node evicts only while it has a link.
        if names.is_empty() || self.settings.evicts_soon() && self.cluster.pods.len() > 1 {
            return;
        }
        self.retire(names).await;
    }

    pub(super) async fn retire(&mut self, names: BTreeSet<String>) {
        // A member cannot be retired until its links have timed out.
        self.cluster.run(Duration::from_secs(15)).await;
        let host = self.cluster.nodes().next().unwrap().host();
        for name in names {
            let result = host.retire(&name, GoneForGood);
            self.cluster.log(format!("retire {name}: {result:?}"));
        }
    }

    fn check_data(&mut self) {
        self.cluster.ledger.track_replication(&self.cluster.pods);
        for node in self.cluster.nodes() {
            assert!(node.host().readiness().is_ready(), "{} is not ready", node.name());
        }
        let states: BTreeSet<_> =
            self.cluster.nodes().map(|node| node.read(|app| app.encode().unwrap()).unwrap()).collect();
        assert_eq!(states.len(), 1, "the pods differ");
        self.cluster.ledger.model.check(self.cluster.nodes().next().unwrap());
    }

    async fn expect_lasting_quiet(&mut self) {
        if self.settings.waits == Waits::Full {
            self.cluster.hold(HOUR, |cluster| assert_eq!(cluster.alerts.firing(), [], "alerts fire")).await;
        }
    }
}
