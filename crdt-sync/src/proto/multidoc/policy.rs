//! The decisions of a host about one link: when it opens, answers and closes substreams.
//!
//! The driver and the simulator both call these functions (I17). They hold no lock while they read a document.

mod comparison;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use self::comparison::{compare_all, fence, handle_digests, handle_ranges, open_differing};
use super::backlog::{Backlog, STALLED};
use super::mux::notes::Note;
use super::mux::{CloseReason, MAX_COMPARED, Mux, MuxEvent, Report, Terms};
use crate::proto::digest::{Digest, Key, Range};
use crate::proto::error::{FrameError, PeerError};
use crate::proto::machine::Machine;
use crate::proto::peer_id::PeerId;
use crate::proto::status::PeerStatus;
use crate::proto::time::Now;
use crate::proto::tombstones::{Horizon, Times, Tombstones};

/// After a fault, the hosts wait this long before they try the document again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The same if one of them had no memory for the document, and no other substream has ended.
pub(crate) const RESUME_AFTER: Duration = Duration::from_secs(1);

/// If no document arrives for this long, a host looks for the chunks of a large one.
const LONG_TRANSFER: Duration = Duration::from_secs(5);

/// The text with which version 0.1.1 ends a substream whose hello is late.
const OLD_HELLO_TIMEOUT: &str = "timed out waiting for the peer's hello";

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
    fn terms(&self, name: &str) -> Option<Terms>;
    fn state_of(&self, name: &str) -> Option<u64>;
    /// Returns the names of the documents in memory.
    fn loaded(&self) -> Vec<String>;
    /// Lets the next change of a loaded document call [`changed`] for each link.
    fn watch(&mut self, name: &str);
    /// Takes an output from the engine of a substream.
    fn output<R>(
        &mut self,
        peer: &Self::Peer,
        take: impl FnOnce(&mut Machine, PeerId, Now) -> Option<R>,
    ) -> Option<R>;
    /// Disconnects an engine. Returns whether one side could only read.
    fn detach(&mut self, peer: Self::Peer) -> bool;
    /// Calls [`Backlog::equal`] if the document still has this state hash.
    fn confirm(&mut self, name: &str, state: u64);
    /// Lets the host review all its links now.
    fn review_host(&mut self);
}

/// The work that remains for the host after a frame.
pub(crate) enum Action<'a, P> {
    Nothing,
    /// Load the document if [`admit`](super::eviction::admit) allows it, and call [`Mux::begin`]. Otherwise close the
    /// substream.
    Attach(Arc<str>, Terms),
    /// Pass the data to the engine of this peer.
    Deliver(P, Payload<'a>),
    /// Call [`Mux::resume`] after [`RESUME_AFTER`].
    Resume,
    /// Report the fault of the peer, and call [`open`] after [`RETRY_AFTER`].
    Retry(Arc<str>, &'a str),
    /// Call [`learn`](crate::proto::duties::links::learn) before the next frame.
    Learn(News),
    /// Call [`answer_sync`](crate::proto::duties::expiry::answer_sync).
    Sync(u64),
}

/// The content of a frame that concerns the whole host.
pub(crate) enum News {
    Horizon(Horizon),
    Members(Vec<String>),
    Tombstone(Report),
    Note(Times),
}

/// Data for an engine.
pub(crate) enum Payload<'a> {
    Frame(&'a [u8]),
    Long(Vec<u8>),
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
            Self::Long(bytes) => engine.handle_frame(peer, bytes, now),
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
/// If the peer breaks a rule of the link.
pub(crate) fn handle<'a, H: LinkContext>(
    port: &mut H,
    frame: &'a [u8],
) -> Result<Action<'a, H::Peer>, PeerError> {
    match port.mux(|mux| mux.handle(frame))? {
        MuxEvent::Nothing => {
            let flushed = port.mux(|mux| mux.flushed());
            port.backlog(|backlog| backlog.flushed(flushed));
        }
        MuxEvent::Greeted => greet(port),
        MuxEvent::Ranges(ranges) => handle_ranges(port, &ranges),
        MuxEvent::Digests(range, digests) => handle_digests(port, range, &digests),
        MuxEvent::Want(keys) => keys.into_iter().for_each(|key| open_differing(port, key)),
        MuxEvent::Note(note) => {
            let now = Now { mono: port.now(), wall_ms: port.wall_ms() };
            let times = if let Note::Standing(theirs) = &note { theirs.times } else { Times::default() };
            port.mux(|mux| mux.notes.receive(note, now));
            return Ok(Action::Learn(News::Note(times)));
        }
        MuxEvent::Deletes(theirs) => {
            greet_deleter(port);
            return Ok(Action::Learn(News::Horizon(theirs)));
        }
        MuxEvent::Horizon(theirs) => return Ok(Action::Learn(News::Horizon(theirs))),
        MuxEvent::Members(names) => return Ok(Action::Learn(News::Members(names))),
        MuxEvent::Tombstone(report) => {
            if report.name.as_ref().is_some_and(|name| port.key_of(name) != report.key) {
                return Err(FrameError::Value.into());
            }
            return Ok(Action::Learn(News::Tombstone(report)));
        }
        MuxEvent::Sync(number) => return Ok(Action::Sync(number)),
        MuxEvent::Asked(name, theirs) => {
            // A document that is in use comes before its digest.
            let key = port.key_of(&name);
            if port.name_of(&key).is_none() && are_both_keepers(port) {
                note_new(port, &[key]);
            }
            note_request(port, &name);
            return Ok(Action::Attach(name, theirs));
        }
        MuxEvent::Frame(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Frame(bytes))),
        MuxEvent::Long(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Long(bytes))),
        MuxEvent::Early(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Early(bytes))),
        MuxEvent::Datagram(peer, bytes) => return Ok(Action::Deliver(peer, Payload::Datagram(bytes))),
        MuxEvent::Ended(name, peer, reason) => {
            let is_restricted = peer.is_some_and(|peer| port.detach(peer));
            return Ok(handle_close(port, name, reason, is_restricted));
        }
    }
    Ok(Action::Nothing)
}

