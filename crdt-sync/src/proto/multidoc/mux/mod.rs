//! The conversations about named documents on one link.
//!
//! Two hosts use a second stream of their link for all documents that have a name. A *conversation* connects
//! their engines of one document. Each frame on this stream begins with its kind:
//!
//! | kind | frame | fields |
//! |---|---|---|
//! | 1 | hello | version, flags (1 keeps all documents) |
//! | 2 | open | number, flags (1 in use, 2 struct, 4 read-only), name |
//! | 3 | accept | number, flags |
//! | 4 | shut | number, reason (1 at rest, 2 not here, 3 later, 4 fault), then the state hash or a text |
//! | 5 | frame | number, a frame of the document's engine |
//! | 6 | digest | number, a datagram of the document's engine |
//! | 7 | ranges | depth, prefix and hash of each (see [`directory`](super::digest)) |
//! | 8 | lines | depth and prefix of their range, then key and state hash of each. Depth 255 means all documents that the sender may exchange, if it does not keep all |
//! | 9 | want | keys of documents that the receiver should open |
//! | 10 | part | number, the next bytes of a long frame of the document's engine. The rest follows as *frame* |
//!
//! The dialling side opens conversations with even numbers, and the other side with odd ones. If both open one
//! about the same document, it has both numbers. Each side ends a conversation with exactly one `shut`, also if
//! it did not accept. Only then can a new conversation about the document begin. So no frame can be taken for
//! one of another conversation.
//!
//! A conversation about a document that a program uses lasts until both sides are silent. Other ones only compare two
//! documents, and end as soon as these are equal.

mod frame;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use self::frame::Frame;
pub(crate) use self::frame::{Shut, Terms};
use super::digest::{Answer, Key, Line, MOST, Range};
use crate::proto::error::PeerError;

/// The longest name of a document, in bytes.
pub(crate) const MAX_NAME: usize = 255;
/// How many conversations a peer may begin at the same time.
const MAX_TALKS: usize = 65_536;
/// How many conversations only compare documents at the same time. Further ones wait for their end.
const MAX_COMPARED: usize = 4_096;
/// How many documents send long frames in parts at the same time. The other side keeps the parts until the last one.
const MAX_PARTED: usize = 4;
/// The size of a part in bytes. Documents take turns after each.
const PART: usize = 16 << 10;
/// Bytes of answers that may wait for a peer that does not read them.
const MAX_WAITING: usize = 64 << 20;

/// The conversations on one link. `P` identifies a conversation for the driver.
pub(crate) struct Switch<P> {
    /// By the name of the document.
    talks: BTreeMap<Arc<str>, Talk<P>>,
    /// The names by the numbers of their conversations.
    numbers: BTreeMap<u64, Arc<str>>,
    /// The number of the next conversation that this side opens.
    next: u64,
    keeps_all: bool,
    /// Whether the peer keeps all documents. `None` until its hello.
    greeted: Option<bool>,
    /// The documents that the peer has, as far as it keeps only some.
    shared: BTreeSet<Arc<str>>,
    /// Documents to compare when other comparisons have ended.
    later: BTreeMap<Arc<str>, Terms>,
    /// The number of conversations that only compare documents, and how many there may be.
    compared: usize,
    room: usize,
    /// Frames that are not part of a document, and their size.
    waiting: VecDeque<Vec<u8>>,
    waiting_bytes: usize,
    /// The documents whose engines may have something to send, in the order of their turns.
    ready: VecDeque<Arc<str>>,
    /// The number of documents that are sending a frame in parts.
    parted: usize,
    /// Bytes of incomplete frames from the peer, and their limit.
    parts: (usize, usize),
}

