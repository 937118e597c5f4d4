//! The receiver's side of state transfers: which frames count, and when a transfer is complete.
//!
//! A node that the logs of its peers cannot serve requests the state of one peer, the *donor*. The donor responds with
//! *begin*, then with *chunk* and *compare* frames that share one sequence of indices, and then with *end*. A *chunk*
//! is an encoded delta, which can take several frames. A *compare* frame requests the ranges of dots in which the two
//! states differ.
//!
//! This file checks the order of the frames and joins the pieces. Its caller keeps the whole chunks *pending* beside
//! the document, and merges them when the transfer is complete. These rules hold:
//!
//! - A node receives at most one transfer at a time. Frames of another peer or with another id have no effect.
//! - A transfer is complete only if each frame has arrived in order. The node then marks the donor's updates as
//!   applied, so a missing chunk would be lost permanently (I14). A gap therefore interrupts the transfer.
//! - The size of a chunk and the number of comparisons are limited (I16).

use std::mem;
use std::time::Duration;

use crdt_core::Past;
use crdt_core::clock::CausalContext;

use super::admission::ClientSlots;
use crate::proto::config::Config;
use crate::proto::error::PeerError;
use crate::proto::peer_id::PeerId;

/// The maximum number of comparisons in one transfer. Each one at least halves the differing range, and no state has
/// 2⁶⁴ blocks. More would be useless, and each one costs a scan of the document.
const MAX_COMPARISONS: u32 = 64;

/// After this many frames, a transfer that fails still counts as progress.
pub(super) const MIN_PROGRESS_FRAMES: u64 = 16;

/// Pending chunks wait this long for the next one. They take memory, and their donors may never return.
const PENDING_LIFETIME: Duration = Duration::from_secs(600);

/// Shorter pieces count as redundant traffic. All pieces fill a frame, except for the last one of a chunk.
const MIN_PIECE_BYTES: usize = 256;

/// Names the transfer to which a frame belongs: the peer that sent the frame, and the id in it.
type TransferKey = (PeerId, u64);

/// The receiving side of state transfers.
///
/// Until a transfer is complete, readers, writers, peers and the store see the previous state. Pending entries survive
/// an interruption. The next request lists them, so any donor can resume the transfer.
#[derive(Debug, Default)]
pub(in crate::proto) struct Receiver {
    /// The id of the latest request. Ids only grow, so a late frame never fits a newer transfer.
    last_id: u64,
    /// The earliest time for the next request.
    not_before: Duration,
    /// Boxed, because most engines receive nothing at most times.
    transfer: Option<Box<Incoming>>,
    /// Set while the document has a buffer for pending chunks.
    pub(in crate::proto) unfinished: Option<Box<Unfinished>>,
    /// The donor of the last interrupted transfer. Another donor gets the next request.
    pub(in crate::proto) stalled_donor: Option<PeerId>,
    /// The client replicas, such as browsers, that want a transfer from this node.
    pub(in crate::proto) client_slots: ClientSlots,
}

/// A state transfer that was requested or is running.
#[derive(Debug)]
struct Incoming {
    donor: PeerId,
    id: u64,
    /// The time when the transfer counts as stalled.
    deadline: Duration,
    /// Replaces `walk_timeout`, if it is shorter.
    short_timeout: Duration,
    phase: Phase,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "the whole transfer is in one box")]
enum Phase {
    /// The node waits for *begin*.
    Requested {
        /// The dots of the document and of the pending entries, as sent to the donor.
        context: CausalContext,
    },
    /// *Begin* has arrived.
    Running(Progress),
    /// *End* has arrived, and the caller is about to [stop](Receiver::stop) the transfer.
    Ended,
}

