//! The substreams for named documents on one link.
//!
//! Two hosts use a second stream of their link for all named documents. A *substream* connects their engines of one
//! document. Each frame on this stream begins with its kind:
//!
//! | kind | frame | fields |
//! |---|---|---|
//! | 1 | hello | version, flags (1 keeps all documents) |
//! | 2 | open | number, flags (1 in use, 2 struct, 4 read-only, 8 deleted before), with flag 8 a hash of the deletions, name |
//! | 3 | accept | number, flags, with flag 8 the hash |
//! | 4 | close | number, reason (1 idle, 2 absent, 3 later, 4 error), then the state hash or a text |
//! | 5 | frame | number, a frame of the document's engine |
//! | 6 | datagram | number, a datagram of the document's engine |
//! | 7 | ranges | depth, prefix and hash of each (see [`digest`](crate::host::proto::digest)) |
//! | 8 | digests | depth and prefix of their range, then key and state hash of each. Depth 255 means all documents that the sender may exchange, if it does not keep all |
//! | 9 | want | keys of documents that the receiver should open, or a [note](notes) |
//! | 10 | part | number, the next bytes of a long frame of the document's engine. The rest follows as *frame* |
//! | 11 | tombstone | key, whether the sender has the document, the [record](crate::host::proto::deletion::tombstone), the name if it is known |
//! | 12 | members | the names of the members that keep tombstones |
//! | 13 | sync | number |
//! | 14 | synced | the number of a *sync*. The store has all tombstones from before it |
//! | 15 | [early] | number, new updates of the document |
//! | 16 | request | the number of a call between the programs of two hosts, its bytes |
//! | 17 | response | the number of that call, its result; no bytes if the program has not received it |
//!
//! The dialling side opens substreams with even numbers, and the other side with odd ones. If both open one
//! about the same document, it has both numbers. Each side ends a substream with exactly one `close`, also if
//! it did not accept. Only then can a new substream for the document begin. So no frame can be taken for
//! one of another substream.
//!
//! A substream for a document that the application uses lasts until both sides are idle. Other substreams only compare
//! two copies, and close as soon as these are equal.

mod deletions;
mod early;
mod frame;
pub(crate) mod notes;
mod outbox;
mod probes;
mod schedule;
mod substream;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::deletions::Deletions;
pub(crate) use self::deletions::TombstoneReport;
use self::frame::Frame;
pub(crate) use self::frame::{CloseReason, SubstreamParams};
use self::notes::{Note, Notes};
use self::outbox::Outbox;
pub(crate) use self::probes::PROBE_TTL;
use self::probes::Probes;
use self::schedule::Schedule;
use self::substream::{HalfState, Substream};
pub(crate) use self::turns::Next;
use crate::host::proto::deletion::Horizon;
use crate::host::proto::digest::{Digest, MAX_PER_FRAME, Range, RangeResponse};
use crate::proto::activity::Activity;
use crate::proto::error::PeerError;
use crate::proto::names::Key;

/// The longest name of a document, in bytes.
pub(crate) const MAX_NAME: usize = 255;
/// How many substreams a peer may begin at the same time.
const MAX_SUBSTREAMS: usize = 65_536;
/// How many substreams only compare documents at the same time. Further ones wait for their end.
pub(crate) const MAX_COMPARED: usize = 4_096;
/// How many documents send long frames in parts at the same time. The other side keeps the parts until the last one.
const MAX_FRAGMENTED: usize = 4;
/// Limits the queued responses for a peer that does not read them.
const MAX_OUTBOX_BYTES: usize = 64 << 20;
/// The number of ranges in one frame, about 3 KiB. Nothing can overtake a frame that has begun.
const FRAME_RANGES: usize = 256;

