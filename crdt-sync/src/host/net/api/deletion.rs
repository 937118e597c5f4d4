//! Deletion and expiry of named documents.

use std::time::{Duration, SystemTime};

use crdt_core::Doc;

use super::host::Host;
use crate::host::net::error::DeleteError;
use crate::host::net::tasks::{deletions, keepers, persist};
use crate::host::proto::replica_hosts::barrier::SyncBarrier;
use crate::net::api::node::Node;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::error::WaitError;
use crate::net::replicated::Replicated;
use crate::net::tasks::wait::within;
use crate::proto::Silent;
use crate::proto::machine::Machine;

/// # Deletion and expiry
impl Host {
    /// Deletes a document on all hosts, including those that are currently offline. Returns whether this host had it.
    ///
    /// Each host drops its entire copy, including edits that this host had not received. A document that another host
    /// has created independently survives. The next [`open`](Host::open) creates a new document. Existing handles still
    /// read the last value, but writes fail with [`NodeError::Deleted`](crate::NodeError::Deleted).
    ///
    /// The call waits for neither the store nor a peer: see [`deletions_durable`](Host::deletions_durable). A
    /// tombstone, which contains neither name nor content, is retained for
    /// [`keep_tombstones`](crate::NetConfig::keep_tombstones).
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{Host, NodeError, certs::Ca};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let host = Host::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    /// let cart = host.open::<OrSet<u32>>("carts/ann").await?;
    /// cart.update(|cart| cart.insert(7))?;
    ///
    /// assert!(host.delete("carts/ann").await?);
    /// assert!(host.documents().is_empty());
    /// assert_eq!(cart.update(|cart| cart.insert(8)).err(), Some(NodeError::Deleted));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If a member does not support deletion yet, this host has read-only access, or the host was shut down.
    #[doc(alias("remove", "erase", "drop"))]
    pub async fn delete(&self, name: &str) -> Result<bool, DeleteError> {
        deletions::delete(self.hub(), name, Box::new(deletions::always)).await
    }

    /// Sets a document's time to live (TTL), or clears it with `None`. Returns whether this host has the document.
    ///
    /// The call replaces all expiry times that this host knows. Among concurrent expiry times, the latest wins. Hosts
    /// compare it with the median of their clocks, and stop listing the document once it has passed. A host
    /// [deletes](Host::delete) an expired document after querying all members that may have it and receiving all
    /// responses. Once that query has begun, this call returns `false`.
    ///
    /// # Errors
    /// As [`delete`](Host::delete).
    #[doc(alias("ttl", "time to live"))]
    pub async fn expire(&self, name: &str, after: Option<Duration>) -> Result<bool, DeleteError> {
        deletions::expire(self.hub(), name, after).await
    }

    /// Returns a document's expiry time.
    #[must_use]
    pub fn expires_at(&self, name: &str) -> Option<SystemTime> {
        let deadline = self.hub().host.tombstones.lock().record(&self.hub().key_of(name)).deadline()?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(deadline))
    }

    /// Waits until all deletions and expiry times known to this host are durable.
    ///
    /// # Errors
    /// As [`Node::durable`].
    pub async fn deletions_durable(&self, limit: Duration) -> Result<(), WaitError> {
        let hub = self.hub();
        if hub.store_handle.is_volatile {
            return Err(WaitError::Volatile);
        }
        let started_at = env::instant();
        if hub.enter(within(limit, persist::deletions::write(hub))).await == Some(Ok(())) {
            return Ok(());
        }
        let missing = hub.host.tombstones.unsaved().tombstones.len().max(1) as u64;
        Err(WaitError::NotDurable {
            waited: started_at.elapsed(),
            missing,
            health: hub.store_health.health(),
        })
    }

    /// Waits until `count` connected peers have stored the deletions and expiry times that this host has sent them.
    ///
    /// # Errors
    /// As [`Node::replicated`].
    pub async fn deletions_replicated(&self, count: usize, limit: Duration) -> Result<(), WaitError> {
        let hub = self.hub();
        let mut replicas = 0;
        let most = hub.read(Machine::max_acking_peers);
        if count > most {
            return Err(WaitError::TooManyReplicas { wanted: count, most });
        }
        let mut barrier = SyncBarrier::default();
        let stored = keepers::poll_until(hub, limit, |host| {
            replicas = barrier.poll(host).stored.len();
            if replicas >= count { Ok(()) } else { Err(Silent::default()) }
        });
        if hub.enter(stored).await.is_ok() {
            return Ok(());
        }
        Err(WaitError::NotReplicated {
            waited: limit,
            wanted: count,
            replicas,
            linked: hub.links().live.len(),
        })
    }
}

/// # Deletion
impl<T: Replicated> Node<T> {
    /// Deletes this document like [`Host::delete`], if the condition holds. The check and the deletion are atomic on
    /// this host. Returns whether this call deleted the document.
    ///
    /// # Errors
    /// As [`Host::delete`]. The unnamed root document cannot be deleted.
    pub async fn delete_if(
        &self,
        condition: impl FnOnce(&Doc<T>) -> bool + Send,
    ) -> Result<bool, DeleteError> {
        let should_delete = |current: &Loaded| {
            // The name may now refer to a newer document than this handle does.
            if !std::ptr::eq(current, &raw const **self.loaded()) {
                return false;
            }
            let engine = current.write_lock(&self.typed().engine);
            let held = HeldLock::new(&self.typed().engine, LockMode::Write);
            let holds = condition(engine.doc());
            drop(held);
            if holds {
                current.mark_deleted();
            }
            holds
        };
        deletions::delete(self.hub(), self.document(), Box::new(should_delete)).await
    }

    /// Returns whether this document was deleted, here or on another host.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.loaded().is_deleted()
    }
}
