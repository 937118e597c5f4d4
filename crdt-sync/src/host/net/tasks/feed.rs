//! Reads the store's change feed, and stored copies of the changed documents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::evicted::{MAX_READ_BYTES, bytes_of};
use super::persist;
use crate::host::net::document::factory::DocumentFactory;
use crate::host::proto::multidoc::eviction::named_config;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::store::panic_error;
use crate::net::document::typed::AnyDocument;
use crate::net::env::{self, BoxFuture, spawn_blocking};
use crate::net::error::NodeError;
use crate::net::hub::Hub;
use crate::net::tasks::wait::within;
use crate::proto::machine::Machine;
use crate::proto::{Config, Now, Stored, Token};
use crate::store::{ChangeKind, Store, StoreError, StoreFault, StoredChanges};

/// The number of rows per store read. Commits are blocked during a read.
const ROWS_PER_READ: usize = 2048;
/// How long a page waits for its values to be committed. It then falls back to the older, stored values.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A cursor into one store's change feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "cursor")]
pub struct FeedPosition {
    /// The incarnation of the host that issued this position.
    start: u64,
    /// The sequence number of the last processed change.
    pub(crate) after: u64,
    /// The latest sequence number when the first page was read. Earlier removals are irrelevant to this reader.
    since: u64,
    /// The highest sequence number that the reader's values may reflect.
    pub(crate) seen: u64,
}

impl FeedPosition {
    /// Decodes the result of [`to_bytes`](Self::to_bytes). Other bytes yield a position that the feed rejects.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        let (numbers, _) = bytes.as_chunks();
        let [start, after, since, seen] = std::array::from_fn(|index| u64::from_be_bytes(numbers[index]));
        Self { start, after, since, seen }
    }

    /// Returns the position as bytes.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 32] {
        let numbers = [self.start, self.after, self.since, self.seen].map(u64::to_be_bytes);
        std::array::from_fn(|index| numbers.as_flattened()[index])
    }

    /// Returns whether the list has all changes after this position.
    fn is_valid_for(self, list: &StoredChanges) -> bool {
        let highest = self.after.max(self.since).max(self.seen);
        let is_in_history =
            list.starts.iter().any(|(id, end)| *id == self.start && highest <= list.last.min(*end));
        is_in_history && list.purged <= self.after.max(self.since)
    }
}

/// Why the feed returned no page.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FeedError {
    /// The position belongs to another store, or is too old. A store counts as different after a restore, or after
    /// version 0.1.1 has run on it. Start again without a position. Documents that the new pages omit are not on this
    /// host.
    #[error("the feed position is from another host or store, or is too old; start again without a position")]
    Restart,
    /// The store keeps no [list of changes](crate::store::Store::changes).
    #[error("the store of this host does not support a change feed")]
    Unsupported,
    /// The store cannot be read, or cannot write its list.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The host was shut down.
    #[error("{0}")]
    Host(#[from] NodeError),
}

/// The rows of a page, the position after them, and whether more can follow.
pub(crate) type Rows = (Vec<(u64, String, ChangeKind)>, FeedPosition, bool);

/// Returns up to `limit` rows that match `is_wanted`. Waits up to `wait` for the first one.
#[inline(never)]
pub(crate) fn rows<'a>(
    hub: &'a Arc<Hub>,
    mut position: Option<FeedPosition>,
    is_wanted: &'a (dyn Fn(&str) -> bool + Sync),
    (limit, wait): (usize, Duration),
) -> BoxFuture<'a, Result<Rows, FeedError>> {
    hub.boxed(async move {
        let started_at = env::instant();
        let mut rows = Vec::new();
        let mut commits = hub.store_handle.last_change.subscribe();
        let mut ended = hub.ended();
        let _expedite = (!wait.is_zero()).then(|| hub.host.dirty.expedite());
        let (position, has_more) = loop {
            hub.check_running()?;
            let list =
                read_changes(hub, position.map_or(0, |position| position.after), ROWS_PER_READ).await?;
            if position.is_some_and(|position| !position.is_valid_for(&list)) {
                return Err(FeedError::Restart);
            }
            let (mut after, since) = position.map_or((0, list.last), |known| (known.after, known.since));
            for (number, name, kind) in list.rows {
                if (kind == ChangeKind::Changed || number > since) && is_wanted(&name) {
                    if rows.len() == limit {
                        break;
                    }
                    rows.push((number, name, kind));
                }
                after = number;
            }
            let current = FeedPosition { start: hub.store_handle.incarnation, after, since, seen: list.last };
            position = Some(current);
            let is_at_end = after >= list.last;
            if rows.len() == limit || is_at_end && !rows.is_empty() {
                break (current, !is_at_end);
            }
            let next_commit = async {
                tokio::select! {
                    _ = commits.wait_for(|last| *last > after) => {}
                    _ = ended.wait_for(|ended| *ended) => {}
                }
            };
            let remaining = wait.saturating_sub(started_at.elapsed());
            if is_at_end && (remaining.is_zero() || within(remaining, next_commit).await.is_none()) {
                break (current, false);
            }
        };
        // Keep only each name's last row, because a document can change between two reads of the list.
        let mut names = BTreeSet::new();
        rows.reverse();
        rows.retain(|(_, name, _)| names.insert(name.clone()));
        rows.reverse();
        mark_deleted(hub, &mut rows).await?;
        Ok((rows, position, has_more))
    })
}

