//! The conversations about named documents on one link.
//!
//! They use a second stream of the connection, which the dialling side opens. Nodes of the first release neither
//! open nor read it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quinn::{RecvStream, SendStream};
use tokio::time::sleep;

use super::documents;
use crate::net::document::access::Access;
use crate::net::document::loaded::PeerSink;
use crate::net::document::registry::DocumentGuard;
use crate::net::env::spread_below;
use crate::net::hub::{Hub, spawn};
use crate::net::link::connection::Link;
use crate::net::link::substreams::Substream;
use crate::net::transport::framing::{BATCH, FRAME, next_frame, write_all};
use crate::net::transport::link_error::{LinkError, readable};
use crate::proto::{
    CloseReason, Digest, Key, Machine, MuxEvent, Next, Now, PeerError, Range, Terms, compare, in_frame, plan,
    put_frame,
};

/// The largest number of bytes that a conversation adds to a frame of its engine.
const ENVELOPE: usize = 16;
/// The bytes of frames that a document may send in its turn before the last one.
const SMALL_FRAMES: usize = 1 << 10;
/// After a fault, the hosts wait this long before they try the document again.
const RETRY: Duration = Duration::from_secs(60);
/// The same if one of them had no memory for the document, and no other conversation has ended.
const SOON: Duration = Duration::from_secs(1);

/// Exchanges the named documents with a peer until the connection ends. Waits forever if the peer has none.
pub(in crate::net) async fn substream(hub: Arc<Hub>, link: Arc<Link>) {
    let connection = &link.connection;
    let opened = if link.dialled { connection.open_bi().await } else { connection.accept_bi().await };
    let Ok((send, receive)) = opened else { return };
    let read = async {
        if let Err(error) = read_substreams(&hub, &link, receive).await {
            hub.refuse_link(&link, error);
        }
    };
    tokio::select! {
        () = read => {}
        () = write_substreams(&hub, &link, send) => {}
    }
}

async fn write_substreams(hub: &Hub, link: &Link, mut send: SendStream) {
    let mut batch = Vec::new();
    loop {
        while batch.len() < BATCH && add_next(hub, link, &mut batch) {}
        if batch.is_empty() {
            link.substreams.wake.notified().await;
            continue;
        }
        if write_all(&link.connection, &link.substreams.waiting, &mut send, &batch).await.is_err() {
            return;
        }
        batch.clear();
        batch.shrink_to(2 * BATCH);
    }
}

