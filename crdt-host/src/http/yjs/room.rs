//! A room: one loaded Yjs document, with its clients, pending acks and compaction timer.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use crdt_core::Json;
use crdt_core::json::Request;
use crdt_sync::{Node, WaitError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::audience::{Audience, SocketId};
use super::messages::{self, MAX_RANGES};
use super::outbox::{Event, Outbox};
use super::parts::{MergeScope, Parts, StoredPart, deleted, random};
use super::stats::YjsMetrics;
use super::update::encode::Removed;
use super::update::ranges::{Ranges, Vector};
use crate::access::User;
use crate::http::accounting::UsageGuard;
use crate::http::app::App;
use crate::http::limits::heavy;
use crate::http::limits::memory::Reservation;
use crate::http::limits::quotas::{Growth, QuotaExceeded, lock};
use crate::http::message::problem::Problem;
use crate::http::write::idempotency::STORED_KEY_BYTES;

/// The delay before a merge is a fixed time plus jitter, so that hosts rarely duplicate each other's work.
const MERGE_DELAY: Duration = Duration::from_secs(2);
const MERGE_JITTER: Duration = Duration::from_secs(8);
/// Each merge without a write from a local client doubles the jitter, up to this many times.
const MAX_DOUBLINGS: u32 = 5;
/// A room drops removed content after this time and a merge delay. Readers can fetch it as JSON until then.
const PURGE_INTERVAL: Duration = Duration::from_secs(20);
/// The time that one attempt waits for the store.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff of a rate-limited socket, and the minimum interval between batches of remote presence changes.
pub(super) const THROTTLE_DELAY: Duration = Duration::from_millis(30);
/// The memory needed to write an update: per byte, and per run or interval. Each of those takes at least two encoded
/// bytes.
const MEMORY_PER_BYTE: usize = 12;
const MEMORY_PER_RANGE: usize = 400;

pub(super) struct Room {
    pub(super) app: Arc<App>,
    pub(super) node: Node<Json>,
    pub(super) metrics: YjsMetrics,
    /// Whether the room has stopped following its node.
    pub(super) has_ended: AtomicBool,
    parts: tokio::sync::Mutex<Parts>,
    audience: Mutex<Audience>,
    pending_acks: Mutex<Vec<(Outbox, Event)>>,
    /// Wakes the task that sends acks.
    ack_queued: Notify,
    /// Starts the compaction timer.
    part_added: Notify,
    local_write: Notify,
}

impl Room {
    pub(super) fn new(app: Arc<App>, node: Node<Json>, metrics: YjsMetrics) -> Self {
        let removed =
            if app.options.yjs.keep_removed.has(node.document()) { Removed::Kept } else { Removed::Dropped };
        let parts = tokio::sync::Mutex::new(Parts::new(node.clone(), removed));
        let (has_ended, audience, pending_acks, ack_queued, part_added, local_write) = Default::default();
        Self {
            app,
            node,
            metrics,
            has_ended,
            parts,
            audience,
            pending_acks,
            ack_queued,
            part_added,
            local_write,
        }
    }

    pub(super) fn audience(&self) -> MutexGuard<'_, Audience> {
        lock(&self.audience)
    }

    /// Locks the parts, and brings them up to date with the node.
    pub(super) async fn parts(&self) -> Result<tokio::sync::MutexGuard<'_, Parts>, Problem> {
        let mut parts = self.parts.lock().await;
        if self.has_ended.load(Ordering::SeqCst) {
            return Err(deleted());
        }
        let refreshed = parts.refresh(|update| self.audience().broadcast(&messages::update(update), None));
        if refreshed.is_err() {
            self.has_ended.store(true, Ordering::SeqCst);
        }
        if refreshed? {
            self.part_added.notify_one();
        }
        Ok(parts)
    }

    /// Returns the update that a client with the state vector `known` lacks, and the room's vector. Reserves the memory
    /// to send it.
    pub(super) async fn difference(
        &self,
        known: &Vector,
        memory: &Reservation,
    ) -> Result<(Vec<u8>, Vector), Problem> {
        let estimate = self.parts().await?.estimated_bytes();
        memory.resize(2 * estimate).await?;
        let parts = self.parts().await?;
        let difference = parts.difference(known);
        memory.shrink_to(2 * difference.len());
        Ok((difference, heavy::run(parts.is_large(), || parts.union().vector())))
    }

    /// Stores the new content of an update, and broadcasts it to the other clients. `sender` is `None` for an HTTP
    /// request. Returns `false` for a retry whose idempotency key is already stored.
    pub(super) async fn write(
        &self,
        user: &User,
        update: &Update,
        sender: Option<SocketId>,
    ) -> Result<bool, Problem> {
        let app = &self.app;
        let name = self.node.document();
        app.admit_write()?;
        let _usage_guard = self.charge(user, update, sender.is_some()).await?;
        let max_bytes = app.options.max_yjs_bytes().min(app.rules.max_bytes(name));
        let mut parts = self.parts().await?;
        // A document with parts stays writable after its expiry time, until its replica hosts agree on the deletion.
        if sender.is_some() && parts.is_empty() && is_closed(app, name) {
            return Err(deleted());
        }
        if self.has_run(update)? {
            return Ok(false);
        }
        if update.only_creates && !parts.is_empty() {
            let text = "nothing was written: the document exists, and the request has `If-None-Match: *`";
            return Err(Problem::new(StatusCode::PRECONDITION_FAILED, text));
        }
        let is_heavy = update.is_large || parts.is_large();
        if let Some(StoredPart { part, unblocked }) = heavy::run(is_heavy, || {
            parts.write(&update.ranges, max_bytes, sender.is_none(), update.request.as_ref())
        })? {
            self.metrics.part_bytes.increment(part.len() as u64);
            self.audience().broadcast(&messages::update(&part), sender);
            if let Some(ready) = unblocked {
                self.audience().broadcast(&messages::update(&ready), None);
            }
            self.part_added.notify_one();
            self.local_write.notify_one();
        }
        Ok(true)
    }

    /// Queues acks, which are sent in order once the room's current state is durable.
    pub(super) fn queue_acks(&self, outbox: &Outbox, messages: impl Iterator<Item = Bytes>) {
        let events = messages.map_while(|message| outbox.reserve(message));
        lock(&self.pending_acks).extend(events.map(|event| (outbox.clone(), event)));
        self.ack_queued.notify_one();
    }

    /// Follows the node until it ends. All rooms of a host have the same `epoch`.
    pub(super) async fn run(&self, epoch: Instant) -> Problem {
        let Err(end) = tokio::select! {
            end = self.follow_parts() => end,
            end = self.follow_presence() => end,
            end = self.send_acks(epoch) => end,
            end = self.merge_parts() => end,
            end = self.purge_periodically() => end,
        };
        if self.node.is_deleted() { deleted() } else { end }
    }

    /// Merges all parts if they still have removed content, which readers could fetch.
    pub(super) async fn drop_removed(&self) -> Result<(), Problem> {
        let mut parts = self.parts().await?;
        if parts.has_garbage() {
            self.merge(&mut parts, MergeScope::All)?;
        }
        Ok(())
    }

    fn has_run(&self, update: &Update) -> Result<bool, Problem> {
        let Some(request) = &update.request else { return Ok(false) };
        Ok(self.node.read(|doc| doc.has_run(request))??)
    }

    /// Charges an update to the user's quotas. With `waits`, a rate limit delays the update instead of rejecting it,
    /// because socket clients do not retry.
    async fn charge(&self, user: &User, update: &Update, waits: bool) -> Result<Option<UsageGuard>, Problem> {
        let Some(mut guard) = UsageGuard::new(&self.app, self.node.document()) else { return Ok(None) };
        guard.admit_document(user)?;
        let parts = self.parts().await?;
        let bytes = heavy::run(update.is_large || parts.is_large(), || parts.growth(&update.ranges));
        drop(parts);
        let bytes =
            bytes + if update.request.is_some() && !self.has_run(update)? { STORED_KEY_BYTES } else { 0 };
        if waits && bytes > 0 && self.app.quotas.changes.is_low(&user.name, Instant::now().into_std()) {
            // Let more updates coalesce, so that a mouse drag leaves some of the rate limit for the user's other
            // clients.
            sleep(THROTTLE_DELAY).await;
        }
        let growth = Growth { bytes, deferred: 0 };
        let mut may_merge = true;
        let mut freed = 0;
        loop {
            let admitted = guard.admit_request(user, growth, None).await;
            match admitted.or_else(|error| {
                if freed > 0 { guard.admit_replacement(user, growth, freed) } else { Err(error) }
            }) {
                Err(QuotaExceeded::Changes(_)) if waits => sleep(THROTTLE_DELAY).await,
                Err(QuotaExceeded::Bytes(_)) if may_merge => {
                    may_merge = false;
                    if self.compact_for_quota(user).await? {
                        // Like a removal, this lets the host measure the document again.
                        guard.admit_request(user, Growth { bytes: 0, deferred: 0 }, None).await?;
                        let parts = self.parts().await?;
                        freed = heavy::run(true, || parts.freed_by(&update.ranges));
                    }
                }
                admitted => return Ok(admitted.map(|()| Some(guard))?),
            }
        }
    }

    /// Garbage-collects removed content for a user at the byte quota. Returns `false` if the user's work budget is
    /// exhausted.
    async fn compact_for_quota(&self, user: &User) -> Result<bool, Problem> {
        let mut parts = self.parts().await?;
        let effort = &self.app.quotas.effort;
        let now = Instant::now().into_std();
        if !effort.admits_cost(&user.name, parts.estimated_bytes() as f64, now) {
            return Ok(false);
        }
        self.merge(&mut parts, MergeScope::All).map(|_| true)
    }

    /// Merges parts if this is a replica host of the document. Returns whether a part was written.
    fn merge(&self, parts: &mut Parts, scope: MergeScope) -> Result<bool, Problem> {
        if !self.app.documents.host().holds(self.node.document()) {
            return Ok(false);
        }
        let max_bytes = self.app.options.config.max_update_bytes;
        let Some(bytes) = heavy::run(parts.is_large(), || parts.merge(scope, max_bytes))? else {
            return Ok(false);
        };
        self.metrics.merges.increment(1);
        self.metrics.merged_bytes.increment(bytes as u64);
        Ok(true)
    }

    async fn follow_parts(&self) -> Result<Infallible, Problem> {
        let mut subscription = self.node.subscribe();
        loop {
            drop(self.parts().await?);
            if !subscription.changed().await {
                return Err(Problem::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the document is no longer available on this host",
                ));
            }
        }
    }

    async fn follow_presence(&self) -> Result<Infallible, Problem> {
        let others = self.node.presence("");
        loop {
            for change in others.changes().await {
                self.audience().on_presence_change(&change);
            }
            sleep(THROTTLE_DELAY).await;
        }
    }

    async fn send_acks(&self, epoch: Instant) -> Result<Infallible, Problem> {
        loop {
            self.ack_queued.notified().await;
            // Align all rooms to the same full second, so that they share one commit.
            sleep_until(epoch + Duration::from_secs(epoch.elapsed().as_secs() + 1)).await;
            let count = lock(&self.pending_acks).len();
            if count == 0 {
                continue;
            }
            if let Ok(()) | Err(WaitError::Volatile) =
                self.node.durable(&self.node.token()?, COMMIT_TIMEOUT).await
            {
                self.app.admit_write()?;
                for (outbox, event) in lock(&self.pending_acks).drain(..count) {
                    outbox.post(event);
                }
            } else {
                lock(&self.pending_acks).retain(|(outbox, _)| outbox.is_open());
                self.ack_queued.notify_one();
            }
        }
    }

    async fn purge_periodically(&self) -> Result<Infallible, Problem> {
        loop {
            sleep(PURGE_INTERVAL + merge_delay(0)).await;
            self.drop_removed().await?;
        }
    }

    async fn merge_parts(&self) -> Result<Infallible, Problem> {
        let mut doublings = 0;
        loop {
            self.part_added.notified().await;
            let end = Instant::now() + merge_delay(doublings);
            if tokio::time::timeout_at(end, self.local_write.notified()).await.is_ok() {
                sleep_until(if doublings == 0 { end } else { end.min(Instant::now() + merge_delay(0)) })
                    .await;
                doublings = 0;
            }
            if self.merge(&mut *self.parts().await?, MergeScope::Excess)? {
                doublings = MAX_DOUBLINGS.min(doublings + 1);
            }
        }
    }
}

