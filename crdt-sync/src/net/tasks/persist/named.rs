//! Writes the named documents to the store, many in one batch, and moves idle ones out of memory.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout_at};

use crate::net::document::loaded::Loaded;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::{StoreHandle, is_volatile, panicked};
use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::status::notice::Notice;
use crate::net::status::store_health::Health;
use crate::proto::{Batch, CloseReason, Machine};
use crate::store::{DocumentInfo, NamedBatch, Store, StoreError};

/// The shortest and the longest pause between attempts to write to a failing store.
pub(in crate::net) const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));
/// Documents in one batch, and the bytes after which no further one is added.
const DOCUMENTS: usize = 4_096;
const BYTES: usize = 4 << 20;
/// The interval between two searches for idle documents.
const SWEEP: Duration = Duration::from_millis(200);
/// The same for each document in memory, if that is longer. The search then takes a small share of one core.
const SWEEP_EACH: Duration = Duration::from_micros(30);
/// A conversation about a document that no program uses ends after this time without changes.
const COMPARED_IDLE: Duration = Duration::from_secs(1);

/// The names of documents with something to write.
#[derive(Default)]
pub(in crate::net) struct DirtySet {
    names: Mutex<(BTreeSet<String>, bool)>,
    news: Notify,
}

impl DirtySet {
    fn names(&self) -> MutexGuard<'_, (BTreeSet<String>, bool)> {
        self.names.lock()
    }

    pub(in crate::net) fn add(&self, document: &Loaded, is_urgent: bool) {
        if document.is_dirty.swap(true, Ordering::AcqRel) && !is_urgent {
            return;
        }
        let mut names = self.names();
        names.0.insert(document.name.clone());
        names.1 |= is_urgent;
        drop(names);
        self.news.notify_one();
    }

    /// Waits until there is something to write, and then for more, unless it is urgent.
    async fn due(&self, wait: Duration) {
        while self.names().0.is_empty() {
            self.news.notified().await;
        }
        let until = env::instant() + wait;
        while !self.names().1 && timeout_at(until, self.news.notified()).await.is_ok() {}
    }

    fn take(&self) -> BTreeSet<String> {
        let mut names = self.names();
        names.1 = false;
        let rest = names.0.iter().nth(DOCUMENTS).cloned();
        let rest = rest.map(|first| names.0.split_off(&first)).unwrap_or_default();
        std::mem::replace(&mut names.0, rest)
    }
}

/// Writes all changes until the host ends.
pub(in crate::net) async fn keep(hub: &Arc<Hub>) {
    let (mut ended, mut pause) = (hub.ended(), PAUSES.0);
    loop {
        tokio::select! {
            () = hub.dirty.due(hub.store_handle.wait) => {}
            _ = ended.wait_for(|ended| *ended) => {}
        }
        // Also writes the changes from before the end.
        let written = write(hub).await;
        let has_failed = written.is_err();
        if !matches!(written, Ok(0)) {
            note(hub, written.err());
        }
        if *ended.borrow() {
            return;
        }
        if has_failed {
            tokio::select! {
                () = sleep(spread_below(pause)) => pause = (2 * pause).min(PAUSES.1),
                _ = ended.wait_for(|ended| *ended) => {}
            }
        } else {
            pause = PAUSES.0;
        }
    }
}

/// Writes the waiting documents. Returns how many of them are not volatile.
async fn write(hub: &Arc<Hub>) -> Result<usize, StoreError> {
    let mut written = 0;
    loop {
        let (mut durable, mut volatile, mut bytes) = (Vec::new(), Vec::new(), 0);
        for name in hub.dirty.take() {
            let Some(document) = hub.find(&name) else { continue };
            if bytes > BYTES {
                hub.dirty.names().0.insert(name);
                continue;
            }
            document.is_dirty.store(false, Ordering::Release);
            let Some((batch, state)) = next_batch(hub, &document).await else { continue };
            bytes += size(&batch);
            let batches = if is_volatile(&name) { &mut volatile } else { &mut durable };
            batches
                .push((NamedBatch::new(name, DocumentInfo::new(state, document.is_struct), batch), document));
        }
        if durable.is_empty() && volatile.is_empty() {
            return Ok(written);
        }
        written += durable.len();
        let in_memory = commit(hub, &hub.memory, volatile).await;
        commit(hub, &hub.store_handle, durable).await.and(in_memory)?;
        tokio::task::yield_now().await;
    }
}