/// Adds the next frames to the batch. Returns `false` if there was no frame.
fn add_next(hub: &Hub, link: &Link, batch: &mut Vec<u8>) -> bool {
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
    let frame = substream.document.output(hub, |engine: &mut Machine, now: Now| {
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
async fn read_substreams(hub: &Arc<Hub>, link: &Arc<Link>, mut receive: RecvStream) -> Result<(), LinkError> {
    let mut frame = Vec::new();
    loop {
        next_frame(&mut receive, hub.max_frame + ENVELOPE, &mut frame).await?;
        link.frames_received.fetch_add(1, Ordering::Relaxed);
        let event = link.substreams.mux().handle(&frame).map_err(LinkError::Protocol)?;
        if let Some(pause) = handle_event(hub, link, event).await {
            sleep(pause).await;
        }
        link.substreams.wake.notify_one();
        tokio::task::coop::consume_budget().await;
    }
}

/// Acts on a frame of the peer. Returns how long not to read from it.
async fn handle_event(
    hub: &Arc<Hub>,
    link: &Arc<Link>,
    event: MuxEvent<'_, Arc<Substream>>,
) -> Option<Duration> {
    match event {
        MuxEvent::Nothing => None,
        MuxEvent::Greeted => {
            greet(hub, link);
            None
        }
        MuxEvent::Ranges(ranges) => {
            let answers = compare(&hub.digests(&link.name, Range::ALL.keys()), &ranges);
            link.substreams.mux().answer(answers);
            None
        }
        MuxEvent::Digests(range, digests) => {
            handle_digests(hub, link, range, &digests);
            None
        }
        MuxEvent::Want(keys) => {
            let names = keys.iter().filter_map(|key| hub.documents.name_of(key));
            names.for_each(|name| hub.open_substream(link, &name));
            None
        }
        MuxEvent::Asked(name, theirs) => {
            if link.substreams.mux().is_open(&name) || hub.find(&name).is_some() {
                // The peer may send frames of its engine now.
                take_part(hub, link, &name, theirs).await;
            } else {
                // The peer waits for this document. Others need not.
                let (here, link) = (hub.clone(), link.clone());
                let take_part = async move { take_part(&here, &link, &name, theirs).await };
                spawn(hub, take_part);
            }
            None
        }
        MuxEvent::Frame(substream, bytes) => {
            pass(hub, &substream, |engine, now| engine.handle_frame(substream.peer, bytes, now))
        }
        MuxEvent::Long(substream, bytes) => {
            pass(hub, &substream, |engine, now| engine.handle_frame(substream.peer, &bytes, now))
        }
        MuxEvent::Datagram(substream, bytes) => {
            pass(hub, &substream, |engine, now| engine.handle_datagram(substream.peer, bytes, now))
        }
        MuxEvent::Ended(name, substream, reason) => {
            if let Some(substream) = &substream {
                substream.document.detach(hub, substream.peer);
            }
            let is_restricted = substream.is_some_and(|substream| substream.is_restricted);
            answer(hub, link, &name, reason, is_restricted);
            None
        }
    }
}

/// Takes part in a conversation of the peer, or declines it.
async fn take_part(hub: &Arc<Hub>, link: &Arc<Link>, name: &str, theirs: Terms) {
    let document = match hub.access(&link.name, name) {
        Access::None => Err(CloseReason::Absent),
        _ => documents::find_or_load(hub, name, theirs).await,
    };
    match document {
        Ok(document) => begin(hub, link, document, theirs),
        Err(reason) => _ = link.substreams.close(name, reason),
    }
    link.substreams.wake.notify_one();
}

/// Starts to compare the documents of the two hosts.
fn greet(hub: &Hub, link: &Arc<Link>) {
    // The peer has no conversation about documents that do not differ. The next change opens one.
    hub.documents.loaded().iter().for_each(|document| document.quiet());
    let digests = hub.digests(&link.name, Range::ALL.keys());
    if !hub.keeps_all {
        link.substreams.mux().tell(&digests);
    } else if link.dialled && link.substreams.mux().peer_keeps_all() == Some(true) {
        link.substreams.mux().compare(Range::ALL.hash(&digests));
    }
    // The peer may not have these documents yet, so it must learn which ones are in use.
    for document in hub.documents.loaded().iter().filter(|document| document.has_handles()) {
        hub.open_substream(link, &document.name);
    }
}

/// Opens conversations about the documents that differ from those of the peer.
fn handle_digests(hub: &Hub, link: &Arc<Link>, range: Option<Range>, theirs: &[Digest]) {
    // A comparison has thousands of these frames, so each reads only its own documents.
    let own = match range {
        Some(range) => hub.digests(&link.name, range.keys()),
        None => {
            let keys: BTreeSet<Key> = theirs.iter().map(|(key, _)| *key).collect();
            keys.into_iter().flat_map(|key| hub.digests(&link.name, key..=key)).collect()
        }
    };
    let plan = plan(&own, range, theirs);
    for name in plan.same.iter().chain(&plan.open).filter_map(|key| hub.documents.name_of(key)) {
        link.substreams.mux().shares(&name);
    }
    // These have the order of the lines.
    let mut same = plan.same.iter().peekable();
    for (key, state) in theirs {
        if same.next_if_eq(&key).is_some() {
            hub.documents.name_of(key).iter().for_each(|name| hub.watch_quiet(link, name, *state));
        }
    }
    plan.open
        .iter()
        .filter_map(|key| hub.documents.name_of(key))
        .for_each(|name| hub.open_substream(link, &name));
    if hub.keeps_all && !plan.missing.is_empty() {
        link.substreams.mux().want(&plan.missing);
    }
}

/// Connects the engine of a document to the peer.
fn begin(hub: &Hub, link: &Arc<Link>, document: DocumentGuard, theirs: Terms) {
    let Some(ours) = hub.terms(&link.name, &document.name) else {
        link.substreams.close(&document.name, CloseReason::Absent);
        return;
    };
    document.granted(&link.name, !theirs.is_read_only);
    let is_restricted = ours.is_read_only || theirs.is_read_only;
    let access = if ours.is_read_only { Access::Read } else { Access::Write };
    let (peer, owner) = (hub.next_peer(), Arc::downgrade(&link.substreams));
    let substream = Substream { owner, document, peer, access, is_restricted };
    let substream = Arc::new(substream);
    if !link.substreams.mux().begin(&substream.document.name, ours, substream.clone()) {
        return;
    }
    substream.document.attach(hub, substream.peer, substream.clone(), |engine, now| {
        match ours.is_read_only {
            true => engine.connected_guest(substream.peer, &link.name, false, now),
            false => engine.connected(substream.peer, &link.name, now),
        }
    });
    let current = link.substreams.mux().engine(&substream.document.name).map(|current| current.peer);
    if current != Some(peer) {
        // The conversation or the link ended before the engine was connected. The document could never rest.
        substream.document.detach(hub, substream.peer);
    }
}

fn pass(
    hub: &Hub,
    substream: &Substream,
    input: impl FnOnce(&mut Machine, Now) -> Result<(), PeerError>,
) -> Option<Duration> {
    let (taken, pause) = substream.document.input(hub, |engine, now| {
        let taken = input(engine, now);
        (taken, engine.pause(substream.peer, now))
    });
    if let Err(error) = taken {
        // Frames that were under way find an engine that has refused the peer before.
        hub.refuse(&substream.document, substream, &error);
    }
    pause
}

/// Ends a conversation that the peer has ended. Opens another one if the two documents differ. If one side may
/// only read, they can differ forever.
fn answer(hub: &Arc<Hub>, link: &Arc<Link>, name: &str, reason: CloseReason<'_>, is_restricted: bool) {
    let state = hub.state_of(name);
    let own = state.map_or(CloseReason::Absent, CloseReason::Idle);
    link.substreams.mux().ended(name, own);
    let Some(state) = state else { return };
    match reason {
        CloseReason::Idle(theirs) if theirs != state && !is_restricted => hub.open_substream(link, name),
        CloseReason::Idle(theirs) => {
            if let Some(document) = hub.find(name).filter(|_| theirs == state) {
                document.compared(state);
            }
            hub.watch_quiet(link, name, state);
        }
        CloseReason::Absent => hub.watch_quiet(link, name, state),
        CloseReason::Later => defer(hub, link, name),
        CloseReason::Fault(text) => {
            if let Some(document) = hub.find(name) {
                let reason = readable(text.as_bytes());
                hub.fault(
                    &document,
                    (link.name.clone(), link.address()),
                    LinkError::RefusedByPeer { reason },
                );
            }
            let (here, link, name) = (Arc::downgrade(hub), Arc::downgrade(link), name.to_owned());
            let retry = async move {
                sleep(RETRY).await;
                if let (Some(hub), Some(link)) = (here.upgrade(), link.upgrade()) {
                    hub.open_substream(&link, &name);
                }
            };
            spawn(hub, retry);
        }
    }
}

/// Opens another conversation when one of the hosts has room for the document again.
fn defer(hub: &Arc<Hub>, link: &Arc<Link>, name: &str) {
    if let Some(terms) = hub.terms(&link.name, name) {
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
    spawn(hub, resume);
}
