//! Online backups of the store.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::node::Node;
use crate::net::document::store::panic_error;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::net::seam::HostLayer;
use crate::net::status::store_health::Health;
use crate::net::tasks::wait;
use crate::proto::machine::Machine;
#[cfg(feature = "redb")]
use crate::store::Backup;
use crate::store::StoreError;

/// How often a backup checks whether the host has caught up with its peers, or the store has its snapshot.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// # Backups
impl<T: Replicated> Node<T> {
    /// Writes a backup of the store to a new file while the node keeps running. The backup contains all updates that
    /// were [durable](Node::durable) at the time of the call, and possibly later ones. It has no value that was
    /// removed or overwritten before the call. For that, the node first writes a new snapshot to its store.
    ///
    /// Commits to a `RedbStore` continue during the backup. For other destinations and for progress reporting, see
    /// `Host::begin_backup`.
    ///
    /// To restore a lost node, open a store from the file. The backup then moves to `NAME.backup`, and the node dials only its
    /// configured peers. Like a new node, it is [ready](Node::wait_ready) only with their data. The store does not inherit this
    /// node's `BoundedCounter` escrow rights.
    ///
    /// To inspect a backup or to rehearse a restore, follow this example. The file keeps its name, and no member can connect.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::store::{RedbStore, StoreFile};
    /// use crdt_sync::{Identity, Node, certs::Ca};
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
    /// node.back_up(dir.join("backup.redb")).await?;
    /// node.update(|cart| cart.clear())?;
    ///
    /// // The copy has no addresses of members, so its node dials nobody.
    /// StoreFile::open(dir.join("backup.redb"))?.into_backup().restore_as_new(dir.join("copy.redb"), &[])?;
    /// // The cluster's name must stay. With a new secret, no member can connect to the node.
    /// let isolated = Identity::from_secret("shop", "drill", &Identity::new_secret())?;
    /// let drill = Node::<OrSet<String>>::builder().listen(any).identity(isolated);
    /// let drill = drill.store(RedbStore::open(dir.join("copy.redb"))?).start().await?;
    /// assert!(drill.read(|cart| cart.contains("apple"))?);
    /// # node.shutdown().await;
    /// # drill.shutdown().await;
    /// # std::fs::remove_dir_all(&dir)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the file exists or cannot be written, the store has no file, or the node was shut down.
    #[doc(alias("backup", "snapshot", "copy"))]
    pub async fn back_up(&self, file: impl AsRef<Path>) -> Result<(), StoreError> {
        let hub = self.hub();
        // Persist pending deletions first, so that the backup contains no deleted document.
        hub.enter(hub.write_deletions()).await?;
        if !hub.enter(wait::flush_store(hub)).await {
            warn_incomplete_backup(hub);
        }
        hub.enter(copy_to_file(hub, file.as_ref())).await
    }
}

pub(crate) fn warn_incomplete_backup(hub: &Hub) {
    tracing::warn!(
        node = %hub.name,
        hint = "repair the disk, or back up another node",
        "backup lacks writes that are not durable"
    );
}

/// Lets the store drop the removed values of the document without a name. A backup does that for named documents, but
/// this one is unreadable without its type.
pub(crate) async fn purge_root(hub: &Hub) {
    if !hub.has_root {
        return;
    }
    hub.root.input(hub, |engine, now| engine.purge_store(now));
    let is_healthy = || hub.store_health.health() == Health::Healthy;
    let mut deadline = env::instant() + hub.net.drain_timeout;
    while !hub.read(Machine::is_store_purged) {
        // A large snapshot can take any time.
        if hub.read(Machine::is_writing_snapshot) && !hub.is_stopped() {
            deadline = env::instant() + hub.net.drain_timeout;
        }
        if !is_healthy() || env::instant() > deadline {
            tracing::warn!(
                node = %hub.name,
                hint = "the store has not written a snapshot; repair the disk, or back up another node",
                "backup can contain removed values"
            );
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Starts a streaming backup. Returns `None` if the store does not support one.
#[cfg(feature = "redb")]
pub(crate) async fn try_stream_backup(hub: &Hub) -> Result<Option<Backup>, StoreError> {
    let result = hub.store_handle.with(|store| store.begin_backup()).await;
    result.unwrap_or_else(|| Err(panic_error(&hub.store_handle.place)))
}

/// Writes a backup to `file`. Falls back to `Store::copy_to` if the store cannot stream.
pub(crate) async fn copy_to_file(hub: &Hub, file: &Path) -> Result<(), StoreError> {
    purge_root(hub).await;
    let file = file.to_owned();
    #[cfg(feature = "redb")]
    if let Some(backup) = try_stream_backup(hub).await? {
        let saved = env::spawn_blocking(move || backup.save(file, |_| {}).map(drop)).await;
        return saved.unwrap_or_else(|_| Err(panic_error(&hub.store_handle.place)));
    }
    let copied = hub.store_handle.with(move |store| store.copy_to(&file)).await;
    copied.unwrap_or_else(|| Err(panic_error(&hub.store_handle.place)))
}