/// Opens a substream, if this host has the document and the peer may see it.
pub(crate) fn open(port: &mut impl LinkContext, name: &str) {
    if let Some(terms) = port.terms(name) {
        port.mux(|mux| mux.open(name, terms));
    }
}

/// Opens a substream for a document that a program begins to use, unless the peer brings each change by itself.
///
/// Two hosts that keep all documents compare them at the start of their link, and open a substream with each later change. A
/// substream for a read would only load the document on the peer.
pub(crate) fn open_for_use(port: &mut impl LinkContext, name: &str) {
    let key = port.key_of(name);
    let is_level =
        port.backlog(|backlog| backlog.is_compared() && !backlog.is_expected(&key) && !backlog.lacks(&key));
    // A running substream must learn of the use, or it would end after a second.
    if !is_level || !are_both_keepers(port) || port.mux(|mux| mux.is_open(name)) {
        open(port, name);
    }
}

/// Finds the documents that the peer may see from now on. A running comparison can have passed them, so another one follows.
pub(crate) fn access_changed(port: &mut impl LinkContext) {
    port.backlog(|backlog| backlog.has_new_access = true);
    compare_again(port);
}

/// Compares all documents again, if both hosts keep all.
fn compare_again(port: &mut impl LinkContext) {
    if port.backlog(|backlog| backlog.is_compared()) && are_both_keepers(port) {
        port.backlog(Backlog::compare_again);
        compare_all(port);
    }
}

fn are_both_keepers(port: &mut impl LinkContext) -> bool {
    port.mux(|mux| mux.keeps_all() && mux.peer_keeps_all() == Some(true))
}

/// Asks the peer to send a document before others, because a caller here waits for it.
pub(crate) fn expedite(port: &mut impl LinkContext, name: &str) {
    let (key, now) = (port.key_of(name), port.now());
    if port.may_see(name) && port.backlog(|backlog| backlog.is_compared()) {
        port.mux(|mux| {
            if mux.is_open(name) || mux.keeps_all() && mux.peer_keeps_all() == Some(true) {
                mux.hurry(name);
                mux.probe(&key, now);
            }
        });
    }
}

/// Opens a substream for a caller that waits for a copy. `early_data` returns [`Machine::early_data`] of the present document
/// of the name, unless a deletion of it is in progress.
pub(crate) fn open_for_copy<H: LinkContext>(
    port: &mut H,
    name: &str,
    early_data: impl FnOnce(&H) -> Option<Vec<u8>>,
) {
    let Some(terms) = port.terms(name) else { return };
    let unanswered = port.mux(|mux| {
        mux.open(name, terms);
        mux.hurry(name);
        mux.unanswered(name)
    });
    if let Some(number) = unanswered
        && let Some(bytes) = early_data(port)
        && let Some(terms) = port.terms(name)
    {
        port.mux(|mux| mux.send_early(name, (number, terms.deletions), &bytes));
    }
}

