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

pub(super) struct AdmissionResult {
    pub(super) address: Bytes,
    /// Whether the client has requested the admission explicitly.
    pub(super) expects_response: bool,
    pub(super) access: Result<RoomAccess, Refusal>,
}

#[derive(Default)]
pub(super) struct AdmissionQueue {
    checks: JoinSet<AdmissionResult>,
    /// The messages of each waiting document, by address.
    buffered: HashMap<Bytes, Inbox>,
    /// The messages of the document whose check finished last.
    pub(super) released: Inbox,
    /// The total size of `buffered`.
    bytes: usize,
}

impl AdmissionQueue {
    /// Starts an admission check. `first` is the message that triggered it, if that message must be handled afterwards.
    pub(super) fn start_check(
        &mut self,
        address: &[u8],
        first: Option<&[u8]>,
        check: impl Future<Output = Result<RoomAccess, Refusal>> + Send + 'static,
    ) {
        let address = Bytes::copy_from_slice(address);
        let mut buffered = std::mem::take(&mut self.released);
        if let Some(first) = first {
            buffered.push_front(Bytes::copy_from_slice(first));
        }
        self.bytes += buffered.bytes();
        self.buffered.insert(address.clone(), buffered);
        let expects_response = first.is_none() && !address.is_empty();
        self.checks.spawn(async move { AdmissionResult { address, expects_response, access: check.await } });
    }

    /// Buffers a message if its document awaits admission. Returns whether it did.
    pub(super) fn try_buffer(&mut self, address: &[u8], message: &[u8]) -> bool {
        let Some(buffered) = self.buffered.get_mut(address) else { return false };
        // A slice would keep the whole buffer of the socket.
        buffered.push_back(Bytes::copy_from_slice(message));
        self.bytes += message.len() + OVERHEAD;
        true
    }

    /// Waits for a check to finish, and moves its messages to `released`. The caller must handle them next, to preserve
    /// their order.
    pub(super) async fn next_result(&mut self) -> Option<AdmissionResult> {
        let result = self.checks.join_next().await?.ok()?;
        self.released = self.buffered.remove(&result.address)?;
        self.bytes -= self.released.bytes();
        Some(result)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buffered.is_empty()
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.buffered.len() < MAX_DOCUMENTS && self.bytes < MAX_BYTES
    }
}
