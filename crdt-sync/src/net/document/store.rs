//! The open store of a host, for all its documents.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use crate::net::env::{self, spawn_blocking};
use crate::store::{DocumentInfo, MemoryStore, Store, StoreError, StoreFault};

/// The upper limit for [`Store::longest_wait`]. A store may return any duration, which could overflow the clock.
const MAX_BATCH_DELAY: Duration = Duration::from_secs(3600);

/// Returns whether no host writes this document to its store. The name decides, so all hosts agree without a setting.
pub(crate) fn is_volatile(document: &str) -> bool {
    document.starts_with("volatile/")
}

/// A store that several tasks use, one at a time.
pub(crate) struct StoreHandle {
    /// `None` after it was closed.
    store: Mutex<Option<Box<dyn Store>>>,
    pub(crate) place: String,
    /// How long updates may be batched before a commit.
    pub(crate) max_batch_delay: Duration,
    pub(crate) is_volatile: bool,
    /// Whether the application configured this store. Otherwise it is an in-memory store for evicted documents.
    pub(crate) is_configured: bool,
    /// Whether the store supports named documents.
    pub(crate) supports_named: bool,
    /// The id of this incarnation in the store's change feed.
    pub(crate) incarnation: u64,
    /// The latest sequence number in the change feed.
    pub(crate) last_change: watch::Sender<u64>,
}

impl StoreHandle {
    /// Opens the store and lists its named documents. Without a store, evicted documents are kept in memory in encoded
    /// form.
    pub(in crate::net) async fn open(
        store: Option<Box<dyn Store>>,
    ) -> Result<(Arc<Self>, BTreeMap<String, DocumentInfo>), StoreError> {
        let is_configured = store.is_some();
        let mut store = store.unwrap_or_else(|| Box::new(MemoryStore::default()));
        let place = store.place();
        let max_batch_delay = store.longest_wait().min(MAX_BATCH_DELAY);
        let is_volatile = store.is_volatile();
        let listing = spawn_blocking(move || (store.documents(), store));
        let (documents, store) = listing.await.map_err(|_| panic_error(&place))?;
        let documents = documents?;
        let store = Mutex::new(Some(store));
        let supports_named = documents.is_some();
        let incarnation = u64::from_le_bytes(env::random());
        let last_change = watch::Sender::new(0);
        let store_handle = Self {
            store,
            place,
            max_batch_delay,
            is_volatile,
            is_configured,
            supports_named,
            incarnation,
            last_change,
        };
        Ok((Arc::new(store_handle), documents.unwrap_or_default()))
    }

    /// Returns a store in memory for the volatile documents.
    pub(crate) fn in_memory() -> Arc<Self> {
        let store = MemoryStore::default();
        let place = store.place();
        let max_batch_delay = Duration::ZERO;
        let store = Mutex::new(Some(Box::new(store) as _));
        let last_change = watch::Sender::new(0);
        Arc::new(Self {
            store,
            place,
            max_batch_delay,
            is_volatile: true,
            is_configured: false,
            supports_named: true,
            incarnation: 0,
            last_change,
        })
    }

    /// Runs `work` on the blocking thread pool. Returns `None` if the store is closed or has panicked.
    pub(crate) async fn with<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut dyn Store) -> R + Send + 'static,
    ) -> Option<R> {
        let this = self.clone();
        spawn_blocking(move || this.with_blocking(work)).await.ok().flatten()
    }

    /// Like [`with`](Self::with), but on this thread.
    pub(in crate::net) fn with_blocking<R>(&self, work: impl FnOnce(&mut dyn Store) -> R) -> Option<R> {
        let mut store = self.store.lock().ok()?;
        let store = store.as_mut()?;
        let result = work(&mut **store);
        let last = store.last_change();
        self.last_change.send_if_modified(|known| std::mem::replace(known, last) != last);
        Some(result)
    }

    /// Runs `finish` on the store, then closes it. A concurrent call blocks until then.
    pub(in crate::net) fn close(&self, finish: impl FnOnce(&mut dyn Store)) {
        let Ok(mut slot) = self.store.lock() else { return };
        if let Some(mut store) = slot.take() {
            finish(&mut *store);
        }
    }
}

/// Returns the error of a store that can no longer be used.
pub(crate) fn panic_error(place: &str) -> StoreError {
    let kind = ErrorKind::Other;
    let reason = "the store panicked".to_owned();
    StoreError::new(place, StoreFault::Disk { kind, reason })
}
