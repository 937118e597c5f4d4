//! A host's policy for one link: when it opens, accepts and closes substreams.
//!
//! The driver and the simulator both call these functions (I17). They hold no lock while they read a document.

mod comparison;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use self::comparison::{compare_all, handle_digests, handle_ranges, open_differing, send_fence};
use super::backlog::{Backlog, STALL_TIMEOUT};
use super::mux::notes::Note;
use super::mux::{CloseReason, MAX_COMPARED, Mux, MuxEvent, SubstreamParams, TombstoneReport};
use crate::host::proto::deletion::{Horizon, Tombstones};
use crate::host::proto::digest::{Digest, Range};
use crate::proto::error::{FrameError, PeerError};
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::peer_id::PeerId;
use crate::proto::readiness::status_note::Times;
use crate::proto::status::PeerStatus;
use crate::proto::time::Now;

/// The backoff before the hosts retry a document after an error.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The backoff if one of the hosts had no memory for the document, and no other substream has ended.
pub(crate) const RESUME_AFTER: Duration = Duration::from_secs(1);

/// If no document arrives for this long, a host looks for the chunks of a large one.
const LONG_TRANSFER: Duration = Duration::from_secs(5);

/// One link of a host, and the documents of the host as the peer may see them.
pub(crate) trait LinkContext {
    /// The connection of an engine to the peer.
    type Peer: Clone;

    fn mux<R>(&mut self, change: impl FnOnce(&mut Mux<Self::Peer>) -> R) -> R;
    fn backlog<R>(&mut self, change: impl FnOnce(&mut Backlog) -> R) -> R;
    fn tombstones<R>(&self, read: impl FnOnce(&Tombstones) -> R) -> R;
    fn may_see(&self, name: &str) -> bool;
    /// Returns whether a test holds for another link whose peer may see a document.
    fn any_other(&mut self, name: &str, test: impl Fn(&Mux<Self::Peer>, &Backlog) -> bool) -> bool;
    fn now(&self) -> Duration;
    fn wall_ms(&self) -> u64;
    fn key_of(&self, name: &str) -> Key;
    fn name_of(&self, key: &Key) -> Option<String>;
    /// Returns the digests of the visible documents among these, sorted.
    fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest>;
    /// Returns `None` if the host lacks the document, or if the peer may not see it.
    fn params(&self, name: &str) -> Option<SubstreamParams>;
    fn state_hash_of(&self, name: &str) -> Option<u64>;
    /// Returns the names of the documents in memory.
    fn loaded(&self) -> Vec<String>;
    /// Makes the next change of a loaded document call [`on_change`] for each link.
    fn watch(&mut self, name: &str);
    /// Takes an output from the engine of a substream.
    fn output<R>(
        &mut self,
        peer: &Self::Peer,
        take: impl FnOnce(&mut Machine, PeerId, Now) -> Option<R>,
    ) -> Option<R>;
    /// Disconnects an engine. Returns whether one side could only read.
    fn detach(&mut self, peer: Self::Peer) -> bool;
    /// Calls [`Backlog::mark_equal`] if the document still has this state hash.
    fn confirm(&mut self, name: &str, state: u64);
    /// Lets the host review all its links now.
    fn review_host(&mut self);
}

