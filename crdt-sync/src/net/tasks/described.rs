//! Descriptions of the figures. Prometheus prints them as help.

use metrics::{describe_counter, describe_gauge};

const COUNTERS: &[(&str, &str)] = &[
    ("crdt_sync_updates_written_total", "Updates written by this node"),
    ("crdt_sync_updates_applied_total", "Updates of other nodes that were applied"),
    ("crdt_sync_updates_received_twice_total", "Updates that arrived again"),
    ("crdt_sync_updates_sent_total", "Updates sent, once for each peer"),
    ("crdt_sync_updates_trimmed_total", "Updates that left the full log"),
    ("crdt_sync_updates_compacted_total", "Updates that were merged with others in the full log"),
    ("crdt_sync_updates_not_held_total", "Updates for which a frozen node had no room"),
    ("crdt_sync_differences_total", "Exchanges that found a difference"),
    ("crdt_sync_walks_received_total", "State transfers received in full"),
    ("crdt_sync_walks_given_total", "State transfers begun as the sender"),
    ("crdt_sync_walk_overflows_total", "State transfers that started again because a bound was exceeded"),
    ("crdt_sync_divergences_total", "Nodes with the same updates and different states, which is a fault"),
    ("crdt_sync_drifts_total", "Writes with a time from the future"),
    ("crdt_sync_conflicts_total", "Writes of peers that contradict others"),
    ("crdt_sync_unreadable_received_total", "Entries of peers that this build cannot read"),
    ("crdt_sync_conflicts_replaced_total", "Conflicts in which the write that arrived won"),
    ("crdt_sync_conflicts_outdone_total", "Conflicts in which the write that arrived lost"),
    ("crdt_sync_conflicts_all_shown_total", "Conflicts of which all values are shown"),
    ("crdt_sync_conflicts_unseen_total", "Conflicts that were settled before they were looked at"),
    ("crdt_sync_conflicts_settled_total", "Conflicts that a later write settled"),
    ("crdt_sync_conflicts_settled_after_microseconds_total", "How long the settled conflicts were open"),
    ("crdt_sync_rights_asked_total", "Counters for which rights were asked"),
    ("crdt_sync_rights_given_total", "Updates that gave rights to others"),
    ("crdt_sync_events_lost_total", "Events that nobody took in time"),
    ("crdt_sync_sent_bytes_total", "UDP payload sent"),
    ("crdt_sync_received_bytes_total", "UDP payload received"),
    ("crdt_sync_sent_frames_total", "Frames of the protocol sent"),
    ("crdt_sync_received_frames_total", "Frames of the protocol received"),
    ("crdt_sync_inbound_waited_microseconds_total", "How long frames of peers waited for the document"),
    ("crdt_sync_connections_made_total", "Connections to peers that were kept"),
    ("crdt_sync_dials_failed_total", "Attempts to dial a peer that failed"),
    ("crdt_sync_connections_refused_total", "Connections that this node or the peer refused"),
    ("crdt_sync_handshakes_failed_total", "Incoming handshakes that failed"),
    ("crdt_sync_handshakes_turned_away_total", "Incoming handshakes for which there was no room"),
    ("crdt_sync_duplicate_names_total", "Connections refused because another live process has the name"),
];

const GAUGES: &[(&str, &str)] = &[
    ("crdt_sync_ready", "1 if requests may be sent to this node"),
    ("crdt_sync_updates", "Updates applied"),
    ("crdt_sync_updates_not_durable", "Updates that the store does not have yet"),
    ("crdt_sync_replicas", "Replica ids in the version vector"),
    ("crdt_sync_limit_use", "The part of a limit in the configuration that is in use"),
    ("crdt_sync_log_updates", "Updates in the log"),
    ("crdt_sync_log_bytes", "Bytes of the log"),
    ("crdt_sync_held_updates", "Updates that wait until the frozen node thaws"),
    ("crdt_sync_held_bytes", "Bytes of the updates that wait until the frozen node thaws"),
    ("crdt_sync_frozen", "1 if the node is frozen"),
    ("crdt_sync_unreadable_entries", "Live entries that this build cannot read"),
    ("crdt_sync_partial", "1 if a state transfer is incomplete"),
    ("crdt_sync_walks_being_given", "State transfers being sent"),
    ("crdt_sync_connections", "Peers that are linked"),
    ("crdt_sync_members", "Members of the cluster that the node has heard of, itself included"),
    ("crdt_sync_guests", "Attached replicas outside the cluster, such as browsers"),
    ("crdt_sync_members_missed", "Members that others lost and that have not answered since"),
    ("crdt_sync_peers_reconciling", "Linked peers that need a state transfer"),
    ("crdt_sync_peer_lag_updates_max", "Updates that the slowest peer lacks"),
    ("crdt_sync_peer_lag_bytes_max", "Bytes of the updates that the slowest peer lacks"),
    ("crdt_sync_peer_lag_seconds_max", "For how long the slowest peer has been behind"),
    ("crdt_sync_inbound_missing_updates", "Updates that a linked peer has and this node does not have yet"),
    ("crdt_sync_inbound_waiting", "Frames of peers that wait for the document"),
    ("crdt_sync_inbound_waiting_max", "The most frames of peers that waited at the same time"),
    ("crdt_sync_store_healthy", "1 if the store works, or there is none"),
    ("crdt_sync_conflicts_open", "Listed conflicts that no later write has settled"),
    ("crdt_sync_conflict_siblings_max", "The most writes in one open conflict"),
    ("crdt_sync_certificate_end_timestamp_seconds", "When the certificate of the node ends"),
];

/// Tells the recorder of this thread.
pub(in crate::net) fn describe() {
    COUNTERS.iter().for_each(|(name, help)| describe_counter!(*name, *help));
    GAUGES.iter().for_each(|(name, help)| describe_gauge!(*name, *help));
}
