//! The control frames that wait for the stream, and the documents that may overtake them.
//!
//! A comparison queues frames for each differing document, which can take minutes on a slow link. A document that a caller
//! waits for is *expedited*: its frames overtake that queue. **The frames of one document keep their order**, so its data
//! never precedes its *open*, or a tombstone with its name.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// A document stays expedited this long after the last request for it.
const EXPEDITED_FOR: Duration = Duration::from_secs(10);
/// After this many turns of expedited engines, an ordinary frame follows. A busy document would otherwise starve the comparison.
const MAX_STREAK: usize = 8;
/// An expedited document sends this many bytes ahead of other documents. Small writes can overtake the rest of a large one.
const HEAD_START: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Nothing overtakes these frames.
    express: VecDeque<Vec<u8>>,
    /// The other frames, each with the name of its document if it has one. None of these names is expedited.
    ordinary: VecDeque<(Option<Arc<str>>, Vec<u8>)>,
    /// The size of both queues.
    bytes: usize,
    expedited: BTreeMap<Arc<str>, Expedited>,
    /// The expedited documents whose engines may have something to send.
    ready: VecDeque<Arc<str>>,
    /// The number of their turns since the last ordinary frame.
    streak: usize,
}

#[derive(Debug)]
struct Expedited {
    last_request: Duration,
    sent_bytes: usize,
}

impl Outbox {
    pub(super) fn push(&mut self, document: Option<Arc<str>>, frame: Vec<u8>) {
        if document.as_ref().is_some_and(|name| self.is_expedited(name)) {
            return self.push_express(frame);
        }
        self.bytes += frame.len();
        self.ordinary.push_back((document, frame));
    }

    pub(super) fn push_express(&mut self, frame: Vec<u8>) {
        self.bytes += frame.len();
        self.express.push_back(frame);
    }

    /// Lets the queued and the future frames of a document overtake others.
    pub(super) fn expedite(&mut self, name: &str, now: Duration) {
        if let Some(known) = self.expedited.get_mut(name) {
            known.last_request = now;
            return;
        }
        self.expedited.insert(name.into(), Expedited { last_request: now, sent_bytes: 0 });
        self.ordinary.retain_mut(|(document, frame)| {
            let overtakes = document.as_deref() == Some(name);
            if overtakes {
                self.express.push_back(std::mem::take(frame));
            }
            !overtakes
        });
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.expedited.retain(|_, document| now < document.last_request + EXPEDITED_FOR);
        self.ready.retain(|name| self.expedited.contains_key(name));
    }

    /// Records that the engine of a document may have something to send.
    pub(super) fn wake(&mut self, name: &str) {
        if let Some((name, _)) = self.expedited.get_key_value(name)
            && !self.ready.contains(name)
        {
            self.ready.push_back(name.clone());
        }
    }

    /// Charges sent bytes against an expedited document's head start.
    pub(super) fn charge(&mut self, name: &str, bytes: usize) {
        if let Some(document) = self.expedited.get_mut(name) {
            document.sent_bytes = document.sent_bytes.saturating_add(bytes);
        }
    }

    pub(super) fn pop_express(&mut self) -> Option<Vec<u8>> {
        let frame = self.express.pop_front()?;
        self.bytes -= frame.len();
        Some(frame)
    }

    /// Returns an expedited document whose engine may send now. Its head start is unlimited while ordinary frames or
    /// tombstones are queued, because those would block the whole schedule.
    pub(super) fn pop_ready(&mut self, has_tombstones: bool) -> Option<Arc<str>> {
        if self.streak == MAX_STREAK {
            return None;
        }
        self.streak += 1;
        let has_queue = has_tombstones || !self.ordinary.is_empty();
        let first =
            self.ready.iter().position(|name| has_queue || self.expedited[name].sent_bytes < HEAD_START)?;
        self.ready.remove(first)
    }

    pub(super) fn pop_ordinary(&mut self) -> Option<Vec<u8>> {
        debug_assert!(self.express.is_empty(), "an express frame can be an earlier one of the same document");
        self.streak = 0;
        let (_, frame) = self.ordinary.pop_front()?;
        self.bytes -= frame.len();
        Some(frame)
    }

    pub(super) fn is_expedited(&self, name: &str) -> bool {
        self.expedited.contains_key(name)
    }

    pub(super) fn expedited(&self) -> usize {
        self.expedited.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