/// The work that remains for the host after a frame.
pub(crate) enum Action<'a, P> {
    Nothing,
    /// Load the document if [`admit`](super::eviction::admit) allows it, and call [`Mux::begin`]. Otherwise close the
    /// substream.
    Attach(Arc<str>, SubstreamParams),
    /// Pass the data to the engine of this peer.
    Deliver(P, Payload<'a>),
    /// Call [`Mux::resume`] after [`RESUME_AFTER`].
    Resume,
    /// Report the peer's error, and call [`open`] after [`RETRY_AFTER`].
    Retry(Arc<str>, &'a str),
    /// Call [`apply_metadata`](crate::host::proto::tasks::links::apply_metadata) before the next frame.
    Apply(Metadata),
    /// Call [`ack_sync`](crate::host::proto::tasks::expiry::ack_sync).
    Sync(u64),
    /// Pass the request of the call with this number to the program.
    Request(u64, &'a [u8]),
    /// Pass the response to its caller.
    Response(u64, &'a [u8]),
}

/// The content of a frame that concerns the whole host.
pub(crate) enum Metadata {
    Horizon(Horizon),
    Members(Vec<String>),
    Tombstone(TombstoneReport),
    Note(Times),
}

/// Data for an engine.
pub(crate) enum Payload<'a> {
    Frame(&'a [u8]),
    Reassembled(Vec<u8>),
    Early(Vec<u8>),
    Datagram(&'a [u8]),
}

impl Payload<'_> {
    #[cfg(feature = "sim")]
    pub(crate) fn is_confirmation(&self) -> bool {
        matches!(self, Self::Frame(bytes) if crate::proto::frame::is_confirmation(bytes))
    }

    pub(crate) fn deliver(&self, engine: &mut Machine, peer: PeerId, now: Now) -> Result<(), PeerError> {
        match self {
            Self::Frame(bytes) => engine.handle_frame(peer, bytes, now),
            Self::Reassembled(bytes) => engine.handle_frame(peer, bytes, now),
            Self::Early(bytes) => {
                engine.handle_early(peer, bytes, now);
                Ok(())
            }
            Self::Datagram(bytes) => engine.handle_datagram(peer, bytes, now),
        }
    }
}

/// Processes a frame of the peer.
///
/// # Errors
/// If the peer violates the protocol of the link.
pub(crate) fn handle<'a, H: LinkContext>(
    link: &mut H,
    frame: &'a [u8],
) -> Result<Action<'a, H::Peer>, PeerError> {
    match link.mux(|mux| mux.handle(frame))? {
        MuxEvent::Nothing => {
            let flushed = link.mux(|mux| mux.flushed());
            link.backlog(|backlog| backlog.record_flush(flushed));
        }
        MuxEvent::Hello => on_hello(link),
        MuxEvent::Ranges(ranges) => handle_ranges(link, &ranges),
        MuxEvent::Digests(range, digests) => handle_digests(link, range, &digests),
        MuxEvent::Want(keys) => {
            for key in keys {
                open_differing(link, key);
            }
        }
        MuxEvent::Note(note) => {
            let now = Now { mono: link.now(), wall_ms: link.wall_ms() };
            let times = if let Note::Status(theirs) = &note { theirs.times } else { Times::default() };
            link.mux(|mux| mux.notes.receive(note, now));
            return Ok(Action::Apply(Metadata::Note(times)));
        }
        MuxEvent::KeepsTombstones(theirs) => {
            on_tombstone_support(link);
            return Ok(Action::Apply(Metadata::Horizon(theirs)));
        }
        MuxEvent::Horizon(theirs) => return Ok(Action::Apply(Metadata::Horizon(theirs))),
        MuxEvent::Members(names) => return Ok(Action::Apply(Metadata::Members(names))),
        MuxEvent::Tombstone(report) => {
            if report.name.as_ref().is_some_and(|name| link.key_of(name) != report.key) {
                return Err(FrameError::Value.into());
            }
            return Ok(Action::Apply(Metadata::Tombstone(report)));
        }
        MuxEvent::Sync(number) => return Ok(Action::Sync(number)),
        MuxEvent::Request(number, bytes) => return Ok(Action::Request(number, bytes)),
        MuxEvent::Response(number, bytes) => return Ok(Action::Response(number, bytes)),
        MuxEvent::Opened(name, theirs) => {
            // The substream of a document in use can arrive before its digest.
            let key = link.key_of(&name);
            if link.name_of(&key).is_none() && both_keep_all(link) {
                record_new(link, &[key]);
            }
            record_open(link, &name);
            return Ok(Action::Attach(name, theirs));
        }
        MuxEvent::Frame(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Frame(bytes))),
        MuxEvent::Reassembled(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Reassembled(bytes))),
        MuxEvent::Early(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Early(bytes))),
        MuxEvent::Datagram(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Datagram(bytes))),
        MuxEvent::Ended(name, peer, reason) => {
            let is_restricted = peer.is_some_and(|peer| link.detach(peer));
            return Ok(handle_close(link, name, reason, is_restricted));
        }
    }
    Ok(Action::Nothing)
}

/// Opens a substream, if this host has the document and the peer may see it.
pub(crate) fn open(link: &mut impl LinkContext, name: &str) {
    if let Some(params) = link.params(name) {
        link.mux(|mux| mux.open(name, params));
    }
}

