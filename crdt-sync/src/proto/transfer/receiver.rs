//! The receiving side of a state transfer. A node receives at most one at a time.

use std::time::Duration;

use crdt_core::Past;
use crdt_core::clock::CausalContext;

use super::places::GuestPlaces;
use crate::proto::config::Config;
use crate::proto::error::PeerError;
use crate::proto::peer_id::PeerId;

/// The receiving side of state transfers.
///
/// A transfer belongs to one donor and has an id of its own. It is complete when all chunks have arrived in
/// order. Until then they are *pending*: readers, writers, peers and the store have the previous state. Pending
/// entries outlast a cut. The next request names them, so any donor continues.
#[derive(Debug, Default)]
pub(in crate::proto) struct Receiver {
    last_id: u64,
    not_before: Duration,
    /// Boxed, because most engines receive nothing at most times.
    transfer: Option<Box<Incoming>>,
    /// Set while the document has a place for pending chunks.
    pub(in crate::proto) unfinished: Option<Box<Unfinished>>,
    /// The donor of the last transfer that was cut. Another one gets the next request.
    pub(in crate::proto) stalled_donor: Option<PeerId>,
    /// The guests that want to receive from this node.
    pub(in crate::proto) guest_places: GuestPlaces,
}

/// The origin of the pending chunks.
#[derive(Debug, Default)]
pub(in crate::proto) struct Unfinished {
    /// The new updates of their donors. If these arrive in another way, the chunks are useless.
    pub(in crate::proto) updates: CausalContext,
    pub(in crate::proto) last_chunk_at: Duration,
    pub(in crate::proto) has_member_donor: bool,
}

impl Unfinished {
    /// Returns the time at which the chunks are dropped, unless a transfer is under way.
    pub(in crate::proto) fn expiry(&self) -> Duration {
        self.last_chunk_at.saturating_add(PENDING_PATIENCE)
    }
}

/// The updates of a donor at the start of its transfer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::proto) struct DonorState {
    pub(in crate::proto) updates: CausalContext,
    /// Those of which it may have only a fragment.
    pub(in crate::proto) parts: CausalContext,
}

/// A state transfer that was requested or is running.
#[derive(Debug)]
struct Incoming {
    peer: PeerId,
    id: u64,
    /// The time when the transfer counts as stalled.
    deadline: Duration,
    /// Replaces `walk_timeout`, if it is shorter.
    timeout: Duration,
    begun: bool,
    /// The dots of the document and of the pending entries, as sent to the donor.
    context: CausalContext,
    progress: Option<Progress>,
}

/// The progress of a transfer that has started.
#[derive(Debug)]
struct Progress {
    donor: DonorState,
    past: Past,
    next_index: u64,
    questions: u32,
    /// The received part of the current chunk.
    bytes: Vec<u8>,
}

/// The largest number of questions in one transfer. Each question divides the differing range by at least two,
/// and no state has 2⁶⁴ blocks. More questions would be useless, and each one costs a scan of the document.
const MAX_QUESTIONS: u32 = 64;
/// After this many frames, a transfer that is cut counts as progress.
pub(in crate::proto) const PROGRESS: u64 = 16;
/// Pending chunks wait this long for the next one.
const PENDING_PATIENCE: Duration = Duration::from_secs(600);
/// Shorter pieces count as redundant traffic. All pieces fill a frame, except for the last one of a chunk.
const MIN_PART: usize = 256;

/// The result of a received piece.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::proto) enum Step {
    /// The piece belongs to a finished transfer, is a duplicate, or is too short to count.
    Nothing,
    /// The piece is valid, and the chunk is not complete yet.
    Part,
    /// The chunk is complete.
    Chunk(Vec<u8>),
    /// The transfer is complete.
    Complete(DonorState),
    /// A piece is missing. The transfer is over.
    Cut,
}

impl Receiver {
    /// Returns the donor of the requested or running transfer.
    pub(in crate::proto) fn donor(&self) -> Option<PeerId> {
        self.transfer.as_ref().map(|transfer| transfer.peer)
    }

    /// Returns the donor of the running transfer.
    pub(in crate::proto) fn running(&self) -> Option<PeerId> {
        self.transfer.as_ref().filter(|transfer| transfer.begun).map(|transfer| transfer.peer)
    }

    /// Returns whether the running transfer has made enough progress. The next one then continues from there
    /// and has less to do.
    pub(in crate::proto) fn made_progress(&self) -> bool {
        let progress = self.transfer.as_ref().and_then(|transfer| transfer.progress.as_ref());
        progress.is_some_and(|progress| progress.next_index >= PROGRESS)
    }

    /// Returns whether a transfer may be requested now.
    pub(in crate::proto) fn is_free(&self, now: Duration) -> bool {
        self.transfer.is_none() && now >= self.not_before
    }

    /// Returns when the transfer counts as stalled.
    pub(in crate::proto) fn deadline(&self) -> Option<Duration> {
        self.transfer.as_ref().map(|transfer| transfer.deadline)
    }