/// Opens a substream for a changed document, if the peer has the document.
pub(crate) fn changed(port: &mut impl LinkContext, name: &str) {
    if let Some(terms) = port.terms(name) {
        port.mux(|mux| mux.changed(name, terms));
    }
}

/// Returns the input that connects the engine of a document to the peer of this name, on the terms of this host.
pub(crate) fn connect<'a, H: LinkContext>(
    port: &mut H,
    document: &str,
    (peer, name): (PeerId, &'a str),
    ours: Terms,
) -> impl FnOnce(&mut Machine, Now) + use<'a, H> {
    let key = port.key_of(document);
    let (activity, keeps_all) = port.mux(|mux| (mux.activity.clone(), mux.peer_keeps_all() == Some(true)));
    // Without another donor, the log saves a round trip. It also leaves no fragment on a peer of version 0.1.4.
    let has_copy = |mux: &Mux<_>, backlog: &Backlog| {
        mux.peer_keeps_all() == Some(true) && backlog.is_compared() && !backlog.lacks(&key)
    };
    let has_other_donors =
        keeps_all && port.backlog(|backlog| backlog.lacks_old(&key)) && port.any_other(document, has_copy);
    move |engine, now| {
        if ours.is_read_only {
            engine.connected_guest(peer, name, false, now);
        } else {
            engine.connected(peer, name, now);
        }
        engine.measure_link(peer, activity);
        engine.share_link(peer, has_other_donors);
    }
}

/// Closes a substream in which both sides are silent. The next change opens another one. Returns whether it was open.
pub(crate) fn close_idle(port: &mut impl LinkContext, name: &str, state: u64) -> bool {
    // A peer that has not answered yet is slow, and may lack the whole document.
    let was_open = port.mux(|mux| mux.engine(name).is_some() && mux.close(name, CloseReason::Idle(state)));
    if was_open {
        watch_from(port, name, state);
    }
    was_open
}

/// Updates the backlog of a loaded document, which has this many new updates. `measured` is from
/// [`Machine::standing`], if the engine is connected to the peer.
pub(crate) fn track(
    port: &mut impl LinkContext,
    name: &str,
    news: u64,
    measured: Option<(PeerStatus, bool)>,
) {
    let (key, now) = (port.key_of(name), port.now());
    if let Some((peer, has_all)) = measured {
        port.backlog(|backlog| backlog.measured(key, &peer, has_all, now));
    } else if news > 0 && port.mux(|mux| mux.peer_takes(name)) && port.terms(name).is_some() {
        port.backlog(|backlog| backlog.changed(key, news, now));
    }
}

/// Gives each entry of the backlog a way out: a substream for a document, and a *sync* for the tombstones.
///
/// A host counts a change some time after it. By then, a comparison can have found the documents equal without naming them.
pub(crate) fn pursue(port: &mut impl LinkContext) {
    if !port.backlog(|backlog| backlog.is_compared()) {
        return;
    }
    flush_tombstones(port);
    if port.mux(|mux| mux.has_deferred()) {
        return;
    }
    for key in port.backlog(|backlog| backlog.awaited().collect::<Vec<_>>()) {
        match port.name_of(&key).and_then(|name| Some((port.terms(&name)?, name))) {
            Some((terms, name)) => port.mux(|mux| mux.open(&name, terms)),
            None => port.backlog(|backlog| backlog.delivered(&key)),
        }
    }
}

/// Sends the rest of the tombstones in the backlog, and asks the peer to store all.
fn flush_tombstones(port: &mut impl LinkContext) {
    if port.backlog(|backlog| backlog.needs_flush()) {
        let now = port.now();
        for key in port.backlog(|backlog| backlog.unsent()) {
            port.mux(|mux| mux.owe(key));
            if let Some(flush) = port.mux(|mux| mux.next_flush()) {
                port.backlog(|backlog| backlog.tombstone_sent(key, flush, now));
            }
        }
        // A peer whose store has failed answers only a later one.
        port.mux(Mux::sync);
    }
}

/// Notes that the peer has a tombstone in memory, or is about to get it.
pub(super) fn tombstone_sent(port: &mut impl LinkContext, key: Key) {
    let (now, exists) = (port.now(), port.tombstones(|tombstones| tombstones.contains(&key)));
    if exists && let Some(flush) = port.mux(|mux| mux.next_flush()) {
        port.backlog(|backlog| backlog.tombstone_sent(key, flush, now));
    }
}

