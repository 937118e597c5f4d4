//! Requests the checkpoints of the store's write-ahead log.

use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::commit::update_health;
use crate::net::hub::Hub;

/// The interval of [`Store::checkpoint`](crate::store::Store::checkpoint).
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// Requests periodic checkpoints while there are commits. Never returns.
pub(crate) async fn run(hub: &Hub, commits: &Notify) {
    let mut has_more = false;
    let mut has_failed = false;
    loop {
        if !has_more {
            commits.notified().await;
        }
        sleep(CHECKPOINT_INTERVAL).await;
        let result = hub.store_handle.with(|store| store.checkpoint()).await.unwrap_or(Ok(false));
        has_more = result != Ok(false);
        if std::mem::replace(&mut has_failed, result.is_err()) || result.is_err() {
            update_health(hub, result.err());
        }
    }
}