/// A valid update of a client.
pub(super) struct Update {
    pub(super) ranges: Ranges,
    pub(super) is_large: bool,
    /// For a request with an idempotency key.
    pub(super) request: Option<Request>,
    /// For a request with `If-None-Match: *`.
    pub(super) only_creates: bool,
}

impl Update {
    /// Parses and merges updates, passing each to `inspect`. Reserves the memory to write them.
    pub(super) async fn read(
        updates: &[&[u8]],
        reservation: &Reservation,
        mut inspect: impl FnMut(&Ranges),
    ) -> Result<Self, Problem> {
        let bytes: usize = updates.iter().map(|update| update.len()).sum();
        let memory = |ranges: usize| MEMORY_PER_BYTE * bytes + MEMORY_PER_RANGE * ranges;
        reservation.resize(memory(MAX_RANGES.min(bytes / 2))).await?;
        let is_large = bytes > heavy::BYTES;
        let ranges = heavy::run(is_large, || {
            let mut all = updates.iter().map(|update| Ranges::read(update, MAX_RANGES).inspect(&mut inspect));
            let mut union = all.next().transpose()?.unwrap_or_default();
            for next in all {
                union.add(union.news(&next?));
            }
            Ok::<_, Problem>(union)
        })?;
        reservation.shrink_to(memory(ranges.len()));
        Ok(Self { ranges, is_large, request: None, only_creates: false })
    }
}

/// Returns whether sockets may not open a deleted or expired name. A browser's local copy would resurrect the document.
pub(super) fn is_closed(app: &App, name: &str) -> bool {
    let host = app.documents.host();
    let has_expired = || host.expires_at(name).is_some_and(|deadline| deadline.elapsed().is_ok());
    !host.is_listed(name) && (host.deletion_mark(name).has_deletion() || has_expired())
}

/// Returns the jittered delay until the next merge.
fn merge_delay(doublings: u32) -> Duration {
    MERGE_DELAY + MERGE_JITTER * (u32::from(random::<1>()[0]) << doublings) / 256
}