/// Opens a substream for a document that the application begins to use, unless the peer pushes each change anyway.
///
/// Two hosts that keep all documents compare them at the start of their link, and open a substream with each later change. A
/// substream for a read would only load the document on the peer.
pub(crate) fn open_for_use(link: &mut impl LinkContext, name: &str) {
    let key = link.key_of(name);
    let is_in_sync =
        link.backlog(|backlog| backlog.is_compared() && !backlog.is_expected(&key) && !backlog.lacks(&key));
    // A running substream must learn of the use, or it would end after a second.
    if !is_in_sync || !both_keep_all(link) || link.mux(|mux| mux.is_open(name)) {
        open(link, name);
    }
}

/// Finds the documents that the peer may see from now on. A running comparison can have passed them, so another one follows.
pub(crate) fn access_changed(link: &mut impl LinkContext) {
    link.backlog(|backlog| backlog.has_new_access = true);
    compare_again(link);
}

/// Compares all documents again, if both hosts keep all.
fn compare_again(link: &mut impl LinkContext) {
    if link.backlog(|backlog| backlog.is_compared()) && both_keep_all(link) {
        link.backlog(Backlog::compare_again);
        compare_all(link);
    }
}

fn both_keep_all(link: &mut impl LinkContext) -> bool {
    link.mux(|mux| mux.keeps_all() && mux.peer_keeps_all() == Some(true))
}

/// Asks the peer to send a document before others, because a caller here waits for it.
pub(crate) fn expedite(link: &mut impl LinkContext, name: &str) {
    let key = link.key_of(name);
    let now = link.now();
    if link.may_see(name) && (both_keep_all(link) || link.mux(|mux| mux.is_open(name))) {
        let has_document = link.name_of(&key).is_some();
        link.mux(|mux| mux.fetch(name, key, has_document, now));
    }
}

/// Opens a substream for a caller that waits for a copy. `early_data` returns [`Machine::early_data`] of the present document
/// of the name, unless a deletion of it is in progress.
pub(crate) fn open_for_copy<H: LinkContext>(
    link: &mut H,
    name: &str,
    early_data: impl FnOnce(&H) -> Option<Vec<u8>>,
) {
    let Some(params) = link.params(name) else { return };
    let pending = link.mux(|mux| {
        mux.open(name, params);
        mux.prioritise(name);
        mux.pending_open(name)
    });
    if let Some(number) = pending
        && let Some(bytes) = early_data(link)
        && let Some(params) = link.params(name)
    {
        link.mux(|mux| mux.send_early(name, (number, params.deletions), &bytes));
    }
}

/// Opens a substream for a changed document, if the peer has the document.
pub(crate) fn on_change(link: &mut impl LinkContext, name: &str) {
    if let Some(params) = link.params(name) {
        link.mux(|mux| mux.open_if_shared(name, params));
    }
}

/// Returns the input that connects the engine of a document to the peer of this name, on the terms of this host.
pub(crate) fn connect<'a, H: LinkContext>(
    link: &mut H,
    document: &str,
    (peer, name): (PeerId, &'a str),
    ours: SubstreamParams,
) -> impl FnOnce(&mut Machine, Now) + use<'a, H> {
    let key = link.key_of(document);
    let (activity, keeps_all) = link.mux(|mux| (mux.activity.clone(), mux.peer_keeps_all() == Some(true)));
    // Without another donor, the log saves a round trip.
    let has_other_donors = keeps_all
        && link.backlog(|backlog| backlog.lacks_old(&key))
        && link.any_other(document, |mux, backlog| {
            mux.peer_keeps_all() == Some(true) && backlog.is_compared() && !backlog.lacks(&key)
        });
    move |engine, now| {
        if ours.is_read_only {
            engine.connected_guest(peer, name, false, now);
        } else {
            engine.connected(peer, name, now);
        }
        engine.measure_link(peer, activity);
        engine.mark_substream(peer, has_other_donors);
    }
}

/// Closes an idle substream. The next change opens another one. Returns whether it was open.
pub(crate) fn close_idle(link: &mut impl LinkContext, name: &str, state: u64) -> bool {
    // A peer that has not accepted the substream yet is slow, and may lack the whole document.
    let was_open = link.mux(|mux| mux.engine(name).is_some() && mux.close(name, CloseReason::Idle(state)));
    if was_open {
        watch_from(link, name, state);
    }
    was_open
}

