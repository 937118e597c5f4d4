//! Exports the metrics of a node through the `metrics` facade.
//!
//! A task passes them to the program's recorder every second. No metric has a label for each peer: members
//! could add any number of time series. [`Node::status`](crate::Node::status) shows the values of each peer.
//!
//! A recorder keeps the highest value of a counter, but a new node counts from zero. The values of all nodes
//! with the same name in this process are therefore added up. After a restart the counters continue from the
//! last values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::collect_status;
use super::member_counts::MemberCounts;
use super::readiness;
use crate::net::document::node_task::node_task;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::runtime::has_workers;
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::status::report::{LinkState, NodeStatus};
use crate::net::status::store_health::Health;
use crate::proto::PeerState;

/// The maximum number of node names whose totals are kept. Beyond it, a new name evicts another.
const MAX_NODES: usize = 1_024;

/// A name, a help text and a value.
type Metric<V> = (&'static str, &'static str, V);
type Labels = [(&'static str, String)];
/// Sums by the name of the counter.
type Sums = BTreeMap<&'static str, u64>;

/// The exported totals of all incarnations of each node, keyed by facade, recorder address and node name.
static EXPORTED_TOTALS: Mutex<BTreeMap<(&str, usize, String), Sums>> = Mutex::new(BTreeMap::new());

/// One version of the `metrics` crate. Each version has its own recorder, which receives nothing from the others.
struct Facade {
    version: &'static str,
    recorder_address: fn() -> usize,
    describe_counter: fn(&'static str, &'static str),
    describe_gauge: fn(&'static str, &'static str),
    set_counter: fn(&'static str, &Labels, u64),
    set_gauge: fn(&'static str, &Labels, f64),
}

macro_rules! facade {
    ($metrics:ident) => {
        Facade {
            version: stringify!($metrics),
            recorder_address: || $metrics::with_recorder(|recorder| std::ptr::from_ref(recorder).addr()),
            describe_counter: |name, help| $metrics::describe_counter!(name, help),
            describe_gauge: |name, help| $metrics::describe_gauge!(name, help),
            set_counter: |name, labels, value| $metrics::counter!(name, labels).absolute(value),
            set_gauge: |name, labels, value| $metrics::gauge!(name, labels).set(value),
        }
    };
}

const FACADES: &[Facade] = &[
    #[cfg(feature = "metrics")]
    facade!(metrics),
    #[cfg(feature = "metrics-0-25")]
    facade!(metrics_0_25),
];

/// Spawns the export. Call it on the thread that starts the node.
pub(in crate::net) fn spawn(hub: &Arc<Hub>) {
    let hub = hub.clone();
    let runtime = hub.runtime.handle().clone();
    let callers_runtime = Handle::try_current();
    let callers_recorders = recorder_addresses();
    runtime.spawn(node_task(async move {
        match callers_runtime {
            // A thread-local recorder cannot move to the threads of the node.
            Ok(runtime) if !has_workers(&runtime) && recorder_addresses() != callers_recorders => {
                runtime.spawn(node_task(export(hub)));
            }
            _ => export(hub).await,
        }
    }));
}

fn recorder_addresses() -> Vec<usize> {
    FACADES.iter().map(|facade| (facade.recorder_address)()).collect()
}

/// Exports the metrics every second, and once more after the node has stopped.
async fn export(hub: Arc<Hub>) {
    let mut ended = hub.ended();
    let mut exports: Vec<_> = FACADES.iter().map(Export::new).collect();
    loop {
        let status = collect_status::status(&hub);
        let readiness = readiness::readiness(&hub);
        let members = MemberCounts::new(&hub, &status);
        for export in &mut exports {
            export.run(&status, &readiness, &members);
        }
        if *ended.borrow_and_update() {
            return;
        }
        tokio::select! {
            () = sleep(env::until_tick(hub.started)) => {}
            _ = ended.changed() => {}
        }
    }
}

/// The export of one node to the current recorder of one facade.
struct Export {
    facade: &'static Facade,
    /// The address of the recorder.
    recorder: usize,
    /// The part of the sums that this node has exported. Each of these counters has its description.
    exported: Sums,
    /// Each metric is described only once, because the Prometheus exporter queues all descriptions until a scrape.
    described_gauges: BTreeSet<&'static str>,
}

impl Export {
    fn new(facade: &'static Facade) -> Self {
        let recorder = (facade.recorder_address)();
        Self { facade, recorder, exported: Sums::new(), described_gauges: BTreeSet::new() }
    }

    /// Exports the current values. A recorder that was installed since the last call gets the descriptions too.
    fn run(&mut self, status: &NodeStatus, readiness: &Readiness, members: &MemberCounts) {
        if self.recorder != (self.facade.recorder_address)() {
            *self = Self::new(self.facade);
        }
        self.set_counters(status);
        for used in &status.engine.limits {
            let help = "The part of a limit in the configuration that is in use";
            let labels = [("node", status.name.clone()), ("limit", used.limit.to_owned())];
            self.set_gauge(("crdt_sync_limit_use", help, used.share()), &labels);
        }
        let labels = [("node", status.name.clone())];
        for gauge in gauge_values(status, readiness, members) {
            self.set_gauge(gauge, &labels);
        }
    }

    fn set_counters(&mut self, status: &NodeStatus) {
        let mut all = EXPORTED_TOTALS.lock();
        let key = (self.facade.version, self.recorder, status.name.clone());
        if all.len() >= MAX_NODES && !all.contains_key(&key) {
            all.pop_first();
        }
        let sums = all.entry(key).or_default();
        let labels = [("node", status.name.clone())];
        for (name, help, value) in counter_values(status) {
            let before = self.exported.insert(name, value);
            if before.is_none() {
                (self.facade.describe_counter)(name, help);
            }
            let sum = sums.entry(name).or_default();
            *sum += value.saturating_sub(before.unwrap_or(0));
            (self.facade.set_counter)(name, &labels, *sum);
        }
    }

    fn set_gauge(&mut self, (name, help, value): Metric<f64>, labels: &Labels) {
        if self.described_gauges.insert(name) {
            (self.facade.describe_gauge)(name, help);
        }
        (self.facade.set_gauge)(name, labels, value);
    }
}

/// Returns the name, help text and value of each counter since the start of the node.
#[rustfmt::skip]
fn counter_values(status: &NodeStatus) -> impl IntoIterator<Item = Metric<u64>> {
    let sums = &status.engine.counters;
    let links = &status.connections;
    let traffic = &status.traffic;
    let conflicts = &status.conflicts;
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    [
        ("crdt_sync_updates_written_total", "Updates written by this node", sums.writes),
        ("crdt_sync_updates_applied_total", "Updates of other nodes that were applied", sums.applied),
        ("crdt_sync_updates_received_twice_total", "Updates that arrived again", sums.duplicates),
        ("crdt_sync_updates_sent_total", "Updates sent, once for each peer", sums.sent),
        ("crdt_sync_updates_trimmed_total", "Updates that left the log", sums.trimmed),
        ("crdt_sync_updates_compacted_total", "Updates that were merged with others in the full log", sums.compacted),
        ("crdt_sync_updates_not_held_total", "Updates for which a frozen node had no room", sums.not_held),
        ("crdt_sync_differences_total", "Exchanges that found a difference", sums.differences),
        ("crdt_sync_walks_received_total", "State transfers received in full", sums.walks_in_complete),
        ("crdt_sync_walks_given_total", "State transfers begun as the sender", sums.walks_out),
        ("crdt_sync_walk_overflows_total", "State transfers that started again because a bound was exceeded", sums.walk_overflows),
        ("crdt_sync_divergences_total", "Nodes with the same updates and different states, and reused replica ids; both are faults", sums.diverged),
        ("crdt_sync_drifts_total", "Writes with a time from the future", sums.drifts),
        ("crdt_sync_conflicts_total", "Writes of peers that contradict others", sums.conflicts),
        ("crdt_sync_unreadable_received_total", "Entries of peers that this build cannot read", sums.unreadable),
        ("crdt_sync_rights_asked_total", "Counters for which rights were asked", sums.rights_asked),
        ("crdt_sync_rights_given_total", "Updates that gave rights to others", sums.rights_given),
        ("crdt_sync_changes_refused_total", "Changes of checked guests that were refused", sums.changes_refused),
        ("crdt_sync_changes_put_off_total", "Changes of checked guests that had to wait", sums.changes_put_off),
        ("crdt_sync_voids_total", "Removals of entries that a guest gave two contents", sums.voids),
        ("crdt_sync_events_lost_total", "Events that nobody took in time", sums.events_lost),
        ("crdt_sync_sent_bytes_total", "UDP payload sent", traffic.bytes_sent),
        ("crdt_sync_received_bytes_total", "UDP payload received", traffic.bytes_received),
        ("crdt_sync_sent_frames_total", "Frames of the protocol sent", traffic.frames_sent),
        ("crdt_sync_received_frames_total", "Frames of the protocol received", traffic.frames_received),
        ("crdt_sync_connections_made_total", "Connections to peers that were kept", links.made),
        ("crdt_sync_dials_failed_total", "Attempts to dial a peer that failed", links.dials_failed),
        ("crdt_sync_connections_refused_total", "Connections that this node or the peer refused", links.refused),
        ("crdt_sync_handshakes_failed_total", "Incoming handshakes that failed", links.incoming_failed),
        ("crdt_sync_handshakes_turned_away_total", "Incoming handshakes for which there was no room", links.turned_away),
        ("crdt_sync_duplicate_names_total", "Connections refused because another live process has the name", links.duplicate_names),
        ("crdt_sync_conflicts_replaced_total", "Conflicts in which the write that arrived won", conflicts.replaced),
        ("crdt_sync_conflicts_outdone_total", "Conflicts in which the write that arrived lost", conflicts.outdone),
        ("crdt_sync_conflicts_all_shown_total", "Conflicts of which all values are shown", conflicts.all_shown),
        ("crdt_sync_conflicts_unseen_total", "Conflicts that were settled before they were looked at", conflicts.unseen),
        ("crdt_sync_conflicts_settled_total", "Conflicts that a later write settled", conflicts.settled),
        ("crdt_sync_conflicts_settled_after_microseconds_total", "How long the settled conflicts were open", micros(conflicts.settled_after)),
        ("crdt_sync_inbound_waited_microseconds_total", "How long frames of peers waited for the document", micros(status.inbound.waited)),
    ]
}

/// Returns the name, help text and value of each gauge.
#[rustfmt::skip]
fn gauge_values(status: &NodeStatus, readiness: &Readiness, members: &MemberCounts) -> impl IntoIterator<Item = Metric<f64>> {
    let engine = &status.engine;
    // The lag of a former or revoked member would grow forever.
    let is_expected = |name: &String| members.awaited.contains(name) && !status.revoked.contains(name);
    let absent = || engine.absent.iter().filter(|peer| is_expected(&peer.name));
    let updates = engine.peers.iter().filter_map(|peer| peer.lag_updates);
    let updates = updates.chain(absent().map(|peer| peer.lag_updates)).max();
    let bytes = engine.peers.iter().filter_map(|peer| peer.lag_bytes);
    let bytes = bytes.chain(absent().filter_map(|peer| peer.lag_bytes)).max();
    let lag =
        engine.peers.iter().filter_map(|peer| peer.lag).chain(absent().filter_map(|peer| peer.lag)).max();
    let present = status.peers.iter().filter(|peer| peer.state == LinkState::Up || peer.name.as_ref().is_some_and(is_expected));
    let documents = present.filter_map(|peer| peer.lag_documents).max();
    let missing = engine.peers.iter().filter_map(|peer| peer.missing_updates).max();
    let reconciling = engine.peers.iter().filter(|peer| peer.state == PeerState::Reconciling).count();
    let unstored = engine.durable.map_or(0, |durable| engine.updates.saturating_sub(durable));
    let gauges = [
        ("crdt_sync_updates", "Updates applied", engine.updates as f64),
        ("crdt_sync_updates_not_durable", "Updates that the store does not have yet", unstored as f64),
        ("crdt_sync_documents", "Named documents, in memory or at rest", status.documents.total as f64),
        ("crdt_sync_documents_loaded", "Named documents in memory", status.documents.loaded as f64),
        ("crdt_sync_documents_missing", "Documents of a newly linked peer that have not arrived", status.documents.missing as f64),
        ("crdt_sync_peer_lag_documents_max", "Named documents that the slowest peer lacks", documents.unwrap_or(0) as f64),
        ("crdt_sync_replicas", "Replica ids in the version vector", engine.replicas as f64),
        ("crdt_sync_log_updates", "Updates in the log", engine.log_len as f64),
        ("crdt_sync_log_bytes", "Bytes of the log", engine.log_bytes as f64),
        ("crdt_sync_held_updates", "Updates that wait until the frozen node thaws", engine.held as f64),
        ("crdt_sync_held_bytes", "Bytes of the updates that wait until the frozen node thaws", engine.held_bytes as f64),
        ("crdt_sync_frozen", "1 if the node is frozen", f64::from(u8::from(engine.frozen))),
        ("crdt_sync_partial", "1 if a state transfer is incomplete", f64::from(u8::from(engine.partial))),
        ("crdt_sync_unreadable_entries", "Live entries that this build cannot read", engine.unreadable as f64),
        ("crdt_sync_expired_keys", "Expired and removed keys that wait for garbage collection", engine.expired as f64),
        ("crdt_sync_stranded_units", "Units of stock that no node can sell until an operator reclaims them", engine.stranded_rights as f64),
        ("crdt_sync_walks_being_given", "State transfers being sent", engine.donor_walks as f64),
        ("crdt_sync_connections", "Peers that are linked", status.connections.open as f64),
        ("crdt_sync_guests", "Attached replicas outside the cluster, such as browsers", engine.guests.len() as f64),
        ("crdt_sync_members", "Members of the cluster that the node has heard of, itself included", 1.0 + status.members.len() as f64),
        ("crdt_sync_members_here", "Reachable members, this node included", 1.0 + members.here as f64),
        ("crdt_sync_members_missed", "Unreachable members that the cluster waits for, or that DNS still lists", members.missed as f64),
        ("crdt_sync_peers_reconciling", "Linked peers that need a state transfer", reconciling as f64),
        ("crdt_sync_peer_lag_updates_max", "Updates that the slowest peer lacks", updates.unwrap_or(0) as f64),
        ("crdt_sync_peer_lag_bytes_max", "Bytes of the updates that the slowest peer lacks", bytes.unwrap_or(0) as f64),
        ("crdt_sync_peer_lag_seconds_max", "For how long the slowest peer has been behind", lag.unwrap_or_default().as_secs_f64()),
        ("crdt_sync_inbound_missing_updates", "Updates that a linked peer has and this node does not have yet", missing.unwrap_or(0) as f64),
        ("crdt_sync_store_healthy", "1 if the store works, or there is none", f64::from(u8::from(status.health == Health::Healthy))),
        ("crdt_sync_ready", "1 if requests may be sent to this node", f64::from(u8::from(readiness.is_ready()))),
        ("crdt_sync_store_refused", "1 if peers refuse the store, because it has missed deletions", f64::from(u8::from(readiness.reasons.contains(&Reason::StoreRefused)))),
        ("crdt_sync_conflicts_open", "Listed conflicts that no later write has settled", status.conflicts.open as f64),
        ("crdt_sync_conflict_siblings_max", "The most writes in one open conflict", status.conflicts.most_siblings as f64),
        ("crdt_sync_inbound_waiting", "Frames of peers that wait for the document", status.inbound.waiting as f64),
        ("crdt_sync_inbound_waiting_max", "The most frames of peers that waited at the same time", status.inbound.most as f64),
    ];
    let expiry = status.certificate_ends.and_then(|ends| ends.duration_since(UNIX_EPOCH).ok());
    let help = "When the certificate of the node ends";
    gauges.into_iter().chain(expiry.map(|ends| ("crdt_sync_certificate_end_timestamp_seconds", help, ends.as_secs_f64())))
}
