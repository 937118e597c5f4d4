//! Monitors a running node: logs problems, checks certificates, and replaces a lost socket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::readiness;
use crate::net::env;
use crate::net::hub::{self, Hub};
use crate::net::link::outage::PLANNED_RESTART;
use crate::net::seam::HostLayer;
use crate::net::status::join_obstacles::JoinObstacles;
use crate::net::status::readiness::{Readiness, Reason};
use crate::net::status::warnings::Warning;
use crate::net::transport::socket::Rebinder;

/// The interval between full health checks.
const CHECK_INTERVAL_SECS: u32 = 5;
/// How long a transient problem must persist before it is logged.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How often a persistent problem is logged again.
const RELOG_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Stops the node with the task that owns it. A borrowed runtime can end first, and no later write would be delivered.
struct StopOnDrop(Arc<Hub>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Spawns the periodic health check.
pub(in crate::net) fn spawn(hub: &Arc<Hub>) {
    let guard = StopOnDrop(hub.clone());
    hub::spawn(hub, async move {
        let guard = guard;
        run_checks(&guard.0).await;
    });
}

async fn run_checks(hub: &Hub) {
    let mut problems = ProblemLog::default();
    loop {
        problems.update(hub, &readiness::readiness(hub));
        for _ in 0..CHECK_INTERVAL_SECS {
            sleep(env::until_tick(hub.started)).await;
            // Tick every second, so that short clock steps are detected too.
            hub.now();
            hub.tick();
        }
    }
}

/// Deduplicates the log messages about health problems.
#[derive(Default)]
struct ProblemLog {
    /// For each reason, when it first appeared and when it was last logged.
    reasons: BTreeMap<&'static str, (Instant, Option<Instant>)>,
}

impl ProblemLog {
    fn update(&mut self, hub: &Hub, readiness: &Readiness) {
        let now = env::instant();
        let _in_span = hub.span().entered();
        self.reasons.retain(|name, (_, logged_at)| {
            let persists = readiness.reasons.iter().any(|reason| reason.name() == *name);
            if !persists && logged_at.is_some() {
                tracing::info!(reason = name, "attention no longer needed");
            }
            persists
        });
        for reason in &readiness.reasons {
            // Events report each limit separately, and a graceful shutdown needs no attention.
            if matches!(reason, Reason::LimitNear { .. } | Reason::TooLargeForPeer { .. } | Reason::Stopped) {
                continue;
            }
            // An event already reports the root document's unreadable entries.
            if matches!(reason, Reason::Unreadable { document, .. } if document.is_empty()) {
                continue;
            }
            let (since, logged_at) = self.reasons.entry(reason.name()).or_insert((now, None));
            let is_reportable = now - *since >= grace_period(hub, readiness, reason);
            // A problem that comes and goes is new each time, so it needs the rate limit too.
            if is_reportable
                && logged_at.is_none_or(|told| now - told >= RELOG_INTERVAL)
                && hub.warnings.admit(Warning::NeedsAttention, reason.name()).is_some()
            {
                *logged_at = Some(now);
                tracing::warn!(reason = reason.name(), details = %readiness.describe(reason), "needs attention");
            }
        }
    }
}

/// Returns how long a problem must persist before it is logged.
fn grace_period(hub: &Hub, readiness: &Readiness, reason: &Reason) -> Duration {
    let is_part_of_restart = match reason {
        _ if !reason.is_transient() => return Duration::ZERO,
        Reason::Busy | Reason::StoreBlocked { .. } => false,
        Reason::Joining => readiness.join_obstacles == JoinObstacles::default(),
        Reason::Stopping | Reason::Behind { .. } | Reason::CatchingUp => true,
        // These two also last during the transfer of a join.
        Reason::GuestsWait | Reason::AwaitsKeepers { .. } if !readiness.is_ready() => true,
        // The peer needs a moment to connect after its restart.
        _ => hub.links().last_shutdown.is_some_and(|at| at.elapsed() < PLANNED_RESTART + GRACE_PERIOD),
    };
    if is_part_of_restart { PLANNED_RESTART + GRACE_PERIOD } else { GRACE_PERIOD }
}

/// Closes links whose peer certificates have expired. Revocations and CA changes trigger their own recheck.
pub(in crate::net) async fn close_expired_links(hub: Arc<Hub>) {
    loop {
        sleep(env::until_tick(hub.started)).await;
        let now = env::wall();
        hub.each_link(|link| {
            if link.validity.is_none_or(|validity| !validity.contains(now)) {
                let _ = hub.recheck(link);
            }
        });
    }
}

/// Replaces the socket each time the operating system has closed it.
pub(in crate::net) async fn supervise_socket(hub: Arc<Hub>, socket: Rebinder) {
    socket.run(&hub.endpoint, |is_lost| set_socket_lost(&hub, is_lost)).await;
}

fn set_socket_lost(hub: &Hub, is_lost: bool) {
    hub.socket_lost.store(is_lost, Ordering::Relaxed);
    if !is_lost {
        // Dial unreachable peers at once.
        hub.retry_now();
    }
}