/// Updates the backlog of a loaded document, which has this many new updates. `measured` is from
/// [`Machine::sync_status`], if the engine is connected to the peer.
pub(crate) fn track(
    link: &mut impl LinkContext,
    name: &str,
    new_updates: u64,
    measured: Option<(PeerStatus, bool)>,
) {
    let key = link.key_of(name);
    let now = link.now();
    if let Some((peer, has_all)) = measured {
        link.backlog(|backlog| backlog.update_lag(key, &peer, has_all, now));
    } else if new_updates > 0 && link.mux(|mux| mux.peer_accepts(name)) && link.params(name).is_some() {
        link.backlog(|backlog| backlog.record_updates(key, new_updates, now));
    }
}

/// Starts the work that clears the backlog: a substream for each document, and a *sync* for the tombstones.
///
/// This also clears stale entries. A host records a change with some delay, and by then a comparison can have found the
/// documents equal without naming them.
pub(crate) fn drain_backlog(link: &mut impl LinkContext) {
    if !link.backlog(|backlog| backlog.is_compared()) {
        return;
    }
    flush_tombstones(link);
    if link.mux(|mux| mux.has_deferred()) {
        return;
    }
    for key in link.backlog(|backlog| backlog.awaited().collect::<Vec<_>>()) {
        match link.name_of(&key).and_then(|name| Some((link.params(&name)?, name))) {
            Some((params, name)) => link.mux(|mux| mux.open(&name, params)),
            None => link.backlog(|backlog| backlog.mark_delivered(&key)),
        }
    }
}

/// Sends the rest of the tombstones in the backlog, and asks the peer to store all.
fn flush_tombstones(link: &mut impl LinkContext) {
    if link.backlog(|backlog| backlog.needs_flush()) {
        let now = link.now();
        for key in link.backlog(|backlog| backlog.unsent()) {
            link.mux(|mux| mux.queue_tombstone(key));
            if let Some(flush) = link.mux(|mux| mux.next_flush()) {
                link.backlog(|backlog| backlog.tombstone_sent(key, flush, now));
            }
        }
        // Send a new *sync* each time, because a peer whose store has failed acknowledges only a later one.
        link.mux(Mux::sync);
    }
}

/// Returns this host's tombstone of a document, which can be empty.
pub(super) fn tombstone_report(link: &impl LinkContext, key: Key, name: Option<&str>) -> TombstoneReport {
    let has_document = link.name_of(&key).is_some_and(|name| link.params(&name).is_some());
    let record = link.tombstones(|tombstones| tombstones.record(&key));
    TombstoneReport { key, name: name.map(str::to_owned), has_document, record }
}

/// Records that the peer has a tombstone in memory, or is about to receive it.
pub(super) fn tombstone_sent(link: &mut impl LinkContext, key: Key) {
    let now = link.now();
    let exists = link.tombstones(|tombstones| tombstones.contains(&key));
    if exists && let Some(flush) = link.mux(|mux| mux.next_flush()) {
        link.backlog(|backlog| backlog.tombstone_sent(key, flush, now));
    }
}

/// Drains the backlog, and compares the documents again if missing ones do not arrive. Call this about once a second.
pub(crate) fn tick(link: &mut impl LinkContext) {
    drain_backlog(link);
    forget_purged(link);
    probe_deleted(link);
    follow_transfers(link);
    let now = link.now();
    link.mux(|mux| mux.forget_probes(now));
    link.backlog(|backlog| backlog.probes.expire(now));
    if link.mux(|mux| now < mux.activity.received.last_progress() + STALL_TIMEOUT) && is_receiving(link, now)
    {
        return;
    }
    if link.backlog(|backlog| backlog.overdue(now).is_some()) && both_keep_all(link) {
        return compare_again(link);
    }
    let Some(missing) = link.backlog(|backlog| backlog.take_overdue(now)) else { return };
    send_fence(link);
    for key in missing {
        if link.name_of(&key).is_some_and(|name| link.mux(|mux| mux.is_open(&name))) {
            link.backlog(|backlog| backlog.mark_missing(key, now));
        }
    }
}

