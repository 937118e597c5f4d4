//! Closes idle substreams, and evicts unused documents from memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::effects::Driver;
use crate::host::net::document::activity::Dormant;
use crate::host::proto::multidoc::eviction::{Overflow, SWEEP_INTERVAL, Usage};
use crate::host::proto::tasks::idle;
use crate::net::document::effects::Urgency;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::env::{self, BoxFuture};
use crate::net::hub::Hub;
use crate::net::status::store_health::Health;
use crate::net::status::totals::IdleStats;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// The sweep interval per active document, used if the total exceeds [`SWEEP_INTERVAL`]. This limits the sweep to a small share
/// of one core.
const SWEEP_PER_DOCUMENT: Duration = Duration::from_micros(30);
/// A document becomes dormant after this time without a use.
const DORMANT_AFTER: Duration = Duration::from_secs(1);
/// How often a dormant document's replica hosts are recomputed, because the access rule can change.
const REPLICA_REFRESH: Duration = Duration::from_secs(10);
/// The backoff between eviction attempts under memory pressure, while the store and the peers catch up.
const EVICT_BACKOFF_MS: [u64; 8] = [1, 2, 4, 8, 16, 32, 64, 128];

/// Periodically closes substreams that are idle in both directions, and evicts unused documents.
pub(crate) async fn sweep(hub: Arc<Hub>) {
    let rest_after = hub.net.rest_after;
    let mut hub = Driver(hub);
    let mut last_members = None;
    loop {
        if hub.host.documents.loaded_len() == 0 {
            hub.host.documents_changed.notified().await;
            sleep(SWEEP_INTERVAL).await;
        }
        let view = hub.view();
        let members = Some((view.cache_key(), hub.0.read(|engine| engine.retired().len())));
        if hub.is_full() {
            for document in victims(&hub).iter().filter_map(|key| hub.host.documents.find(key)) {
                document.named.wake_trigger.fire();
            }
        }
        // A membership change can affect any document, so it wakes all dormant ones.
        let active = hub.host.documents.wake(members != last_members);
        last_members = members;
        for key in &active {
            let Some(document) = hub.host.documents.find(key) else { continue };
            document.measure();
            idle::update_replica_hosts(&mut hub, &view, &document);
            evict_if_idle(&mut hub, document, rest_after);
            tokio::task::coop::consume_budget().await;
        }
        sleep(SWEEP_INTERVAL.max(SWEEP_PER_DOCUMENT * active.len() as u32)).await;
    }
}

/// Evicts other documents if the memory budget is exceeded. Call it after the application opens a document that was not
/// in use.
#[inline(never)]
pub(crate) fn enforce_memory_budget<'a>(hub: &'a Arc<Hub>, opened: &'a str) -> BoxFuture<'a, ()> {
    hub.boxed(async move {
        let mut eviction = hub.host.documents.eviction.lock().await;
        // Process two entries for each one added, so that the queue shrinks.
        for _ in 0..2 {
            let Some(key) = eviction.unmeasured.pop_front() else { break };
            match hub.host.documents.find(&key) {
                Some(document) if document.has_handles() => eviction.unmeasured.push_back(key),
                Some(document) => document.measure(),
                None => {}
            }
        }
        eviction.unmeasured.push_back(hub.key_of(opened));
        if !eviction.overflow.is_due(hub.host.documents.bytes(), hub.net.awake_bytes) {
            return;
        }
        let mut driver = Driver(hub.clone());
        let mut waiting = victims(hub);
        for backoff_ms in EVICT_BACKOFF_MS {
            for key in std::mem::take(&mut waiting) {
                if try_evict_now(&mut driver, &key) {
                    waiting.push(key);
                }
                tokio::task::coop::consume_budget().await;
            }
            if waiting.is_empty() || !hub.is_full() {
                break;
            }
            sleep(Duration::from_millis(backoff_ms)).await;
        }
        eviction.overflow.remaining = hub.host.documents.bytes();
    })
}