/// The progress of a running transfer.
#[derive(Debug)]
struct Progress {
    donor_state: DonorState,
    /// The dots that both nodes had seen at the start. The comparisons cover ranges of these.
    common: Past,
    /// The index that the next *chunk* or *compare* frame must have.
    next_index: u64,
    /// The number of *compare* frames so far.
    comparisons: u32,
    /// The received pieces of the current chunk. Empty between two chunks.
    partial_chunk: Vec<u8>,
}

/// The updates of a donor at the start of its transfer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::proto) struct DonorState {
    /// Its version vector.
    pub(in crate::proto) updates: CausalContext,
    /// The updates of which it may have only a fragment.
    pub(in crate::proto) parts: CausalContext,
}

/// The origin of the pending chunks, which can be from several transfers.
#[derive(Debug, Default)]
pub(in crate::proto) struct Unfinished {
    /// The new updates of their donors. If these arrive in another way, the chunks are useless.
    pub(in crate::proto) updates: CausalContext,
    /// When the last chunk with new data arrived. Zero before the first one.
    pub(in crate::proto) last_chunk_at: Duration,
    /// Whether a member of the cluster sent one of the chunks, and not only clients.
    pub(in crate::proto) has_member_donor: bool,
}

/// The payload of a *chunk* frame.
#[derive(Clone, Copy)]
pub(in crate::proto) struct Piece<'a> {
    /// The position of the frame in its transfer.
    pub(in crate::proto) index: u64,
    pub(in crate::proto) ends_chunk: bool,
    pub(in crate::proto) bytes: &'a [u8],
}

/// The result of a received frame.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::proto) enum Step {
    /// The frame is a duplicate, or belongs to another transfer.
    Ignored,
    /// The piece was buffered, but is too short to count as new data. The chunk is not complete yet.
    ShortPart,
    /// The piece was buffered and counts as new data. The chunk is not complete yet.
    Part,
    /// The chunk is complete.
    Chunk(Vec<u8>),
    /// The transfer is complete.
    Complete(DonorState),
    /// A frame is missing, or the donor has sent too many *compare* frames. The caller must stop the transfer.
    Interrupted,
}

/// The lifecycle of a transfer, from the request to the end.
impl Receiver {
    /// Prepares the request of a transfer from `donor`. Returns the id of the transfer.
    pub(in crate::proto) fn prepare_request(&mut self, donor: PeerId, now: Duration, config: &Config) -> u64 {
        debug_assert!(self.transfer.is_none(), "a node receives one transfer at a time");
        self.last_id += 1;
        self.transfer = Some(Box::new(Incoming {
            donor,
            id: self.last_id,
            deadline: now + config.walk_timeout,
            short_timeout: Duration::MAX,
            // The document can change until the request is sent, so `request_sent` fills in the context.
            phase: Phase::Requested { context: CausalContext::default() },
        }));
        self.last_id
    }

    /// Notes that the request with this id was sent with this causal context.
    pub(in crate::proto) fn request_sent(&mut self, id: u64, sent: &CausalContext) {
        // The request may have waited for its link so long that a newer transfer has replaced it.
        if let Some(transfer) = &mut self.transfer
            && transfer.id == id
            && let Phase::Requested { context } = &mut transfer.phase
        {
            *context = sent.clone();
        }
    }

    /// Handles *begin*, in which `unseen` are the dots of the request that the donor lacks. Returns the dots that
    /// both nodes have seen, or `None` if the frame is a duplicate or belongs to another transfer.
    pub(in crate::proto) fn begin(
        &mut self,
        key: TransferKey,
        (donor_state, unseen): (DonorState, &CausalContext),
        now: Duration,
        config: &Config,
    ) -> Option<CausalContext> {
        let transfer = self.current(key)?;
        // A duplicate must not reset the index, or the next frame would look like a gap.
        let Phase::Requested { context } = &mut transfer.phase else { return None };

        // Hashes of ranges are comparable only if both nodes use the same dots and the same salt. So the dots
        // come from the request and not from the present document, and the salt is the id.
        let common = mem::take(context).difference(unseen);
        transfer.phase = Phase::Running(Progress {
            donor_state,
            common: Past::new(common.clone(), transfer.id),
            next_index: 0,
            comparisons: 0,
            partial_chunk: Vec::new(),
        });
        transfer.deadline = now + config.walk_timeout.min(transfer.short_timeout);
        Some(common)
    }

