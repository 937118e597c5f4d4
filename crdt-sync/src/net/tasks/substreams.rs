//! The conversations about named documents on one link.
//!
//! They use a second stream of the connection, which the dialling side opens. Nodes of the first release neither
//! open nor read it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quinn::{RecvStream, SendStream};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::stream::{BATCH, FRAME, next_frame, write_all};
use crate::net::document::access::Access;
use crate::net::document::loaded::PeerSink;
use crate::net::document::registry::DocumentGuard;
use crate::net::env::spread_below;
use crate::net::hub::{Hub, spawn};
use crate::net::link::connection::Link;
use crate::net::transport::link_error::{LinkError, readable};
use crate::proto::{
    CloseReason, Digest, Key, Machine, Mux, MuxEvent, Next, Now, PeerError, PeerId, Range, Terms, compare,
    in_frame, plan, put_frame,
};

/// The largest number of bytes that a conversation adds to a frame of its engine.
const ENVELOPE: usize = 16;
/// The bytes of frames that a document may send in its turn before the last one.
const SMALL_FRAMES: usize = 1 << 10;
/// After a fault, the hosts wait this long before they try the document again.
const RETRY: Duration = Duration::from_secs(60);
/// The same if one of them had no memory for the document, and no other conversation has ended.
const SOON: Duration = Duration::from_secs(1);

/// The conversations on one link.
pub(in crate::net) struct Substreams {
    mux: Mutex<Mux<Arc<Substream>>>,
    wake: Notify,
    /// Bytes that the stream has not accepted yet.
    pub(in crate::net) waiting: AtomicUsize,
    /// Whether a task will open deferred conversations.
    is_resuming: AtomicBool,
}

/// One conversation. It is a peer of the document's engine.
pub(in crate::net) struct Substream {
    link: Weak<Link>,
    document: DocumentGuard,
    peer: PeerId,
    /// The rights of the peer for the document.
    access: Access,
    /// Whether one side may only read.
    is_restricted: bool,
}

impl PeerSink for Substream {
    fn wake(&self) {
        if let Some(link) = self.link.upgrade() {
            link.substreams.mux().wake(&self.document.name);
            link.substreams.wake.notify_one();
        }
    }

    fn refuse(&self, hub: &Hub, error: &PeerError) {
        let Some(link) = self.link.upgrade() else { return };
        if link.substreams.close(&self.document.name, CloseReason::Fault(&error.to_string())) {
            hub.fault(&link, &self.document, LinkError::Protocol(error.clone()));
        }
    }
}

impl Substreams {
    pub(in crate::net) fn new(dialled: bool, keeps_all: bool, max_frame: usize) -> Self {
        Self {
            mux: Mutex::new(Mux::new(dialled, keeps_all, max_frame)),
            wake: Notify::new(),
            waiting: AtomicUsize::new(0),
            is_resuming: AtomicBool::new(false),
        }
    }

    fn mux(&self) -> MutexGuard<'_, Mux<Arc<Substream>>> {
        self.mux.lock()
    }

    /// Opens a conversation about this document, unless one is open.
    pub(in crate::net) fn open(&self, name: &str, terms: Terms) {
        self.mux().open(name, terms);
        self.wake.notify_one();
    }

    /// Opens a conversation about a document that has changed, if the peer has the document.
    fn changed(&self, name: &str, terms: Terms) {
        self.mux().changed(name, terms);
        self.wake.notify_one();
    }

    /// Returns whether a program uses the document of a conversation, here or at the peer.
    pub(in crate::net) fn is_used(&self, name: &str) -> bool {
        self.mux().is_used(name)
    }

    /// Ends a conversation. Returns whether there was one.
    pub(in crate::net) fn close(&self, name: &str, reason: CloseReason<'_>) -> bool {
        let was_open = self.mux().close(name, reason);
        self.wake.notify_one();
        was_open
    }

    /// Ends a conversation, and ignores further data of the peer in it.
    pub(in crate::net) fn release(&self, hub: &Hub, name: &str, reason: CloseReason<'_>) {
        let substream = self.mux().release(name, reason);
        self.wake.notify_one();
        if let Some(substream) = substream {
            substream.document.detach(hub, substream.peer);
        }
    }

    /// Disconnects all engines, because the link is gone.
    pub(in crate::net) fn end(&self, hub: &Hub) {
        let substreams = self.mux().unlinked();
        substreams.iter().for_each(|substream| substream.document.detach(hub, substream.peer));
    }
}

