//! Looks after a running node: finds problems, and notices that its runtime is gone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};

use super::wait::Inside;
use crate::net::env;
use crate::net::hub::{Hub, Links};
use crate::net::link::peer_table::{Failure, Phase};
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::status::store_health::Health;
use crate::proto::{Machine, PeerState, Status};

/// The interval between two comparisons of the clock. It is short, so that short steps are noticed.
const TICK: Duration = Duration::from_secs(1);
/// The number of ticks between two complete checks.
const LOOK: u32 = 5;
/// The time that a reason must last before it is logged, if it may pass without help.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time after which a remaining reason is logged again.
const AGAIN: Duration = Duration::from_secs(24 * 3600);
/// The time limit for reading the document during a readiness check.
const BUSY: Duration = Duration::from_secs(1);
/// The time for one write after which a store counts as blocked.
const BLOCKED: Duration = Duration::from_secs(3);
/// The remaining validity of a certificate that causes a warning.
const ENDS_SOON: Duration = Duration::from_secs(30 * 24 * 3600);
/// The time for which a wrong clock is reported.
const REMEMBERED: Duration = Duration::from_secs(3600);

/// Tells the node when its runtime drops the task that holds this.
struct Lifeline(Weak<Hub>);

impl Drop for Lifeline {
    fn drop(&mut self) {
        if let Some(hub) = self.0.upgrade() {
            hub.orphan();
        }
    }
}

/// Checks the node regularly until the node or its runtime ends.
pub(in crate::net) fn spawn(hub: &Arc<Hub>) {
    let lifeline = Lifeline(Arc::downgrade(hub));
    let (watched, mut ended) = (hub.clone(), hub.ended());
    hub.runtime.spawn(async move {
        let _lifeline = lifeline;
        tokio::select! {
            () = look_after(&watched) => {}
            _ = ended.wait_for(|ended| *ended) => {}
        }
    });
}

async fn look_after(hub: &Hub) {
    let mut told = Told::default();
    loop {
        told.tell(hub, &hub.readiness());
        for _ in 0..LOOK {
            sleep(TICK).await;
            // This call notices steps of the clock.
            hub.now();
        }
    }
}

/// The reasons that were logged already.
#[derive(Default)]
struct Told {
    /// For each reason, the time of its start and of its last log message.
    reasons: BTreeMap<&'static str, (Instant, Option<Instant>)>,
}

impl Told {
    fn tell(&mut self, hub: &Hub, readiness: &Readiness) {
        let (now, _in_span) = (env::instant(), hub.span().entered());
        self.reasons.retain(|name, (_, told)| {
            let stays = readiness.reasons.iter().any(|reason| reason.name() == *name);
            if !stays && told.is_some() {
                tracing::info!(reason = name, "attention no longer needed");
            }
            stays
        });
        // Events report each limit separately.
        let is_event =
            |reason: &&Reason| matches!(reason, Reason::LimitNear { .. } | Reason::TooLargeForPeer { .. });
        let others = readiness.reasons.iter().filter(|reason| !is_event(reason));
        for reason in others {
            let (since, told) = self.reasons.entry(reason.name()).or_insert((now, None));
            let lasted = !reason.may_pass() || now - *since >= PATIENCE;
            if lasted && told.is_none_or(|told| now - told >= AGAIN) {
                *told = Some(now);
                tracing::warn!(reason = reason.name(), details = %reason, "needs attention");
            }
        }
    }
}

impl Hub {
    /// Returns all problems of the node.
    pub(in crate::net) fn readiness(&self) -> Readiness {
        if self.is_stopped() {
            return Readiness::new(vec![Reason::Stopped]);
        }
        if self.is_orphaned() {
            return Readiness::new(vec![Reason::NoRuntime]);
        }
        let mut reasons = self.connectivity();
        reasons.extend(self.is_retired().then_some(Reason::Retired));
        reasons.extend(self.certificate());
        reasons.extend(self.store());
        reasons.extend(self.clocks());
        if self.has_root {
            let inside = Inside::enter(&self.root).ok();
            match inside.and_then(|_inside| self.root.try_read(BUSY, Machine::status)) {
                Some(status) => reasons.extend(self.document(&status)),
                None => reasons.push(Reason::Busy),
            }
        }
        Readiness::new(reasons)
    }

    fn connectivity(&self) -> Vec<Reason> {
        let mut reasons = Vec::new();
        if self.socket_lost.load(Ordering::Relaxed) || self.is_endpoint_dead() {
            reasons.push(Reason::SocketDead);
        }
        let revoked = self.trust.revoked();
        let links = self.links();
        if let Some((last, error)) = links.isolated(&self.name, |name| revoked.contains(name)) {
            let since = last.unwrap_or(self.started).elapsed();
            reasons.push(Reason::Isolated { since, error: error.map(|failure| failure.error.clone()) });
        }
        reasons
    }

    /// Returns whether the transport has stopped. The check sends nothing, because no packet can go to port
    /// 0.
    fn is_endpoint_dead(&self) -> bool {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let dialled = self.endpoint.connect_with(self.trust.client(), nowhere, "nowhere");
        matches!(dialled, Err(quinn::ConnectError::EndpointStopping))
    }

