//! Ends idle substreams, and moves unused documents out of memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::net::document::activity::Dormant;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::status::totals::Figures;
use crate::proto::Machine;
use crate::proto::duties::idle;
use crate::proto::eviction::{SWEEP, Usage};

/// The pause for each active document, if the sum is longer than [`SWEEP`]. The search then takes a small share of one core.
const SWEEP_EACH: Duration = Duration::from_micros(30);
/// A document becomes dormant after this time without a use.
const DORMANT_AFTER: Duration = Duration::from_secs(1);
/// The keepers of a dormant document are named again after this time, because the rule of access can change.
const KEEPERS_AGAIN: Duration = Duration::from_secs(10);

/// Ends substreams in which both sides are silent, and moves unused documents out of memory.
pub(in crate::net) async fn sweep(hub: Arc<Hub>) {
    let (mut hub, mut known) = (Driver(hub), None);
    loop {
        if hub.documents.loaded_len() == 0 {
            hub.documents.measured(0);
            hub.documents_changed.notified().await;
            sleep(SWEEP).await;
        }
        let survey = hub.survey();
        let members = Some((survey.basis(), hub.retired().len()));
        let (active, mut bytes) = hub.documents.wake(members != known);
        known = members;
        for key in &active {
            let Some(document) = hub.documents.find(key) else { continue };
            bytes += document.measure();
            idle::name_keepers(&mut hub, &survey, &document);
            evict_if_idle(&mut hub, document);
            tokio::task::coop::consume_budget().await;
        }
        hub.documents.measured(bytes);
        sleep(SWEEP.max(SWEEP_EACH * active.len() as u32)).await;
    }
}

fn evict_if_idle(hub: &mut Driver, document: DocumentGuard) {
    document.alarm.set();
    let name = document.name.as_str();
    let (usage, compared) = idle::sweep(hub, &document, |hub| Usage {
        idle: document.idle(),
        rest_after: hub.net.rest_after,
        was_visited: document.visits() > 0,
        is_held: document.has_handles() || document.has_peers(),
        is_settled: document.has_peers() && document.read(Machine::is_settled),
        is_stored: document.read(Machine::is_stored_everywhere),
        is_only_copy: hub.store_handle.is_volatile && !is_volatile(name) && !document.is_shared(),
        is_full: hub.is_full(),
    });
    if let Some(state) = compared {
        document.compared(state);
    }
    let (key, is_draft) = (hub.key_of(name), document.is_draft.load(Ordering::Acquire));
    if !is_draft
        && !usage.evicts()
        && let Some(dormant) = as_dormant(hub, &document, &usage)
    {
        hub.documents.suspend(&key, dormant);
    }
    let can_evict = usage.evicts() && document.read(Machine::can_evict);
    drop(document);
    if is_draft {
        hub.documents.discard(&key);
    } else if usage.evicts() {
        if can_evict {
            hub.documents.summarize(&key);
        }
        hub.documents.evict(&key);
    }
}

/// Returns the facts about a document that stays in memory, if nothing changes them before its next use.
fn as_dormant(hub: &Hub, document: &DocumentGuard, usage: &Usage) -> Option<Dormant> {
    if usage.idle < DORMANT_AFTER || document.has_peers() {
        return None;
    }
    let (totals, status) = document.survey(Duration::ZERO, hub.started.elapsed());
    let figures = Figures::of(totals, &status?)?;
    let rest = usage.rest_after.checked_sub(usage.idle);
    let keepers = document.read(Machine::needs_keepers).then_some(KEEPERS_AGAIN);
    let until = rest.into_iter().chain(keepers).min().and_then(|wait| env::instant().checked_add(wait));
    Some(Dormant { figures, bytes: document.measure(), until })
}
