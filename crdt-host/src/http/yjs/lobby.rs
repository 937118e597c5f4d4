//! The documents of one socket that await admission. Their checks run concurrently, because each can need round trips
//! to other hosts.

use std::collections::HashMap;

use axum::body::Bytes;
use crdt_web::server::Refusal;
use tokio::task::JoinSet;

use super::admission::RoomAccess;
use super::inbox::Inbox;
use super::outbox::OVERHEAD;

/// Backpressure: the socket is not read while this many documents await admission, or `MAX_BYTES` of their messages.
const MAX_DOCUMENTS: usize = 256;
const MAX_BYTES: usize = 1 << 20;

pub(super) struct Verdict {
    pub(super) address: Bytes,
    /// Whether the client has requested the admission explicitly.
    pub(super) is_asked: bool,
    pub(super) access: Result<RoomAccess, Refusal>,
}

#[derive(Default)]
pub(super) struct Lobby {
    checks: JoinSet<Verdict>,
    /// The messages of each waiting document, by address.
    held: HashMap<Bytes, Inbox>,
    /// The messages of the document whose check finished last.
    pub(super) released: Inbox,
    /// The total size of `buffered`.
    bytes: usize,
}

impl Lobby {
    /// Starts an admission check. `first` is the message that triggered it, if that message must be handled afterwards.
    pub(super) fn enter(
        &mut self,
        address: &[u8],
        first: Option<&[u8]>,
        check: impl Future<Output = Result<RoomAccess, Refusal>> + Send + 'static,
    ) {
        let address = Bytes::copy_from_slice(address);
        let mut held = std::mem::take(&mut self.released);
        if let Some(first) = first {
            held.push_front(Bytes::copy_from_slice(first));
        }
        self.bytes += held.bytes();
        self.held.insert(address.clone(), held);
        let is_asked = first.is_none() && !address.is_empty();
        self.checks.spawn(async move { Verdict { address, is_asked, access: check.await } });
    }

    /// Buffers a message if its document awaits admission. Returns whether it did.
    pub(super) fn hold(&mut self, address: &[u8], message: &[u8]) -> bool {
        let Some(held) = self.held.get_mut(address) else { return false };
        // A slice would keep the whole buffer of the socket.
        held.push_back(Bytes::copy_from_slice(message));
        self.bytes += message.len() + OVERHEAD;
        true
    }

    /// Waits for a check to finish, and moves its messages to `released`. The caller must handle them next, to preserve
    /// their order.
    pub(super) async fn verdict(&mut self) -> Option<Verdict> {
        let verdict = self.checks.join_next().await?.ok()?;
        self.released = self.held.remove(&verdict.address)?;
        self.bytes -= self.released.bytes();
        Some(verdict)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        self.held.len() < MAX_DOCUMENTS && self.bytes < MAX_BYTES
    }
}
