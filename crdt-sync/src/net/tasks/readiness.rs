//! Runs the health checks behind `Node::readiness`.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::join;
use crate::net::document::reentrancy::ReentrancyGuard;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::peer_table::Failure;
use crate::net::link::table::Links;
use crate::net::seam::{Findings, HostLayer};
use crate::net::status::join_obstacles::JoinObstacles;
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::status::store_health::Health;
use crate::net::status::totals::warnings_of;
use crate::proto::Status;
use crate::proto::machine::Machine;
use crate::proto::readiness::status_note::JoinBlocker;

/// The time limit for reading the document during a readiness check.
const ROOT_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The remaining validity of a certificate that causes a warning.
const CERT_EXPIRY_WARNING: Duration = Duration::from_secs(30 * 24 * 3600);

/// How long a clock anomaly is reported.
const CLOCK_WARNING_TTL: Duration = Duration::from_secs(3600);

/// A split is reported for this multiple of the maximum dial backoff. A retired node that is still running redials
/// within that time.
const SPLIT_WARNING_BACKOFFS: u32 = 4;

/// Returns the problems of the node.
pub(crate) fn readiness(hub: &Hub) -> Readiness {
    if hub.is_stopped() {
        return Readiness::new(vec![Reason::Stopped]);
    }
    let mut reasons = check_connectivity(hub);
    if hub.is_stop_announced.load(Ordering::Relaxed) {
        reasons.push(Reason::Stopping);
    }
    if hub.is_retired() {
        reasons.push(Reason::Retired);
    } else {
        reasons.extend(check_split(hub));
    }
    reasons.extend(check_certificate(hub));
    reasons.extend(check_store(hub));
    reasons.extend(check_clocks(hub));
    let Some(RootSnapshot { mut status, is_partial, is_joining, unretirable, warnings }) = read_root(hub)
    else {
        reasons.push(Reason::Busy);
        return Readiness::new(reasons);
    };
    if hub.has_root && status.frozen {
        reasons.push(Reason::Frozen { held: status.held });
    }
    let Findings { problems, progress, obstacles, mut totals, mut partial, not_received } =
        hub.check_health(&mut status);
    totals.add_warnings(&warnings);
    if hub.had_validated_clients.load(Ordering::Relaxed) && !hub.standing().is_complete {
        reasons.push(Reason::GuestsWait);
    }
    reasons.extend(problems);
    if is_joining {
        reasons.push(Reason::Joining);
    } else if let Some(reason) = progress {
        reasons.push(reason);
    } else if status.partial {
        reasons.push(Reason::CatchingUp);
    }
    reasons.extend(document_problems(&status, totals.warnings));
    partial.extend(is_partial.then(String::new));
    if !partial.is_empty() {
        partial.sort_unstable();
        reasons.push(Reason::Partial { documents: partial });
    }
    if !not_received.is_empty() {
        reasons.push(Reason::NotReceived { documents: not_received });
    }
    if !unretirable.is_empty() {
        reasons.push(Reason::RetirementBlocked { members: unretirable });
    }
    let mut readiness = Readiness::new(reasons);
    if readiness.reasons.contains(&Reason::Joining) {
        readiness.join_obstacles = join_obstacles(hub, obstacles);
    }
    readiness
}

/// Returns the addresses that the join waits for, or else the obstacles among the `members`.
fn join_obstacles(hub: &Hub, members: JoinObstacles) -> JoinObstacles {
    let mut peers = Vec::new();
    hub.each_link(|link| peers.extend(hub.peer_trust(link)));
    let has_complete_peer = peers.iter().any(|theirs| theirs.is_complete);
    let mut obstacles = JoinObstacles::default();
    for awaited in hub.awaited_addresses() {
        if awaited.has_rejected {
            obstacles.rejecting.push(awaited.address);
        } else if !has_complete_peer {
            // Otherwise the transfer from that peer ends the join, whatever the address does.
            obstacles.silent.push(awaited.address);
        }
    }
    if !obstacles.silent.is_empty() && peers.iter().any(|theirs| theirs.blocker == JoinBlocker::None) {
        obstacles.absent = hub.read(Machine::unreachable_members);
    }
    if obstacles != JoinObstacles::default() || has_complete_peer { obstacles } else { members }
}

