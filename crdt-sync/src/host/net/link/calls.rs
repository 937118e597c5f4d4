//! Calls between the programs of two linked hosts. The link carries their bytes without interpreting them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout_at;

use crate::net::env;
use crate::net::link::connection::Link;

/// A peer counts as alive for this many round trips after its last response.
const ALIVE_ROUND_TRIPS: u32 = 4;

/// The reason why a call has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The peer's program has not received the request, and never will.
    NotDelivered,
    /// The request does not fit into a frame.
    TooLong,
    /// The peer may have performed the request.
    Unanswered,
}

/// A call from a peer.
#[expect(missing_debug_implementations, reason = "the request has user data")]
pub struct IncomingCall {
    /// The bytes of the request.
    pub request: Vec<u8>,
    pub(crate) number: u64,
    pub(crate) link: Arc<Link>,
}

impl IncomingCall {
    /// Sends the response. An empty one means [`CallError::NotDelivered`].
    pub fn respond(self, response: &[u8]) {
        self.link.named.mux().send_response(self.number, response);
        self.link.named.wake.notify_one();
    }
}

impl Link {
    /// Sends a request, and waits for its response. The peer must have announced that it accepts calls.
    pub(crate) async fn call(&self, request: &[u8], limit: Duration) -> Result<Vec<u8>, CallError> {
        let deadline = env::instant() + limit;
        // A link outlasts a crashed or frozen peer, and a request to that peer would have an unknown result.
        if timeout_at(deadline, self.is_alive()).await != Ok(true) {
            return Err(CallError::NotDelivered);
        }
        let number = self.named.calls.next_number.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        self.named.calls.pending.lock().insert(number, sender);
        if !self.named.mux().send_request(number, request) {
            self.named.calls.pending.lock().remove(&number);
            return Err(CallError::NotDelivered);
        }
        self.named.wake.notify_one();
        let response = tokio::select! {
            biased;
            response = timeout_at(deadline, response) => response.ok().and_then(Result::ok),
            _ = self.connection.closed() => None,
        };
        match response {
            Some(response) if response.is_empty() => Err(CallError::NotDelivered),
            response => response.ok_or(CallError::Unanswered),
        }
    }

    async fn is_alive(&self) -> bool {
        let asked_at = env::instant();
        let _probing = self.named.calls.probing.lock().await;
        let alive_at = *self.named.calls.alive_at.lock();
        if alive_at.is_none_or(|at| at + self.connection.rtt() * ALIVE_ROUND_TRIPS < asked_at) {
            if !self.probe().await {
                return false;
            }
            *self.named.calls.alive_at.lock() = Some(env::instant());
        }
        self.connection.close_reason().is_none()
    }
}