    /// Handles a *chunk* frame, which has one piece of a chunk. Fails if the chunk exceeds `max_chunk_bytes`.
    pub(in crate::proto) fn chunk(
        &mut self,
        key: TransferKey,
        Piece { index, ends_chunk, bytes }: Piece<'_>,
        now: Duration,
        config: &Config,
    ) -> Result<Step, PeerError> {
        let progress = match self.accept_frame(key, index, now, config) {
            Ok(progress) => progress,
            Err(step) => return Ok(step),
        };

        // The limit covers all pieces together. Otherwise a donor could fill the memory with a chunk that never ends.
        let joined_len = progress.partial_chunk.len() + bytes.len();
        if joined_len > config.max_chunk_bytes {
            return Err(PeerError::LimitExceeded {
                limit: "max_chunk_bytes",
                found: joined_len as u64,
                allowed: config.max_chunk_bytes as u64,
            });
        }
        progress.partial_chunk.extend_from_slice(bytes);

        if ends_chunk {
            return Ok(Step::Chunk(mem::take(&mut progress.partial_chunk)));
        }
        // A short piece is kept too, but it counts against the donor's limit for redundant traffic. Otherwise tiny
        // pieces could keep the transfer open almost forever.
        if bytes.len() < MIN_PIECE_BYTES {
            return Ok(Step::ShortPart);
        }
        Ok(Step::Part)
    }

    /// Handles a *compare* frame. Returns the dots over which the caller computes its response, or the step that
    /// results instead.
    pub(in crate::proto) fn compare(
        &mut self,
        key: TransferKey,
        index: u64,
        now: Duration,
        config: &Config,
    ) -> Result<&Past, Step> {
        let progress = self.accept_frame(key, index, now, config)?;
        progress.comparisons += 1;
        if progress.comparisons > MAX_COMPARISONS {
            return Err(Step::Interrupted);
        }
        Ok(&progress.common)
    }

    /// Handles *end*, which has the number of *chunk* and *compare* frames that the donor has sent.
    pub(in crate::proto) fn end(&mut self, key: TransferKey, sent_frames: u64) -> Step {
        let Some(transfer) = self.current(key) else { return Step::Ignored };
        let Some(progress) = transfer.take_progress() else { return Step::Interrupted };

        // No later index reveals the loss of the last frames, so only their number does.
        let has_all_frames = progress.next_index == sent_frames;
        // Pieces without a last one were never decoded, so their entries are not among the pending ones.
        let has_whole_chunks = progress.partial_chunk.is_empty();
        if has_all_frames && has_whole_chunks {
            Step::Complete(progress.donor_state)
        } else {
            Step::Interrupted
        }
    }

    /// Forgets the transfer, but not the pending chunks. No other one is requested before `backoff` has passed.
    pub(in crate::proto) fn stop(&mut self, now: Duration, backoff: Duration) {
        self.transfer = None;
        self.not_before = now + backoff;
    }

    /// Counts a *chunk* or *compare* frame if it is the next one of the running transfer. Otherwise returns the
    /// step that results from it.
    fn accept_frame(
        &mut self,
        key: TransferKey,
        index: u64,
        now: Duration,
        config: &Config,
    ) -> Result<&mut Progress, Step> {
        // Frames of a transfer that this node has given up can still be on their way.
        let Some(transfer) = self.current(key) else { return Err(Step::Ignored) };
        // If the transfer is not running yet, *begin* was lost, and with it the donor's version vector.
        let Phase::Running(progress) = &mut transfer.phase else { return Err(Step::Interrupted) };

        // A duplicate must not add its piece to the chunk a second time.
        if index < progress.next_index {
            return Err(Step::Ignored);
        }
        // The donor repeats no frame, so a gap never closes.
        if index > progress.next_index {
            return Err(Step::Interrupted);
        }

        // Only a new frame counts as progress, and so gives the donor more time.
        progress.next_index += 1;
        transfer.deadline = now + config.walk_timeout.min(transfer.short_timeout);
        Ok(progress)
    }