/// The substreams on one link. `P` identifies a substream for the driver.
pub(crate) struct Mux<P> {
    /// By the name of the document.
    substreams: BTreeMap<Arc<str>, Substream<P>>,
    /// The names by the numbers of their substreams.
    numbers: BTreeMap<u64, Arc<str>>,
    /// The number of the next substream that this side opens.
    next_number: u64,
    keeps_all: bool,
    /// Whether the peer keeps all documents. `None` until its hello.
    peer_keeps_all: Option<bool>,
    /// The documents that the peer has, as far as it keeps only some.
    shared: BTreeSet<Arc<str>>,
    /// Documents to compare when other comparisons have ended.
    deferred: BTreeMap<Arc<str>, SubstreamParams>,
    /// The number of substreams that only compare documents.
    comparing: usize,
    /// The adaptive limit for `comparing`. It drops to half of that count when a side lacks memory, and grows by one
    /// with each completed substream.
    window: usize,
    /// All frames except those of engines.
    outbox: Outbox,
    probes: Probes,
    /// The number of probes without a response.
    pending_probes: usize,
    /// The time since which callers wait for the response to a probe, without any frame of the peer.
    silent_since: Option<Duration>,
    /// The documents whose engines may have something new to send.
    ready: VecDeque<Arc<str>>,
    /// How many of the ready documents are still to be scheduled before the next turn.
    unmeasured: Option<usize>,
    schedule: Schedule,
    /// The documents that are sending a frame in parts.
    fragmenting: Vec<Arc<str>>,
    /// Bytes of incomplete frames from the peer, and their limit.
    parts: (usize, usize),
    /// The bytes of early data that wait for their engines.
    early_bytes: usize,
    deletions: Deletions,
    pub(crate) notes: Notes,
    pub(crate) activity: Arc<Activity>,
}