/// The root document's state, read under a single lock.
struct RootSnapshot {
    status: Status,
    is_partial: bool,
    is_joining: bool,
    unretirable: Vec<String>,
    warnings: Vec<Reason>,
}

/// Returns `None` if the lock times out, or if the caller itself holds it.
fn read_root(hub: &Hub) -> Option<RootSnapshot> {
    let _guard = ReentrancyGuard::enter(&hub.root).ok()?;
    let dials = join::dials(hub);
    hub.root.try_read(ROOT_LOCK_TIMEOUT, |engine| RootSnapshot {
        status: engine.status(),
        is_partial: engine.has_old_fragment(),
        is_joining: dials.is_some_and(|dials| join::advance_locked(hub, engine, dials)),
        unretirable: engine.unretirable(),
        warnings: warnings_of("", engine),
    })
}

fn check_connectivity(hub: &Hub) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if hub.socket_lost.load(Ordering::Relaxed) || is_endpoint_dead(hub) {
        reasons.push(Reason::SocketDead);
    }
    let revoked = hub.trust.revoked();
    let links = hub.links();
    if let Some((last, error)) = links.isolated(&hub.name, |name| revoked.contains(name)) {
        let since = last.unwrap_or(hub.started).elapsed();
        reasons.push(Reason::Isolated { since, error: error.map(|failure| failure.error.clone()) });
    }
    reasons
}

fn check_split(hub: &Hub) -> Option<Reason> {
    let ttl = hub.net.dial_backoff_max.saturating_mul(SPLIT_WARNING_BACKOFFS);
    let mut links = hub.links();
    links.split_from.retain(|_, rejected| rejected.elapsed() < ttl);
    let members: Vec<String> = links.split_from.keys().cloned().collect();
    (!members.is_empty()).then_some(Reason::Split { members })
}

/// Returns whether the transport has stopped. The check sends nothing, because no packet can go to port
/// 0.
fn is_endpoint_dead(hub: &Hub) -> bool {
    let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
    let dialled = hub.endpoint.connect_with(hub.trust.client(), nowhere, "nowhere");
    matches!(dialled, Err(quinn::ConnectError::EndpointStopping))
}

fn check_certificate(hub: &Hub) -> Option<Reason> {
    let validity = hub.validity()?;
    let now = env::wall();
    if let Ok(begins_in) = validity.from.duration_since(now)
        && !begins_in.is_zero()
    {
        return Some(Reason::CertificateNotYetValid { begins_in });
    }
    match validity.until.duration_since(now) {
        Ok(ends_in) if ends_in <= CERT_EXPIRY_WARNING => Some(Reason::CertificateEnds { ends_in }),
        Ok(_) => None,
        Err(ended) => Some(Reason::CertificateEnded { since: ended.duration() }),
    }
}

fn check_store(hub: &Hub) -> Option<Reason> {
    if let Health::StoreFailing { since, error } = hub.store_health.health() {
        return Some(Reason::StoreFailing { since, error });
    }
    let since = hub.store_health.blocked_for()?;
    Some(Reason::StoreBlocked { since })
}

fn check_clocks(hub: &Hub) -> Vec<Reason> {
    let anomalies = hub.clock.anomalies();
    let step = anomalies.step.map(|(by, at)| Reason::ClockStepped {
        forward: by > 0,
        by: Duration::from_millis(by.unsigned_abs()),
        ago: at.elapsed(),
    });
    let ahead = anomalies.ahead.map(|(ahead, at)| Reason::StampAhead { ahead, ago: at.elapsed() });
    step.into_iter().chain(ahead).filter(is_recent).collect()
}

