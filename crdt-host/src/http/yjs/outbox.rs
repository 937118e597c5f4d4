//! The bounded send queue of one socket.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::ws::close_code;
use crdt_web::server::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The approximate memory of a queued message, excluding its body.
pub(super) const OVERHEAD: usize = 128;

pub(super) enum Event {
    /// A message, with the outbox capacity that it occupies.
    Send(Bytes, OwnedSemaphorePermit),
    End(Refusal),
}

/// Receives each event with the address of its document.
pub(super) type Events = mpsc::UnboundedReceiver<(Bytes, Event)>;

/// The sender for one document of a socket. It never blocks, so a slow client cannot delay others.
#[derive(Clone)]
pub(super) struct Outbox {
    /// The prefix that identifies the document in each message. Empty for y-websocket.
    pub(super) address: Bytes,
    events: mpsc::UnboundedSender<(Bytes, Event)>,
    capacity: Arc<Semaphore>,
}

impl Outbox {
    /// Returns an outbox that closes its socket if more than `bytes` are queued.
    pub(super) fn new(bytes: usize) -> (Self, Events) {
        let (events, receiver) = mpsc::unbounded_channel();
        let capacity = Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)));
        (Self { address: Bytes::new(), events, capacity }, receiver)
    }

    pub(super) fn with_address(&self, address: &[u8]) -> Self {
        Self { address: Bytes::copy_from_slice(address), ..self.clone() }
    }

    pub(super) fn send(&self, message: Bytes) {
        if let Some(event) = self.reserve(message) {
            self.post(event);
        }
    }

    /// Reserves capacity for a message that is [posted](Self::post) later.
    pub(super) fn reserve(&self, message: Bytes) -> Option<Event> {
        let bytes = u32::try_from(message.len() + OVERHEAD).unwrap_or(u32::MAX);
        let permit = self.capacity.clone().try_acquire_many_owned(bytes);
        if permit.is_err() && !self.capacity.is_closed() {
            self.capacity.close();
            self.post(Event::End(Refusal::new(
                close_code::AGAIN,
                "the send queue of this WebSocket is full; the client reads too slowly",
            )));
        }
        Some(Event::Send(message, permit.ok()?))
    }

    pub(super) fn is_open(&self) -> bool {
        !self.events.is_closed()
    }

    pub(super) fn post(&self, event: Event) {
        // The socket may be gone.
        let _ = self.events.send((self.address.clone(), event));
    }
}
