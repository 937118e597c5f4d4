//! Drives the completeness and the second stream of a node without named documents.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quinn::{RecvStream, SendStream};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::completeness::{Completeness, Peers, held_back};
use super::second_stream::{self, Received};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::{DocumentLayer, Findings, HostLayer, Start};
use crate::net::status::report::DrainReport;
use crate::net::status::store_health::Health;
use crate::net::tasks::shutdown::{MIN_SHUTDOWN_TIME, survivors};
use crate::net::tasks::stream::second_frame_limit;
use crate::net::tasks::wait::{POLL_INTERVAL, within};
use crate::net::transport::encoding::Encoding;
use crate::net::transport::framing::{Batch, Sender};
use crate::net::transport::link_error::LinkError;
use crate::proto::Status;
use crate::proto::activity::Activity;
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::handover::Handover;
use crate::proto::membership::name_set;
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::readiness::TICK;
use crate::proto::readiness::state::Standing;
use crate::proto::readiness::status_note::{JoinBlocker, StatusNote, Trust};
use crate::store::StoreError;

/// The number of responses that may wait for the stream. Beyond it, the node stops reading.
const MAX_QUEUED_RESPONSES: usize = 64;

#[derive(Default)]
pub(crate) struct Settings {}

#[derive(Default)]
pub(crate) struct DocumentState {}

impl DocumentLayer for DocumentState {}

pub(crate) struct State {
    /// Lock order: the root's engine, then this.
    completeness: Mutex<Completeness>,
    announcement: watch::Sender<Trust>,
    /// Whether the store has the confirmation of its completeness.
    is_confirmed: AtomicBool,
    has_named_documents: bool,
}

/// The announcements of a peer.
#[derive(Default)]
pub(crate) struct LinkState {
    keeps_all: OnceLock<bool>,
    trust: Mutex<Option<Trust>>,
    is_compared: AtomicBool,
}

impl HostLayer for Hub {
    /// The escrow rights that no peer has taken over.
    type Drain = u64;

    async fn open(_: Settings, start: Start<'_>) -> Result<State, StoreError> {
        Ok(State {
            completeness: Mutex::new(Completeness::new(*start.origin, !start.net.dial_members)),
            announcement: watch::Sender::default(),
            is_confirmed: start.origin.is_confirmed.into(),
            has_named_documents: !start.documents.is_empty(),
        })
    }

    fn new_link(&self, _: &str, _: &quinn::Connection, _: &Arc<Activity>) -> LinkState {
        LinkState::default()
    }

    async fn serve(self: Arc<Self>, link: Arc<Link>) {
        review(&self);
        let Some((send, receive)) = link.second_stream().await else { return };
        let (responses, queue) = mpsc::channel(MAX_QUEUED_RESPONSES);
        tokio::select! {
            Err(error) = read(&self, &link, receive, responses) => self.reject_link(&link, error),
            _ = write(&self, &link, send, queue) => {}
        }
    }

    fn standing(&self) -> Standing {
        self.host.completeness.lock().standing()
    }

    fn peer_trust(&self, link: &Link) -> Option<Trust> {
        link.named.trust.lock().clone()
    }

    async fn review_standing(self: &Arc<Self>) -> bool {
        review(self);
        store_standing(self).await;
        self.standing().is_complete
    }

    fn check_health(&self, _: &mut Status) -> Findings {
        let mut findings = Findings::default();
        if self.needs_responses() {
            let peers = peers(self);
            findings.obstacles.held_back = held_back(&peers, &self.dial_status()).cloned().collect();
            findings.obstacles.lacks_peers = peers.is_empty() && self.host.completeness.lock().must_join;
        }
        if self.dial_status().blocker == JoinBlocker::Data {
            let unreachable = self.read(Machine::unreachable_members).into_iter();
            let ours = self.host.completeness.lock();
            findings.obstacles.members =
                unreachable.filter(|name| !ours.early_donors.contains(name)).collect();
        }
        findings
    }

    fn has_named_documents(&self) -> bool {
        self.host.has_named_documents
    }

    async fn hand_over(self: &Arc<Self>) -> u64 {
        let has_stock =
            |engine: &Machine| engine.escrow().may_have_stock() && !engine.other_members().is_empty();
        if !self.read(has_stock) {
            return 0;
        }
        // A quarter of the time is reserved for the data.
        within(self.net.drain_timeout - self.net.drain_timeout / 4, hand_over_stock(self)).await;
        self.input(|engine, now| engine.escrow_mut().local_units(now))
    }

    fn drain_report(self: &Arc<Self>, stock_units: u64) -> DrainReport {
        DrainReport { stock_documents: usize::from(stock_units > 0), stock_units, ..DrainReport::default() }
    }

    async fn record_shutdown(self: &Arc<Self>) {
        within(MIN_SHUTDOWN_TIME, self.review_standing()).await;
    }
}

fn peers(hub: &Hub) -> Peers {
    let trust = |link: &Link| hub.peer_trust(link).filter(|_| link.named.is_compared.load(Ordering::Relaxed));
    hub.live_links().iter().map(|link| (link.name.clone(), trust(link))).collect()
}

/// Updates the completeness from the links, and announces a change to the peers.
fn review(hub: &Hub) {
    let peers = peers(hub);
    let dials = hub.dial_status();
    let became_complete = hub.read(|engine| {
        let mut ours = hub.host.completeness.lock();
        let was_complete = ours.standing().is_complete;
        ours.review(engine, &peers, &dials);
        let trust = ours.trust(&dials);
        hub.host.announcement.send_if_modified(|last| std::mem::replace(last, trust.clone()) != trust);
        trust.is_complete && !was_complete
    });
    if became_complete {
        hub.input(|engine, _| engine.set_complete(true));
    }
}