/// Returns whether a problem with a clock is recent enough to be reported.
fn is_recent(reason: &Reason) -> bool {
    match reason {
        Reason::ClockStepped { ago, .. } | Reason::StampAhead { ago, .. } => *ago < CLOCK_WARNING_TTL,
        _ => true,
    }
}

fn document_problems(status: &Status, mut reasons: Vec<Reason>) -> Vec<Reason> {
    for reason in &mut reasons {
        if let Reason::Unreadable { entries, .. } = reason {
            *entries = status.unreadable;
        }
    }
    reasons.retain(|reason| !matches!(reason, Reason::Unreadable { entries: 0, .. }));
    if status.store_cloned {
        reasons.push(Reason::StoreCloned);
    }
    if status.stranded_rights > 0 {
        reasons.push(Reason::RightsStranded { rights: status.stranded_rights });
    }
    for line in status.limits.iter().filter(|usage| usage.used > 0 && usage.share() >= 0.8) {
        let used = line.used as u64;
        let allowed = line.allowed as u64;
        reasons.push(Reason::LimitNear { limit: line.limit, used, allowed });
    }
    for peer in &status.peers {
        if let Some(bytes) = peer.too_large {
            reasons.push(Reason::TooLargeForPeer { peer: peer.name.clone(), bytes: bytes as u64 });
        }
    }
    reasons
}

impl Links {
    /// If the node has peers but no link, returns the time of the last packet from a peer and the last error.
    fn isolated(
        &self,
        local_name: &str,
        is_revoked: impl Fn(&str) -> bool,
    ) -> Option<(Option<Instant>, Option<&Failure>)> {
        let known = || {
            self.peers.known().iter().filter(|(name, _)| !is_revoked(name)).map(|(_, known_peer)| known_peer)
        };
        let targets = || self.peers.targets().filter(|target| target.name.as_deref() != Some(local_name));
        let has_peers = targets().next().is_some() || known().any(|known_peer| known_peer.link_count > 0);
        if !self.live.is_empty() || !has_peers {
            return None;
        }
        let failures = targets().filter_map(|target| target.failure.as_ref());
        let failures = failures.chain(known().filter_map(|known_peer| known_peer.failure.as_ref()));
        Some((
            known().filter_map(|known_peer| known_peer.last_received).max(),
            failures.max_by_key(|failure| failure.at),
        ))
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::OrSet;

    use super::*;
    use crate::proto::Now;
    use crate::{Node, certs::Ca};

    /// The test sets the flags itself, because it cannot close the socket or set the machine's clock.
    ///
    /// `readiness` and the log report both events.
    #[tokio::test]
    async fn a_lost_socket_and_a_wrong_clock_are_told_and_keep_nobody_away() {
        let identity = Ca::generate("test").unwrap().issue("a").unwrap();
        let node = Node::<OrSet<u32>>::builder().listen(SocketAddr::from(([127, 0, 0, 1], 0)));
        let node = node.identity(identity).start().await.unwrap();
        let names = || node.readiness().reasons.iter().map(Reason::name).collect::<Vec<_>>();
        assert_eq!(names(), Vec::<&str>::new());
        let hub = node.hub();
        hub.socket_lost.store(true, Ordering::Relaxed);
        assert_eq!(names(), ["socket_dead"]);
        hub.socket_lost.store(false, Ordering::Relaxed);

        let now = hub.now();
        hub.clock.detect_step(Now { wall_ms: now.wall_ms + 3_600_000, ..now });
        hub.clock.record_skew(Duration::from_secs(120));
        hub.now();
        assert_eq!(names(), ["clock_stepped", "stamp_ahead"]);
        let words = node.readiness().to_string();
        assert!(node.readiness().is_ready());
        assert!(
            words.contains("was set back by 59 min") || words.contains("was set back by 60 min"),
            "{words}"
        );
        assert!(words.contains("has a timestamp 2 min ahead"), "{words}");
    }
}
