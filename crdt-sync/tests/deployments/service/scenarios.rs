//! Single changes and lasting faults in a healthy cluster, whose warnings and alerts are therefore predictable.

use std::cell::Cell;
use std::time::Duration;

use crdt_sync::Node;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::cluster::Cluster;
use super::history::{ALERT_WINDOW, History};
use super::pod::Fate;
use super::settings::{HOUR, Waits, Workload};
use crate::model::App;
use crate::pod::EVICT_AFTER;
#[cfg(not(feature = "host"))]
use crate::stand_in::AsHost;

/// Covers the idle timeout of a link, a dial, and the grace period of a problem.
const TIME_TO_WARN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
enum Scenario {
    PlannedRollout,
    PlannedRestart,
    WrongSecret,
    LostMember,
    Partition,
}

impl History {
    pub(super) async fn scenario(&mut self) {
        use Scenario::{LostMember, Partition, PlannedRestart, PlannedRollout, WrongSecret};
        let scenario = *[PlannedRollout, PlannedRestart, WrongSecret, LostMember, Partition]
            .choose(&mut self.rng)
            .unwrap();
        self.cluster.log(format!("== {scenario:?}"));
        let has_peers = self.cluster.pods.len() > 1;
        match scenario {
            PlannedRestart if has_peers || self.settings.has_stores => self.planned_restart().await,
            WrongSecret if has_peers || self.settings.workload != Workload::StatefulSet => {
                let has_switch = self.rng.random_ratio(1, 3);
                self.lasting_wrong_secret(has_switch).await;
            }
            // An early eviction rightly ends the wait before any alert fires.
            LostMember if has_peers && !self.settings.evicts_soon() => self.lost_member().await,
            Partition | LostMember if has_peers => self.lasting_partition().await,
            _ => self.planned_rollout().await,
        }
    }

    async fn planned_rollout(&mut self) {
        self.cluster.desired.revision += 1;
        self.expect_smooth_rollout().await;
    }

    async fn planned_restart(&mut self) {
        let name = self.available_pods().remove(0);
        let pause = self.duration(45);
        self.cluster.stop(&name, Fate::Restart(pause));
        self.expect_smooth_rollout().await;
    }

    async fn expect_smooth_rollout(&mut self) {
        let earlier = self.cluster.warnings.all.len();
        self.cluster.is_calm = true;
        // A resolver's cache can list no running pod at all. A new pod cannot tell that from a wrong name or a blocked port.
        let has_lost_dns = Cell::new(false);
        let is_rolled_out = |cluster: &Cluster| {
            let mut running = cluster.pods.values().filter(|pod| pod.is_running());
            let is_listed = running.any(|pod| cluster.environment.listed.contains(&pod.address));
            has_lost_dns.set(has_lost_dns.get() || !is_listed && !cluster.settings.dns_cache().is_zero());
            cluster.is_rolled_out()
        };
        self.cluster.until("the rollout is complete", is_rolled_out).await;
        self.cluster.is_calm = false;
        self.cluster.run(Duration::from_secs(15)).await;
        // The record of a single pod has one address, and only one of several silent addresses gets a grace period.
        let has_one_address = self.cluster.desired.replicas == 1;
        let is_about_dns = |text: &String| {
            ["has no address", "reason=joining", "reason=isolated"].iter().any(|part| text.contains(part))
                || has_one_address && text.contains("peer unreachable")
        };
        let mut warnings = self.cluster.warnings.all[earlier..].iter().map(ToString::to_string);
        let warning = warnings.find(|text| !(has_lost_dns.get() && is_about_dns(text)));
        assert_eq!(warning, None, "a planned restart logs a warning");
    }

    async fn lasting_wrong_secret(&mut self, has_switch: bool) {
        self.cluster.desired.is_first_start = has_switch;
        let right = self.deploy_wrong_secret();
        let earlier = self.cluster.warnings.all.len();
        let rejected = |cluster: &Cluster| {
            let pod = cluster.pods.values().find(|pod| pod.secrets != right && pod.is_running());
            pod.map(|pod| pod.name.clone())
        };
        self.cluster.until("a new pod starts", |cluster| rejected(cluster).is_some()).await;
        let name = rejected(&self.cluster).unwrap();
        self.cluster.run(Duration::from_secs(2)).await;
        let has_warned = self.cluster.warnings.all[earlier..].iter().any(|warning| warning.is_from(&name));
        assert!(has_warned, "{name} does not warn of its wrong secret");
        let duration = Duration::from_secs(*[15, 15, 135].choose(&mut self.rng).unwrap());
        self.cluster.run(duration).await;
        self.cluster.desired.is_first_start = false;
        self.deploy(right);
        self.roll_out().await;
    }

    async fn lost_member(&mut self) {
        self.lose_machine();
        self.expect_alert().await;
    }

    async fn lasting_partition(&mut self) {
        let earlier = self.cluster.warnings.all.len();
        self.partition(HOUR);
        self.cluster.run(TIME_TO_WARN).await;
        assert!(self.cluster.warnings.all.len() > earlier, "no pod warns of the partition");
        if self.settings.evicts_soon() {
            let has_evicted = |node: &Node<App>| {
                let status = node.host().status();
                status.links.is_empty() || status.engine.blockers.is_empty()
            };
            self.cluster.run(EVICT_AFTER).await;
            self.cluster.until_all("the sides evict each other", has_evicted).await;
            self.cluster.run(ALERT_WINDOW).await;
        }
        self.expect_alert().await;
        self.cluster.environment.repair();
    }

    async fn expect_alert(&mut self) {
        if self.settings.waits == Waits::Full {
            return self.cluster.until("an alert fires", |cluster| !cluster.alerts.firing().is_empty()).await;
        }
        let is_pending = |cluster: &Cluster| !cluster.alerts.pending_for(ALERT_WINDOW).is_empty();
        self.cluster.until("the condition of an alert holds", is_pending).await;
    }
}