impl Hub {
    /// Opens conversations about this document with all peers that may see it.
    pub(in crate::net) fn offer(&self, name: &str) {
        self.each_link(|link| self.open_substream(link, name));
    }

    /// Opens a conversation, if this host has the document and the peer may see it.
    fn open_substream(&self, link: &Link, name: &str) {
        if let Some(terms) = self.terms(&link.name, name) {
            link.substreams.open(name, terms);
        }
    }

    /// Applies the access rule to all conversations again.
    pub(in crate::net) fn recheck_access(&self) {
        self.each_link(|link| {
            let substreams = link.substreams.mux().substreams();
            for (name, substream) in substreams {
                if self.access(&link.name, &name) != substream.access {
                    link.substreams.release(self, &name, CloseReason::Absent);
                    self.open_substream(link, &name);
                }
            }
        });
    }

    /// Opens conversations about a changed document with the peers that have it.
    pub(in crate::net) fn changed(&self, name: &str) {
        self.each_link(|link| self.tell_change(link, name));
    }

    fn tell_change(&self, link: &Link, name: &str) {
        if let Some(terms) = self.terms(&link.name, name) {
            link.substreams.changed(name, terms);
        }
    }

    /// Exchanges the named documents with a peer until the connection ends. Waits forever if the peer has none.
    pub(in crate::net) async fn substream(self: Arc<Self>, link: Arc<Link>) {
        let connection = &link.connection;
        let opened = if link.dialled { connection.open_bi().await } else { connection.accept_bi().await };
        let Ok((send, receive)) = opened else { return };
        let read = async {
            if let Err(error) = self.read_substreams(&link, receive).await {
                self.refuse_link(&link, error);
            }
        };
        tokio::select! {
            () = read => {}
            () = self.write_substreams(&link, send) => {}
        }
    }

    async fn write_substreams(&self, link: &Link, mut send: SendStream) {
        let mut batch = Vec::new();
        loop {
            while batch.len() < BATCH && self.add_next(link, &mut batch) {}
            if batch.is_empty() {
                link.substreams.wake.notified().await;
                continue;
            }
            if write_all(link, &link.substreams.waiting, &mut send, &batch).await.is_err() {
                return;
            }
            batch.clear();
            batch.shrink_to(2 * BATCH);
        }
    }

    /// Adds the next frames to the batch. Returns `false` if there was no frame.
    fn add_next(&self, link: &Link, batch: &mut Vec<u8>) -> bool {
        // The lock is released before the engine is called.
        let next = link.substreams.mux().next();
        let (number, substream) = match next {
            None => return false,
            Some(Next::Frame(frame)) => {
                put_frame(&frame, batch);
                return true;
            }
            Some(Next::Engine(number, substream)) => (number, substream),
        };
        let mut add = |bytes: &[u8], is_datagram| {
            put_frame(&in_frame(number, bytes, is_datagram), batch);
            link.frames_sent.fetch_add(1, Ordering::Relaxed);
        };
        // Small frames share a turn. The result is the frame that ends it.
        let frame = substream.document.output(self, |engine: &mut Machine, now: Now| {
            if let Some(datagram) = engine.poll_datagram(substream.peer, now) {
                add(&datagram, true);
            }
            let mut bytes = 0;
            loop {
                let frame = engine.poll_transmit(substream.peer, FRAME, now)?;
                bytes += frame.len();
                if bytes > SMALL_FRAMES {
                    return Some(frame);
                }
                add(&frame, false);
            }
        });
        let Some(frame) = frame else { return true };
        let mut mux = link.substreams.mux();
        if let Some(frame) = mux.part(&substream.document.name, frame) {
            add(&frame, false);
            // Other documents have their turn first.
            mux.wake(&substream.document.name);
        }
        true
    }

