//! Periodically re-evaluates the host's completeness, and waits for responses from replica hosts. The rules are in
//! `proto::keepers`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use super::join;
use super::wait::within;
use crate::net::env;
use crate::net::hub::Hub;
use crate::proto::Silent;
use crate::proto::duties::links::{FEW_PEERS, ReviewTask, TICK};
use crate::proto::keepers::barrier::POLL;

/// Reviews the links until the host stops. While completeness is unknown, it polls quickly after each change and then
/// backs off. Otherwise it runs once a second.
pub(in crate::net) async fn run(hub: Arc<Hub>) {
    let mut host = Driver(hub.clone());
    let mut task = ReviewTask::default();
    task.is_confirmed = hub.placed.completeness.read().is_sure();
    let mut pause = POLL;
    let mut was_in_doubt = true;
    let mut was_joining = hub.has_root;
    let mut had_joined = !hub.has_root;
    loop {
        task.poll(&mut host).await;
        let is_joining = join::advance(&hub);
        let has_joined = hub.placed.join.lock().has_ended();
        // An empty document never ends its join, and an idle node should not take the write lock each second.
        if is_joining || was_joining || has_joined != had_joined {
            join::publish(&hub);
        }
        was_joining = is_joining;
        had_joined = has_joined;
        let (is_sure, is_in_doubt) = {
            let ours = hub.placed.completeness.read();
            (ours.is_sure() && !ours.awaits_admission(), ours.is_in_doubt())
        };
        if std::mem::replace(&mut was_in_doubt, is_in_doubt) && !is_in_doubt {
            // Wake the handover task, which persists the now shorter placement history.
            hub.placed.changed.notify_one();
        }
        let limit = if is_sure && !is_in_doubt { env::until_tick(hub.started) } else { pause };
        let has_news = within(limit, hub.placed.needs_review.notified()).await.is_some();
        pause = if has_news { POLL } else { TICK.min(pause * 2) };
        if has_news && hub.links().live.len() >= FEW_PEERS {
            sleep(TICK / 10).await;
        }
    }
}

/// Polls `check` until it succeeds. Returns its last error after `limit`.
pub(in crate::net) async fn until<R>(
    hub: &Hub,
    limit: Duration,
    mut check: impl FnMut(&mut &Hub) -> Result<R, Silent>,
) -> Result<R, Silent> {
    let begun = env::instant();
    loop {
        match check(&mut &*hub) {
            Err(_) if begun.elapsed() < limit && !hub.is_orphaned() => sleep(POLL).await,
            result => return result,
        }
    }
}
