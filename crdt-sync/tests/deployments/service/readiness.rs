//! The oracle for the first readiness of each process.
//!
//! | side | a pod |
//! |---|---|
//! | never ready without the data | waits while a listed address is silent, rejects it or leads to a holder of the data |
//! | never stuck with it | is ready soon if its disk has been ready, or if all listed addresses respond; without faults, also if one of them serves |

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::cluster::Cluster;
use super::environment::Fault;
use super::pod::{Phase, Pod};
use super::settings::Program;
use crate::model::WriteIds;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A node with few links dials one address of a name this much earlier than the others.
const HEAD_START: Duration = Duration::from_secs(1);

/// Covers the longest backoff of a dial, and the wait for a member that hangs.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// The circumstances of one join.
pub(super) struct Probe {
    started_at: Instant,
    /// Since when the rule has promised readiness.
    due_since: Option<Instant>,
    /// The writes that every possible donor had at the start.
    awaited: WriteIds,
    /// The other addresses that have been listed during the whole join. `None` before the first observation.
    listed: Option<BTreeMap<SocketAddr, Response>>,
    /// Whether an address was silent for a while, or has left the list.
    has_seen_silence: bool,
}

/// The response of an address to all dials of one join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Response {
    Silent,
    Rejects,
    /// A pod that is ready accepts the link.
    Serves,
    /// The address has a pod that is not ready, or its response varies.
    Other,
}

impl Probe {
    pub(super) fn new(cluster: &Cluster, pod: &Pod) -> Self {
        // A pod that restarts may serve its stored data, and pass only that to other pods.
        let has_old_disk = |pod: &Pod| pod.node().is_none() && pod.disk.is_some() && !pod.may_hold.is_empty();
        let awaited = match cluster.ledger.origin {
            Some(origin) if has_old_disk(pod) || cluster.pods.values().any(has_old_disk) => {
                WriteIds::from([origin])
            }
            Some(origin) => {
                let donors = cluster.pods.values().filter_map(|donor| match &donor.phase {
                    Phase::Joining(join) => Some(join.probe.awaited.clone()),
                    _ => Some(donor.writes()).filter(|writes| writes.contains(&origin)),
                });
                donors.reduce(|all, one| &all & &one).unwrap_or_default()
            }
            None => WriteIds::new(),
        };
        Self { started_at: Instant::now(), due_since: None, awaited, listed: None, has_seen_silence: false }
    }

    fn observe(&mut self, responses: BTreeMap<SocketAddr, Response>) {
        let listed = self.listed.get_or_insert_with(|| responses.clone());
        self.has_seen_silence |= responses.values().any(|response| *response == Response::Silent)
            || listed.keys().any(|address| !responses.contains_key(address));
        listed.retain(|address, _| responses.contains_key(address));
        for (address, response) in listed {
            if *response != responses[address] {
                *response = Response::Other;
            }
        }
    }
}

impl Cluster {
    pub(super) fn observe_joins(&mut self) {
        let joining = self.pods.values().filter(|pod| matches!(pod.phase, Phase::Joining(_)));
        let observed: Vec<_> =
            joining.map(|pod| (pod.name.clone(), self.responses(pod), self.is_due(pod))).collect();
        for (name, responses, is_due) in observed {
            if let Phase::Joining(join) = &mut self.pods.get_mut(&name).unwrap().phase {
                join.probe.observe(responses);
                join.probe.due_since = is_due.then(|| join.probe.due_since.unwrap_or_else(Instant::now));
                let is_stuck = join.probe.due_since.is_some_and(|since| since.elapsed() > STUCK_AFTER);
                assert!(!is_stuck, "{name} is stuck");
            }
        }
    }

    /// Returns whether clause 1 or 3 of the readiness rule applies to a pod.
    fn is_due(&self, pod: &Pod) -> bool {
        let responds = |response: &Response| matches!(response, Response::Serves | Response::Other);
        let has_fault =
            [Fault::PacketLoss, Fault::DnsOutage].into_iter().any(|fault| self.environment.has(fault));
        pod.ready_at.is_some() || !has_fault && self.responses(pod).values().all(responds)
    }

    /// Checks a pod that has become ready with these writes.
    pub(super) fn check_readiness(&mut self, name: &str, probe: &Probe, writes: &WriteIds) {
        if self.is_calm
            && let Some(limit) = self.time_limit(probe)
        {
            let waited = probe.started_at.elapsed();
            assert!(waited <= limit, "{name} is ready only after {waited:?}, and not within {limit:?}");
        }
        if writes.is_superset(&probe.awaited) {
            return;
        }
        let has_data = |pod: &&Pod| {
            (pod.node().is_some() || pod.disk.is_some())
                && pod.name != name
                && pod.writes().is_superset(&probe.awaited)
        };
        let holders: Vec<SocketAddr> = self.pods.values().filter(has_data).map(|pod| pod.address).collect();
        for (address, response) in probe.listed.iter().flatten() {
            let is_holder = holders.contains(address);
            let had_to_wait = match response {
                Response::Rejects | Response::Silent => !holders.is_empty(),
                Response::Serves | Response::Other => is_holder,
            };
            assert!(
                !had_to_wait,
                "{name} is ready without the data, although {address} is listed: {response:?}"
            );
        }
        // The pod has founded a second cluster, and is a complete donor for the pods that join now.
        self.ledger.origin = None;
        self.await_at_most(WriteIds::new());
    }

    pub(super) fn await_at_most(&mut self, writes: WriteIds) {
        for pod in self.pods.values_mut() {
            if let Phase::Joining(join) = &mut pod.phase {
                join.probe.awaited.retain(|id| writes.contains(id));
            }
        }
    }

    /// Returns the time in which a pod must be ready without faults, or `None` if cached DNS hides all donors from it.
    fn time_limit(&self, probe: &Probe) -> Option<Duration> {
        let is_new_cluster = self.ledger.origin.is_none();
        let has_donor = probe.listed.iter().flatten().any(|(_, response)| *response == Response::Serves);
        if !is_new_cluster && !has_donor && !self.settings.dns_cache().is_zero() {
            return None;
        }
        let mut limit = Duration::from_millis(500) + 15 * self.settings.latency;
        if self.settings.few_links {
            limit += HEAD_START;
        }
        // Hosts that all respond know that their cluster is new. Nodes allow for members that their list lacks.
        if probe.has_seen_silence || !has_donor && self.settings.program != Program::Host {
            limit += DIAL_TIMEOUT;
        }
        Some(limit)
    }

    fn responses(&self, pod: &Pod) -> BTreeMap<SocketAddr, Response> {
        let others = self.environment.listed.iter().filter(|address| **address != pod.address);
        others.map(|address| (*address, self.response(pod, *address))).collect()
    }

    fn response(&self, pod: &Pod, address: SocketAddr) -> Response {
        let peer = self.pods.values().find(|peer| peer.address == address && peer.is_running());
        match peer {
            None => Response::Silent,
            Some(_) if !self.environment.connects(pod.address, address) => Response::Silent,
            Some(_) if self.environment.has(Fault::PacketLoss) || self.environment.has(Fault::DnsOutage) => {
                Response::Other
            }
            Some(peer) if !pod.secrets.can_link(peer.secrets) => Response::Rejects,
            Some(peer) if peer.node().is_some() => Response::Serves,
            Some(_) => Response::Other,
        }
    }
}
