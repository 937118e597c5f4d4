//! Hands off and drops the documents that are no longer assigned to this host.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::host::proto::tasks::moves::{MoveTask, NextPoll};
use crate::net::hub::Hub;
use crate::net::tasks::wait::{POLL_INTERVAL, within};

/// The initial backoff between rounds. Any change resets the backoff to this value.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Polls the [`MoveTask`] until the host stops. `history` is the persisted placement history.
pub(crate) async fn run(hub: Arc<Hub>, history: Vec<u8>) {
    let mut host = Driver(hub);
    let mut task = MoveTask::new(history);
    let mut backoff = MIN_BACKOFF;
    loop {
        let next = task.poll(&mut host).await;
        if next == NextPoll::Soon {
            host.host.placement.pending_handoffs.store(task.leaving.len(), Ordering::Relaxed);
            sleep(POLL_INTERVAL).await;
        } else {
            let limit = if next == NextPoll::AfterBackoff { backoff } else { Duration::MAX };
            let has_changed = within(limit, host.host.placement.changed.notified()).await.is_some();
            backoff = if has_changed { MIN_BACKOFF } else { MAX_BACKOFF.min(backoff * 2) };
        }
    }
}