    /// Sets a later deadline for a transfer from this peer.
    pub(in crate::proto) fn extend(&mut self, peer: PeerId, deadline: Duration) {
        if let Some(transfer) = self.transfer.as_mut().filter(|transfer| transfer.peer == peer) {
            transfer.deadline = deadline;
        }
    }

    /// Returns the time of the next action that needs no input.
    pub(in crate::proto) fn due(&self, wanted: impl FnOnce() -> bool) -> Option<Duration> {
        let expiry = self.unfinished.as_deref().map(Unfinished::expiry);
        self.deadline().or_else(|| wanted().then_some(self.not_before).or(expiry))
    }

    /// Prepares the request of a transfer from `peer`. Returns the id of the transfer.
    pub(in crate::proto) fn ask(&mut self, peer: PeerId, now: Duration, config: &Config) -> u64 {
        self.last_id += 1;
        let deadline = now + config.walk_timeout;
        self.transfer = Some(Box::new(Incoming {
            peer,
            id: self.last_id,
            deadline,
            timeout: Duration::MAX,
            begun: false,
            context: CausalContext::default(),
            progress: None,
        }));
        self.last_id
    }

    /// Lets the requested transfer count as stalled after a shorter silence.
    pub(in crate::proto) fn shorten_timeout(&mut self, timeout: Duration, now: Duration) {
        if let Some(transfer) = &mut self.transfer {
            transfer.timeout = timeout;
            transfer.deadline = transfer.deadline.min(now.saturating_add(timeout));
        }
    }

    /// Notes that the request was sent with this causal context.
    pub(in crate::proto) fn requested(&mut self, id: u64, context: &CausalContext) {
        if let Some(transfer) = self.transfer.as_mut().filter(|transfer| transfer.id == id) {
            transfer.context = context.clone();
        }
    }

    /// Handles the start of the transfer. `unseen` are the dots of the request that the donor lacks. Returns its other dots,
    /// unless the frame is old.
    pub(in crate::proto) fn begin(
        &mut self,
        from: (PeerId, u64),
        (donor, unseen): (DonorState, &CausalContext),
        now: Duration,
        config: &Config,
    ) -> Option<CausalContext> {
        let transfer = self.current(from).filter(|transfer| !transfer.begun)?;
        let common = std::mem::take(&mut transfer.context).difference(unseen);
        let past = Past::new(common.clone(), transfer.id);
        transfer.progress = Some(Progress { donor, past, next_index: 0, questions: 0, bytes: Vec::new() });
        transfer.begun = true;
        transfer.deadline = now + config.walk_timeout.min(transfer.timeout);
        Some(common)
    }

    /// Handles a piece of a chunk.
    pub(in crate::proto) fn chunk(
        &mut self,
        from: (PeerId, u64),
        (index, last, bytes): (u64, bool, &[u8]),
        now: Duration,
        config: &Config,
    ) -> Result<Step, PeerError> {
        let progress = match self.next(from, index, now, config) {
            Ok(progress) => progress,
            Err(step) => return Ok(step),
        };
        let (found, allowed) = (progress.bytes.len() + bytes.len(), config.max_chunk_bytes);
        if found > allowed {
            let (found, allowed) = (found as u64, allowed as u64);
            return Err(PeerError::LimitExceeded { limit: "max_chunk_bytes", found, allowed });
        }
        progress.bytes.extend_from_slice(bytes);
        let part = if bytes.len() < MIN_PART { Step::Nothing } else { Step::Part };
        Ok(if last { Step::Chunk(std::mem::take(&mut progress.bytes)) } else { part })
    }

    /// Handles a question. Returns the ranges to compare, or the step that results instead.
    pub(in crate::proto) fn question(
        &mut self,
        from: (PeerId, u64),
        index: u64,
        now: Duration,
        config: &Config,
    ) -> Result<&Past, Step> {
        let progress = self.next(from, index, now, config)?;
        progress.questions += 1;
        if progress.questions > MAX_QUESTIONS { Err(Step::Cut) } else { Ok(&progress.past) }
    }

    /// Returns the progress of the running transfer, if `index` is that of its next frame.
    fn next(
        &mut self,
        from: (PeerId, u64),
        index: u64,
        now: Duration,
        config: &Config,
    ) -> Result<&mut Progress, Step> {
        let transfer = self.current(from).ok_or(Step::Nothing)?;
        match &mut transfer.progress {
            Some(progress) if index < progress.next_index => Err(Step::Nothing),
            Some(progress) if index == progress.next_index => {
                progress.next_index += 1;
                transfer.deadline = now + config.walk_timeout.min(transfer.timeout);
                Ok(progress)
            }
            Some(_) | None => Err(Step::Cut),
        }
    }