/// Reports expired and deleted documents as deleted, even if the store still lists them. Deleting an expired document
/// may wait for an unreachable member and then for a commit. The feed must not show the document meanwhile.
async fn mark_deleted(hub: &Arc<Hub>, rows: &mut [(u64, String, ChangeKind)]) -> Result<(), StoreError> {
    let mut any_deleted = false;
    for (_, name, kind) in rows {
        if *kind == ChangeKind::Changed && is_expired_or_deleted(hub, name).await {
            *kind = ChangeKind::Deleted;
            any_deleted = true;
        }
    }
    // Commit first, so that a crash cannot undo an expiry or deletion that the feed has reported.
    if any_deleted { persist::deletions::write(hub).await } else { Ok(()) }
}

async fn is_expired_or_deleted(hub: &Hub, name: &str) -> bool {
    let key = hub.key_of(name);
    if hub.is_expired(&key) {
        return true;
    }
    if hub.host.tombstones.hash(&key) == 0 || !hub.host.placement.completeness.read().holds(name) {
        return false;
    }
    // A deletion holds this lock from clearing the expiry time until the document is removed.
    let _loading = hub.host.documents.loading.lock().await;
    !hub.host.documents.contains(&key)
}

async fn read_changes(hub: &Hub, after: u64, limit: usize) -> Result<StoredChanges, FeedError> {
    let incarnation = hub.store_handle.incarnation;
    let list = hub.store_handle.with(move |store| store.changes(incarnation, after, limit)).await;
    list.ok_or(NodeError::Stopped)??.ok_or(FeedError::Unsupported)
}

/// Returns the number of the last stored change.
pub(crate) async fn last_sequence(hub: &Hub) -> Result<u64, FeedError> {
    Ok(read_changes(hub, 0, 0).await?.last)
}

/// Returns the position after the last stored change.
pub(crate) async fn end(hub: &Hub) -> Result<FeedPosition, FeedError> {
    let last = last_sequence(hub).await?;
    Ok(FeedPosition { start: hub.store_handle.incarnation, after: last, since: last, seen: last })
}

/// Waits until these states are durable. Returns the page index and sequence number of each one that is not durable in
/// time.
pub(crate) async fn await_store(
    hub: &Hub,
    states: Vec<(usize, u64, DocumentGuard, Token)>,
) -> Vec<(usize, u64)> {
    let started_at = env::instant();
    let mut not_durable = Vec::new();
    for (index, number, document, token) in states {
        let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(&token);
        if document.wait(hub, COMMIT_TIMEOUT.saturating_sub(started_at.elapsed()), is_stored).await
            != Ok(true)
        {
            not_durable.push((index, number));
        }
    }
    not_durable
}

/// The stored state of a document.
pub(crate) enum StoredCopy {
    Read(Arc<dyn AnyDocument>),
    /// The document has another type, or is damaged.
    Unreadable,
    /// The document has left the store since its row was read.
    Replaced,
}

/// Reads stored copies for a non-empty prefix of `rows`, keyed by sequence number. The documents stay evicted. The
/// reads share one store access, because each access may wait for a commit.
#[inline(never)]
pub(crate) fn read_copies(
    hub: &Hub,
    rows: Vec<(u64, String)>,
    make: DocumentFactory,
) -> BoxFuture<'_, Result<BTreeMap<u64, StoredCopy>, FeedError>> {
    hub.boxed(async move {
        let config = hub.read(|engine| named_config(engine.config()));
        let now = hub.now();
        let incarnation = hub.store_handle.incarnation;
        let contents = hub.store_handle.with(move |store| load(store, incarnation, rows)).await;
        let contents = contents.ok_or(NodeError::Stopped)??;
        let recovering = spawn_blocking(move || {
            contents.into_iter().map(|content| recover_copy(content, make, &config, now)).collect()
        });
        Ok(recovering.await.map_err(|_| panic_error(&hub.store_handle.place))?)
    })
}

/// Decodes the stored content of one row. Returns the number of the row, and the copy.
fn recover_copy(content: Content, make: DocumentFactory, config: &Config, now: Now) -> (u64, StoredCopy) {
    let (number, name, stored) = content;
    let stored = match stored {
        Ok(stored) => stored,
        Err(copy) => return (number, copy),
    };
    let Ok(copy) = make(&name, config.clone(), now) else { return (number, StoredCopy::Unreadable) };
    let is_read = Machine::recover_from(&mut *copy.loaded.engine.write(), now, stored).is_ok();
    (number, if is_read { StoredCopy::Read(copy.typed) } else { StoredCopy::Unreadable })
}

/// The number and the name of a row, and the bytes of its document or the reason why there are none.
type Content = (u64, String, Result<Stored, StoredCopy>);

fn load(
    store: &mut dyn Store,
    incarnation: u64,
    rows: Vec<(u64, String)>,
) -> Result<Vec<Content>, StoreError> {
    let mut contents = Vec::new();
    let mut bytes = 0;
    for (number, name) in rows {
        let content = match store.load_document(&name) {
            Err(StoreError { fault: StoreFault::Damaged { .. }, .. }) => Err(StoredCopy::Unreadable),
            Err(error) => return Err(error),
            Ok(stored) if stored.state.is_empty() && stored.records.is_empty() => {
                // An empty result is either an empty document or a removed one. Only the former still has its row.
                let rows = store.changes(incarnation, number - 1, 1)?.unwrap_or_default().rows;
                if rows.first().is_some_and(|row| row.0 == number) {
                    Ok(stored)
                } else {
                    Err(StoredCopy::Replaced)
                }
            }
            Ok(stored) => {
                bytes += bytes_of(&stored);
                Ok(stored)
            }
        };
        contents.push((number, name, content));
        if bytes > MAX_READ_BYTES {
            break;
        }
    }
    Ok(contents)
}