fn victims(hub: &Hub) -> Vec<Key> {
    let mut candidates = hub.host.documents.eviction_candidates();
    // Unstored documents must stay while the store fails. As the oldest ones, they would shield all others.
    if hub.store_health.health() != Health::Healthy {
        candidates.retain(|(_, key, _)| {
            hub.host.documents.find(key).is_some_and(|found| found.read(Machine::is_stored))
        });
    }
    Overflow::victims(candidates, hub.host.documents.bytes(), hub.net.awake_bytes)
}

/// Evicts a document without handles immediately, or else requests urgent local and remote commits. Returns whether a
/// retry may succeed.
fn try_evict_now(hub: &mut Driver, key: &Key) -> bool {
    let Some(document) = hub.host.documents.find(key).filter(|document| !document.has_handles()) else {
        return false;
    };
    evict_if_idle(hub, document, Duration::ZERO);
    let Some(document) = hub.host.documents.find(key) else { return false };
    // Mark it as recently used, so that the next round picks other victims.
    document.named.weight.touch();
    document.input(hub, |engine, now| {
        engine.flush_store(&engine.token(), now);
        engine.ask_to_save(&engine.token(), now);
    });
    if !document.named.is_draft.load(Ordering::Acquire) && document.named.is_dirty.load(Ordering::Acquire) {
        hub.host.dirty.add(&document, Urgency::Urgent);
    }
    !hub.store_handle.is_volatile
}

fn evict_if_idle(hub: &mut Driver, document: DocumentGuard, rest_after: Duration) {
    document.named.wake_trigger.arm();
    let name = document.name.as_str();
    let (usage, matched_hash) = idle::sweep(hub, &document, |hub| Usage {
        idle: document.idle_time(),
        evict_after: rest_after,
        was_accessed: document.access_count() > 0,
        was_used_once: document.open_count() > 0 && document.has_only_single_uses(),
        has_handles: document.has_handles(),
        has_peers: document.has_peers(),
        is_settled: document.has_peers() && document.read(Machine::is_settled),
        is_stored: document.read(Machine::is_stored_everywhere),
        is_only_copy: hub.store_handle.is_volatile && !is_volatile(name) && !document.is_shared(),
        has_pending_chunks: document.read(Machine::has_pending_chunks),
        is_full: hub.is_full(),
    });
    if let Some(state) = matched_hash {
        document.record_match(state);
    }
    let key = hub.key_of(name);
    let is_draft = document.named.is_draft.load(Ordering::Acquire);
    if !is_draft
        && !usage.evicts()
        && let Some(dormant) = as_dormant(hub, &document, &usage)
    {
        hub.host.documents.suspend(&key, dormant);
    }
    let can_evict = usage.evicts() && document.read(Machine::can_evict);
    hub.host.documents.note_partial(key, document.read(Machine::has_old_fragment));
    drop(document);
    if is_draft && !usage.awaits_donor() {
        hub.host.documents.discard_draft(&key);
    } else if usage.evicts() {
        if can_evict {
            hub.host.documents.summarize(&key);
        }
        hub.host.documents.evict(&key);
    }
}

/// Returns the dormant state for a loaded document, if its metrics cannot change before its next use.
fn as_dormant(hub: &Hub, document: &DocumentGuard, usage: &Usage) -> Option<Dormant> {
    if usage.idle < DORMANT_AFTER || document.has_peers() && !usage.has_idle_peers() {
        return None;
    }
    let (totals, status) = document.sample_status(Duration::ZERO, hub.started.elapsed());
    let stats = IdleStats::of(totals, &status?)?;
    let evict_in = usage.idle_timeout().checked_sub(usage.idle);
    let refresh_in = document.read(Machine::needs_replica_hosts).then_some(REPLICA_REFRESH);
    let wake_at =
        evict_in.into_iter().chain(refresh_in).min().and_then(|wait| env::instant().checked_add(wait));
    Some(Dormant { stats, wake_at })
}