struct Talk<P> {
    /// The number of this side, or that of the peer if only the peer opened the conversation.
    number: u64,
    /// The other number, if both sides opened it.
    alias: Option<u64>,
    ours: Half,
    theirs: Half,
    /// Set while the engine is connected.
    peer: Option<P>,
    is_ready: bool,
    /// Whether this side had no room for the document.
    is_declined: bool,
    /// The rest of a long frame, and how many bytes of it have been sent.
    rest: Option<(Vec<u8>, usize)>,
    /// The first parts of a long frame from the peer.
    parts: Vec<u8>,
    /// Whether a program uses the document, here or at the peer.
    is_used: bool,
    /// Whether the conversation counts as a comparison.
    is_compared: bool,
    /// Set if another conversation follows this one.
    again: Option<Terms>,
}

/// The last message of one side in a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Half {
    Nothing,
    Open,
    Shut,
}

/// The reaction of the driver to a frame of the peer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn<'a, P> {
    Nothing,
    /// The peer is a host. The driver may open conversations now.
    Greeted,
    /// The peer compares ranges of its documents.
    Ranges(Vec<(Range, u64)>),
    /// The peer has these documents: all in a range, or all that it exchanges.
    Lines(Option<Range>, Vec<Line>),
    /// The driver opens these documents, as far as the peer may see them.
    Want(Vec<Key>),
    /// The peer takes part in a conversation. If this side does too, the driver calls [`Switch::begin`] and connects
    /// the engine. Otherwise it calls [`Switch::shut`].
    Asked(Arc<str>, Terms),
    /// Pass the frame to the engine.
    Frame(P, &'a [u8]),
    /// Pass the frame to the engine. It came in parts.
    Long(P, Vec<u8>),
    /// Pass the datagram to the engine.
    Digest(P, &'a [u8]),
    /// The conversation is over. Disconnect the engine, if it was connected.
    Ended(Arc<str>, Option<P>, Shut<'a>),
}

/// The next output for the peer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next<P> {
    /// A whole frame.
    Frame(Vec<u8>),
    /// Poll this engine, and put its frames behind [`in_frame`] with this number.
    Engine(u64, P),
}

impl<P: Clone> Switch<P> {
    /// `max_frame` is the size of the longest frame of an engine, in bytes.
    pub(crate) fn new(dialled: bool, keeps_all: bool, max_frame: usize) -> Self {
        let mut switch = Self {
            talks: BTreeMap::new(),
            numbers: BTreeMap::new(),
            next: if dialled { 2 } else { 1 },
            keeps_all,
            greeted: None,
            shared: BTreeSet::new(),
            later: BTreeMap::new(),
            compared: 0,
            room: MAX_COMPARED,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            ready: VecDeque::new(),
            parted: 0,
            parts: (0, max_frame.saturating_mul(MAX_PARTED)),
        };
        switch.say(&Frame::Hello { keeps_all });
        switch
    }

    /// Opens a conversation about a document, unless there is one or the peer is no host. If one is about to
    /// end, another one follows.
    pub(crate) fn open(&mut self, name: &str, terms: Terms) {
        if self.greeted.is_none() {
            return;
        }
        if let Some(talk) = self.talks.get_mut(name) {
            talk.is_used |= terms.is_used;
            // A side that has not answered yet may be about to decline.
            if talk.ours != Half::Open || talk.theirs == Half::Shut {
                talk.again = Some(terms);
            }
            return;
        }
        let name: Arc<str> = name.into();
        if !terms.is_used && self.compared >= self.room {
            self.later.insert(name, terms);
            return;
        }
        let number = self.next;
        self.next += 2;
        self.say(&Frame::Open { number, terms, name: &name });
        self.add(name, Talk::new(number, Half::Open, Half::Nothing, terms));
    }

    /// Opens a conversation about a document that has changed, if the peer has the document.
    pub(crate) fn changed(&mut self, name: &str, terms: Terms) {
        if self.greeted == Some(true) || self.shared.contains(name) {
            self.open(name, terms);
        }
    }

    /// Notes that the peer has this document.
    pub(crate) fn shares(&mut self, name: &str) {
        if self.greeted == Some(false) && !self.shared.contains(name) {
            self.shared.insert(name.into());
        }
    }

    /// Sends the lines of all documents that this host exchanges with the peer.
    pub(crate) fn tell(&mut self, lines: &[Line]) {
        lines.chunks(MOST).for_each(|lines| self.say(&Frame::Lines { range: None, lines: lines.to_vec() }));
    }

    /// Compares the documents of two hosts that keep all. `hash` is that of all lines here.
    pub(crate) fn compare(&mut self, hash: u64) {
        self.say(&Frame::Ranges(vec![(Range::ALL, hash)]));
    }

    /// Sends the answers to ranges of the peer.
    pub(crate) fn answer(&mut self, answers: Vec<Answer>) {
        for answer in answers {
            self.say(&match answer {
                Answer::Ranges(ranges) => Frame::Ranges(ranges),
                Answer::Lines(range, lines) => Frame::Lines { range: Some(range), lines },
            });
        }
    }

    /// Asks the peer to open these documents.
    pub(crate) fn want(&mut self, keys: &[Key]) {
        keys.chunks(MOST).for_each(|keys| self.say(&Frame::Want(keys.to_vec())));
    }

    fn say(&mut self, frame: &Frame<'_>) {
        let frame = frame.encode();
        self.waiting_bytes += frame.len();
        self.waiting.push_back(frame);
    }

    fn add(&mut self, name: Arc<str>, talk: Talk<P>) {
        self.compared += usize::from(talk.is_compared);
        self.numbers.insert(talk.number, name.clone());
        self.talks.insert(name, talk);
    }

    /// Takes part in a conversation that the peer opened or accepted. Returns `false` if it has ended
    /// meanwhile. The driver connects the engine afterwards.
    pub(crate) fn begin(&mut self, name: &str, terms: Terms, peer: P) -> bool {
        self.shares(name);
        let Some(talk) = self.talks.get_mut(name) else { return false };
        if talk.ours == Half::Shut || talk.theirs != Half::Open || talk.peer.is_some() {
            return false;
        }
        (talk.peer, talk.again) = (Some(peer), None);
        if talk.ours == Half::Nothing {
            (talk.ours, talk.is_used) = (Half::Open, talk.is_used || terms.is_used);
            let number = talk.number;
            self.say(&Frame::Accept { number, terms });
        }
        true
    }

    /// Ends or declines a conversation. Data of the peer arrives until the peer has ended it too. Returns
    /// `false` if this side has ended it before.
    pub(crate) fn shut(&mut self, name: &str, reason: Shut<'_>) -> bool {
        let Some(talk) = self.talks.get_mut(name).filter(|talk| talk.ours != Half::Shut) else {
            return false;
        };
        talk.ours = Half::Shut;
        talk.is_declined = reason == Shut::Later;
        let number = talk.number;
        self.parted -= usize::from(talk.rest.take().is_some());
        self.say(&Frame::Shut { number, reason });
        true
    }

    /// Ends a conversation, and ignores further data of the peer in it. Returns its engine, if it was connected.
    pub(crate) fn release(&mut self, name: &str, reason: Shut<'_>) -> Option<P> {
        self.shut(name, reason);
        self.talks.get_mut(name)?.peer.take()
    }

    /// Ends all conversations without a word, because the link is gone. Returns those with an engine.
    pub(crate) fn unlinked(&mut self) -> Vec<P> {
        let fresh = Self::new(self.has_dialled(), self.keeps_all, self.parts.1 / MAX_PARTED);
        let ended = std::mem::replace(self, fresh);
        ended.talks.into_values().filter_map(|talk| talk.peer).collect()
    }

    /// Notes that the engine may have something to send to the peer.
    pub(crate) fn wake(&mut self, name: &str) {
        let mut from_name = self.talks.range_mut::<str, _>((Bound::Included(name), Bound::Unbounded));
        if let Some((key, talk)) = from_name.next().filter(|(key, talk)| ***key == *name && !talk.is_ready) {
            talk.is_ready = true;
            self.ready.push_back(key.clone());
        }
    }

    /// Sends a frame of an engine. A long one goes in parts, so that other documents have their turns in between.
    /// Returns the frame if this is not possible.
    pub(crate) fn part(&mut self, name: &str, frame: Vec<u8>) -> Option<Vec<u8>> {
        let talk = self.talks.get_mut(name).filter(|talk| talk.ours == Half::Open && talk.rest.is_none());
        let Some(talk) = talk.filter(|_| frame.len() > 2 * PART && self.parted < MAX_PARTED) else {
            return Some(frame);
        };
        talk.rest = Some((frame, 0));
        self.parted += 1;
        self.wake(name);
        None
    }

    /// Returns the next output. The documents take turns.
    pub(crate) fn next(&mut self) -> Option<Next<P>> {
        if let Some(frame) = self.waiting.pop_front() {
            self.waiting_bytes -= frame.len();
            return Some(Next::Frame(frame));
        }
        while let Some(name) = self.ready.pop_front() {
            let Some(talk) = self.talks.get_mut(&name) else { continue };
            talk.is_ready = false;
            if let Some(part) = talk.next_part() {
                self.parted -= usize::from(talk.rest.is_none());
                self.wake(&name);
                return Some(Next::Frame(part));
            }
            if let Some(peer) = talk.peer.clone().filter(|_| talk.ours == Half::Open) {
                return Some(Next::Engine(talk.number, peer));
            }
        }
        None
    }

    /// Processes a frame of the peer.
    ///
    /// # Errors
    /// If the peer breaks a rule of the link. An error of one document is no such error.
    pub(crate) fn handle<'a>(&mut self, bytes: &'a [u8]) -> Result<Turn<'a, P>, PeerError> {
        let frame = Frame::decode(bytes)?;
        if self.greeted.is_some() == matches!(frame, Frame::Hello { .. }) {
            return Err(PeerError::Unexpected { frame: frame.name() });
        }
        if self.waiting_bytes > MAX_WAITING {
            let (found, allowed) = (self.waiting_bytes as u64, MAX_WAITING as u64);
            return Err(PeerError::LimitExceeded { limit: "unread answers", found, allowed });
        }
        match frame {
            Frame::Hello { keeps_all } => {
                self.greeted = Some(keeps_all);
                Ok(Turn::Greeted)
            }
            Frame::Ranges(ranges) => Ok(Turn::Ranges(ranges)),
            Frame::Lines { range, lines } => Ok(Turn::Lines(range, lines)),
            Frame::Want(keys) => Ok(Turn::Want(keys)),
            Frame::Open { number, terms, name } => self.handle_open(number, terms, name),
            Frame::Accept { number, terms } => {
                let (name, talk) = self.talk(number, "accept")?;
                if talk.theirs != Half::Nothing {
                    return Err(PeerError::Unexpected { frame: "accept" });
                }
                (talk.theirs, talk.is_used) = (Half::Open, talk.is_used || terms.is_used);
                Ok(if talk.ours == Half::Open { Turn::Asked(name, terms) } else { Turn::Nothing })
            }
            Frame::Shut { number, reason } => self.handle_shut(number, reason),
            Frame::Inner { number, bytes } => self.handle_inner(number, bytes),
            Frame::Part { number, bytes } => self.handle_part(number, bytes),
            Frame::Digest { number, bytes } => self.peer(number, "digest", |peer| Turn::Digest(peer, bytes)),
        }
    }

    fn handle_open<'a>(&mut self, number: u64, terms: Terms, name: &str) -> Result<Turn<'a, P>, PeerError> {
        let is_theirs = number % 2 != self.next % 2;
        if !is_theirs || self.numbers.contains_key(&number) {
            return Err(PeerError::Unexpected { frame: "open" });
        }
        let Some((name, talk)) = self.talks.get_key_value(name) else {
            let name: Arc<str> = name.into();
            self.add(name.clone(), Talk::new(number, Half::Nothing, Half::Open, terms));
            if self.talks.len() > MAX_TALKS {
                self.shut(&name, Shut::Later);
                return Ok(Turn::Nothing);
            }
            return Ok(Turn::Asked(name, terms));
        };
        if talk.theirs != Half::Nothing {
            return Err(PeerError::Unexpected { frame: "open" });
        }
        let name = name.clone();
        self.numbers.insert(number, name.clone());
        let Some(talk) = self.talks.get_mut(&name) else { return Ok(Turn::Nothing) };
        (talk.alias, talk.theirs, talk.is_used) = (Some(number), Half::Open, talk.is_used || terms.is_used);
        Ok(if talk.ours == Half::Open { Turn::Asked(name, terms) } else { Turn::Nothing })
    }

    fn handle_inner<'a>(&mut self, number: u64, bytes: &'a [u8]) -> Result<Turn<'a, P>, PeerError> {
        let (_, talk) = self.talk(number, "frame")?;
        if talk.parts.is_empty() {
            return self.peer(number, "frame", |peer| Turn::Frame(peer, bytes));
        }
        let mut whole = std::mem::take(&mut talk.parts);
        self.parts.0 -= whole.len();
        whole.extend_from_slice(bytes);
        self.peer(number, "frame", |peer| Turn::Long(peer, whole))
    }

    fn handle_part<'a>(&mut self, number: u64, bytes: &[u8]) -> Result<Turn<'a, P>, PeerError> {
        let (all, allowed) = (self.parts.0 + bytes.len(), self.parts.1);
        let (_, talk) = self.talk(number, "part")?;
        let own = talk.parts.len() + bytes.len();
        if all > allowed || own > allowed / MAX_PARTED {
            let (found, allowed) = (own as u64, (allowed / MAX_PARTED) as u64);
            return Err(PeerError::LimitExceeded { limit: "max_frame", found, allowed });
        }
        if talk.theirs != Half::Open {
            return Err(PeerError::Unexpected { frame: "part" });
        }
        talk.parts.extend_from_slice(bytes);
        self.parts.0 = all;
        Ok(Turn::Nothing)
    }

    fn handle_shut<'a>(&mut self, number: u64, reason: Shut<'a>) -> Result<Turn<'a, P>, PeerError> {
        let (name, talk) = self.talk(number, "shut")?;
        if talk.theirs == Half::Shut {
            return Err(PeerError::Unexpected { frame: "shut" });
        }
        talk.theirs = Half::Shut;
        let (peer, is_over) = (talk.peer.take(), talk.ours == Half::Shut);
        // If this side had no room for the document, it must not try again at once.
        let reason = if talk.is_declined { Shut::Later } else { reason };
        if reason == Shut::Absent {
            self.shared.remove(&name);
        }
        if is_over {
            self.end(&name);
        }
        // Otherwise the driver answers with the state hash, when it has disconnected the engine.
        Ok(Turn::Ended(name, peer, reason))
    }

    /// Answers the `shut` of the peer, if this side has not sent its own. The conversation is then over.
    pub(crate) fn ended(&mut self, name: &str, reason: Shut<'_>) {
        if self.talks.get(name).is_some_and(|talk| talk.theirs == Half::Shut) {
            self.shut(name, reason);
            self.end(name);
        }
    }

    fn end(&mut self, name: &str) {
        let Some(talk) = self.talks.remove(name) else { return };
        self.compared -= usize::from(talk.is_compared);
        self.parts.0 -= talk.parts.len();
        self.numbers.remove(&talk.number);
        talk.alias.and_then(|alias| self.numbers.remove(&alias));
        if !talk.is_declined {
            self.room = (self.room + 1).min(MAX_COMPARED);
        }
        if let Some(terms) = talk.again {
            self.open(name, terms);
        }
        self.resume();
    }

    /// Opens a conversation again when another one has ended, because one side has no room for the document now.
    pub(crate) fn defer(&mut self, name: &str, terms: Terms) {
        self.room = (self.compared / 2).max(1);
        self.later.insert(name.into(), terms);
    }

    /// Opens conversations that wait for others to end, if there is room for them.
    pub(crate) fn resume(&mut self) {
        while self.compared < self.room
            && let Some((next, terms)) = self.later.pop_first()
        {
            self.open(&next, terms);
            if terms.is_used {
                // It does not count.
                break;
            }
        }
    }

    /// Returns whether the peer keeps all documents. `None` if the link is down or the peer is no host.
    pub(crate) fn peer_keeps_all(&self) -> Option<bool> {
        self.greeted
    }

    /// Returns the documents of all conversations with an engine.
    pub(crate) fn talks(&self) -> Vec<(Arc<str>, P)> {
        let talks = self.talks.iter();
        talks.filter_map(|(name, talk)| Some((name.clone(), talk.peer.clone()?))).collect()
    }

    /// Returns the engine of the conversation about a document, until that conversation ends.
    pub(crate) fn engine(&self, name: &str) -> Option<&P> {
        self.talks.get(name)?.peer.as_ref()
    }

    /// Returns whether this side has dialled.
    pub(crate) fn has_dialled(&self) -> bool {
        self.next.is_multiple_of(2)
    }

    /// Returns whether this side takes part in a conversation.
    pub(crate) fn is_open(&self, name: &str) -> bool {
        self.talks.get(name).is_some_and(|talk| talk.ours == Half::Open)
    }

    /// Returns whether a program uses the document of this conversation, here or at the peer.
    pub(crate) fn is_used(&self, name: &str) -> bool {
        self.talks.get(name).is_some_and(|talk| talk.is_used)
    }

    /// Returns the conversation with this number.
    fn talk(&mut self, number: u64, frame: &'static str) -> Result<(Arc<str>, &mut Talk<P>), PeerError> {
        let unexpected = PeerError::Unexpected { frame };
        let Some(name) = self.numbers.get(&number) else { return Err(unexpected) };
        let talk = self.talks.get_mut(name).ok_or(unexpected)?;
        Ok((name.clone(), talk))
    }

    fn peer<'a>(
        &mut self,
        number: u64,
        frame: &'static str,
        turn: impl FnOnce(P) -> Turn<'a, P>,
    ) -> Result<Turn<'a, P>, PeerError> {
        let (_, talk) = self.talk(number, frame)?;
        if talk.theirs != Half::Open {
            return Err(PeerError::Unexpected { frame });
        }
        // Without an engine, this side has declined the conversation.
        Ok(talk.peer.clone().map_or(Turn::Nothing, turn))
    }
}

