//! The methods of `Host` with which `crdt-host` lets the [owner](crate::host::Owner) of a name decide its creation.
//!
//! They are hidden from the rustdoc, and promise nothing: any release can change or remove them.

use std::time::Duration;

use tokio::sync::{RwLockReadGuard, mpsc};

use super::host::Host;
use crate::host::Owner;
use crate::host::net::link::calls::{CallError, IncomingCall};
use crate::host::proto::replica_hosts::owner;
use crate::net::transport::link_error::Disconnect;

/// Further calls fail as not delivered, and their callers repeat them.
const MAX_QUEUED_CALLS: usize = 4_096;

#[doc(hidden)]
impl Host {
    /// Returns the host that decides the creation of a name.
    #[must_use]
    pub fn owner(&self, name: &str) -> Owner {
        owner::find(&mut &**self.hub(), name)
    }

    /// Returns a guard if this host may create the document now. Hold it during the write, and wait for no peer meanwhile. A new
    /// owner compares its documents with this host only afterwards.
    pub async fn permit_creation(&self, name: &str) -> Option<RwLockReadGuard<'_, ()>> {
        let guard = self.hub().host.creations.read().await;
        (self.owner(name) == Owner::Local).then_some(guard)
    }

    /// Sends a request to the program of a linked host that [decides creations](crate::HostBuilder::decide_creations).
    pub async fn call(&self, member: &str, request: &[u8], limit: Duration) -> Result<Vec<u8>, CallError> {
        let hub = self.hub();
        if request.len() > hub.max_frame {
            return Err(CallError::TooLong);
        }
        let link = hub.links().live.get(member).cloned().ok_or(CallError::NotDelivered)?;
        hub.boxed(async move { link.call(request, limit).await }).await
    }

    /// Returns the calls of other hosts. Without an open receiver, they fail as not delivered.
    #[must_use]
    pub fn incoming_calls(&self) -> mpsc::Receiver<IncomingCall> {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_CALLS);
        *self.hub().host.incoming_calls.lock() = Some(sender);
        receiver
    }

    /// Returns whether a member's last link has ended with its graceful shutdown, at most `limit` ago.
    #[must_use]
    pub fn has_stopped_within(&self, member: &str, limit: Duration) -> bool {
        self.hub().links().peers.known().get(member).is_some_and(|peer| {
            peer.last_end == Some(Disconnect::Shutdown)
                && peer.last_received.is_some_and(|at| at.elapsed() < limit)
        })
    }
}