/// Writes batches in one transaction, and tells their documents the result.
async fn commit(
    hub: &Arc<Hub>,
    store_handle: &Arc<StoreHandle>,
    batches: Vec<(NamedBatch, DocumentGuard)>,
) -> Result<(), StoreError> {
    if batches.is_empty() {
        return Ok(());
    }
    let documents: Vec<DocumentGuard> = batches.iter().map(|(_, document)| document.clone()).collect();
    let here = hub.clone();
    let commit = move |store: &mut dyn Store| {
        // A document that was forgotten meanwhile must not return to the store.
        let is_current =
            |document: &DocumentGuard| here.find(&document.name).is_some_and(|now| now.is(document));
        let current = batches.into_iter().filter(|(_, document)| is_current(document));
        store.commit_documents(&current.map(|(batch, _)| batch).collect::<Vec<_>>())
    };
    let result = store_handle.with(commit).await.unwrap_or_else(|| Err(panicked(&store_handle.place)));
    for document in documents {
        document.input(hub, |engine, now| match &result {
            Ok(()) => engine.persisted(now),
            Err(_) => engine.persist_failed(now),
        });
    }
    result
}

/// Returns the next batch of a document, and its state hash if the store then has everything, or 0.
async fn next_batch(hub: &Hub, document: &Loaded) -> Option<(Batch, u64)> {
    let hash = |engine: &mut Machine| engine.hash_in_flight().unwrap_or(0);
    let (mut batch, mut state) =
        document.output(hub, |engine, _| Some((engine.poll_persist()?, hash(engine))))?;
    while document.output(hub, |engine, _| {
        let more = engine.extend_persist(&mut batch);
        state = hash(engine);
        more
    }) {
        tokio::task::coop::consume_budget().await;
    }
    Some((batch, state))
}

/// Logs and reports a change: the store works again, or fails with another error.
pub(in crate::net) fn note(hub: &Hub, failure: Option<StoreError>) {
    if !hub.store.set(failure) {
        return;
    }
    let health = hub.store.health();
    match &health {
        Health::StoreFailing { error, .. } => {
            tracing::error!(%error, "store failing, writes are not durable");
        }
        Health::Healthy => tracing::info!("the store works again"),
    }
    hub.notify(&Notice::Health(health));
}

fn size(batch: &Batch) -> usize {
    let pieces = batch.snapshot.iter().flat_map(|snapshot| &snapshot.pieces).map(Vec::len);
    pieces.chain(batch.records.iter().map(|record| record.bytes.len())).sum()
}

/// Ends conversations in which both sides are silent, and moves unused documents out of memory.
pub(in crate::net) async fn sweep(hub: Arc<Hub>) {
    loop {
        let (mut from, mut count, mut bytes) = (Bound::Unbounded, 0, 0);
        while let Some((key, document)) = hub.documents.next_loaded(from) {
            from = Bound::Excluded(key);
            count += 1;
            bytes += document.measure();
            hub.evict_if_idle(document);
            tokio::task::coop::consume_budget().await;
        }
        hub.documents.measured(bytes);
        if count == 0 {
            hub.documents_changed.notified().await;
        }
        sleep(SWEEP.max(SWEEP_EACH * count)).await;
    }
}

impl Hub {
    fn evict_if_idle(&self, document: DocumentGuard) {
        let retired = self.retired().clone();
        if document.read(|engine| engine.lacks_retired(&retired)) {
            document.input(self, |engine, now| engine.retire_all(&retired, now));
        }
        let idle = document.idle();
        let is_idle = idle >= self.net.rest_after;
        let is_full = self.documents.bytes() > self.net.awake_bytes;
        let moment = if is_full { Duration::ZERO } else { COMPARED_IDLE };
        if document.has_peers() && document.read(Machine::is_settled) {
            self.each_link(|link| {
                if is_idle || idle >= moment && !link.substreams.is_used(&document.name) {
                    self.close_idle(link, &document);
                }
            });
        }
        // A document that no program has used was only compared.
        let is_recent = document.visits() > 0 && !is_idle;
        // Without a store, this process has the only copy of an update that no peer has.
        let is_alone = self.store_handle.is_volatile && !is_volatile(&document.name) && !document.is_shared();
        let is_needed = document.has_handles() || document.has_peers() || is_recent || is_alone;
        let key = self.key_of(&document.name);
        drop(document);
        if !is_needed {
            self.documents.evict(&key);
        }
    }

    /// Ends a conversation in which both sides are silent. The next change opens another one.
    fn close_idle(&self, link: &Link, document: &DocumentGuard) {
        let state = document.read(Machine::state_hash);
        if link.substreams.close(&document.name, CloseReason::Idle(state)) {
            document.compared(state);
            self.watch_quiet(link, &document.name, state);
        }
    }
}
