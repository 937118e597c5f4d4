//! Reviews the host's completeness, and waits for responses from replica hosts. The rules are in
//! `host::proto::replica_hosts`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::host::proto::multidoc::policy;
use crate::host::proto::replica_hosts::barrier::POLL_INTERVAL;
use crate::net::env;
use crate::net::hub::Hub;
use crate::proto::Silent;

/// Reviews the links once. Returns whether the host is complete and has no doubt about its placement.
pub(crate) async fn review(hub: &Arc<Hub>) -> bool {
    if hub.needs_responses() {
        // A released member must not wait for the next tick.
        hub.each_link(|link| policy::renew_comparison(&mut hub.link_context(link), None));
    }
    let (mut task, was_in_doubt) = *hub.host.placement.review.lock();
    task.poll(&mut Driver(hub.clone())).await;
    let (is_complete, is_in_doubt) = {
        let completeness = hub.host.placement.completeness.read();
        (completeness.is_complete() && !completeness.awaits_admission(), completeness.is_in_doubt())
    };
    *hub.host.placement.review.lock() = (task, is_in_doubt);
    if was_in_doubt && !is_in_doubt {
        // Wake the handover task, which persists the now shorter placement history.
        hub.host.placement.changed.notify_one();
    }
    is_complete && !is_in_doubt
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