/// Works off the backlog, and compares the documents again if missing ones do not arrive. Call it about once a second.
pub(crate) fn tick(port: &mut impl LinkContext) {
    pursue(port);
    forget_purged(port);
    probe_deleted(port);
    follow_transfers(port);
    let now = port.now();
    if port.mux(|mux| now < mux.activity.received.progressed() + STALLED) && is_receiving(port, now) {
        return;
    }
    let Some(missing) = port.backlog(|backlog| backlog.stalled(now)) else { return };
    if are_both_keepers(port) {
        return compare_again(port);
    }
    fence(port);
    for key in missing {
        if port.name_of(&key).is_some_and(|name| port.mux(|mux| mux.is_open(&name))) {
            port.backlog(|backlog| backlog.host_lacks(key, now));
        }
    }
}

/// Counts the chunks of new documents as progress. Otherwise a host would stop waiting for a large one on a slow link.
fn follow_transfers(port: &mut impl LinkContext) {
    let now = port.now();
    if port.backlog(|backlog| now < backlog.progressed() + LONG_TRANSFER || !backlog.lacks_new()) {
        return;
    }
    for name in port.loaded() {
        let key = port.key_of(&name);
        if port.backlog(|backlog| backlog.is_new(&key))
            && let Some(peer) = port.mux(|mux| mux.engine(&name).cloned())
            && let Some(at) = port.output(&peer, |engine, _, _| engine.last_chunk_at())
        {
            port.backlog(|backlog| backlog.chunk_arrived(at));
        }
    }
}

/// Returns whether one of the overdue documents has a substream. It is then long, or waits behind other data.
fn is_receiving(port: &mut impl LinkContext, now: Duration) -> bool {
    let overdue: Vec<Key> =
        port.backlog(|backlog| backlog.overdue(now).into_iter().flatten().copied().collect());
    overdue.iter().any(|key| port.name_of(key).is_some_and(|name| port.mux(|mux| mux.is_open(&name))))
}

/// Compares the documents again if this host is not sure and the peer has become sure, or if this host has `thawed` or has
/// changed its access rule since the last comparison. Call it about once a second.
pub(crate) fn renew_comparison(port: &mut impl LinkContext, thawed: Option<Duration>) {
    let is_outdated = port.backlog(|backlog| backlog.begun() < thawed || backlog.has_new_access);
    if port.backlog(|backlog| backlog.is_compared())
        && (port.mux(|mux| mux.notes.take_new_trust()) || is_outdated)
    {
        compare_again(port);
    }
}

/// Keeps a backlog from growing with deferred documents that are deleted. The answer shows whether a name has a new one.
fn probe_deleted(port: &mut impl LinkContext) {
    let mut keys: Vec<Key> =
        port.backlog(|backlog| backlog.deferred().keys().take(MAX_COMPARED).copied().collect());
    port.tombstones(|tombstones| keys.retain(|key| tombstones.record(key).deletions_hash() != 0));
    let now = port.now();
    port.mux(|mux| keys.iter().for_each(|key| mux.probe(key, now)));
}

/// Keeps a backlog from growing with tombstones that are gone.
fn forget_purged(port: &mut impl LinkContext) {
    let most = 2 * port.tombstones(Tombstones::len);
    let stored = port.backlog(|backlog| {
        let stored = backlog.stored_tombstones();
        (stored.len() > most).then(|| stored.clone())
    });
    for key in stored.unwrap_or_default() {
        if !port.tombstones(|tombstones| tombstones.contains(&key)) {
            port.backlog(|backlog| backlog.stored_tombstones().remove(&key));
        }
    }
}

/// Starts to compare the documents of the two hosts.
fn greet(port: &mut impl LinkContext) {
    if port.tombstones(Tombstones::is_enabled) {
        let ours = port.tombstones(Tombstones::horizon);
        port.mux(|mux| mux.announce_deletions(ours));
    }
    let loaded = port.loaded();
    // The peer has no substream for documents that do not differ. The next change opens one.
    for name in &loaded {
        port.watch(name);
    }
    let (keeps_all, theirs, dialled) =
        port.mux(|mux| (mux.keeps_all(), mux.peer_keeps_all(), mux.has_dialled()));
    if !keeps_all {
        let digests = port.digests(Range::ALL.keys());
        port.mux(|mux| mux.tell(&digests));
        fence(port);
    } else if theirs == Some(false) {
        fence(port);
    } else if dialled {
        compare_all(port);
    }
    // The peer may not have these documents yet, so it must learn which ones are in use.
    for name in &loaded {
        if port.terms(name).is_some_and(|terms| terms.is_used) {
            open(port, name);
        }
    }
}

