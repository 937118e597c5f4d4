//! Reviews the links, and waits for the answers of keepers. `proto::keepers` has the rule.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::persist;
use super::wait::within;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::status::store_health::Health;
use crate::proto::keepers::barrier::POLL;
use crate::proto::tombstones::Tombstones;
use crate::proto::{Machine, Silent};

/// The longest pause between two reviews.
const TICK: Duration = Duration::from_secs(1);
/// With fewer peers than this, a host passes on each new member at once.
const FEW_PEERS: usize = 9;

/// Reviews the links until the host ends: often after news while it is in doubt, and otherwise once a second.
pub(in crate::net) async fn run(hub: Arc<Hub>) {
    let (mut is_confirmed, mut pause) = (hub.placed.certainty.read().is_sure(), POLL);
    let (mut published, mut was_in_doubt) = (env::instant(), true);
    loop {
        hub.review();
        let (is_sure, is_in_doubt) = {
            let ours = hub.placed.certainty.read();
            (ours.is_sure(), ours.is_in_doubt())
        };
        if std::mem::replace(&mut was_in_doubt, is_in_doubt) && !is_in_doubt {
            // The store gets the shorter history of the placement.
            hub.placed.changed.notify_one();
        }
        // In a large cluster, each tick sends all news at once.
        if published.elapsed() >= TICK || hub.links().live.len() < FEW_PEERS && !hub.few_links {
            publish_members(&hub);
            published = env::instant();
        }
        if is_sure && !is_confirmed {
            is_confirmed = confirm(&hub).await;
        }
        let limit = if is_sure && !is_in_doubt { TICK } else { pause };
        let has_news = within(limit, hub.placed.needs_review.notified()).await.is_some();
        pause = if has_news { POLL } else { TICK.min(pause * 2) };
        if has_news && hub.links().live.len() >= FEW_PEERS {
            sleep(TICK / 10).await;
        }
    }
}

/// Calls `check` until it succeeds. Returns its last error after the limit.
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

/// Stores and sends the list of members, if it has news.
pub(super) fn publish_members(hub: &Hub) {
    let has_documents = hub.keeps_all || hub.documents.len() > 0 || hub.tombstones.lock().len() > 0;
    if has_documents && let Some(entries) = hub.edit_tombstones(Tombstones::take_new_members) {
        hub.each_link(|link| {
            link.substreams.mux().tell_members(entries.clone());
            link.substreams.wake.notify_one();
        });
    }
}

/// Notes in the store that it has lost nothing, as soon as it has the data that made the host sure.
async fn confirm(hub: &Arc<Hub>) -> bool {
    let documents: Vec<_> = hub.loaded().into_iter().map(|it| (it.read(Machine::token), it)).collect();
    for (token, document) in documents {
        let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(&token);
        if document.wait(hub, TICK, is_stored).await != Ok(true) && !document.is_deleted() {
            return false;
        }
    }
    let is_healthy =
        persist::deletions::write(hub).await.is_ok() && matches!(hub.store.health(), Health::Healthy);
    let is_confirmed =
        is_healthy && hub.store_handle.with(|store| store.confirm().is_ok()).await == Some(true);
    if is_confirmed {
        hub.edit_tombstones(Tombstones::note_sure);
    }
    is_confirmed
}
