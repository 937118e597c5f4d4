//! Exports the metrics of a node through the `metrics` facade.
//!
//! A task passes them to the program's recorder every second. No metric has a label for each peer: members
//! could add any number of time series. [`Node::status`](crate::Node::status) shows the values of each peer.
//!
//! A recorder keeps the highest value of a counter, but a new node counts from zero. The values of all nodes
//! with the same name in this process are therefore added up. After a restart the counters continue from the
//! last values.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use metrics::{counter, gauge, with_recorder};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::collect_status;
use super::described;
use super::readiness;
use crate::net::hub::Hub;
use crate::net::status::report::NodeStatus;
use crate::net::status::store_health::Health;
use crate::proto::{MemberState, PeerState};

/// The interval between two exports.
const EVERY: Duration = Duration::from_secs(1);
/// The number of nodes whose sums are kept. Beyond it, a new node replaces another.
const REMEMBERED: usize = 1_024;

/// Sums by the name of the counter.
type Sums = BTreeMap<&'static str, u64>;

/// The sums of all nodes with one name. The key is the address of the recorder and the name.
static GIVEN: Mutex<BTreeMap<(usize, String), Sums>> = Mutex::new(BTreeMap::new());

/// Exports the metrics until the node ends, and once more after that.
pub(in crate::net) fn spawn(hub: &Arc<Hub>) {
    let (hub, mut ended) = (hub.clone(), hub.ended());
    hub.runtime.clone().spawn(async move {
        let mut counters = Counters::default();
        loop {
            let status = collect_status::status(&hub);
            counters.give(&status);
            gauges(&status, readiness::readiness(&hub).is_ready());
            if *ended.borrow_and_update() {
                return;
            }
            tokio::select! {
                () = sleep(EVERY) => {}
                _ = ended.changed() => {}
            }
        }
    });
}

/// The counters of one node.
#[derive(Default)]
struct Counters {
    /// The address of the recorder.
    recorder: usize,
    /// The part of the sums that this node has exported.
    given: Sums,
}

impl Counters {
    fn give(&mut self, status: &NodeStatus) {
        let recorder = with_recorder(|recorder| std::ptr::from_ref(recorder).addr());
        if self.recorder != recorder {
            *self = Self { recorder, given: Sums::new() };
            described::describe();
        }
        let mut all = GIVEN.lock();
        let key = (recorder, status.name.clone());
        if all.len() >= REMEMBERED && !all.contains_key(&key) {
            all.pop_first();
        }
        let sums = all.entry(key).or_default();
        for (name, now) in counted(status) {
            let before = self.given.insert(name, now).unwrap_or(0);
            let sum = sums.entry(name).or_default();
            *sum += now.saturating_sub(before);
            counter!(name, "node" => status.name.clone()).absolute(*sum);
        }
    }
}

/// Returns the counters since the start of the node.
fn counted(status: &NodeStatus) -> impl IntoIterator<Item = (&'static str, u64)> {
    let (sums, links, traffic) = (&status.engine.counters, &status.connections, &status.traffic);
    let conflicts = &status.conflicts;
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    [
        ("crdt_sync_updates_written_total", sums.writes),
        ("crdt_sync_updates_applied_total", sums.applied),
        ("crdt_sync_updates_received_twice_total", sums.duplicates),
        ("crdt_sync_updates_sent_total", sums.sent),
        ("crdt_sync_updates_trimmed_total", sums.trimmed),
        ("crdt_sync_updates_compacted_total", sums.compacted),
        ("crdt_sync_updates_not_held_total", sums.not_held),
        ("crdt_sync_differences_total", sums.differences),
        ("crdt_sync_walks_received_total", sums.walks_in_complete),
        ("crdt_sync_walks_given_total", sums.walks_out),
        ("crdt_sync_walk_overflows_total", sums.walk_overflows),
        ("crdt_sync_divergences_total", sums.diverged),
        ("crdt_sync_drifts_total", sums.drifts),
        ("crdt_sync_conflicts_total", sums.conflicts),
        ("crdt_sync_unreadable_received_total", sums.unreadable),
        ("crdt_sync_rights_asked_total", sums.rights_asked),
        ("crdt_sync_rights_given_total", sums.rights_given),
        ("crdt_sync_events_lost_total", sums.events_lost),
        ("crdt_sync_sent_bytes_total", traffic.bytes_sent),
        ("crdt_sync_received_bytes_total", traffic.bytes_received),
        ("crdt_sync_sent_frames_total", traffic.frames_sent),
        ("crdt_sync_received_frames_total", traffic.frames_received),
        ("crdt_sync_connections_made_total", links.made),
        ("crdt_sync_dials_failed_total", links.dials_failed),
        ("crdt_sync_connections_refused_total", links.refused),
        ("crdt_sync_handshakes_failed_total", links.incoming_failed),
        ("crdt_sync_handshakes_turned_away_total", links.turned_away),
        ("crdt_sync_duplicate_names_total", links.duplicate_names),
        ("crdt_sync_conflicts_replaced_total", conflicts.replaced),
        ("crdt_sync_conflicts_outdone_total", conflicts.outdone),
        ("crdt_sync_conflicts_all_shown_total", conflicts.all_shown),
        ("crdt_sync_conflicts_unseen_total", conflicts.unseen),
        ("crdt_sync_conflicts_settled_total", conflicts.settled),
        ("crdt_sync_conflicts_settled_after_microseconds_total", micros(conflicts.settled_after)),
        ("crdt_sync_inbound_waited_microseconds_total", micros(status.inbound.waited)),
    ]
}