/// Records in the store that the node is ready or complete, once the store has the data that made it so.
async fn store_standing(hub: &Hub) {
    let Standing { is_new, is_complete, .. } = hub.standing();
    let is_confirmed = &hub.host.is_confirmed;
    if !is_confirmed.load(Ordering::Relaxed) {
        // The named documents of a restored store stay outdated, so a later host must not rely on them.
        if hub.has_named_documents() {
            return;
        }
        if is_complete && is_root_stored(hub).await && hub.store_health.health() == Health::Healthy {
            let confirmed = hub.store_handle.with(|store| store.confirm().is_ok()).await;
            is_confirmed.store(confirmed == Some(true), Ordering::Relaxed);
        }
    }
    let mark =
        if is_confirmed.load(Ordering::Relaxed) { ReadinessMark::Complete } else { ReadinessMark::Ready };
    let is_ready = !is_new && !hub.join.lock().is_waiting();
    if is_ready && hub.read(Machine::readiness_mark) != Some(mark) && is_root_stored(hub).await {
        hub.input(|engine, _| engine.set_readiness_mark(mark));
    }
}

async fn is_root_stored(hub: &Hub) -> bool {
    let token = hub.read(Machine::token);
    let is_stored = |engine: &Machine| engine.durable().is_none() || engine.covers_durably(&token);
    hub.root.wait(hub, TICK, is_stored).await == Ok(true)
}

/// Transfers the escrow rights of a `Json` document to the peers that respond. A server shares no rights with a device.
async fn hand_over_stock(hub: &Hub) {
    let moves_rights = hub.read(|engine| engine.escrow().moves_rights());
    let limit = hub.net.drain_timeout / 4;
    let unresponsive =
        if moves_rights { survivors::unresponsive_peers(hub, limit).await } else { Vec::new() };
    hub.input(|engine, now| {
        engine.escrow_mut().withhold_shares(&unresponsive);
        engine.escrow_mut().begin_shutdown(now);
    });
    let mut handover = Handover::default();
    if !moves_rights {
        return;
    }
    loop {
        let mut links = hub.live_links();
        links.retain(|link| link.named.keeps_all.get() == Some(&false) && !unresponsive.contains(&link.name));
        let devices: Vec<String> = links.iter().map(|link| link.name.clone()).collect();
        if hub.input(|engine, now| engine.hand_over_stock(&mut handover, &devices, now)) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads frames until the peer violates the protocol or the stream ends.
async fn read(
    hub: &Hub,
    link: &Link,
    mut stream: RecvStream,
    responses: mpsc::Sender<Vec<u8>>,
) -> Result<(), LinkError> {
    link.greeted().await;
    let encoding = Encoding::negotiated(&link.connection);
    let mut frame = Vec::new();
    loop {
        let on_progress = hub.progress_recorder(&link.activity.received);
        encoding.next_frame(&mut stream, second_frame_limit(hub), &mut frame, on_progress).await?;
        link.frames_received.fetch_add(1, Ordering::Relaxed);
        let frames =
            match second_stream::receive(&frame).map_err(|error| LinkError::Protocol(error.into()))? {
                Received::Hello { keeps_all } => {
                    link.named.keeps_all.get_or_init(|| keeps_all);
                    vec![second_stream::fence()]
                }
                Received::Status(note) => {
                    *link.named.trust.lock() = Some(note.trust);
                    hub.needs_review.notify_one();
                    Vec::new()
                }
                Received::Compared => {
                    link.named.is_compared.store(true, Ordering::Relaxed);
                    hub.needs_review.notify_one();
                    Vec::new()
                }
                Received::Respond(frames) => frames,
            };
        for frame in frames {
            // The writer's end also ends this function.
            let _ = responses.send(frame).await;
        }
        tokio::task::coop::consume_budget().await;
    }
}

/// Sends the greeting, each new announcement and the responses, until the stream fails.
async fn write(hub: &Hub, link: &Link, stream: SendStream, mut queue: mpsc::Receiver<Vec<u8>>) -> Option<()> {
    let mut sender = Sender::new(&link.connection, stream, Encoding::negotiated(&link.connection));
    let mut announcement = hub.host.announcement.subscribe();
    announcement.mark_changed();
    let mut frames = Vec::from(second_stream::greeting());
    loop {
        tokio::select! {
            // The first status must precede the end of the comparison, which fixes the node's capabilities.
            biased;
            _ = announcement.changed() => frames.push(status(hub, &mut announcement)),
            response = queue.recv() => {
                let response = response?;
                // The peer counts an ack only if the last status has the same roster as it has.
                if second_stream::is_ack(&response) {
                    frames.push(status(hub, &mut announcement));
                }
                frames.push(response);
            }
        }
        let mut batch = Batch::default();
        for frame in frames.drain(..) {
            batch.push(frame);
            link.frames_sent.fetch_add(1, Ordering::Relaxed);
        }
        let on_progress = hub.progress_recorder(&link.activity.sent);
        sender.write_all(batch, &link.named_queued_bytes, on_progress).await.ok()?;
    }
}

/// Returns the frame with the current announcement, clock and roster.
fn status(hub: &Hub, announcement: &mut watch::Receiver<Trust>) -> Vec<u8> {
    let trust = announcement.borrow_and_update().clone();
    let (present, departed) = hub.read(|engine| (engine.present_members(), engine.departed()));
    let names = present.iter().map(String::as_str).chain([&*hub.name]);
    let roster = names.map(name_set::hash).fold(departed.sum(), u64::wrapping_add);
    second_stream::status(&StatusNote { wall_ms: hub.now().wall_ms, roster, trust, ..StatusNote::default() })
}
