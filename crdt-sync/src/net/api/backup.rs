//! Copies of the store while it is in use.

use std::path::Path;

use super::host::Host;
use super::node::Node;
use crate::net::document::store::panicked;
use crate::net::hub::Hub;
use crate::net::replicated::Replicated;
use crate::store::StoreError;

impl<T: Replicated> Node<T> {
    /// Copies the store to a new file, while the node continues. The copy has all updates that were
    /// [durable](Node::durable) at the time of the call, and perhaps later ones.
    ///
    /// Writes to the store wait during the copy. Reads, updates and links do not. To restore a copy, start a node with
    /// it. The copy takes no rights of a `BoundedCounter` from this node.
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
}

async fn back_up(hub: &Hub, file: &Path) -> Result<(), StoreError> {
    let file = file.to_owned();
    let copied = hub.store_handle.with(move |store| store.copy_to(&file)).await;
    copied.unwrap_or_else(|| Err(panicked(&hub.store_handle.place)))
}
