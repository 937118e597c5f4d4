//! Purges old tombstones, and lets the store shrink.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::persist;
use crate::net::hub::Hub;
use crate::proto::tombstones::Purge;

/// The store may shrink after this many ticks with deletions, even if they do not pause.
const BUSY_TICKS: u32 = 600;

/// Waits for a pause of the deletions.
#[derive(Default)]
pub(super) struct Shrinking {
    removed: u64,
    busy: u32,
}

impl Shrinking {
    /// Call it about once a second.
    pub(super) async fn tick(&mut self, hub: &Hub) {
        let before = std::mem::replace(&mut self.removed, hub.tombstones.removed.load(Ordering::Relaxed));
        self.busy += u32::from(self.removed != before);
        if self.busy > 0 && (self.removed == before || self.busy >= BUSY_TICKS) {
            persist::deletions::shrink(hub).await;
            self.busy = 0;
        }
    }
}

/// Removes the old tombstones of names without a document.
pub(super) async fn purge(hub: &Arc<Hub>, right: Purge) {
    let mut position = Some(Bound::Unbounded).filter(|_| hub.tombstones.lock().len() > 0);
    while let Some(from) = position {
        let loading = hub.documents.loading.lock().await;
        // A name without a tombstone has no deleted document in the store.
        if persist::deletions::write(hub).await.is_err() {
            return;
        }
        let (old, next) = hub.tombstones.lock().old(from, right);
        for key in old.into_iter().filter(|key| !hub.documents.contains(key)) {
            if hub.edit_tombstones(|known| known.purge(key, right)) {
                hub.tombstones.save(key, None);
                hub.dirty.wake();
            }
        }
        position = next;
        drop(loading);
        tokio::task::yield_now().await;
    }
}
