//! Periodically re-evaluates the host's completeness, and waits for responses from replica hosts. The rules are in
//! `proto::replica_hosts`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::host::proto::multidoc::policy;
use crate::host::proto::replica_hosts::barrier::POLL_INTERVAL;
use crate::host::proto::tasks::links::{FEW_PEERS, ReviewTask, TICK};
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::tasks::join;
use crate::net::tasks::wait::within;
use crate::proto::Silent;

/// Reviews the links until the host stops. While completeness is unknown, it polls quickly after each change and then
/// backs off. Otherwise it runs once a second.
pub(crate) async fn run(hub: Arc<Hub>) {
    let mut host = Driver(hub.clone());
    let mut task = ReviewTask::default();
    task.is_confirmed = hub.placement.completeness.read().is_complete();
    let mut backoff = POLL_INTERVAL;
    let mut was_in_doubt = true;
    let mut was_joining = hub.has_root;
    let mut had_joined = !hub.has_root;
    loop {
        if hub.needs_responses() {
            // A released member must not wait for the next tick.
            hub.each_link(|link| policy::renew_comparison(&mut hub.link_context(link), None));
        }
        let is_joining = join::advance(&hub);
        task.poll(&mut host).await;
        let has_joined = hub.placement.join.lock().has_ended();
        // An empty document never ends its join, and an idle node should not take the write lock each second.
        if is_joining || was_joining || has_joined != had_joined {
            join::publish(&hub);
        }
        was_joining = is_joining;
        had_joined = has_joined;
        let (is_complete, is_in_doubt) = {
            let completeness = hub.placement.completeness.read();
            (completeness.is_complete() && !completeness.awaits_admission(), completeness.is_in_doubt())
        };
        if std::mem::replace(&mut was_in_doubt, is_in_doubt) && !is_in_doubt {
            // Wake the handover task, which persists the now shorter placement history.
            hub.placement.changed.notify_one();
        }
        let limit =
            if is_complete && !is_in_doubt && !is_joining { env::until_tick(hub.started) } else { backoff };
        let has_changed = within(limit, hub.placement.needs_review.notified()).await.is_some();
        backoff = if has_changed { POLL_INTERVAL } else { TICK.min(backoff * 2) };
        if has_changed && hub.links().live.len() >= FEW_PEERS {
            sleep(TICK / 10).await;
        }
    }
}

/// Polls `check` until it succeeds. Returns its last error after `limit`.
pub(crate) async fn poll_until<R>(
    hub: &Hub,
    limit: Duration,
    mut check: impl FnMut(&mut &Hub) -> Result<R, Silent>,
) -> Result<R, Silent> {
    let started_at = env::instant();
    loop {
        match check(&mut &*hub) {
            Err(_) if started_at.elapsed() < limit => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
