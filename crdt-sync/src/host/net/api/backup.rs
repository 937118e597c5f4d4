//! Online backups of a host.

use std::path::Path;
use std::sync::Arc;

use tokio::time::sleep;

use super::host::Host;
use crate::host::net::tasks::persist::deletions;
use crate::net::api::backup::{self, POLL_INTERVAL};
use crate::net::hub::Hub;
use crate::net::status::store_health::Health;
use crate::net::tasks::wait;
#[cfg(feature = "redb")]
use crate::store::Backup;
use crate::store::{StoreError, StoreFault};

/// # Backups
impl Host {
    /// Copies all documents to a new file while the host keeps running: see [`Node::back_up`](crate::Node::back_up).
    ///
    /// # Errors
    /// As [`Node::back_up`](crate::Node::back_up). [`StoreFault::Incomplete`] if the store fails, or if a host that keeps all documents does
    /// not catch up with its peers within `NetConfig::drain_timeout`.
    pub async fn back_up(&self, file: impl AsRef<Path>) -> Result<(), StoreError> {
        let hub = self.hub();
        hub.enter(self.catch_up_and_flush()).await?;
        hub.enter(backup::copy_to_file(hub, file.as_ref())).await
    }

    /// Returns all documents as a [`Backup`], which the caller then writes to a file or a connection.
    ///
    /// The store first commits its buffered updates.
    /// The host continues to commit while the backup is written. The methods of `Backup` block: call them in
    /// `tokio::task::spawn_blocking`.
    ///
    /// # Errors
    /// If the store has no file or cannot be read, or if the host was shut down. [`StoreFault::Incomplete`] as for
    /// [`back_up`](Self::back_up).
    #[cfg(feature = "redb")]
    pub async fn begin_backup(&self) -> Result<Backup, StoreError> {
        let hub = self.hub();
        hub.enter(self.catch_up_and_flush()).await?;
        hub.enter(stream_backup(hub)).await
    }

    /// Like [`begin_backup`](Self::begin_backup), but accepts an incomplete store. Use it to rescue the data of a host
    /// that is partitioned or has a failing disk. The backup may lack documents, changes and deletions.
    ///
    /// # Errors
    /// If the store has no file or cannot be read, or if the host was shut down.
    #[cfg(feature = "redb")]
    #[doc(alias("force"))]
    pub async fn begin_partial_backup(&self) -> Result<Backup, StoreError> {
        let hub = self.hub();
        if hub.enter(flush(hub)).await.is_err() {
            backup::warn_incomplete_backup(hub);
        }
        hub.enter(stream_backup(hub)).await
    }

    /// Waits until the host has caught up with its peers, then flushes the store.
    async fn catch_up_and_flush(&self) -> Result<(), StoreError> {
        let hub = self.hub();
        let caught_up = async {
            while hub.host.keeps_all && !hub.is_stopped() && !self.is_complete() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let result = match wait::within(hub.net.drain_timeout, caught_up).await {
            Some(()) => flush(hub).await,
            None => Err("it has not received all documents from its peers".to_owned()),
        };
        result.map_err(|reason| StoreError::new(&hub.store_handle.place, StoreFault::Incomplete { reason }))
    }
}

/// Commits all pending updates and deletions. The error explains why the store is incomplete.
async fn flush(hub: &Arc<Hub>) -> Result<(), String> {
    if hub.host.documents.len() > 0 {
        let now = hub.now();
        hub.edit_tombstones(|tombstones| tombstones.ensure_covered_time(now));
    }
    deletions::write(hub).await.map_err(|error| format!("its store fails: {}", error.fault))?;
    if let Health::StoreFailing { error, .. } = hub.store_health.health() {
        return Err(format!("its store fails: {}", error.fault));
    }
    if wait::flush_store(hub).await { Ok(()) } else { Err("its store lacks accepted writes".to_owned()) }
}

#[cfg(feature = "redb")]
async fn stream_backup(hub: &Hub) -> Result<Backup, StoreError> {
    backup::purge_root(hub).await;
    backup::try_stream_backup(hub).await?.ok_or_else(|| {
        let kind = std::io::ErrorKind::Unsupported;
        let reason = "this store cannot stream a backup".to_owned();
        StoreError::new(&hub.store_handle.place, StoreFault::Disk { kind, reason })
    })
}
