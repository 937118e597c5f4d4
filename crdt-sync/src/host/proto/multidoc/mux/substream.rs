//! The state of one substream.

use super::frame::{Frame, SubstreamParams};

pub(super) struct Substream<P> {
    /// The number of this side, or that of the peer if only the peer opened the substream.
    pub(super) number: u64,
    /// The other number, if both sides opened it.
    pub(super) alias: Option<u64>,
    pub(super) ours: HalfState,
    pub(super) theirs: HalfState,
    /// Set while the engine is connected.
    pub(super) peer: Option<P>,
    pub(super) is_ready: bool,
    /// Whether a caller on either side waits for the pending data.
    pub(super) is_awaited: bool,
    /// Whether one side had no capacity for the document.
    pub(super) is_declined: bool,
    /// Whether this side has rejected the peer.
    pub(super) has_failed: bool,
    /// A long frame that is being sent in parts, and how many of its bytes have been sent.
    pub(super) outgoing: Option<(Vec<u8>, usize)>,
    /// The first parts of a long frame from the peer.
    pub(super) parts: Vec<u8>,
    /// The early data of the peer, until the engine is connected.
    pub(super) early: Option<Vec<u8>>,
    pub(super) has_sent_early: bool,
    /// The hash of deletions in the substream's *open* frame.
    pub(super) deletions: u64,
    /// Whether a program uses the document, here or at the peer.
    pub(super) is_used: bool,
    /// Whether the substream counts as a comparison.
    pub(super) is_comparison: bool,
    /// The terms with which to reopen the substream after it has closed.
    pub(super) reopen: Option<SubstreamParams>,
}

/// The state of one direction of a substream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HalfState {
    Unopened,
    Open,
    Closed,
}

impl<P> Substream<P> {
    pub(super) fn new(number: u64, ours: HalfState, theirs: HalfState, params: SubstreamParams) -> Self {
        Self {
            number,
            alias: None,
            ours,
            theirs,
            peer: None,
            is_ready: false,
            is_awaited: false,
            is_declined: false,
            has_failed: false,
            outgoing: None,
            parts: Vec::new(),
            early: None,
            has_sent_early: false,
            deletions: params.deletions,
            is_used: params.is_used,
            is_comparison: !params.is_used,
            reopen: None,
        }
    }

    /// Returns the next part of a long frame.
    pub(super) fn next_part(&mut self, size: usize) -> Option<Vec<u8>> {
        let (frame, sent) = self.outgoing.as_mut()?;
        let number = self.number;
        let begin = *sent;
        *sent = (begin + size).min(frame.len());
        let bytes = &frame[begin..*sent];
        if *sent < frame.len() {
            return Some(Frame::Part { number, bytes }.encode());
        }
        let last = Frame::Inner { number, bytes }.encode();
        self.outgoing = None;
        Some(last)
    }
}
