//! The messages that a socket has read and not yet handled.

use std::collections::VecDeque;

use axum::body::Bytes;

use super::messages::{AWARENESS, SYNC, UPDATE};
use super::outbox::OVERHEAD;

/// The read-ahead limit, about 1,600 keystrokes. It bounds coalescing, so that the rate limit still throttles a flood.
const READ_AHEAD: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Inbox {
    messages: VecDeque<Bytes>,
    bytes: usize,
}

impl Inbox {
    pub(super) fn push_back(&mut self, message: Bytes) {
        self.bytes += message.len() + OVERHEAD;
        self.messages.push_back(message);
    }

    pub(super) fn push_front(&mut self, message: Bytes) {
        self.push_back(message);
        self.messages.rotate_right(1);
    }

    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let message = self.messages.pop_front()?;
        self.bytes -= message.len() + OVERHEAD;
        Some(message)
    }

    /// Takes the next updates of a document, without their address prefix. They overtake only awareness messages and
    /// other documents.
    pub(super) fn take_updates(&mut self, address: &[u8]) -> Vec<Bytes> {
        let mut updates = Vec::new();
        let mut overtaken = Vec::new();
        while let Some(message) = self.pop() {
            match message.strip_prefix(address) {
                Some(body) if body.starts_with(&[SYNC as u8, UPDATE as u8]) => {
                    updates.push(message.slice(address.len()..));
                }
                Some(body) if !body.starts_with(&[AWARENESS as u8]) => {
                    overtaken.push(message);
                    break;
                }
                _ => overtaken.push(message),
            }
        }
        for message in overtaken.into_iter().rev() {
            self.push_front(message);
        }
        updates
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.bytes < READ_AHEAD
    }
}
