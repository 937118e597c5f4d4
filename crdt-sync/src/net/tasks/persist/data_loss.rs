//! Detects a store that has lost its data, even while the node commits nothing.

use tokio::time::sleep;

use super::commit::update_health;
use crate::net::env;
use crate::net::hub::Hub;

/// The number of seconds between two checks.
const CHECK_INTERVAL_SECS: u32 = 5;

/// Checks the store periodically. Never returns.
pub(crate) async fn watch(hub: &Hub) {
    loop {
        tokio::select! {
            () = wait_for_interval(hub) => {}
            () = hub.store_health.recheck.notified() => {}
        }
        // Read the flag first. A loss that a commit reports during the check is newer than the check's result, and must
        // not be cleared.
        let was_lost = hub.store_health.has_lost_data();
        if !check(hub).await && was_lost {
            hub.store_health.clear_data_loss();
            update_health(hub, None);
        }
    }
}

/// Sleeps until the next check. It uses the shared one-second ticks, so an idle node has no extra wake-ups.
async fn wait_for_interval(hub: &Hub) {
    for _ in 0..CHECK_INTERVAL_SECS {
        sleep(env::until_tick(hub.started)).await;
    }
}

/// Returns whether the store has lost its data, and reports a new loss.
pub(in crate::net) async fn check(hub: &Hub) -> bool {
    // Such a store promises nothing for a restart. That includes the one of a node without a configured store.
    if hub.store_handle.is_volatile {
        return false;
    }
    let Some(Err(error)) = hub.store_handle.with(|store| store.check_presence()).await else { return false };
    if !hub.store_health.has_lost_data() {
        update_health(hub, Some(error));
    }
    true
}
