//! Hands off and drops the documents that are no longer assigned to this host.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::{Driver, POLL};
use super::wait::within;
use crate::net::hub::Hub;
use crate::proto::duties::moves::{MoveTask, NextPoll};

/// The initial backoff between rounds. Any change resets the backoff to this value.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Polls the [`MoveTask`] until the host stops. `history` is the persisted placement history.
pub(in crate::net) async fn run(hub: Arc<Hub>, stored: Vec<u8>) {
    let mut host = Driver(hub);
    let mut task = MoveTask::new(stored);
    let mut pause = SHORT_PAUSE;
    loop {
        let next = task.poll(&mut host).await;
        if next == NextPoll::Soon {
            host.placed.leaving.store(task.leaving.len(), Ordering::Relaxed);
            sleep(POLL).await;
        } else {
            let limit = if next == NextPoll::AfterPause { pause } else { Duration::MAX };
            let has_news = within(limit, host.placed.changed.notified()).await.is_some();
            pause = if has_news { SHORT_PAUSE } else { LONG_PAUSE.min(pause * 2) };
        }
    }
}
