//! Ends idle substreams, and moves unused documents out of memory.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::proto::{CloseReason, Machine};

/// The interval between two searches for idle documents.
const SWEEP: Duration = Duration::from_millis(200);

/// The same for each document in memory, if that is longer. The search then takes a small share of one core.
const SWEEP_EACH: Duration = Duration::from_micros(30);

/// A conversation about a document that no program uses ends after this time without changes.
const COMPARED_IDLE: Duration = Duration::from_secs(1);

/// Ends conversations in which both sides are silent, and moves unused documents out of memory.
pub(in crate::net) async fn sweep(hub: Arc<Hub>) {
    loop {
        let (mut from, mut count, mut bytes) = (Bound::Unbounded, 0, 0);
        while let Some((key, document)) = hub.documents.next_loaded(from) {
            from = Bound::Excluded(key);
            count += 1;
            bytes += document.measure();
            evict_if_idle(&hub, document);
            tokio::task::coop::consume_budget().await;
        }
        hub.documents.measured(bytes);
        if count == 0 {
            hub.documents_changed.notified().await;
        }
        sleep(SWEEP.max(SWEEP_EACH * count)).await;
    }
}

fn evict_if_idle(hub: &Hub, document: DocumentGuard) {
    let retired = hub.retired().clone();
    if document.read(|engine| engine.lacks_retired(&retired)) {
        document.input(hub, |engine, now| engine.retire_all(&retired, now));
    }
    let idle = document.idle();
    let is_idle = idle >= hub.net.rest_after;
    let is_full = hub.documents.bytes() > hub.net.awake_bytes;
    let moment = if is_full { Duration::ZERO } else { COMPARED_IDLE };
    if document.has_peers() && document.read(Machine::is_settled) {
        hub.each_link(|link| {
            if is_idle || idle >= moment && !link.substreams.is_used(&document.name) {
                close_idle(hub, link, &document);
            }
        });
    }
    // A document that no program has used was only compared.
    let is_recent = document.visits() > 0 && !is_idle;
    // Without a store, this process has the only copy of an update that no peer has.
    let is_alone = hub.store_handle.is_volatile && !is_volatile(&document.name) && !document.is_shared();
    let is_needed = document.has_handles() || document.has_peers() || is_recent || is_alone;
    let key = hub.key_of(&document.name);
    drop(document);
    if !is_needed {
        hub.documents.evict(&key);
    }
}

/// Ends a conversation in which both sides are silent. The next change opens another one.
fn close_idle(hub: &Hub, link: &Link, document: &DocumentGuard) {
    let state = document.read(Machine::state_hash);
    if link.substreams.close(&document.name, CloseReason::Idle(state)) {
        document.compared(state);
        hub.watch_quiet(link, &document.name, state);
    }
}
