//! Creates and stops pods until the cluster has the desired state, as a Deployment or a StatefulSet does.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use tokio::time::Instant;

use super::cluster::Cluster;
use super::pod::{Fate, Phase, Pod, Secrets};
use super::settings::Workload;
use crate::disk::Disk;
use crate::model::WriteIds;

pub(super) struct Desired {
    pub(super) replicas: usize,
    pub(super) revision: u32,
    pub(super) secrets: Secrets,
    /// Whether the pods omit `must_join`, even if the history uses it.
    pub(super) is_first_start: bool,
    /// Pods without stores lose their data if they stop together and reach no pod that stays.
    pub(super) stops_one_at_a_time: bool,
    /// Makes the names of the pods unique.
    pub(super) pods_created: usize,
}

impl Desired {
    pub(super) fn new() -> Self {
        Self {
            replicas: 0,
            revision: 0,
            secrets: Secrets::only(0),
            is_first_start: false,
            stops_one_at_a_time: false,
            pods_created: 0,
        }
    }
}

impl Cluster {
    pub(super) fn must_join(&self) -> bool {
        self.settings.must_join && !self.desired.is_first_start && self.desired.replicas > 1
    }

    pub(super) fn reconcile(&mut self) {
        match self.settings.workload {
            Workload::Deployment { surge } => self.reconcile_deployment(surge),
            Workload::StatefulSet => self.reconcile_stateful_set(),
        }
    }

    /// Adds a pod of the desired revision.
    pub(super) fn add_pod(&mut self, name: String, disk: Option<Disk>, may_hold: WriteIds) {
        let pod = Pod {
            name: name.clone(),
            address: self.allocate_address(),
            disk,
            revision: self.desired.revision,
            secrets: self.desired.secrets,
            phase: Phase::Pending { until: Instant::now() },
            fate: Fate::Stay,
            may_hold,
            ready_at: None,
        };
        self.pods.insert(name, pod);
    }

    /// Returns a free address, and puts it on one side of the current partition.
    pub(super) fn allocate_address(&mut self) -> SocketAddr {
        let address = self.environment.allocate(self.pods.values().map(|pod| pod.address).collect());
        let far_side = &mut self.environment.network.routes().far_side;
        if self.rng.random_bool(self.environment.far_share) {
            far_side.insert(address);
        } else {
            far_side.remove(&address);
        }
        address
    }

    pub(super) fn is_rolled_out(&self) -> bool {
        self.pods.len() == self.desired.replicas
            && self.pods.values().all(|pod| pod.is_available() && !self.is_outdated(pod))
    }

    fn reconcile_deployment(&mut self, surge: usize) {
        let replicas = self.desired.replicas;
        while let Some(name) = self.surplus_pod() {
            self.stop(&name, Fate::Delete);
        }
        while self.kept().filter(|pod| !self.is_outdated(pod)).count() < replicas
            && self.kept().count() < replicas + surge
        {
            self.create_pod();
        }
    }

    fn reconcile_stateful_set(&mut self) {
        while self.kept().count() > self.desired.replicas && self.may_stop() {
            let name = self.kept().min_by_key(|pod| pod.is_available()).unwrap().name.clone();
            self.stop(&name, Fate::Delete);
        }
        while self.pods.len() < self.desired.replicas {
            self.create_pod();
        }
        let are_all_available = self.pods.values().all(Pod::is_available);
        let is_due = |pod: &&Pod| pod.fate == Fate::Stay && (are_all_available || !pod.is_available());
        if self.may_stop()
            && let Some(pod) = self.pods.values().filter(is_due).find(|pod| self.is_outdated(pod))
        {
            let name = pod.name.clone();
            let pause = Duration::from_secs(3).mul_f64(self.rng.random::<f64>().powi(2));
            self.stop(&name, Fate::Restart(pause));
        }
    }

    /// Returns a pod that a Deployment can stop. Outdated pods come first, and among them those that are not ready.
    fn surplus_pod(&self) -> Option<String> {
        if !self.may_stop() {
            return None;
        }
        let replicas = self.desired.replicas;
        let has_too_many = self.kept().filter(|pod| !self.is_outdated(pod)).count() > replicas;
        let has_spare = self.kept().filter(|pod| pod.is_available()).count() > replicas;
        let unwanted = self.kept().filter(|pod| has_too_many || self.is_outdated(pod));
        let stoppable = unwanted.filter(|pod| has_spare || !pod.is_available());
        Some(stoppable.min_by_key(|pod| (!self.is_outdated(pod), pod.is_available()))?.name.clone())
    }

    fn create_pod(&mut self) {
        self.desired.pods_created += 1;
        // The lower name dials, so the order of the names must not follow their age.
        let name = format!("{}{}", self.rng.random_range('a'..='z'), self.desired.pods_created);
        self.add_pod(name, self.settings.has_stores.then(Disk::default), WriteIds::new());
    }

    fn may_stop(&self) -> bool {
        !self.desired.stops_one_at_a_time || self.pods.values().all(|pod| pod.fate == Fate::Stay)
    }

    fn kept(&self) -> impl Iterator<Item = &Pod> {
        self.pods.values().filter(|pod| pod.fate != Fate::Delete)
    }

    fn is_outdated(&self, pod: &Pod) -> bool {
        pod.revision != self.desired.revision
    }
}
