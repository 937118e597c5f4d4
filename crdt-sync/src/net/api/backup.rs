//! Backups of a running store.

use std::path::Path;
use std::sync::Arc;

use super::host::Host;
use super::node::Node;
use crate::net::document::store::panicked;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::tasks::persist::deletions;
#[cfg(feature = "redb")]
use crate::net::tasks::wait;
use crate::store::StoreError;
#[cfg(feature = "redb")]
use crate::store::{Backup, StoreFault};

impl<T: Replicated> Node<T> {
    /// Writes a backup of the store to a new file, while the node continues. It has all updates that were
    /// [durable](Node::durable) at the time of the call, and perhaps later ones.
    ///
    /// Commits to a `RedbStore` continue during the backup. To restore it, open a store from the file. That store takes
    /// no rights of a `BoundedCounter` from this node. For other targets and for progress, see `Host::begin_backup`.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Node, certs::Ca, store::RedbStore};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = std::env::temp_dir().join(format!("crdt-sync-backup-{}", std::process::id()));
    /// # std::fs::create_dir_all(&dir)?;
    /// let (ca, any) = (Ca::generate("shop")?, "127.0.0.1:0".parse()?);
    /// let node = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("tokyo")?);
    /// let node = node.store(RedbStore::open(dir.join("tokyo.redb"))?).start().await?;
    /// let written = node.update(|cart| cart.insert("apple".to_owned()))?;
    /// node.durable(&written.token, Duration::from_secs(10)).await?;
    /// node.back_up(dir.join("copy.redb")).await?;
    ///
    /// let restored = Node::<OrSet<String>>::builder().listen(any).identity(ca.issue("oslo")?);
    /// let restored = restored.store(RedbStore::open(dir.join("copy.redb"))?).start().await?;
    /// assert!(restored.read(|cart| cart.contains("apple"))?);
    /// # node.shutdown().await;
    /// # restored.shutdown().await;
    /// # std::fs::remove_dir_all(&dir)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the file exists or cannot be written, the store has no file, or the node was shut down.
    #[doc(alias("backup", "snapshot", "copy"))]
    pub async fn back_up(&self, file: impl AsRef<Path>) -> Result<(), StoreError> {
        back_up(self.hub(), file.as_ref()).await
    }
}

impl Host {
    /// Copies all documents to a new file, while the host continues: see [`Node::back_up`].
    ///
    /// # Errors
    /// As [`Node::back_up`].
    pub async fn back_up(&self, file: impl AsRef<Path>) -> Result<(), StoreError> {
        back_up(self.hub(), file.as_ref()).await
    }

    /// Returns all documents as a [`Backup`], which the caller then writes to a file or a connection.
    ///
    /// The store first commits the updates that it has gathered. If that takes longer than `NetConfig::drain_timeout`, the
    /// host logs a warning, and the backup has only the [durable](Node::durable) ones.
    /// The host continues to commit while the backup is written. The methods of `Backup` block: call them in
    /// `tokio::task::spawn_blocking`.
    ///
    /// # Errors
    /// If the store has no file or cannot be read, or if the host was shut down.
    #[cfg(feature = "redb")]
    pub async fn begin_backup(&self) -> Result<Backup, StoreError> {
        begin_backup(self.hub()).await?.ok_or_else(|| {
            let (kind, reason) =
                (std::io::ErrorKind::Unsupported, "this store cannot stream a backup".to_owned());
            StoreError::new(&self.hub().store_handle.place, StoreFault::Disk { kind, reason })
        })
    }
}

#[cfg(feature = "redb")]
async fn begin_backup(hub: &Arc<Hub>) -> Result<Option<Backup>, StoreError> {
    // No backup has a deleted document.
    deletions::write(hub).await?;
    wait::flush_store(hub).await;
    let begun = hub.store_handle.with(|store| store.begin_backup()).await;
    begun.unwrap_or_else(|| Err(panicked(&hub.store_handle.place)))
}

async fn back_up(hub: &Arc<Hub>, file: &Path) -> Result<(), StoreError> {
    deletions::write(hub).await?;
    let file = file.to_owned();
    #[cfg(feature = "redb")]
    if let Some(backup) = begin_backup(hub).await? {
        let saved = tokio::task::spawn_blocking(move || backup.save(file, |_| {}).map(drop)).await;
        return saved.unwrap_or_else(|_| Err(panicked(&hub.store_handle.place)));
    }
    let copied = hub.store_handle.with(move |store| store.copy_to(&file)).await;
    copied.unwrap_or_else(|| Err(panicked(&hub.store_handle.place)))
}
