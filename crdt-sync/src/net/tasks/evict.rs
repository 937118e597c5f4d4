//! Ends idle substreams, and moves unused documents out of memory.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::hub::Hub;
use crate::proto::Machine;
use crate::proto::keepers::Survey;
use crate::proto::policy;
use crate::proto::residence::{SWEEP, Usage};

/// The pause for each loaded document, if the sum is longer than [`SWEEP`]. The search then takes a small share of one core.
const SWEEP_EACH: Duration = Duration::from_micros(30);

/// Ends substreams in which both sides are silent, and moves unused documents out of memory.
pub(in crate::net) async fn sweep(hub: Arc<Hub>) {
    loop {
        let (mut from, mut count, mut bytes) = (Bound::Unbounded, 0, 0);
        let mut survey = None;
        while let Some((key, document)) = hub.documents.next_loaded(from) {
            from = Bound::Excluded(key);
            count += 1;
            bytes += document.measure();
            name_keepers(&hub, survey.get_or_insert_with(|| hub.survey()), &document);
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

/// Tells the engine of a document which members its agreements need.
pub(super) fn name_keepers(hub: &Hub, survey: &Survey, document: &DocumentGuard) {
    survey.instruct(&mut &*hub, &document.name, document.read(Machine::needs));
}

fn evict_if_idle(hub: &Hub, document: DocumentGuard) {
    let retired = hub.retired().clone();
    if document.read(|engine| engine.lacks_retired(&retired)) {
        document.input(hub, |engine, now| engine.retire_all(&retired, now));
    }
    hub.track(&document);
    let name = document.name.as_str();
    let usage = Usage {
        idle: document.idle(),
        rest_after: hub.net.rest_after,
        was_visited: document.visits() > 0,
        is_held: document.has_handles() || document.has_peers(),
        is_settled: document.has_peers() && document.read(Machine::is_settled),
        is_stored: document.read(Machine::is_stored_everywhere),
        is_only_copy: hub.store_handle.is_volatile && !is_volatile(name) && !document.is_shared(),
        is_full: hub.is_full(),
    };
    hub.each_link(|link| {
        if !usage.closes(link.substreams.is_used(name)) {
            return;
        }
        let state = document.read(Machine::state_hash);
        if policy::close_idle(&mut hub.port(link), name, state) {
            document.compared(state);
        }
    });
    if usage.evicts() && document.read(Machine::lists_starts) {
        // The status keeps the last count while the document rests.
        document.input(hub, Machine::count_stranded);
    }
    let (key, is_draft) = (hub.key_of(name), document.is_draft.load(Ordering::Acquire));
    drop(document);
    if is_draft {
        hub.documents.discard(&key);
    } else if usage.evicts() {
        hub.documents.evict(&key);
    }
}