    /// Returns the requested or running transfer, if it has this donor and this id.
    fn current(&mut self, (peer, id): TransferKey) -> Option<&mut Incoming> {
        self.transfer.as_deref_mut().filter(|transfer| transfer.donor == peer && transfer.id == id)
    }
}

/// Deadlines and queries.
impl Receiver {
    /// Lets the requested transfer count as stalled after a shorter silence.
    pub(in crate::proto) fn shorten_timeout(&mut self, timeout: Duration, now: Duration) {
        if let Some(transfer) = &mut self.transfer {
            transfer.short_timeout = timeout;
            transfer.deadline = transfer.deadline.min(now.saturating_add(timeout));
        }
    }

    /// Replaces the deadline of a transfer from this peer, because its link has made progress.
    pub(in crate::proto) fn extend(&mut self, peer: PeerId, deadline: Duration) {
        if let Some(transfer) = &mut self.transfer
            && transfer.donor == peer
        {
            transfer.deadline = deadline;
        }
    }

    /// Returns whether this is the requested or running transfer.
    pub(in crate::proto) fn is_current(&mut self, key: TransferKey) -> bool {
        self.current(key).is_some()
    }

    /// Returns the donor of the requested or running transfer.
    pub(in crate::proto) fn donor(&self) -> Option<PeerId> {
        self.transfer.as_ref().map(|transfer| transfer.donor)
    }

    /// Returns the donor of the transfer, if its *begin* has arrived.
    pub(in crate::proto) fn running(&self) -> Option<PeerId> {
        let transfer = self.transfer.as_ref()?;
        match transfer.phase {
            Phase::Requested { .. } => None,
            Phase::Running(_) | Phase::Ended => Some(transfer.donor),
        }
    }

    /// Returns whether the running transfer has made enough progress. The next one then continues from there
    /// and has less to do.
    pub(in crate::proto) fn made_progress(&self) -> bool {
        let Some(transfer) = &self.transfer else { return false };
        matches!(&transfer.phase, Phase::Running(progress) if progress.next_index >= MIN_PROGRESS_FRAMES)
    }

    /// Returns whether a transfer may be requested now.
    pub(in crate::proto) fn may_request(&self, now: Duration) -> bool {
        self.transfer.is_none() && now >= self.not_before
    }

    /// Returns when the transfer counts as stalled.
    pub(in crate::proto) fn deadline(&self) -> Option<Duration> {
        self.transfer.as_ref().map(|transfer| transfer.deadline)
    }

    /// Returns the time of the next action that needs no input.
    pub(in crate::proto) fn due(&self, wants_transfer: impl FnOnce() -> bool) -> Option<Duration> {
        // A transfer builds on the pending chunks, so they do not expire while it lasts.
        if let Some(deadline) = self.deadline() {
            return Some(deadline);
        }
        // The next request is due at the end of the backoff.
        if wants_transfer() {
            return Some(self.not_before);
        }
        self.unfinished.as_deref().map(Unfinished::expiry)
    }
}

impl Incoming {
    /// Ends a running transfer and returns its progress. In any other phase, nothing changes.
    fn take_progress(&mut self) -> Option<Progress> {
        match mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Running(progress) => Some(progress),
            unchanged => {
                self.phase = unchanged;
                None
            }
        }
    }
}

