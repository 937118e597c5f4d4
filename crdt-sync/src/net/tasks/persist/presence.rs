//! Notices a store that has lost its data, also while the node commits nothing.

use tokio::time::sleep;

use super::commit::note;
use crate::net::env;
use crate::net::hub::Hub;

/// The number of seconds between two checks.
const INTERVAL: u32 = 5;

/// Checks the store regularly. It never ends.
pub(super) async fn watch(hub: &Hub) {
    let mut was_lost = false;
    loop {
        // An idle node wakes at its ticks anyway.
        for _ in 0..INTERVAL {
            sleep(env::until_tick(hub.started)).await;
        }
        let is_lost = check(hub).await;
        if was_lost && !is_lost {
            note(hub, None);
        }
        was_lost = is_lost;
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