/// Exports the current values.
fn gauges(status: &NodeStatus, is_ready: bool) {
    let engine = &status.engine;
    // A revoked peer never comes back.
    let absent = || engine.absent.iter().filter(|peer| !status.revoked.contains(&peer.name));
    let updates = engine.peers.iter().filter_map(|peer| peer.lag_updates);
    let updates = updates.chain(absent().map(|peer| peer.lag_updates)).max();
    let bytes = engine.peers.iter().filter_map(|peer| peer.lag_bytes);
    let bytes = bytes.chain(absent().filter_map(|peer| peer.lag_bytes)).max();
    let lag =
        engine.peers.iter().filter_map(|peer| peer.lag).chain(absent().filter_map(|peer| peer.lag)).max();
    let missing = engine.peers.iter().filter_map(|peer| peer.missing_updates).max();
    let reconciling = engine.peers.iter().filter(|peer| peer.state == PeerState::Reconciling).count();
    let missed = status.members.iter().filter(|member| member.state == MemberState::Missed).count();
    let unstored = engine.durable.map_or(0, |durable| engine.updates.saturating_sub(durable));
    let measured = [
        ("crdt_sync_updates", engine.updates as f64),
        ("crdt_sync_updates_not_durable", unstored as f64),
        ("crdt_sync_replicas", engine.replicas as f64),
        ("crdt_sync_log_updates", engine.log_len as f64),
        ("crdt_sync_log_bytes", engine.log_bytes as f64),
        ("crdt_sync_held_updates", engine.held as f64),
        ("crdt_sync_held_bytes", engine.held_bytes as f64),
        ("crdt_sync_frozen", f64::from(u8::from(engine.frozen))),
        ("crdt_sync_partial", f64::from(u8::from(engine.partial))),
        ("crdt_sync_unreadable_entries", engine.unreadable as f64),
        ("crdt_sync_walks_being_given", engine.donor_walks as f64),
        ("crdt_sync_connections", status.connections.open as f64),
        ("crdt_sync_guests", engine.guests.len() as f64),
        ("crdt_sync_members", 1.0 + status.members.len() as f64),
        ("crdt_sync_members_missed", missed as f64),
        ("crdt_sync_peers_reconciling", reconciling as f64),
        ("crdt_sync_peer_lag_updates_max", updates.unwrap_or(0) as f64),
        ("crdt_sync_peer_lag_bytes_max", bytes.unwrap_or(0) as f64),
        ("crdt_sync_peer_lag_seconds_max", lag.unwrap_or_default().as_secs_f64()),
        ("crdt_sync_inbound_missing_updates", missing.unwrap_or(0) as f64),
        ("crdt_sync_store_healthy", f64::from(u8::from(status.health == Health::Healthy))),
        ("crdt_sync_ready", f64::from(u8::from(is_ready))),
        ("crdt_sync_conflicts_open", status.conflicts.open as f64),
        ("crdt_sync_conflict_siblings_max", status.conflicts.most_siblings as f64),
        ("crdt_sync_inbound_waiting", status.inbound.waiting as f64),
        ("crdt_sync_inbound_waiting_max", status.inbound.most as f64),
    ];
    let ends = status.certificate_ends.and_then(|ends| ends.duration_since(UNIX_EPOCH).ok());
    let ends = ends.map(|ends| ("crdt_sync_certificate_end_timestamp_seconds", ends.as_secs_f64()));
    for line in &engine.limits {
        gauge!("crdt_sync_limit_use", "node" => status.name.clone(), "limit" => line.limit).set(line.share());
    }
    for (name, value) in measured.into_iter().chain(ends) {
        gauge!(name, "node" => status.name.clone()).set(value);
    }
}