impl Unfinished {
    /// Returns the time at which the chunks are dropped, unless a transfer is under way.
    pub(in crate::proto) fn expiry(&self) -> Duration {
        self.last_chunk_at.saturating_add(PENDING_LIFETIME)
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
        let id = receiver.prepare_request(DONOR, Duration::ZERO, &config);
        assert!(begin(&mut receiver, id));
        (receiver, config, id)
    }

    fn chunk(receiver: &mut Receiver, id: u64, index: u64, last: bool) -> Step {
        let piece = Piece { index, ends_chunk: last, bytes: &[7] };
        receiver.chunk((DONOR, id), piece, Duration::ZERO, &Config::new("c")).expect("within limits")
    }

    #[test]
    fn a_transfer_claims_only_when_every_chunk_came() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 0, false), Step::ShortPart);
        assert_eq!(chunk(&mut receiver, id, 1, true), Step::Chunk(vec![7, 7]));
        assert_eq!(receiver.end((DONOR, id), 2), Step::Complete(vector()));
    }

    #[test]
    fn a_gap_or_an_early_end_cuts_a_transfer() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 1, true), Step::Interrupted, "index 0 is missing");
        let (mut receiver, _, id) = begun();
        chunk(&mut receiver, id, 0, true);
        assert_eq!(receiver.end((DONOR, id), 2), Step::Interrupted, "one is missing at the end");
        let (mut receiver, _, id) = begun();
        chunk(&mut receiver, id, 0, false);
        assert_eq!(receiver.end((DONOR, id), 1), Step::Interrupted, "half a chunk");
    }

    #[test]
    fn a_chunk_that_came_before_is_ignored() {
        let (mut receiver, _, id) = begun();
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Chunk(vec![7]));
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Ignored);
        assert_eq!(receiver.end((DONOR, id), 1), Step::Complete(vector()));
    }

    #[test]
    fn chunks_before_the_beginning_cut_a_transfer() {
        let (mut receiver, config) = (Receiver::default(), Config::new("c"));
        let id = receiver.prepare_request(DONOR, Duration::ZERO, &config);
        assert_eq!(chunk(&mut receiver, id, 0, true), Step::Interrupted);
    }

    #[test]
    fn pieces_of_other_transfers_are_ignored() {
        let (mut receiver, config, id) = begun();
        assert_eq!(chunk(&mut receiver, id + 1, 0, true), Step::Ignored);
        let stranger = (PeerId(2), id);
        let piece = Piece { index: 0, ends_chunk: true, bytes: &[] };
        assert_eq!(receiver.chunk(stranger, piece, Duration::ZERO, &config), Ok(Step::Ignored));
        assert_eq!(receiver.end(stranger, 0), Step::Ignored);
        assert!(!begin(&mut receiver, id), "begun twice");
    }

    #[test]
    fn a_chunk_has_a_limit() {
        let (mut receiver, mut config, id) = begun();
        config.max_chunk_bytes = 3;
        let mut take = |index| {
            receiver.chunk(
                (DONOR, id),
                Piece { index, ends_chunk: false, bytes: &[0, 0] },
                Duration::ZERO,
                &config,
            )
        };
        assert_eq!(take(0), Ok(Step::ShortPart));
        assert!(matches!(take(1), Err(PeerError::LimitExceeded { found: 4, allowed: 3, .. })));
    }

    #[test]
    fn after_a_cut_a_pause_is_kept() {
        let (mut receiver, config, _) = begun();
        assert_eq!(receiver.due(|| false), Some(config.walk_timeout));
        receiver.stop(Duration::from_secs(3), config.walk_retry);
        assert_eq!(receiver.donor(), None);
        assert!(!receiver.may_request(Duration::from_secs(3)));
        assert!(receiver.may_request(Duration::from_secs(3) + config.walk_retry));
        assert_eq!(receiver.due(|| true), Some(Duration::from_secs(3) + config.walk_retry));
        assert_eq!(receiver.due(|| false), None);
    }
}