    /// Reads frames until one breaks a rule of the link, or the stream ends.
    async fn read_substreams(
        self: &Arc<Self>,
        link: &Arc<Link>,
        mut receive: RecvStream,
    ) -> Result<(), LinkError> {
        let mut frame = Vec::new();
        loop {
            next_frame(&mut receive, self.max_frame + ENVELOPE, &mut frame).await?;
            link.frames_received.fetch_add(1, Ordering::Relaxed);
            let event = link.substreams.mux().handle(&frame).map_err(LinkError::Protocol)?;
            if let Some(pause) = self.handle_event(link, event).await {
                sleep(pause).await;
            }
            link.substreams.wake.notify_one();
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Acts on a frame of the peer. Returns how long not to read from it.
    async fn handle_event(
        self: &Arc<Self>,
        link: &Arc<Link>,
        event: MuxEvent<'_, Arc<Substream>>,
    ) -> Option<Duration> {
        match event {
            MuxEvent::Nothing => None,
            MuxEvent::Greeted => {
                self.greet(link);
                None
            }
            MuxEvent::Ranges(ranges) => {
                let answers = compare(&self.digests(&link.name, Range::ALL.keys()), &ranges);
                link.substreams.mux().answer(answers);
                None
            }
            MuxEvent::Digests(range, digests) => {
                self.handle_digests(link, range, &digests);
                None
            }
            MuxEvent::Want(keys) => {
                let names = keys.iter().filter_map(|key| self.name_of(key));
                names.for_each(|name| self.open_substream(link, &name));
                None
            }
            MuxEvent::Asked(name, theirs) => {
                if link.substreams.mux().is_open(&name) || self.find(&name).is_some() {
                    // The peer may send frames of its engine now.
                    self.take_part(link, &name, theirs).await;
                } else {
                    // The peer waits for this document. Others need not.
                    let (hub, link) = (self.clone(), link.clone());
                    let take_part = async move { hub.take_part(&link, &name, theirs).await };
                    spawn(self, take_part);
                }
                None
            }
            MuxEvent::Frame(substream, bytes) => {
                self.pass(&substream, |engine, now| engine.handle_frame(substream.peer, bytes, now))
            }
            MuxEvent::Long(substream, bytes) => {
                self.pass(&substream, |engine, now| engine.handle_frame(substream.peer, &bytes, now))
            }
            MuxEvent::Datagram(substream, bytes) => {
                self.pass(&substream, |engine, now| engine.handle_datagram(substream.peer, bytes, now))
            }
            MuxEvent::Ended(name, substream, reason) => {
                if let Some(substream) = &substream {
                    substream.document.detach(self, substream.peer);
                }
                let is_restricted = substream.is_some_and(|substream| substream.is_restricted);
                self.answer(link, &name, reason, is_restricted);
                None
            }
        }
    }

    /// Takes part in a conversation of the peer, or declines it.
    async fn take_part(self: &Arc<Self>, link: &Arc<Link>, name: &str, theirs: Terms) {
        let document = match self.access(&link.name, name) {
            Access::None => Err(CloseReason::Absent),
            _ => self.wake(name, theirs).await,
        };
        match document {
            Ok(document) => self.begin(link, document, theirs),
            Err(reason) => _ = link.substreams.close(name, reason),
        }
        link.substreams.wake.notify_one();
    }

    /// Starts to compare the documents of the two hosts.
    fn greet(&self, link: &Arc<Link>) {
        // The peer has no conversation about documents that do not differ. The next change opens one.
        self.documents.loaded().iter().for_each(|document| document.quiet());
        let digests = self.digests(&link.name, Range::ALL.keys());
        if !self.keeps_all {
            link.substreams.mux().tell(&digests);
        } else if link.dialled && link.substreams.mux().peer_keeps_all() == Some(true) {
            link.substreams.mux().compare(Range::ALL.hash(&digests));
        }
        // The peer may not have these documents yet, so it must learn which ones are in use.
        for document in self.documents.loaded().iter().filter(|document| document.has_handles()) {
            self.open_substream(link, &document.name);
        }
    }

    /// Opens conversations about the documents that differ from those of the peer.
    fn handle_digests(&self, link: &Arc<Link>, range: Option<Range>, theirs: &[Digest]) {
        // A comparison has thousands of these frames, so each reads only its own documents.
        let own = match range {
            Some(range) => self.digests(&link.name, range.keys()),
            None => {
                let keys: BTreeSet<Key> = theirs.iter().map(|(key, _)| *key).collect();
                keys.into_iter().flat_map(|key| self.digests(&link.name, key..=key)).collect()
            }
        };
        let plan = plan(&own, range, theirs);
        for name in plan.same.iter().chain(&plan.open).filter_map(|key| self.name_of(key)) {
            link.substreams.mux().shares(&name);
        }
        // These have the order of the lines.
        let mut same = plan.same.iter().peekable();
        for (key, state) in theirs {
            if same.next_if_eq(&key).is_some() {
                self.name_of(key).iter().for_each(|name| self.watch_quiet(link, name, *state));
            }
        }
        plan.open
            .iter()
            .filter_map(|key| self.name_of(key))
            .for_each(|name| self.open_substream(link, &name));
        if self.keeps_all && !plan.missing.is_empty() {
            link.substreams.mux().want(&plan.missing);
        }
    }

    /// Connects the engine of a document to the peer.
    fn begin(&self, link: &Arc<Link>, document: DocumentGuard, theirs: Terms) {
        let Some(ours) = self.terms(&link.name, &document.name) else {
            link.substreams.close(&document.name, CloseReason::Absent);
            return;
        };
        document.granted(&link.name, !theirs.is_read_only);
        let is_restricted = ours.is_read_only || theirs.is_read_only;
        let access = if ours.is_read_only { Access::Read } else { Access::Write };
        let (peer, link_back) = (self.next_peer(), Arc::downgrade(link));
        let substream = Substream { link: link_back, document, peer, access, is_restricted };
        let substream = Arc::new(substream);
        if !link.substreams.mux().begin(&substream.document.name, ours, substream.clone()) {
            return;
        }
        substream.document.attach(self, substream.peer, substream.clone(), |engine, now| {
            match ours.is_read_only {
                true => engine.connected_guest(substream.peer, &link.name, false, now),
                false => engine.connected(substream.peer, &link.name, now),
            }
        });
        let current = link.substreams.mux().engine(&substream.document.name).map(|current| current.peer);
        if current != Some(peer) {
            // The conversation or the link ended before the engine was connected. The document could never rest.
            substream.document.detach(self, substream.peer);
        }
    }

    fn pass(
        &self,
        substream: &Substream,
        input: impl FnOnce(&mut Machine, Now) -> Result<(), PeerError>,
    ) -> Option<Duration> {
        let (taken, pause) = substream.document.input(self, |engine, now| {
            let taken = input(engine, now);
            (taken, engine.pause(substream.peer, now))
        });
        if let Err(error) = taken {
            // Frames that were under way find an engine that has refused the peer before.
            substream.refuse(self, &error);
        }
        pause
    }

    /// Ends a conversation that the peer has ended. Opens another one if the two documents differ. If one side may
    /// only read, they can differ forever.
    fn answer(self: &Arc<Self>, link: &Arc<Link>, name: &str, reason: CloseReason<'_>, is_restricted: bool) {
        let state = self.state_of(name);
        let own = state.map_or(CloseReason::Absent, CloseReason::Idle);
        link.substreams.mux().ended(name, own);
        let Some(state) = state else { return };
        match reason {
            CloseReason::Idle(theirs) if theirs != state && !is_restricted => self.open_substream(link, name),
            CloseReason::Idle(theirs) => {
                if let Some(document) = self.find(name).filter(|_| theirs == state) {
                    document.compared(state);
                }
                self.watch_quiet(link, name, state);
            }
            CloseReason::Absent => self.watch_quiet(link, name, state),
            CloseReason::Later => self.defer(link, name),
            CloseReason::Fault(text) => {
                if let Some(document) = self.find(name) {
                    let reason = readable(text.as_bytes());
                    self.fault(link, &document, LinkError::RefusedByPeer { reason });
                }
                let (hub, link, name) = (Arc::downgrade(self), Arc::downgrade(link), name.to_owned());
                let retry = async move {
                    sleep(RETRY).await;
                    if let (Some(hub), Some(link)) = (hub.upgrade(), link.upgrade()) {
                        hub.open_substream(&link, &name);
                    }
                };
                spawn(self, retry);
            }
        }
    }

    /// Opens another conversation when one of the hosts has room for the document again.
    fn defer(self: &Arc<Self>, link: &Arc<Link>, name: &str) {
        if let Some(terms) = self.terms(&link.name, name) {
            link.substreams.mux().defer(name, terms);
        }
        if link.substreams.is_resuming.swap(true, Ordering::AcqRel) {
            return;
        }
        // Other conversations may have ended before.
        let link = Arc::downgrade(link);
        let resume = async move {
            sleep(spread_below(SOON)).await;
            if let Some(link) = link.upgrade() {
                link.substreams.is_resuming.store(false, Ordering::Release);
                link.substreams.mux().resume();
                link.substreams.wake.notify_one();
            }
        };
        spawn(self, resume);
    }

    /// Opens another conversation with the next change of the document after this state.
    pub(in crate::net) fn watch_quiet(&self, link: &Link, name: &str, state: u64) {
        let Some(document) = self.find(name) else { return };
        document.quiet();
        // An update that came before this line opens no conversation by itself.
        if document.read(Machine::state_hash) != state {
            self.tell_change(link, name);
        }
    }
}