    /// Handles the end of the transfer, as announced by the donor.
    pub(in crate::proto) fn end(&mut self, from: (PeerId, u64), chunks: u64) -> Step {
        let Some(transfer) = self.current(from) else { return Step::Nothing };
        match transfer.progress.take() {
            Some(progress) if progress.next_index == chunks && progress.bytes.is_empty() => {
                Step::Complete(progress.donor)
            }
            _ => Step::Cut,
        }
    }

    /// Returns whether this is the current transfer.
    pub(in crate::proto) fn is_current(&mut self, from: (PeerId, u64)) -> bool {
        self.current(from).is_some()
    }

    /// Forgets the transfer. No other one is requested before `pause` has passed.
    pub(in crate::proto) fn stop(&mut self, now: Duration, pause: Duration) {
        self.transfer = None;
        self.not_before = now + pause;
    }

    fn current(&mut self, (peer, id): (PeerId, u64)) -> Option<&mut Incoming> {
        self.transfer.as_deref_mut().filter(|transfer| transfer.peer == peer && transfer.id == id)
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::{Dot, ReplicaId};

    use super::*;

    const DONOR: PeerId = PeerId(1);

    fn vector() -> DonorState {
        let updates = CausalContext::from_iter([Dot::new(ReplicaId::from_u128(1), 1)]);
        DonorState { updates, ..DonorState::default() }
    }

    fn begin(receiver: &mut Receiver, id: u64) -> bool {
        let start = (vector(), &CausalContext::default());
        receiver.begin((DONOR, id), start, Duration::ZERO, &Config::new("c")).is_some()
    }

    fn begun() -> (Receiver, Config, u64) {
        let (mut receiver, config) = (Receiver::default(), Config::new("c"));
        let id = receiver.ask(DONOR, Duration::ZERO, &config);
        assert!(begin(&mut receiver, id));
        (receiver, config, id)
    }

    fn chunk(receiver: &mut Receiver, id: u64, index: u64, last: bool) -> Step {
        let piece = (index, last, &[7][..]);
        receiver.chunk((DONOR, id), piece, Duration::ZERO, &Config::new("c")).expect("within limits")
    }

    #[test]
    fn a_transfer_claims_only_when_every_chunk_came() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 0, false), Step::Nothing);
        assert_eq!(chunk(&mut receiver, id, 1, true), Step::Chunk(vec![7, 7]));
        assert_eq!(receiver.end((DONOR, id), 2), Step::Complete(vector()));
    }

    #[test]
    fn a_gap_or_an_early_end_cuts_a_transfer() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 1, true), Step::Cut, "index 0 is missing");
        let (mut receiver, _, id) = begun();
        chunk(&mut receiver, id, 0, true);
        assert_eq!(receiver.end((DONOR, id), 2), Step::Cut, "one is missing at the end");
        let (mut receiver, _, id) = begun();
        chunk(&mut receiver, id, 0, false);
        assert_eq!(receiver.end((DONOR, id), 1), Step::Cut, "half a chunk");
    }

    #[test]
    fn a_chunk_that_came_before_is_ignored() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Chunk(vec![7]));
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Nothing);
        assert_eq!(receiver.end((DONOR, id), 1), Step::Complete(vector()));
    }

    #[test]
    fn chunks_before_the_beginning_cut_a_transfer() {
        let (mut receiver, config) = (Receiver::default(), Config::new("c"));
        let id = receiver.ask(DONOR, Duration::ZERO, &config);
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Cut);
    }

    #[test]
    fn pieces_of_other_transfers_are_ignored() {
        let (mut receiver, config, id) = begun();
        assert_eq!(chunk(&mut receiver, id + 1, 0, true), Step::Nothing);
        let stranger = (PeerId(2), id);
        let piece = (0, true, &[][..]);
        assert_eq!(receiver.chunk(stranger, piece, Duration::ZERO, &config), Ok(Step::Nothing));
        assert_eq!(receiver.end(stranger, 0), Step::Nothing);
        assert!(!begin(&mut receiver, id), "begun twice");
    }

    #[test]
    fn a_chunk_has_a_limit() {
        let (mut receiver, mut config, id) = begun();
        config.max_chunk_bytes = 3;
        let mut take = |index| receiver.chunk((DONOR, id), (index, false, &[0, 0]), Duration::ZERO, &config);
        assert_eq!(take(0), Ok(Step::Nothing));
        assert!(matches!(take(1), Err(PeerError::LimitExceeded { found: 4, allowed: 3, .. })));
    }

    #[test]
    fn after_a_cut_a_pause_is_kept() {
        let (mut receiver, config, _) = begun();
        assert_eq!(receiver.due(|| false), Some(config.walk_timeout));
        receiver.stop(Duration::from_secs(3), config.walk_retry);
        assert_eq!(receiver.donor(), None);
        assert!(!receiver.is_free(Duration::from_secs(3)));
        assert!(receiver.is_free(Duration::from_secs(3) + config.walk_retry));
        assert_eq!(receiver.due(|| true), Some(Duration::from_secs(3) + config.walk_retry));
        assert_eq!(receiver.due(|| false), None);
    }
}
