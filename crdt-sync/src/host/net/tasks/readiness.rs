//! Runs the health checks of the named documents.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::status::add_named;
use crate::host::proto::replica_hosts::review::Review;
use crate::net::hub::Hub;
use crate::net::seam::{Findings, HostLayer};
use crate::net::status::join_obstacles::JoinObstacles;
use crate::net::status::readiness::Reason;
use crate::proto::machine::Machine;
use crate::proto::readiness::status_note::JoinBlocker;
use crate::proto::{HostState, Status};

/// How long a named document must stay locked to count as stuck. One long edit should not restart the whole host.
const NAMED_LOCK_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn check_health(hub: &Hub, status: &mut Status) -> Findings {
    let (totals, blocked) = add_named(hub, status, hub.root.conflicts.counts());
    let review = hub.review();
    let mut problems = check_placement(hub, &review);
    if blocked >= NAMED_LOCK_TIMEOUT {
        problems.insert(0, Reason::Busy);
    }
    let progress = match review.state {
        _ if !hub.has_root && !hub.host.keeps_all && hub.needs_responses() => Some(Reason::Joining),
        HostState::Joining if hub.standing().started_empty || hub.needs_responses() => Some(Reason::Joining),
        HostState::Joining => Some(Reason::Behind { documents: review.missing }),
        HostState::CatchingUp => Some(Reason::CatchingUp),
        _ => (review.missing > 0).then_some(Reason::CatchingUp),
    };
    Findings {
        problems,
        progress,
        obstacles: join_obstacles(hub, &review),
        totals,
        partial: hub.host.documents.partial_names(),
        not_received: not_received(hub),
    }
}

fn join_obstacles(hub: &Hub, review: &Review) -> JoinObstacles {
    let mut obstacles = JoinObstacles::default();
    if hub.needs_responses() {
        obstacles.held_back = review.view.held_back().cloned().collect();
        obstacles.lacks_peers =
            review.view.links().next().is_none() && hub.host.placement.completeness.read().must_join;
    }
    if hub.host.placement.completeness.read().blocker == JoinBlocker::Data {
        let unreachable = hub.read(Machine::unreachable_members).into_iter();
        let completeness = hub.host.placement.completeness.read();
        obstacles.members = unreachable.filter(|name| !completeness.has_data_of(name)).collect();
    }
    obstacles
}

fn check_placement(hub: &Hub, review: &Review) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if review.state == HostState::Refused {
        reasons.push(Reason::StoreRefused);
    } else if hub.host.keeps_all && !review.incomplete.is_empty() && !review.awaited.names.is_empty() {
        let prefixes = review.incomplete.iter().cloned().collect();
        reasons.push(Reason::AwaitsKeepers { prefixes, silent: review.awaited.clone() });
    }
    let peers = if hub.host.keeps_all { review.view.differing() } else { Vec::new() };
    if !peers.is_empty() {
        reasons.push(Reason::PlacementDiffers { peers });
    }
    let documents = hub.host.placement.pending_handoffs.load(Ordering::Relaxed);
    if documents > 0 {
        reasons.push(Reason::HandingOver {
            documents,
            awaited: hub.host.placement.awaited_hosts.lock().clone(),
        });
    }
    reasons
}

fn not_received(hub: &Hub) -> Vec<String> {
    let mut keys = BTreeSet::new();
    hub.each_link(|link| keys.extend(link.named.backlog.lock().failed_keys()));
    let mut documents: Vec<String> = keys.iter().filter_map(|key| hub.host.documents.name_of(key)).collect();
    documents.sort_unstable();
    documents
}