/// The action that the driver must take for a received frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MuxEvent<'a, P> {
    Nothing,
    /// The peer is a host. The driver may open substreams now.
    Hello,
    /// The peer compares ranges of its documents.
    Ranges(Vec<(Range, u64)>),
    /// The peer has these documents: all in a range, or all that it exchanges.
    Digests(Option<Range>, Vec<Digest>),
    /// The driver opens these documents, as far as the peer may see them.
    Want(Vec<Key>),
    Note(Note),
    /// The peer keeps tombstones.
    KeepsTombstones(Horizon),
    /// The peer's horizon has changed, because its store has inherited the age of another one.
    Horizon(Horizon),
    /// These members keep tombstones.
    Members(Vec<String>),
    Tombstone(TombstoneReport),
    /// The driver stores all tombstones, and calls [`Mux::ack_sync`].
    Sync(u64),
    /// The peer's program calls this one. The driver responds with [`Mux::send_response`].
    Request(u64, &'a [u8]),
    Response(u64, &'a [u8]),
    /// The peer takes part in a substream. If this side does too, the driver calls [`Mux::begin`] and connects
    /// the engine. Otherwise it calls [`Mux::close`].
    Opened(Arc<str>, SubstreamParams),
    /// Pass the frame to the engine.
    Frame(P, &'a [u8]),
    /// Pass the frame to the engine. It came in parts.
    Reassembled(P, Vec<u8>),
    /// Pass the early data to the engine.
    Early(P, Vec<u8>),
    /// Pass the datagram to the engine.
    Datagram(P, &'a [u8]),
    /// The substream has closed. Disconnect the engine, if it was connected. A `Fault` with an empty text is an error
    /// that this side has reported.
    Ended(Arc<str>, Option<P>, CloseReason<'a>),
}

impl<P: Clone> Mux<P> {
    /// `max_frame` is the size of the longest frame of an engine, in bytes.
    pub(crate) fn new(dialled: bool, keeps_all: bool, max_frame: usize) -> Self {
        let mut mux = Self {
            substreams: BTreeMap::new(),
            numbers: BTreeMap::new(),
            next_number: if dialled { 2 } else { 1 },
            keeps_all,
            peer_keeps_all: None,
            shared: BTreeSet::new(),
            deferred: BTreeMap::new(),
            comparing: 0,
            window: MAX_COMPARED,
            outbox: Outbox::default(),
            probes: Probes::new(),
            pending_probes: 0,
            silent_since: None,
            ready: VecDeque::new(),
            unmeasured: None,
            schedule: Schedule::default(),
            fragmenting: Vec::new(),
            parts: (0, max_frame.saturating_mul(MAX_FRAGMENTED)),
            early_bytes: 0,
            deletions: Deletions::default(),
            notes: Notes::default(),
            activity: Arc::default(),
        };
        mux.send_express(&Frame::Hello { keeps_all });
        mux
    }

    /// Opens a substream for a document, unless one exists or the peer is not a host. If the existing one is closing,
    /// another one follows.
    pub(crate) fn open(&mut self, name: &str, params: SubstreamParams) {
        if self.peer_keeps_all.is_none() {
            return;
        }
        if let Some(substream) = self.substreams.get_mut(name) {
            substream.is_used |= params.is_used;
            // A side that has not responded yet may be about to decline.
            if substream.ours != HalfState::Open || substream.theirs == HalfState::Closed {
                substream.reopen = Some(params);
            }
            return;
        }
        let name: Arc<str> = name.into();
        if !params.is_used && self.comparing >= self.window && !self.is_expedited(&name) {
            self.deferred.insert(name, params);
            return;
        }
        let number = self.next_number;
        self.next_number += 2;
        self.add(name.clone(), Substream::new(number, HalfState::Open, HalfState::Unopened, params));
        self.send(&Frame::Open { number, params: self.compatible_params(params), name: &name });
    }

    /// Opens a substream for a document that has changed, if the peer has the document.
    pub(crate) fn open_if_shared(&mut self, name: &str, params: SubstreamParams) {
        if self.peer_accepts(name) {
            self.open(name, params);
        }
    }

    /// Records that the peer has this document.
    pub(crate) fn mark_shared(&mut self, name: &str) {
        if self.peer_keeps_all == Some(false) && !self.shared.contains(name) {
            self.shared.insert(name.into());
        }
    }

    /// Sends the digests of all documents that this host exchanges with the peer.
    pub(crate) fn send_digests(&mut self, digests: &[Digest]) {
        for digests in digests.chunks(MAX_PER_FRAME) {
            self.send(&Frame::Digests { range: None, digests: digests.to_vec() });
        }
    }

    /// Sends the responses to the peer's range comparison.
    pub(crate) fn respond(&mut self, responses: Vec<RangeResponse>) {
        for response in responses {
            match response {
                RangeResponse::Ranges(ranges) => {
                    for ranges in ranges.chunks(FRAME_RANGES) {
                        self.send(&Frame::Ranges(ranges.to_vec()));
                    }
                }
                RangeResponse::Digests(range, digests) => {
                    self.send(&Frame::Digests { range: Some(range), digests })
                }
            }
        }
    }

    /// Asks the peer to open these documents.
    pub(crate) fn want(&mut self, keys: &[Key]) {
        for keys in keys.chunks(MAX_PER_FRAME) {
            self.send(&Frame::Want(keys.to_vec()));
        }
    }

    /// Sends the request of a call. Returns `false` if too many frames are queued, because a full queue ends the link.
    #[cfg(feature = "quic")]
    pub(crate) fn send_request(&mut self, number: u64, bytes: &[u8]) -> bool {
        let has_room = self.outbox.bytes() < MAX_OUTBOX_BYTES / 4;
        if has_room {
            self.send_express(&Frame::Request { number, bytes });
        }
        has_room
    }

    #[cfg(feature = "quic")]
    pub(crate) fn send_response(&mut self, number: u64, bytes: &[u8]) {
        self.send_express(&Frame::Response { number, bytes });
    }

    fn send(&mut self, frame: &Frame<'_>) {
        let document = match frame {
            Frame::Open { number, .. }
            | Frame::Accept { number, .. }
            | Frame::Close { number, .. }
            | Frame::Early { number, .. } => self.numbers.get(number).cloned(),
            Frame::Tombstone(report) => report.name.as_deref().map(Arc::from),
            _ => None,
        };
        self.outbox.push(document, frame.encode());
    }

    /// Sends a frame that a caller waits for, or that no document may overtake.
    fn send_express(&mut self, frame: &Frame<'_>) {
        self.outbox.push_express(frame.encode());
    }

    fn add(&mut self, name: Arc<str>, mut substream: Substream<P>) {
        substream.is_awaited = self.is_expedited(&name);
        self.comparing += usize::from(substream.is_comparison);
        self.numbers.insert(substream.number, name.clone());
        self.substreams.insert(name, substream);
    }

    /// Takes part in a substream that the peer opened or accepted. Returns `false` if it has ended
    /// meanwhile. The driver connects the engine afterwards.
    pub(crate) fn begin(&mut self, name: &str, params: SubstreamParams, peer: P) -> bool {
        self.mark_shared(name);
        let Some(substream) = self.substreams.get_mut(name) else { return false };
        if substream.ours == HalfState::Closed
            || substream.theirs != HalfState::Open
            || substream.peer.is_some()
        {
            return false;
        }
        substream.peer = Some(peer);
        substream.reopen = None;
        if substream.ours == HalfState::Unopened {
            substream.ours = HalfState::Open;
            substream.is_used |= params.is_used;
            let number = substream.number;
            self.send(&Frame::Accept { number, params: self.compatible_params(params) });
        }
        true
    }

    /// Ends or declines a substream. Data of the peer arrives until the peer has ended it too. Returns
    /// `false` if this side has ended it before.
    pub(crate) fn close(&mut self, name: &str, reason: CloseReason<'_>) -> bool {
        let Some(substream) =
            self.substreams.get_mut(name).filter(|substream| substream.ours != HalfState::Closed)
        else {
            return false;
        };
        substream.ours = HalfState::Closed;
        substream.is_declined |= reason == CloseReason::Later;
        substream.has_failed = matches!(reason, CloseReason::Fault(_));
        let number = substream.number;
        substream.outgoing = None;
        self.fragmenting.retain(|parted| **parted != *name);
        self.schedule.remove(name);
        self.send(&Frame::Close { number, reason });
        true
    }

    /// Ends a substream, and ignores further data of the peer in it. Returns its engine, if it was connected.
    pub(crate) fn release(&mut self, name: &str, reason: CloseReason<'_>) -> Option<P> {
        self.close(name, reason);
        self.substreams.get_mut(name)?.peer.take()
    }

    /// Drops all substreams without sending a frame, because the link has closed. Returns those with an engine.
    pub(crate) fn reset(&mut self) -> Vec<P> {
        let fresh = Self::new(self.has_dialled(), self.keeps_all, self.parts.1 / MAX_FRAGMENTED);
        let ended = std::mem::replace(self, fresh);
        ended.substreams.into_values().filter_map(|substream| substream.peer).collect()
    }

    /// Processes a frame of the peer.
    ///
    /// # Errors
    /// If the peer violates the protocol of the link. An error in one document does not fail the link.
    pub(crate) fn handle<'a>(&mut self, bytes: &'a [u8]) -> Result<MuxEvent<'a, P>, PeerError> {
        let frame = Frame::decode(bytes)?;
        let is_unannounced = frame.is_about_deletions() && !self.shares_deletions();
        if is_unannounced || self.peer_keeps_all.is_some() == matches!(frame, Frame::Hello { .. }) {
            return Err(PeerError::Unexpected { frame: frame.name() });
        }
        self.silent_since = None;
        if self.outbox.bytes() > MAX_OUTBOX_BYTES {
            let found = self.outbox.bytes() as u64;
            let allowed = MAX_OUTBOX_BYTES as u64;
            return Err(PeerError::LimitExceeded { limit: "unread answers", found, allowed });
        }
        match frame {
            Frame::Hello { keeps_all } => {
                self.peer_keeps_all = Some(keeps_all);
                Ok(MuxEvent::Hello)
            }
            Frame::Ranges(ranges) => Ok(MuxEvent::Ranges(ranges)),
            Frame::Digests { range, digests } => Ok(MuxEvent::Digests(range, digests)),
            Frame::Early { number, bytes } => self.handle_early(number, bytes),
            Frame::Want(keys) => self.handle_want(keys),
            Frame::Tombstone(report) => Ok(MuxEvent::Tombstone(report)),
            Frame::Members(names) => Ok(MuxEvent::Members(names)),
            Frame::Sync(number) => Ok(MuxEvent::Sync(number)),
            Frame::Request { number, bytes } => Ok(MuxEvent::Request(number, bytes)),
            Frame::Response { number, bytes } => Ok(MuxEvent::Response(number, bytes)),
            Frame::Synced(number) => Ok(self.handle_synced(number)),
            Frame::Open { number, params, name } => self.handle_open(number, params, name),
            Frame::Accept { number, params } => {
                let (name, substream) = self.substream(number, "accept")?;
                if substream.theirs != HalfState::Unopened {
                    return Err(PeerError::Unexpected { frame: "accept" });
                }
                substream.theirs = HalfState::Open;
                substream.is_used |= params.is_used;
                Ok(if substream.ours == HalfState::Open {
                    MuxEvent::Opened(name, params)
                } else {
                    MuxEvent::Nothing
                })
            }
            Frame::Close { number, reason } => self.handle_close(number, reason),
            Frame::Inner { number, bytes } => self.handle_inner(number, bytes),
            Frame::Part { number, bytes } => self.handle_part(number, bytes),
            Frame::Datagram { number, bytes } => {
                self.route_to_engine(number, "digest", |peer| MuxEvent::Datagram(peer, bytes))
            }
        }
    }

    fn handle_open<'a>(
        &mut self,
        number: u64,
        params: SubstreamParams,
        name: &str,
    ) -> Result<MuxEvent<'a, P>, PeerError> {
        let is_theirs = number % 2 != self.next_number % 2;
        if !is_theirs || self.numbers.contains_key(&number) {
            return Err(PeerError::Unexpected { frame: "open" });
        }
        let Some((name, substream)) = self.substreams.get_key_value(name) else {
            let name: Arc<str> = name.into();
            self.add(name.clone(), Substream::new(number, HalfState::Unopened, HalfState::Open, params));
            if self.substreams.len() > MAX_SUBSTREAMS {
                self.close(&name, CloseReason::Later);
                return Ok(MuxEvent::Nothing);
            }
            return Ok(MuxEvent::Opened(name, params));
        };
        if substream.theirs != HalfState::Unopened {
            return Err(PeerError::Unexpected { frame: "open" });
        }
        let name = name.clone();
        self.numbers.insert(number, name.clone());
        let Some(substream) = self.substreams.get_mut(&name) else { return Ok(MuxEvent::Nothing) };
        substream.alias = Some(number);
        substream.theirs = HalfState::Open;
        substream.is_used |= params.is_used;
        Ok(if substream.ours == HalfState::Open { MuxEvent::Opened(name, params) } else { MuxEvent::Nothing })
    }

    fn handle_inner<'a>(&mut self, number: u64, bytes: &'a [u8]) -> Result<MuxEvent<'a, P>, PeerError> {
        let (_, substream) = self.substream(number, "frame")?;
        if substream.parts.is_empty() {
            return self.route_to_engine(number, "frame", |peer| MuxEvent::Frame(peer, bytes));
        }
        let mut whole = std::mem::take(&mut substream.parts);
        self.parts.0 -= whole.len();
        whole.extend_from_slice(bytes);
        self.route_to_engine(number, "frame", |peer| MuxEvent::Reassembled(peer, whole))
    }

    fn handle_part<'a>(&mut self, number: u64, bytes: &[u8]) -> Result<MuxEvent<'a, P>, PeerError> {
        let total = self.parts.0 + bytes.len();
        let allowed = self.parts.1;
        let (_, substream) = self.substream(number, "part")?;
        let frame_len = substream.parts.len() + bytes.len();
        if total > allowed || frame_len > allowed / MAX_FRAGMENTED {
            let allowed = (allowed / MAX_FRAGMENTED) as u64;
            return Err(PeerError::LimitExceeded { limit: "max_frame", found: frame_len as u64, allowed });
        }
        if substream.theirs != HalfState::Open {
            return Err(PeerError::Unexpected { frame: "part" });
        }
        substream.parts.extend_from_slice(bytes);
        self.parts.0 = total;
        Ok(MuxEvent::Nothing)
    }

    fn handle_close<'a>(
        &mut self,
        number: u64,
        reason: CloseReason<'a>,
    ) -> Result<MuxEvent<'a, P>, PeerError> {
        let (name, substream) = self.substream(number, "shut")?;
        if substream.theirs == HalfState::Closed {
            return Err(PeerError::Unexpected { frame: "shut" });
        }
        substream.theirs = HalfState::Closed;
        let peer = substream.peer.take();
        let is_over = substream.ours == HalfState::Closed;
        // If this side had no capacity for the document, or has rejected it, it must not retry at once.
        let reason = match reason {
            _ if substream.is_declined => CloseReason::Later,
            CloseReason::Idle(_) if substream.has_failed => CloseReason::Fault(""),
            reason => reason,
        };
        substream.is_declined = reason == CloseReason::Later;
        if reason == CloseReason::Absent {
            self.shared.remove(&name);
        }
        // A declined substream lasts until the backlog has its document, so that no other thread misses both.
        if is_over && reason != CloseReason::Later {
            self.end(&name);
        }
        // Otherwise the driver responds with the state hash, once it has disconnected the engine.
        Ok(MuxEvent::Ended(name, peer, reason))
    }

    /// Responds to the peer's `close`, unless this side has sent its own, and removes the substream.
    pub(crate) fn finish_close(&mut self, name: &str, reason: CloseReason<'_>) {
        if self.substreams.get(name).is_some_and(|substream| substream.theirs == HalfState::Closed) {
            self.close(name, reason);
            self.end(name);
        }
    }

    fn end(&mut self, name: &str) {
        self.take_early(name);
        let Some(substream) = self.substreams.remove(name) else { return };
        self.comparing -= usize::from(substream.is_comparison);
        self.parts.0 -= substream.parts.len();
        self.numbers.remove(&substream.number);
        if let Some(alias) = substream.alias {
            self.numbers.remove(&alias);
        }
        if substream.is_declined {
            // The next document would find no capacity either, so leave the retry to a timer or the end of another
            // substream.
            if let Some(params) = substream.reopen {
                self.deferred.insert(name.into(), params);
            }
            return;
        }
        self.window = (self.window + 1).min(MAX_COMPARED);
        if let Some(params) = substream.reopen {
            self.open(name, params);
        }
        self.resume();
    }

    /// Defers a document because one side has no capacity for it, and shrinks the window. It is reopened when another
    /// substream has ended.
    pub(crate) fn defer(&mut self, name: &str, params: SubstreamParams) {
        self.window = (self.comparing / 2).max(1);
        self.deferred.insert(name.into(), params);
    }

    /// Opens deferred substreams, as far as the window allows.
    pub(crate) fn resume(&mut self) {
        while self.comparing < self.window
            && let Some((next, params)) = self.deferred.pop_first()
        {
            self.open(&next, params);
            if params.is_used {
                // A substream in use does not count against the window, so the loop would open all of them.
                break;
            }
        }
    }

    /// Returns whether documents wait for capacity.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Returns whether the peer keeps all documents. `None` if the link is down or the peer is not a host.
    pub(crate) fn peer_keeps_all(&self) -> Option<bool> {
        self.peer_keeps_all
    }

    pub(crate) fn keeps_all(&self) -> bool {
        self.keeps_all
    }

    /// Returns whether the peer has a document, or keeps all.
    pub(crate) fn peer_accepts(&self, name: &str) -> bool {
        self.peer_keeps_all == Some(true) || self.shared.contains(name)
    }

    /// Returns whether there may be new output.
    pub(crate) fn has_frames(&self) -> bool {
        self.outbox.bytes() > 0 || !self.ready.is_empty() || !self.deletions.queued.is_empty()
    }

    /// Returns the documents of all substreams, and those that wait for one.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.substreams.keys().chain(self.deferred.keys())
    }

    /// Returns the documents of all substreams with an engine.
    pub(crate) fn substreams(&self) -> Vec<(Arc<str>, P)> {
        let substreams = self.substreams.iter();
        substreams.filter_map(|(name, substream)| Some((name.clone(), substream.peer.clone()?))).collect()
    }

    /// Returns the engine of the substream for a document, until that substream ends.
    pub(crate) fn engine(&self, name: &str) -> Option<&P> {
        self.substreams.get(name)?.peer.as_ref()
    }

    /// Returns whether this side has dialled.
    pub(crate) fn has_dialled(&self) -> bool {
        self.next_number.is_multiple_of(2)
    }

    /// Returns whether a document has a substream that is open, or closing and to be opened again.
    pub(crate) fn is_open_or_reopening(&self, name: &str) -> bool {
        self.is_open(name) || self.substreams.get(name).is_some_and(|substream| substream.reopen.is_some())
    }

    /// Returns whether this side takes part in a substream.
    pub(crate) fn is_open(&self, name: &str) -> bool {
        self.substreams.get(name).is_some_and(|substream| substream.ours == HalfState::Open)
    }

    /// Returns whether a program uses the document of this substream, here or at the peer.
    pub(crate) fn is_used(&self, name: &str) -> bool {
        self.substreams.get(name).is_some_and(|substream| substream.is_used)
    }

    /// Returns the substream with this number.
    fn substream(
        &mut self,
        number: u64,
        frame: &'static str,
    ) -> Result<(Arc<str>, &mut Substream<P>), PeerError> {
        let unexpected = PeerError::Unexpected { frame };
        let Some(name) = self.numbers.get(&number) else { return Err(unexpected) };
        let substream = self.substreams.get_mut(name).ok_or(unexpected)?;
        Ok((name.clone(), substream))
    }

    fn route_to_engine<'a>(
        &mut self,
        number: u64,
        frame: &'static str,
        event: impl FnOnce(P) -> MuxEvent<'a, P>,
    ) -> Result<MuxEvent<'a, P>, PeerError> {
        let (_, substream) = self.substream(number, frame)?;
        if substream.theirs != HalfState::Open {
            return Err(PeerError::Unexpected { frame });
        }
        // Without an engine, this side has declined the substream.
        Ok(substream.peer.clone().map_or(MuxEvent::Nothing, event))
    }
}

/// Wraps an engine's frame or datagram for the substream with this number.
pub(crate) fn wrap_frame(number: u64, bytes: &[u8], is_datagram: bool) -> Vec<u8> {
    match is_datagram {
        true => Frame::Datagram { number, bytes }.encode(),
        false => Frame::Inner { number, bytes }.encode(),
    }
}

#[cfg(test)]
mod tests;
