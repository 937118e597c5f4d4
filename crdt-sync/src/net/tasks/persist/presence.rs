//! Notices a store that has lost its data, also while the node commits nothing.

use tokio::time::sleep;

use super::commit::note;
use crate::net::env;
use crate::net::hub::Hub;

/// The number of seconds between two checks.
const INTERVAL: u32 = 5;

/// Checks the store regularly. It never ends.
pub(super) async fn watch(hub: &Hub) {
    loop {
        tokio::select! {
            () = pause(hub) => {}
            () = hub.store_health.recheck.notified() => {}
        }
        // A loss that a commit reports during the check is newer than its result, and must stay.
        let was_lost = hub.store_health.has_lost_data();
        if !check(hub).await && was_lost {
            hub.store_health.end_loss();
            note(hub, None);
        }
    }
}

/// Waits for the next check. An idle node wakes at its ticks anyway.
async fn pause(hub: &Hub) {
    for _ in 0..INTERVAL {
        sleep(env::until_tick(hub.started)).await;
    }
}

/// Returns whether the store has lost its data, and reports a new loss.
pub(in crate::net) async fn check(hub: &Hub) -> bool {
    if !hub.store_handle.is_given || hub.store_handle.is_volatile {
        return false;
    }
    let Some(Err(error)) = hub.store_handle.with(|store| store.check_presence()).await else { return false };
    if !hub.store_health.has_lost_data() {
        note(hub, Some(error));
    }
    true
}