/// Counts the chunks of new documents as progress. Otherwise a host would stop waiting for a large one on a slow link.
fn follow_transfers(link: &mut impl LinkContext) {
    let now = link.now();
    if link.backlog(|backlog| now < backlog.last_progress() + LONG_TRANSFER || !backlog.lacks_new()) {
        return;
    }
    for name in link.loaded() {
        let key = link.key_of(&name);
        if link.backlog(|backlog| backlog.is_new(&key))
            && let Some(peer) = link.mux(|mux| mux.engine(&name).cloned())
            && let Some(at) = link.output(&peer, |engine, _, _| engine.last_chunk_at())
        {
            link.backlog(|backlog| backlog.chunk_arrived(at));
        }
    }
}

/// Returns whether an overdue document has a substream. That document is then large, or queued behind other data.
fn is_receiving(link: &mut impl LinkContext, now: Duration) -> bool {
    let overdue: Vec<Key> =
        link.backlog(|backlog| backlog.overdue(now).into_iter().flatten().copied().collect());
    overdue.iter().any(|key| link.name_of(key).is_some_and(|name| link.mux(|mux| mux.is_open(&name))))
}

/// Compares the documents again if the peer has become complete while this host is not, or if this host has `resumed`
/// or changed its access rule since the last comparison. Call this about once a second.
pub(crate) fn renew_comparison(link: &mut impl LinkContext, resumed: Option<Duration>) {
    if link.backlog(|backlog| backlog.predates(resumed)) {
        restart_substreams(link);
        link.backlog(|backlog| backlog.record_pause(resumed));
    }
    let is_outdated = link.backlog(|backlog| backlog.started_at() < resumed || backlog.has_new_access);
    if link.backlog(|backlog| backlog.is_compared())
        && (link.mux(|mux| mux.notes.take_new_trust()) || is_outdated)
    {
        compare_again(link);
    }
}

/// Closes all substreams with another host after a pause, because their engines would take an old version vector of the peer for
/// its present one. Those of differing documents open again.
fn restart_substreams(link: &mut impl LinkContext) {
    if !both_keep_all(link) {
        return;
    }
    for (name, _) in link.mux(|mux| mux.substreams()) {
        if let Some(state) = link.state_hash_of(&name)
            && let Some(peer) = link.mux(|mux| mux.release(&name, CloseReason::Idle(state)))
        {
            link.detach(peer);
        }
    }
}

/// Probes deferred documents that were deleted, so that they do not accumulate in the backlog. The response shows
/// whether a document was re-created.
fn probe_deleted(link: &mut impl LinkContext) {
    let mut keys: Vec<Key> =
        link.backlog(|backlog| backlog.deferred().keys().take(MAX_COMPARED).copied().collect());
    link.tombstones(|tombstones| keys.retain(|key| tombstones.record(key).deletions_hash() != 0));
    let now = link.now();
    link.mux(|mux| mux.probe(&keys, now));
}

/// Removes purged tombstones from the backlog, so that they do not accumulate.
fn forget_purged(link: &mut impl LinkContext) {
    let limit = 2 * link.tombstones(Tombstones::len);
    let stored = link.backlog(|backlog| {
        let stored = backlog.stored_tombstones();
        if stored.len() > limit { stored.clone() } else { BTreeSet::new() }
    });
    for key in stored {
        if !link.tombstones(|tombstones| tombstones.contains(&key)) {
            link.backlog(|backlog| backlog.stored_tombstones().remove(&key));
        }
    }
}

/// Starts to compare the documents of the two hosts.
fn on_hello(link: &mut impl LinkContext) {
    if link.tombstones(Tombstones::is_enabled) {
        let ours = link.tombstones(Tombstones::horizon);
        link.mux(|mux| mux.announce_deletions(ours));
    }
    let loaded = link.loaded();
    // The peer has no substream for documents that do not differ. The next change opens one.
    for name in &loaded {
        link.watch(name);
    }
    let (keeps_all, theirs, dialled) =
        link.mux(|mux| (mux.keeps_all(), mux.peer_keeps_all(), mux.has_dialled()));
    if !keeps_all {
        let digests = link.digests(Range::ALL.keys());
        link.mux(|mux| mux.send_digests(&digests));
        send_fence(link);
    } else if theirs == Some(false) {
        send_fence(link);
    } else if dialled {
        compare_all(link);
    }
    // The peer may not have these documents yet, so it must learn which ones are in use.
    for name in &loaded {
        if link.params(name).is_some_and(|params| params.is_used) {
            open(link, name);
        }
    }
}