    fn certificate(&self) -> Option<Reason> {
        let validity = self.validity()?;
        let now = env::wall();
        let until = |time: SystemTime| time.duration_since(now);
        if let Ok(begins_in) = until(validity.from)
            && !begins_in.is_zero()
        {
            return Some(Reason::CertificateNotYetValid { begins_in });
        }
        match until(validity.until) {
            Ok(ends_in) if ends_in <= ENDS_SOON => Some(Reason::CertificateEnds { ends_in }),
            Ok(_) => None,
            Err(ended) => Some(Reason::CertificateEnded { since: ended.duration() }),
        }
    }

    fn store(&self) -> Option<Reason> {
        if let Health::StoreFailing { since, error } = self.store.health() {
            return Some(Reason::StoreFailing { since, error });
        }
        let since = self.store.writing().filter(|since| *since >= BLOCKED)?;
        Some(Reason::StoreBlocked { since })
    }

    fn clocks(&self) -> Vec<Reason> {
        let noticed = self.clock.noticed();
        let step = noticed.step.map(|(by, at)| Reason::ClockStepped {
            forward: by > 0,
            by: Duration::from_millis(by.unsigned_abs()),
            ago: at.elapsed(),
        });
        let ahead = noticed.ahead.map(|(ahead, at)| Reason::StampAhead { ahead, ago: at.elapsed() });
        let is_recent = |reason: &Reason| match reason {
            Reason::ClockStepped { ago, .. } | Reason::StampAhead { ago, .. } => *ago < REMEMBERED,
            _ => true,
        };
        step.into_iter().chain(ahead).filter(is_recent).collect()
    }

    fn document(&self, status: &Status) -> Vec<Reason> {
        let mut reasons = Vec::new();
        if status.frozen {
            reasons.push(Reason::Frozen { held: status.held });
        }
        if self.is_joining(status) {
            reasons.push(Reason::Joining);
        } else if status.partial {
            reasons.push(Reason::CatchingUp);
        }
        if status.store_cloned {
            reasons.push(Reason::StoreCloned);
        }
        for line in status.limits.iter().filter(|line| line.used > 0 && line.share() >= 0.8) {
            let (used, allowed) = (line.used as u64, line.allowed as u64);
            reasons.push(Reason::LimitNear { limit: line.limit, used, allowed });
        }
        for peer in &status.peers {
            if let Some(bytes) = peer.too_large {
                reasons.push(Reason::TooLargeForPeer { peer: peer.name.clone(), bytes: bytes as u64 });
            }
        }
        reasons
    }

    /// Returns whether the node started without data and still lacks data of its peers. After it has received
    /// everything once, the answer stays `false`. Later updates are no reason to keep requests away from it.
    fn is_joining(&self, status: &Status) -> bool {
        if self.root.joined.load(Ordering::Relaxed) {
            return false;
        }
        let is_linked = |state: PeerState| matches!(state, PeerState::Live | PeerState::Reconciling);
        if !status.peers.iter().any(|peer| is_linked(peer.state)) {
            return !self.links().all_tried();
        }
        let has_all = status.peers.iter().any(|peer| peer.missing_updates == Some(0));
        let lacks = !has_all || status.partial || status.receiving_walk.is_some();
        self.root.joined.store(!lacks, Ordering::Relaxed);
        lacks
    }
}

impl Links {
    /// If the node has peers but no link, returns the time of the last packet from a peer and the last error.
    fn isolated(
        &self,
        own: &str,
        is_revoked: impl Fn(&str) -> bool,
    ) -> Option<(Option<Instant>, Option<&Failure>)> {
        let met = || self.peers.met().iter().filter(|(name, _)| !is_revoked(name)).map(|(_, met)| met);
        let targets = || self.peers.targets().filter(|target| target.name.as_deref() != Some(own));
        let has_peers = targets().next().is_some() || met().any(|met| met.made > 0);
        if !self.live.is_empty() || !has_peers {
            return None;
        }
        let failures = targets().filter_map(|target| target.failure.as_ref());
        let failures = failures.chain(met().filter_map(|met| met.failure.as_ref()));
        Some((met().filter_map(|met| met.heard).max(), failures.max_by_key(|failure| failure.at)))
    }

    /// Returns whether every configured peer was dialled without success, so that there is no peer to wait
    /// for.
    fn all_tried(&self) -> bool {
        self.peers.targets().all(|target| target.failure.is_some() || target.phase == Phase::Own)
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::OrSet;

    use super::*;
    use crate::proto::Now;
    use crate::{Node, certs::Ca};

    /// The test sets the flags itself, because it cannot close the socket or set the machine's clock.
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
        hub.clock.compare(Now { wall_ms: now.wall_ms + 3_600_000, ..now });
        hub.clock.stamp_ahead(Duration::from_secs(120));
        hub.now();
        assert_eq!(names(), ["clock_stepped", "stamp_ahead"]);
        let words = node.readiness().to_string();
        assert!(node.readiness().is_ready());
        assert!(
            words.contains("was set back by 59 min") || words.contains("was set back by 60 min"),
            "{words}"
        );
        assert!(words.contains("has a time 2 min ahead"), "{words}");
    }
}
