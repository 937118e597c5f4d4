//! Visits the documents with stock, also resting ones: after a start, at a stop, and to reclaim stranded units.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::documents::find_or_load;
use super::evict::name_keepers;
use super::wait::within;
use crate::net::document::registry::DocumentGuard;
use crate::net::env;
use crate::net::env::Boxed;
use crate::net::error::OpenError;
use crate::net::hub::Hub;
use crate::net::status::report::ReclaimReport;
use crate::proto::eviction::named_config;
use crate::proto::{CloseReason, Handover, Machine, Terms};

/// The number of documents that wait for peers at the same time.
const AT_ONCE: usize = 512;
/// The pause between two looks at them.
const POLL: Duration = Duration::from_millis(20);
/// The longest time for loading further ones in between. A look causes commits, and a load waits for the running commit.
const LOADING: Duration = Duration::from_millis(250);
/// The interval between two looks at the linked hosts.
const WATCH: Duration = Duration::from_millis(500);

/// Loads and offers each document with stock, so that the host gets its shares and counts stranded units. It does so after
/// the start, at the end of a doubt, and for each host that is linked for the first time or has ended a move.
pub(in crate::net) async fn review(hub: Arc<Hub>) {
    let (mut placement, mut is_due) = (hub.placed.current(), true);
    let (mut met, mut cleared, mut was_in_doubt) = (BTreeSet::new(), BTreeSet::new(), false);
    loop {
        let is_in_doubt = hub.placed.certainty.read().is_in_doubt();
        is_due |= std::mem::replace(&mut was_in_doubt, is_in_doubt) && !is_in_doubt;
        for name in hub.equal_peers() {
            is_due |= met.insert(name);
        }
        is_due |= !Arc::ptr_eq(&std::mem::replace(&mut placement, hub.placed.current()), &placement);
        if !placement.is_empty() {
            let before = std::mem::replace(&mut cleared, hub.survey().cleared());
            is_due |= !cleared.is_subset(&before);
        }
        if is_due && let Ok(names) = with_rights(&hub).await {
            is_due = false;
            let offer = |document: &DocumentGuard, _: &mut Handover| {
                if !document.is_root() {
                    name_keepers(&hub, &hub.survey(), document);
                }
                hub.offer(&document.name);
                true
            };
            visit(&hub, (names, Machine::may_have_stock), Duration::MAX, offer).await;
        }
        sleep(WATCH).await;
    }
}

/// Gives the units of all stocks to hosts that stay. Returns the documents in which that has failed, and the units that are
/// known to stay here.
pub(super) async fn hand_over(hub: &Arc<Hub>, limit: Duration) -> (usize, u64) {
    if hub.read(Machine::others).is_empty() {
        return (0, 0);
    }
    let begun = env::instant();
    // The drain reports a store that fails.
    let Some(Ok(names)) = within(limit, with_rights(hub)).await else { return (0, 0) };
    let silent = if names.is_empty() { Vec::new() } else { silent_peers(hub, limit / 3).await };
    for document in hub.loaded().iter().filter(|document| document.read(Machine::may_have_stock)) {
        document.input(hub, |engine, now| {
            engine.withhold_shares(&silent);
            engine.leave_stock(now);
        });
    }
    let (mut left, mut kept) = (BTreeMap::new(), 0);
    let step = |document: &DocumentGuard, handover: &mut Handover| {
        let mut linked = hub.equal_peers();
        linked.retain(|peer| {
            !silent.contains(peer) && (document.is_root() || hub.may_see(peer, &document.name))
        });
        if !hub.keeps_all {
            let others = document.read(Machine::others);
            linked.retain(|peer| others.contains(peer));
        }
        let (has_ended, units) = document.input(hub, |engine, now| {
            (engine.hand_over_stock(handover, &linked, now), engine.own_units(now))
        });
        if !has_ended {
            hub.offer(&document.name);
        }
        kept += usize::from(has_ended && units > 0);
        left.insert(document.name.clone(), units);
        has_ended
    };
    let limit = limit.saturating_sub(begun.elapsed());
    let documents = visit(hub, (names, Machine::may_have_stock), limit, step).await + kept;
    let units = left.into_values().fold(0, u64::saturating_add);
    if documents > 0 {
        tracing::warn!(
            node = %hub.name,
            documents,
            units,
            "stock not handed over; if this host starts without this store, run `crdt-host reclaim --gone-for-good` on it"
        );
    }
    (documents, units)
}