/// Tells a peer that keeps tombstones about the members that do. A host that keeps only some documents adds its tombstones
/// to the digests that it has sent.
fn greet_deleter(port: &mut impl LinkContext) {
    let members = port.tombstones(|tombstones| tombstones.host_record().members());
    port.mux(|mux| mux.tell_members(members));
    if !port.mux(|mux| mux.keeps_all()) {
        let digests = port.tombstones(|tombstones| tombstones.digests(Range::ALL.keys()));
        port.mux(|mux| mux.tell(&digests));
    }
}

/// Notes documents of the peer that this host does not have at all.
fn note_new(port: &mut impl LinkContext, keys: &[Key]) {
    if port.backlog(|backlog| backlog.note_new(keys)) {
        // The store must record a join before it gets the first document.
        port.review_host();
    }
}

/// A host that keeps only some documents gets no digests. It learns of a difference when the peer opens a substream.
fn note_request(port: &mut impl LinkContext, name: &str) {
    if port.mux(|mux| mux.keeps_all())
        || port.backlog(|backlog| backlog.is_compared())
        || port.terms(name).is_none()
    {
        return;
    }
    let (key, now) = (port.key_of(name), port.now());
    port.backlog(|backlog| {
        backlog.peer_lacks(key, now);
        backlog.host_lacks(key, now);
    });
}

/// Ends a substream that the peer has closed. Opens another one if the two documents differ. If one side may only
/// read, they can differ forever.
fn handle_close<'a, H: LinkContext>(
    port: &mut H,
    name: Arc<str>,
    reason: CloseReason<'a>,
    is_restricted: bool,
) -> Action<'a, H::Peer> {
    let (key, now, state) = (port.key_of(&name), port.now(), port.state_of(&name));
    let reason = match reason {
        // Version 0.1.1 gives a hello only ten seconds, also on a busy link.
        CloseReason::Fault(OLD_HELLO_TIMEOUT) => CloseReason::Later,
        reason => reason,
    };
    if reason == CloseReason::Later {
        port.backlog(|backlog| backlog.defer(key, name.clone()));
    }
    port.mux(|mux| mux.ended(&name, state.map_or(CloseReason::Absent, CloseReason::Idle)));
    let Some(state) = state else {
        if reason == CloseReason::Later {
            // The peer offers the document again. Deferred documents of this host need the timer.
            return Action::Resume;
        }
        if matches!(reason, CloseReason::Idle(_)) && port.backlog(|backlog| backlog.is_missing(&key)) {
            // Version 0.1.2 closes a substream that a slow host has not answered yet.
            port.mux(|mux| mux.want(&[key]));
        } else {
            port.backlog(|backlog| backlog.forget(&key, now));
        }
        return Action::Nothing;
    };
    match reason {
        CloseReason::Idle(theirs) if theirs == state => port.confirm(&name, state),
        CloseReason::Idle(_) if !is_restricted => {
            open(port, &name);
            return Action::Nothing;
        }
        CloseReason::Absent if !port.mux(|mux| mux.peer_takes(&name)) || port.terms(&name).is_none() => {
            port.backlog(|backlog| backlog.forget(&key, now));
        }
        CloseReason::Idle(_) | CloseReason::Absent => port.backlog(|backlog| backlog.refused(&key, now)),
        CloseReason::Later => {
            if let Some(terms) = port.terms(&name) {
                port.mux(|mux| mux.defer(&name, terms));
            }
            return Action::Resume;
        }
        CloseReason::Fault(text) => {
            port.backlog(|backlog| backlog.failed(&key, now));
            // The refused side tries again.
            return if text.is_empty() { Action::Nothing } else { Action::Retry(name, text) };
        }
    }
    watch_from(port, &name, state);
    Action::Nothing
}

/// Opens another substream with the next change of the document after this state.
fn watch_from(port: &mut impl LinkContext, name: &str, state: u64) {
    port.watch(name);
    // An update that came before this line opens no substream by itself.
    if port.state_of(name) != Some(state) {
        changed(port, name);
    }
}

#[cfg(test)]
mod tests;
