//! Hands over and drops the documents that the host no longer holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::Instrument;

use super::documents::{find_or_load, has_untyped_rights};
use super::persist;
use super::wait::within;
use crate::net::document::loaded::Loaded;
use crate::net::document::registry::DocumentGuard;
use crate::net::hub::Hub;
use crate::proto::keepers::completeness::HISTORY;
use crate::proto::moves::{self, Departure};
use crate::proto::placement::Progress;
use crate::proto::{CloseReason, Placement, Terms};

/// The pauses between two rounds: after news, and the longest one.
const SHORT_PAUSE: Duration = Duration::from_millis(50);
const LONG_PAUSE: Duration = Duration::from_secs(5);
/// The number of documents in a handover at the same time.
const AT_ONCE: usize = 64;
const POLL: Duration = Duration::from_millis(20);
/// The number of checks whether the last task has let go of a document.
const REMOVALS: usize = 10;

/// Follows the settings until the host ends. `stored` is the history in the store.
pub(in crate::net) async fn run(hub: Arc<Hub>, mut stored: Vec<u8>) {
    loop {
        let placement = hub.placed.current();
        let (mut leaving, mut pause) = (leaving(&hub, &placement).await, SHORT_PAUSE);
        while hub.placed.is_current(&placement) {
            count(&hub, &leaving);
            let is_settled = !hub.placed.certainty.read().is_in_doubt();
            // After a restart, the host must know which names it has given up.
            let is_stored = store_history(&hub, &mut stored).await;
            if is_stored && !placement.is_empty() && !hub.is_stopping() {
                round(&hub, &placement, &mut leaving).await;
                count(&hub, &leaving);
                let progress = leaving.values().copied().min().unwrap_or(Progress::Clear);
                moves::tell_progress(&mut &*hub, &placement, progress);
            }
            if is_stored && leaving.is_empty() && is_settled {
                hub.placed.changed.notified().await;
            } else {
                let has_news = within(pause, hub.placed.changed.notified()).await.is_some();
                pause = if has_news { SHORT_PAUSE } else { LONG_PAUSE.min(pause * 2) };
            }
        }
    }
}

/// Returns the documents and drafts that do not belong here. No further ones can be created under this setting.
async fn leaving(hub: &Hub, placement: &Placement) -> BTreeMap<String, Progress> {
    if placement.is_empty() {
        return BTreeMap::new();
    }
    let _loading = hub.documents.loading.lock().await;
    let names = hub.documents.drafts().into_iter().chain(hub.documents.names());
    names.filter(|name| !placement.holds(&hub.name, name)).map(|name| (name, Progress::Pending)).collect()
}

fn count(hub: &Hub, leaving: &BTreeMap<String, Progress>) {
    let survey = hub.survey();
    let awaited: BTreeSet<&String> = leaving.keys().flat_map(|name| survey.awaited(name)).collect();
    *hub.placed.awaited.lock() = awaited.into_iter().cloned().collect();
    hub.placed.leaving.store(leaving.len(), Ordering::Relaxed);
}

async fn store_history(hub: &Arc<Hub>, stored: &mut Vec<u8>) -> bool {
    let history = hub.placed.certainty.read().history();
    if history == *stored || !hub.tombstones.lock().is_enabled() {
        return true;
    }
    hub.tombstones.unsaved().tombstones.insert(HISTORY, (!history.is_empty()).then(|| history.clone()));
    let is_stored = persist::deletions::write(hub).await.is_ok();
    // After an error, the store can have either row.
    *stored = if is_stored { history } else { vec![u8::MAX] };
    is_stored
}

/// Tries each document whose holders are all linked, with the same setting.
async fn round(hub: &Arc<Hub>, placement: &Arc<Placement>, leaving: &mut BTreeMap<String, Progress>) {
    leaving.retain(|name, _| hub.documents.name_of(&hub.key_of(name)).is_some());
    let survey = hub.survey();
    let is_ready = |name: &&String| survey.awaited(name).next().is_none();
    let mut ready: Vec<String> = leaving.keys().filter(is_ready).cloned().collect();
    let mut attempts = JoinSet::new();
    loop {
        while attempts.len() < AT_ONCE
            && hub.placed.is_current(placement)
            && let Some(name) = ready.pop()
        {
            let (here, placement) = (hub.clone(), placement.clone());
            let attempt = async move { (attempt(&here, &placement, &name).await, name) };
            attempts.spawn(attempt.instrument(hub.span()));
        }
        match attempts.join_next().await {
            Some(Ok((Progress::Clear, name))) => _ = leaving.remove(&name),
            Some(Ok((Progress::Delivered, name))) => _ = leaving.insert(name, Progress::Delivered),
            Some(_) => {}
            None => return,
        }
        hub.placed.leaving.store(leaving.len(), Ordering::Relaxed);
    }
}

/// Hands over one document. The result is `Clear` if it was dropped.
async fn attempt(hub: &Arc<Hub>, placement: &Arc<Placement>, name: &str) -> Progress {
    let is_held = || hub.documents.contains(&hub.key_of(name));
    if !is_held() {
        return Progress::Pending;
    }
    let Ok(document) = find_or_load(hub, name, Terms::default(), is_held).await else {
        return Progress::Pending;
    };
    let opened = document.opened();
    if document.has_handles() || has_untyped_rights(hub, name).await {
        return Progress::Pending;
    }
    let mut departure = Departure::begin(&mut &**hub, placement, name);
    let is_stored = loop {
        match departure.poll(&mut &**hub) {
            None => sleep(POLL).await,
            Some(is_stored) => break is_stored && !document.is_deleted(),
        }
    };
    let is_dispensable = |document: &Loaded| {
        document.opened() == opened
            && hub.placed.is_current(placement)
            && document.try_read(Duration::ZERO, |engine| departure.is_dispensable(engine)) == Some(true)
    };
    let loaded = Arc::clone(&document);
    if is_stored && is_dispensable(&loaded) && remove(hub, document, is_dispensable).await {
        return Progress::Clear;
    }
    loaded.input(hub, |engine, now| engine.stay(now));
    if is_stored && loaded.opened() == opened { Progress::Delivered } else { Progress::Pending }
}

/// Removes a document from memory and from the store, if nothing uses it and the check still holds.
async fn remove(hub: &Hub, document: DocumentGuard, is_dispensable: impl Fn(&Loaded) -> bool) -> bool {
    let (name, loaded) = (document.name.clone(), Arc::clone(&document));
    let is_same = |present: &Loaded| std::ptr::eq(present, &raw const *loaded) && is_dispensable(present);
    let (key, _loading) = (hub.key_of(&name), hub.documents.loading.lock().await);
    hub.each_link(|link| hub.release(link, &name, CloseReason::Absent));
    drop(document);
    for _ in 0..REMOVALS {
        if hub.documents.remove_unused(&key, is_same) {
            hub.documents.has_forgotten.store(true, Ordering::SeqCst);
            hub.forgotten(&name);
            let called = name.clone();
            match hub.store_of(&name).with(move |store| store.forget_document(&called)).await {
                // The next start finds the document, and hands it over again.
                Some(Err(error)) => {
                    tracing::warn!(document = name, %error, "document not removed from the store")
                }
                _ => _ = hub.tombstones.removed.fetch_add(1, Ordering::Relaxed),
            }
            return true;
        }
        sleep(POLL / 10).await;
    }
    false
}