/// Sends the member list to a peer that has announced tombstone support. A host that keeps only some documents also
/// sends the digests of its tombstones.
fn on_tombstone_support(link: &mut impl LinkContext) {
    let members = link.tombstones(|tombstones| tombstones.host_record().members());
    link.mux(|mux| mux.send_members(members));
    if !link.mux(|mux| mux.keeps_all()) {
        let digests = link.tombstones(|tombstones| tombstones.digests(Range::ALL.keys()));
        link.mux(|mux| mux.send_digests(&digests));
    }
}

/// Records documents of the peer that this host lacks entirely.
fn record_new(link: &mut impl LinkContext, keys: &[Key]) {
    if link.backlog(|backlog| backlog.record_new(keys)) {
        // The store must record a join before it gets the first document.
        link.review_host();
    }
}

/// Records a difference when the peer opens a substream. A host that keeps only some documents gets no digests, so this
/// is its only signal.
fn record_open(link: &mut impl LinkContext, name: &str) {
    if link.mux(|mux| mux.keeps_all())
        || link.backlog(|backlog| backlog.is_compared())
        || link.params(name).is_none()
    {
        return;
    }
    let key = link.key_of(name);
    let now = link.now();
    link.backlog(|backlog| {
        backlog.mark_peer_behind(key, now);
        backlog.mark_missing(key, now);
    });
}

/// Ends a substream that the peer has closed. Opens another one if the two documents differ. If one side may only
/// read, they can differ forever.
fn handle_close<'a, H: LinkContext>(
    link: &mut H,
    name: Arc<str>,
    reason: CloseReason<'a>,
    is_restricted: bool,
) -> Action<'a, H::Peer> {
    let key = link.key_of(&name);
    let now = link.now();
    let state = link.state_hash_of(&name);
    if reason == CloseReason::Later {
        link.backlog(|backlog| backlog.defer(key, name.clone()));
    } else if reason == CloseReason::Absent {
        link.backlog(|backlog| backlog.closed_as_absent(key));
    }
    link.mux(|mux| mux.finish_close(&name, state.map_or(CloseReason::Absent, CloseReason::Idle)));
    let Some(state) = state else {
        if reason == CloseReason::Later {
            // The peer offers the document again. Deferred documents of this host need the timer.
            return Action::Resume;
        }
        let keeps_all = link.mux(|mux| mux.keeps_all());
        let is_wanted =
            link.backlog(|backlog| backlog.is_missing(&key) || keeps_all && backlog.probes.is_found(&key));
        if matches!(reason, CloseReason::Idle(_)) && is_wanted {
            // The peer can close a substream before this host has accepted it.
            link.mux(|mux| mux.want(&[key]));
        } else {
            link.backlog(|backlog| backlog.forget(&key, now));
        }
        return Action::Nothing;
    };
    match reason {
        CloseReason::Idle(theirs) if theirs == state => link.confirm(&name, state),
        CloseReason::Idle(_) if !is_restricted => {
            open(link, &name);
            return Action::Nothing;
        }
        CloseReason::Absent if !link.mux(|mux| mux.peer_accepts(&name)) || link.params(&name).is_none() => {
            link.backlog(|backlog| backlog.forget(&key, now));
        }
        CloseReason::Idle(_) | CloseReason::Absent => {
            link.backlog(|backlog| backlog.mark_rejected(&key, now))
        }
        CloseReason::Later => {
            if let Some(params) = link.params(&name) {
                link.mux(|mux| mux.defer(&name, params));
            }
            return Action::Resume;
        }
        CloseReason::Fault(text) => {
            link.backlog(|backlog| backlog.mark_failed(&key, now));
            // Only the rejected side retries.
            return if text.is_empty() { Action::Nothing } else { Action::Retry(name, text) };
        }
    }
    watch_from(link, &name, state);
    Action::Nothing
}

/// Opens another substream with the next change of the document after this state.
fn watch_from(link: &mut impl LinkContext, name: &str, state: u64) {
    link.watch(name);
    // An update that came before this line opens no substream by itself.
    if link.state_hash_of(name) != Some(state) {
        on_change(link, name);
    }
}

#[cfg(test)]
mod tests;
