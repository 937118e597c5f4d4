//! The tombstones of a host, and the deletions that wait for its store.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::store::{StoreHandle, panicked};
use crate::proto::digest::Key;
use crate::proto::keepers::completeness::HISTORY;
use crate::proto::tombstones::{HEAD, Tombstones};
use crate::store::{DeletionBatch, StoreError, StoreFault};

/// The tombstones of a host. No other lock is taken while that of `unsaved` is held, and only that one within `all`.
#[derive(Default)]
pub(in crate::net) struct SharedTombstones {
    all: Mutex<Tombstones>,
    /// The changes that the store lacks. A tombstone is in one batch with the removal of its document.
    unsaved: Mutex<DeletionBatch>,
    /// Callers wait here for the store, and not each on a thread of its own.
    pub(in crate::net) turn: tokio::sync::Mutex<()>,
    /// The number of batches that were taken and are not stored yet.
    pub(in crate::net) saving: AtomicU64,
    /// The number of documents that the store has removed.
    pub(in crate::net) removed: AtomicU64,
}

impl SharedTombstones {
    /// Also returns the history of the placement, which has a row among the tombstones.
    pub(in crate::net) async fn open(
        store: &Arc<StoreHandle>,
        keep: Duration,
    ) -> Result<(Self, Vec<u8>), StoreError> {
        let rows = store.with(|store| store.tombstones()).await.ok_or_else(|| panicked(&store.place))??;
        let Some(mut rows) = rows else { return Ok(Default::default()) };
        let history = rows.iter().position(|(key, _)| *key == HISTORY).map(|at| rows.swap_remove(at).1);
        let tombstones = Tombstones::recover(rows, keep).map_err(|error| {
            StoreError::new(&store.place, StoreFault::Damaged { reason: format!("a tombstone: {error}") })
        })?;
        Ok((Self { all: Mutex::new(tombstones), ..Self::default() }, history.unwrap_or_default()))
    }

    pub(in crate::net) fn lock(&self) -> MutexGuard<'_, Tombstones> {
        self.all.lock()
    }

    pub(in crate::net) fn unsaved(&self) -> MutexGuard<'_, DeletionBatch> {
        self.unsaved.lock()
    }

    /// Changes the tombstones. If `change` returns true as its second result, the store gets the head with its next batch.
    pub(in crate::net) fn edit<R>(&self, change: impl FnOnce(&mut Tombstones) -> (R, bool)) -> (R, bool) {
        let mut all = self.lock();
        let (result, has_new_head) = change(&mut all);
        if has_new_head {
            self.unsaved().tombstones.insert(HEAD, all.row(&HEAD));
        }
        (result, has_new_head)
    }

    /// Returns the hash of a document's deletions for the terms of a substream.
    pub(in crate::net) fn hash(&self, key: &Key) -> u64 {
        self.lock().record(key).deletions_hash()
    }

    /// Lets the store write the present row of a key, and remove this document.
    pub(in crate::net) fn save(&self, key: Key, removed: Option<&str>) {
        let row = self.lock().row(&key);
        let mut unsaved = self.unsaved();
        unsaved.tombstones.insert(key, row);
        unsaved.documents.extend(removed.map(str::to_owned));
    }

    /// Lets the store write the present row of a document that stays, and list the document as changed.
    pub(in crate::net) fn save_deadline(&self, key: Key, name: &str) {
        let row = self.lock().row(&key);
        let mut unsaved = self.unsaved();
        unsaved.tombstones.insert(key, row);
        unsaved.deadlines.insert(name.to_owned());
    }
}
