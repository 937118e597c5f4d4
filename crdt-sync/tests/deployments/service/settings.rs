//! The settings that stay the same during a history.

use std::time::Duration;

use crdt_sync::sim::SimRng;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::released::Released;
use crate::model::MAX_KEYS;

pub(super) const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) program: Program,
    pub(super) replicas: usize,
    pub(super) workload: Workload,
    pub(super) discovery: Discovery,
    pub(super) few_links: bool,
    pub(super) has_stores: bool,
    /// Whether a new pod gets the address that was freed last.
    pub(super) reuses_addresses: bool,
    pub(super) latency: Duration,
    pub(super) keys: u8,
    pub(super) waits: Waits,
    /// Whether pods call `must_join` after the first start. All other histories use the defaults.
    pub(super) must_join: bool,
    pub(super) first_start: FirstStart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Node { evicts: bool },
    Host,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    /// Starts up to `surge` additional pods under new names, and stops an old pod when a new one is ready.
    Deployment { surge: usize },
    /// Restarts one pod at a time, with its name and its disk.
    StatefulSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Discovery {
    /// A name lists all pods, ready or not. The resolver renews its result at this interval.
    Dns { cache: Duration },
    /// Each pod lists the fixed addresses of all replicas.
    List,
}

/// How the cluster of a history begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstStart {
    /// All pods start at once.
    Together,
    /// One listed address is silent at first, and all pods are replaced meanwhile.
    SilentAddress,
    /// The pods become ready, and restart before the first write while one listed address is silent.
    Unwritten,
    /// The first pods have stores of version 0.1.9.
    Upgrade(Released),
}

/// How a history checks the alerts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waits {
    /// It checks the conditions of the rules. An alert fires if its condition keeps holding, and never otherwise.
    Short,
    /// It waits until an alert fires, and for a whole hour without one. That costs seconds of CPU time.
    Full,
}

impl Settings {
    pub(super) fn random(rng: &mut SimRng) -> Self {
        let evicts = rng.random_ratio(2, 3);
        let replicas = *[1, 1, 2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 7, 12].choose(rng).unwrap();
        let surge = rng.random_range(1..=replicas.min(3));
        let workload =
            if rng.random_ratio(2, 3) { Workload::Deployment { surge } } else { Workload::StatefulSet };
        let is_stateful = workload == Workload::StatefulSet;
        let cache = Duration::from_secs(*[0, 0, 5, 30].choose(rng).unwrap());
        let mut settings = Self {
            program: if rng.random_ratio(1, 5) && cfg!(feature = "host") {
                Program::Host
            } else {
                Program::Node { evicts }
            },
            replicas,
            workload,
            discovery: if is_stateful && rng.random() { Discovery::List } else { Discovery::Dns { cache } },
            // With few links, only a larger cluster is not a full mesh.
            few_links: rng.random_ratio(if replicas > 5 { 4 } else { 1 }, 6),
            has_stores: rng.random_ratio(if is_stateful { 3 } else { 1 }, 5) || is_stateful && replicas == 1,
            reuses_addresses: rng.random_ratio(1, 4),
            latency: Duration::from_millis(*[1, 5, 20, 40].choose(rng).unwrap()),
            keys: *[4, 12, MAX_KEYS].choose(rng).unwrap(),
            waits: if replicas <= 3 && rng.random_ratio(1, 25) { Waits::Full } else { Waits::Short },
            must_join: rng.random_ratio(1, 6),
            first_start: FirstStart::Together,
        };
        settings.first_start = match rng.random_range(0..6) {
            0 => FirstStart::SilentAddress,
            1 if settings.has_stores => FirstStart::Unwritten,
            _ => FirstStart::Together,
        };
        settings
    }

    /// Returns whether a lost member is evicted during a history. Otherwise an operator retires it.
    pub(super) fn evicts_soon(self) -> bool {
        self.program == Program::Node { evicts: true }
    }

    pub(super) fn dns_cache(self) -> Duration {
        match self.discovery {
            Discovery::Dns { cache } => cache,
            Discovery::List => Duration::ZERO,
        }
    }
}
