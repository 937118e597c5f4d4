//! The ways in which the cluster of a history begins.

use std::time::Duration;

use super::cluster::Cluster;
use super::history::History;
use super::pod::Fate;
use super::settings::{Discovery, FirstStart, Workload};

impl History {
    pub(super) async fn start_cluster(&mut self, has_switch: bool) {
        self.cluster.desired.replicas = self.settings.replicas;
        self.cluster.desired.is_first_start = has_switch;
        match self.settings.first_start {
            FirstStart::Together => self.start_together().await,
            FirstStart::SilentAddress => self.start_beside_silent_address().await,
            FirstStart::Unwritten => self.restart_before_first_write().await,
            FirstStart::Upgrade(released) => self.upgrade(released).await,
        }
        self.cluster.desired.is_first_start = false;
        self.cluster.run(self.settings.dns_cache()).await;
        self.converge(10_000).await;
        // A scenario needs a cluster without lost members.
        let mut lost = self.cluster.ledger.awaited_members.clone();
        lost.retain(|name| !self.cluster.pods.contains_key(name));
        if !lost.is_empty() {
            // With few links, an evicted member still keeps the others from becoming complete.
            self.retire(lost).await;
            self.recover().await;
        }
    }

    /// Silences one listed address. With a static list, that takes the last replica away.
    pub(super) fn silence_one_address(&mut self, is_silent: bool) {
        self.cluster.log(format!("one address is silent: {is_silent}"));
        if self.settings.discovery == Discovery::List {
            self.cluster.desired.replicas =
                self.settings.replicas - usize::from(is_silent && self.settings.replicas > 1);
        }
        self.cluster.environment.list_silent_address(is_silent);
    }

    async fn start_together(&mut self) {
        self.cluster.is_calm = true;
        self.roll_out().await;
        self.cluster.is_calm = false;
    }

    async fn start_beside_silent_address(&mut self) {
        if self.settings.replicas == 1 && self.settings.discovery == Discovery::List {
            return self.start_together().await;
        }
        let is_unready = |cluster: &Cluster| {
            assert_eq!(cluster.nodes().count(), 0, "a pod is ready beside a silent address")
        };
        self.silence_one_address(true);
        self.cluster.hold(Duration::from_secs(12), is_unready).await;
        for name in self.cluster.pods.keys().cloned().collect::<Vec<_>>() {
            if self.settings.workload == Workload::StatefulSet {
                self.cluster.stop(&name, Fate::Restart(Duration::ZERO));
            } else {
                self.cluster.crash(&name, Duration::ZERO);
                self.cluster.stop(&name, Fate::Delete);
            }
            let pause = self.duration(8);
            self.cluster.hold(pause, is_unready).await;
        }
        self.silence_one_address(false);
        self.roll_out().await;
    }

    /// The pods crash, because each graceful stop of a history includes a write.
    async fn restart_before_first_write(&mut self) {
        self.start_together().await;
        self.cluster.run(Duration::from_secs(1)).await;
        for (index, name) in self.available_pods().into_iter().enumerate() {
            // The others must be ready without the first one, whose address stays listed.
            let pause = if index == 0 { 80 } else { 10 };
            self.cluster.crash(&name, Duration::from_secs(pause));
        }
        self.roll_out().await;
    }
}
