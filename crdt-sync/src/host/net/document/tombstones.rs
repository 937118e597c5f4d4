//! A host's tombstones and its uncommitted deletions.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::host::proto::deletion::{HEADER_KEY, Tombstones};
use crate::host::proto::replica_hosts::completeness::HISTORY_KEY;
use crate::net::document::store::{StoreHandle, panic_error};
use crate::proto::names::Key;
use crate::store::{DeletionBatch, StoreError, StoreFault};

/// A host's tombstones. Lock order: `all`, then `unsaved`. No other lock is taken under either.
#[derive(Default)]
pub(crate) struct SharedTombstones {
    all: Mutex<Tombstones>,
    /// The uncommitted changes. A tombstone is committed in the same batch as the removal of its document.
    unsaved: Mutex<DeletionBatch>,
    /// Serializes commits, so that waiting callers do not each occupy a blocking thread.
    pub(crate) commit_lock: tokio::sync::Mutex<()>,
    /// The number of batches that are being committed.
    pub(crate) batches_in_flight: AtomicU64,
    /// The number of documents that the store has removed.
    pub(crate) removed: AtomicU64,
}

impl SharedTombstones {
    /// Loads the tombstones. Also returns the placement history, which is stored as a row among them.
    pub(crate) async fn open(
        store: &Arc<StoreHandle>,
        retention: Duration,
    ) -> Result<(Self, Vec<u8>), StoreError> {
        let rows =
            store.with(|store| store.tombstones()).await.ok_or_else(|| panic_error(&store.place))??;
        let Some(mut rows) = rows else { return Ok(Default::default()) };
        let history = rows.iter().position(|(key, _)| *key == HISTORY_KEY).map(|at| rows.swap_remove(at).1);
        let tombstones = Tombstones::recover(rows, retention).map_err(|error| {
            StoreError::new(&store.place, StoreFault::Damaged { reason: format!("a tombstone: {error}") })
        })?;
        Ok((Self { all: Mutex::new(tombstones), ..Self::default() }, history.unwrap_or_default()))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Tombstones> {
        self.all.lock()
    }

    pub(crate) fn unsaved(&self) -> MutexGuard<'_, DeletionBatch> {
        self.unsaved.lock()
    }

    /// Edits the tombstones. If the second result of `change` is `true`, the header row is queued for the next batch.
    pub(crate) fn edit<R>(&self, change: impl FnOnce(&mut Tombstones) -> (R, bool)) -> (R, bool) {
        let mut all = self.lock();
        let (result, header_changed) = change(&mut all);
        if header_changed {
            self.unsaved().tombstones.insert(HEADER_KEY, all.row(&HEADER_KEY));
        }
        (result, header_changed)
    }

    /// Returns the hash of a document's deletions for the terms of a substream.
    pub(crate) fn hash(&self, key: &Key) -> u64 {
        self.lock().record(key).deletions_hash()
    }

    /// Queues the current row of `key` for the store, together with the removal of the document `removed`.
    pub(crate) fn save(&self, key: Key, removed: Option<&str>) {
        let row = self.lock().row(&key);
        let mut unsaved = self.unsaved();
        unsaved.tombstones.insert(key, row);
        unsaved.documents.extend(removed.map(str::to_owned));
    }

    /// Queues the current row of a document whose expiry time has changed, together with a change feed entry.
    pub(crate) fn save_deadline(&self, key: Key, name: &str) {
        let row = self.lock().row(&key);
        let mut unsaved = self.unsaved();
        unsaved.tombstones.insert(key, row);
        unsaved.deadlines.insert(name.to_owned());
    }
}