/// Returns the linked peers that do not answer. The link to a host that has crashed lasts for some seconds.
pub(super) async fn silent_peers(hub: &Hub, limit: Duration) -> Vec<String> {
    let mut probes = JoinSet::new();
    for link in hub.links().live.values().cloned() {
        probes.spawn(async move {
            (within(limit, link.answers()).await != Some(true)).then(|| link.name.clone())
        });
    }
    probes.join_all().await.into_iter().flatten().collect()
}

/// Takes over the stranded rights of all documents.
#[inline(never)]
pub(in crate::net) fn reclaim(
    hub: &Arc<Hub>,
    limit: Duration,
) -> Boxed<'_, Result<ReclaimReport, OpenError>> {
    hub.boxed(async move {
        hub.check_running()?;
        let (names, mut report, mut awaited) =
            (with_rights(hub).await?, ReclaimReport::default(), BTreeMap::new());
        let mut begun = BTreeSet::new();
        let step = |document: &DocumentGuard, _: &mut Handover| {
            if !document.is_root() && !begun.contains(&document.name) {
                let survey = hub.survey();
                if let Err(silent) = survey.check_handed_over(&document.name) {
                    awaited.insert(document.name.clone(), silent.names);
                    return false;
                }
                name_keepers(hub, &survey, document);
                begun.insert(document.name.clone());
            }
            let Some(units) = document.input(hub, Machine::reclaim_stock) else {
                hub.offer(&document.name);
                awaited.insert(document.name.clone(), document.read(Machine::awaited));
                return false;
            };
            awaited.remove(&document.name);
            report.units = report.units.saturating_add(units);
            report.documents += usize::from(units > 0);
            report.unfinished += usize::from(document.read(|engine| engine.status().stranded_rights > 0));
            true
        };
        let unfinished = visit(hub, (names, |_| true), limit, step).await;
        report.unfinished += unfinished;
        report.silent = awaited.into_values().flatten().collect::<BTreeSet<_>>().into_iter().collect();
        let ReclaimReport { units, documents, unfinished, silent } = &report;
        tracing::info!(node = %hub.name, units, documents, unfinished, ?silent, "stranded units reclaimed");
        Ok(report)
    })
}

/// Returns the names of the documents that have or had rights.
async fn with_rights(hub: &Hub) -> Result<Vec<String>, OpenError> {
    let mut names = BTreeSet::new();
    if hub.documents.len() > 0 {
        let stored = hub.store_handle.with(|store| store.documents_with_starts()).await;
        names.extend(stored.transpose().map_err(OpenError::Store)?.into_iter().flatten());
    }
    let loaded = hub.loaded().into_iter().filter(|document| document.read(Machine::lists_starts));
    names.extend(loaded.map(|document| document.name.clone()));
    Ok(names.into_iter().collect())
}

/// Calls `step` for each of these documents until it returns `true`. `fits` selects their types, by an empty document.
/// Returns the number of documents that were not finished within the limit.
async fn visit(
    hub: &Arc<Hub>,
    (mut names, fits): (Vec<String>, fn(&Machine) -> bool),
    limit: Duration,
    mut step: impl FnMut(&DocumentGuard, &mut Handover) -> bool,
) -> usize {
    let (mut open, mut unreadable) = (Vec::new(), 0);
    let all = async {
        loop {
            let turn = env::instant();
            while open.len() < AT_ONCE
                && turn.elapsed() < LOADING
                && let Some(name) = names.last()
            {
                match find(hub, name, fits).await {
                    Ok(found) => open.extend(found.map(|document| (document, Handover::default()))),
                    // The memory is full.
                    Err(CloseReason::Later) => break,
                    Err(_) => unreadable += 1,
                }
                names.pop();
            }
            open.retain_mut(|(document, handover)| !document.is_deleted() && !step(document, handover));
            if open.is_empty() && names.is_empty() {
                return;
            }
            sleep(POLL).await;
        }
    };
    within(limit, all).await;
    names.len() + open.len() + unreadable
}

/// Loads a document, if the host has it and its type fits.
async fn find(
    hub: &Arc<Hub>,
    name: &str,
    fits: fn(&Machine) -> bool,
) -> Result<Option<DocumentGuard>, CloseReason<'static>> {
    let loaded = if name.is_empty() { Some(DocumentGuard::new(hub.root.clone())) } else { hub.find(name) };
    if let Some(document) = loaded {
        return Ok(document.read(fits).then_some(document));
    }
    let (key, config) = (hub.key_of(name), hub.read(|engine| named_config(engine.config())));
    let is_held = || hub.documents.contains(&key);
    let does_fit =
        hub.documents.maker(&key, true)(name, config, hub.now()).is_ok_and(|empty| empty.loaded.read(fits));
    if !is_held() || !does_fit {
        return Ok(None);
    }
    find_or_load(hub, name, Terms::default(), is_held).await.map(Some)
}