impl<P> Talk<P> {
    fn new(number: u64, ours: Half, theirs: Half, terms: Terms) -> Self {
        Self {
            number,
            alias: None,
            ours,
            theirs,
            peer: None,
            is_ready: false,
            is_declined: false,
            rest: None,
            parts: Vec::new(),
            is_used: terms.is_used,
            is_compared: !terms.is_used,
            again: None,
        }
    }
}

impl<P> Talk<P> {
    /// Returns the next part of a long frame.
    fn next_part(&mut self) -> Option<Vec<u8>> {
        let (frame, sent) = self.rest.as_mut()?;
        let (number, begin) = (self.number, *sent);
        *sent = (begin + PART).min(frame.len());
        let bytes = &frame[begin..*sent];
        if *sent < frame.len() {
            return Some(Frame::Part { number, bytes }.encode());
        }
        let last = Frame::Inner { number, bytes }.encode();
        self.rest = None;
        Some(last)
    }
}

/// Returns a frame or a datagram of an engine as a frame of the conversation with this number.
pub(crate) fn in_frame(number: u64, bytes: &[u8], is_datagram: bool) -> Vec<u8> {
    match is_datagram {
        true => Frame::Digest { number, bytes }.encode(),
        false => Frame::Inner { number, bytes }.encode(),
    }
}

#[cfg(test)]
mod tests;
