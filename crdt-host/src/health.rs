//! The state of a node as text and JSON.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crdt_sync::status::{KnownPeer, Member, MemberState, NodeStatus};
use crdt_sync::{LinkState, Readiness};
use serde_json::{Value, json};

/// Formats a node's readiness. The first line is `ready` or `not ready`, followed by one line per reason.
#[must_use]
pub fn ready(readiness: &Readiness) -> String {
    let mut text = if readiness.is_ready() { "ready\n" } else { "not ready\n" }.to_owned();
    for reason in &readiness.reasons {
        let kind = if reason.blocks() { "error" } else { "warning" };
        text.push_str(&format!("{kind} {}: {}\n", reason.name(), one_line(&readiness.describe(reason))));
    }
    text
}

/// Escapes control characters, so that a text stays on its line and cannot control a terminal.
#[must_use]
pub fn one_line(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escape).collect()
}

/// Returns the state of a node as JSON.
#[must_use]
pub fn status(status: &NodeStatus, readiness: &Readiness) -> Value {
    let reasons: Vec<Value> = readiness
        .reasons
        .iter()
        .map(|reason| json!({ "name": reason.name(), "blocks": reason.blocks(), "text": readiness.describe(reason) }))
        .collect();
    let engine = &status.engine;
    let links = &status.connections;
    let conflicts = &status.conflicts;
    json!({
        "name": status.name,
        "address": status.address.to_string(),
        "ready": readiness.is_ready(),
        "state": status.state.map(|state| state.to_string()),
        "reasons": reasons,
        "store": status.health.to_string(),
        "certificate_ends": status.certificate_ends.and_then(unix_seconds),
        "updates": engine.updates,
        "updates_durable": engine.durable,
        "replicas": engine.replicas,
        "log_bytes": engine.log_bytes,
        "frozen": engine.frozen,
        "partial": engine.partial,
        "peers": status.peers.iter().map(peer).collect::<Vec<_>>(),
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
        "revoked": status.revoked,
        "blockers": engine.blockers.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "connections": {
            "open": links.open,
            "made": links.made,
            "dials_failed": links.dials_failed,
            "refused": links.refused,
        },
        "bytes_sent": status.traffic.bytes_sent,
        "bytes_received": status.traffic.bytes_received,
        "inbound_waiting": status.inbound.waiting,
        "conflicts": {
            "total": engine.counters.conflicts,
            "replaced": conflicts.replaced,
            "outdone": conflicts.outdone,
            "all_shown": conflicts.all_shown,
            "open": conflicts.open,
            "settled": conflicts.settled,
        },
    })
}

fn member(member: &Member) -> Value {
    json!({
        "name": member.name,
        "addresses": member.addresses,
        "missed": member.state == MemberState::Missed,
    })
}

fn peer(peer: &KnownPeer) -> Value {
    json!({
        "name": peer.name,
        "configured": peer.configured,
        "address": peer.address.map(|address| address.to_string()),
        "linked": peer.state == LinkState::Up,
        "state": format!("{:?}", peer.state).to_lowercase(),
        "lag_updates": peer.lag_updates,
        "lag_documents": peer.lag_documents,
        "lag_seconds": peer.lag_documents.map(|_| peer.lag.unwrap_or_default().as_secs_f64()),
        "seconds_since_heard": peer.since_heard.as_ref().map(Duration::as_secs),
        "last_error": peer.last_error.as_ref().map(ToString::to_string),
    })
}

/// Seconds since 1970.
fn unix_seconds(time: SystemTime) -> Option<u64> {
    time.duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs())
}
