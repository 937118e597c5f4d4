//! Expires documents, purges tombstones, and shrinks the store.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use super::persist;
use crate::host::net::error::OpenError;
use crate::host::proto::replica_hosts::barrier::POLL_INTERVAL;
use crate::host::proto::tasks::expiry::{ACK_TIMEOUT, ExpiredNameWait, ExpiryTask};
use crate::net::env::{self, BoxFuture};
use crate::net::hub::Hub;

/// Shrink the store after this many ticks with deletions, even if deletions are still ongoing.
const MAX_BUSY_TICKS: u32 = 600;

/// Defers shrinking the store until deletions have paused.
#[derive(Default)]
struct ShrinkScheduler {
    removed: u64,
    busy_ticks: u32,
}

impl ShrinkScheduler {
    /// Call it about once a second.
    async fn tick(&mut self, hub: &Hub) {
        let before =
            std::mem::replace(&mut self.removed, hub.host.tombstones.removed.load(Ordering::Relaxed));
        self.busy_ticks += u32::from(self.removed != before);
        if self.busy_ticks > 0 && (self.removed == before || self.busy_ticks >= MAX_BUSY_TICKS) {
            persist::deletions::shrink(hub).await;
            self.busy_ticks = 0;
        }
    }
}

/// Polls the [`ExpiryTask`] until the host stops.
pub(crate) async fn run(hub: Arc<Hub>) {
    let mut host = Driver(hub.clone());
    let mut task = ExpiryTask::default();
    let mut shrinker = ShrinkScheduler::default();
    let mut delay = Duration::from_secs(1);
    loop {
        sleep(delay.min(env::until_tick(hub.started))).await;
        if delay > POLL_INTERVAL {
            report_expired(&hub).await;
            shrinker.tick(&hub).await;
        }
        delay = task.poll(&mut host).await;
    }
}

/// Waits until a name is no longer expired, because its document was deleted or a replica host supplied a later expiry
/// time.
#[inline(never)]
pub(crate) fn resolve_expired<'a>(hub: &'a Arc<Hub>, name: &'a str) -> BoxFuture<'a, Result<(), OpenError>> {
    hub.boxed(async move {
        if !hub.is_expired(&hub.key_of(name)) {
            return Ok(());
        }
        hub.check_running()?;
        let mut host = Driver(hub.clone());
        let mut wait = ExpiredNameWait::new();
        let started_at = env::instant();
        while let Some(silent) = wait.poll(&mut host, name).await? {
            hub.check_running()?;
            if started_at.elapsed() >= ACK_TIMEOUT {
                return Err(OpenError::Expired { name: name.to_owned(), silent });
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    })
}

/// Adds change feed entries for documents that have expired since the last call, or that a clock step has revived.
async fn report_expired(hub: &Hub) {
    let changed = std::mem::take(&mut *hub.update_expired());
    for key in changed {
        // Every tombstone change holds this lock, so the saved row is the latest.
        let _loading = hub.host.documents.loading.lock().await;
        if let Some(name) = hub.host.documents.name_of(&key) {
            hub.host.tombstones.save_deadline(key, &name);
            hub.host.dirty.wake();
        }
    }
}
