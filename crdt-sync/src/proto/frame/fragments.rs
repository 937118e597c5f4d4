//! Fragmentation and reassembly of frames that exceed the peer's size limit.
//!
//! Version vectors grow with each incarnation that writes, so their size has no upper bound.

use super::{Frame, FrameError};
use crate::proto::error::PeerError;

/// The frames of one connection that are sent in parts, at most one in each direction.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    /// The outgoing frame, and how many bytes of it were sent.
    outgoing: Vec<u8>,
    sent_bytes: usize,
    /// The received bytes of the incoming frame.
    incoming: Vec<u8>,
}

/// The minimum size of a part. Without it, a small budget would make thousands of parts.
const MIN_PART: usize = 16 << 10;
/// The header of a part: version, kind and the `last` flag.
const HEADER_LEN: usize = 3;

impl Parts {
    /// Starts to send a frame in parts. No other frame may be sent before the last part.
    pub(crate) fn begin(&mut self, frame: Vec<u8>) {
        self.outgoing = frame;
        self.sent_bytes = 0;
    }

    /// Returns the next part, of about `budget` bytes and at most `max_len`. Returns `None` if there is no outgoing
    /// frame.
    pub(crate) fn next(&mut self, budget: usize, max_len: usize) -> Option<Vec<u8>> {
        let left = self.outgoing.get(self.sent_bytes..).filter(|left| !left.is_empty())?;
        let len = budget.max(MIN_PART).min(max_len).saturating_sub(HEADER_LEN).max(1).min(left.len());
        let last = len == left.len();
        let part = Frame::Part { last, bytes: &left[..len] }.encode();
        self.sent_bytes += len;
        if last {
            *self = Self { incoming: std::mem::take(&mut self.incoming), ..Self::default() };
        }
        Some(part)
    }

    /// Returns whether there is an outgoing frame.
    pub(crate) fn is_sending(&self) -> bool {
        self.sent_bytes < self.outgoing.len()
    }

    /// Adds a part of the incoming frame, which may have up to `max_len` bytes in total. Returns the frame after the
    /// last part.
    pub(crate) fn add(
        &mut self,
        last: bool,
        bytes: &[u8],
        max_len: usize,
    ) -> Result<Option<Vec<u8>>, PeerError> {
        let found = (self.incoming.len() + bytes.len()) as u64;
        let allowed = max_len as u64;
        if found > allowed {
            return Err(PeerError::LimitExceeded { limit: "max_frame", found, allowed });
        }
        if bytes.is_empty() {
            return Err(FrameError::Value.into());
        }
        self.incoming.extend_from_slice(bytes);
        Ok(last.then(|| std::mem::take(&mut self.incoming)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::config::Config;
    use crate::proto::frame::{Kind, open};

    #[test]
    fn a_frame_comes_out_of_its_parts_as_it_was() {
        let frame: Vec<u8> = (0..100_000u32).map(|n| n as u8).collect();
        let (mut from, mut to, config) = (Parts::default(), Parts::default(), Config::new("c"));
        from.begin(frame.clone());
        let mut whole = None;
        while let Some(part) = from.next(100, 20_000) {
            assert!(part.len() <= 16 << 10 && whole.is_none());
            let (kind, mut body) = open(&part, &config).expect("a frame");
            assert_eq!(kind, Kind::Part);
            let last = body.flag().expect("a flag");
            whole = to.add(last, body.rest(), 100_000).expect("within the limit");
        }
        assert_eq!(whole, Some(frame));
        assert!(!from.is_sending());
    }

    #[test]
    fn parts_have_a_limit_in_all() {
        let mut parts = Parts::default();
        assert_eq!(parts.add(false, &[0; 60], 100), Ok(None));
        let refused = PeerError::LimitExceeded { limit: "max_frame", found: 120, allowed: 100 };
        assert_eq!(parts.add(true, &[0; 60], 100), Err(refused));
        assert_eq!(parts.add(false, &[], 100), Err(FrameError::Value.into()));
    }
}
