//! The substreams for named documents on one link.
//!
//! They use a second stream of the connection, which the dialling side opens.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quinn::{RecvStream, SendStream};
use tokio::time::sleep;

use super::effects::Driver;
use super::{deletions, documents};
use crate::host::DeletionMark;
use crate::host::net::document::access::Access;
use crate::host::net::link::calls::IncomingCall;
use crate::host::net::link::substreams::Substream;
use crate::host::proto::multidoc::deletion;
use crate::host::proto::multidoc::mux::{CloseReason, SubstreamParams};
use crate::host::proto::multidoc::output::take_turn;
use crate::host::proto::multidoc::policy::{self, Action, Metadata, Payload, RESUME_AFTER, RETRY_AFTER};
use crate::host::proto::tasks::links::apply_metadata;
use crate::net::document::guard::DocumentGuard;
use crate::net::env::jitter;
use crate::net::hub::{Hub, spawn};
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::net::tasks::stream::second_frame_limit;
use crate::net::transport::encoding::Encoding;
use crate::net::transport::framing::{Batch, Sender};
use crate::net::transport::link_error::{LinkError, sanitize};
use crate::proto::config::FRAME_BYTES;

/// The rejection message for a host without tombstones that has a copy of a deleted document.
const DELETED: &str = "the document was deleted; give this host a store that keeps tombstones";

/// Exchanges the named documents with a peer until the connection ends.
pub(crate) async fn exchange(hub: Arc<Hub>, link: Arc<Link>) {
    hub.review();
    drop(hub.host.creations.write().await);
    let Some((send, receive)) = link.second_stream().await else { return };
    let read = async {
        link.greeted().await;
        if let Err(error) = read_substreams(&hub, &link, receive).await {
            hub.reject_link(&link, error);
        }
    };
    tokio::select! {
        () = read => {}
        () = write_substreams(&hub, &link, send) => {}
    }
}

async fn write_substreams(hub: &Hub, link: &Link, send: SendStream) {
    let mut send = Sender::new(&link.connection, send, Encoding::negotiated(&link.connection)).with_ramp();
    loop {
        send.keep_ramp_if(|| link.named.backlog.lock().is_catching_up());
        let mut batch = Batch::default();
        while batch.bytes() < send.batch_limit
            && add_next(hub, link, FRAME_BYTES.min(send.batch_limit), &mut batch)
        {}
        if batch.bytes() == 0 {
            link.named.wake.notified().await;
            continue;
        }
        if send
            .write_all(batch, &link.named_queued_bytes, hub.progress_recorder(&link.activity.sent))
            .await
            .is_err()
        {
            return;
        }
    }
}

/// Adds the next frames to the batch. Returns `false` if there was no frame.
fn add_next(hub: &Hub, link: &Link, budget: usize, batch: &mut Batch) -> bool {
    take_turn(&mut hub.link_context(link), budget, |frame| {
        batch.push(frame);
        link.frames_sent.fetch_add(1, Ordering::Relaxed);
    })
}

/// Reads frames until the peer violates the protocol or the stream ends.
async fn read_substreams(hub: &Arc<Hub>, link: &Arc<Link>, mut receive: RecvStream) -> Result<(), LinkError> {
    let encoding = Encoding::negotiated(&link.connection);
    let mut frame = Vec::new();
    loop {
        let on_progress = hub.progress_recorder(&link.activity.received);
        encoding.next_frame(&mut receive, second_frame_limit(hub), &mut frame, on_progress).await?;
        link.frames_received.fetch_add(1, Ordering::Relaxed);
        let action = policy::handle(&mut hub.link_context(link), &frame).map_err(LinkError::Protocol)?;
        if let Action::Apply(news) = &action {
            apply_metadata(&mut Driver(hub.clone()), link, news).await.map_err(LinkError::Protocol)?;
        }
        if let Some(pause) = perform(hub, link, action).await {
            sleep(pause).await;
        }
        link.named.wake.notify_one();
        tokio::task::coop::consume_budget().await;
    }
}

/// Performs an action that the policy has requested. Returns how long to pause reading from the peer, for backpressure.
async fn perform(hub: &Arc<Hub>, link: &Arc<Link>, action: Action<'_, Arc<Substream>>) -> Option<Duration> {
    match action {
        Action::Nothing | Action::Apply(Metadata::Tombstone(_)) => {}
        Action::Attach(name, peer_params) => {
            if link.named.mux().is_open(&name) || hub.find(&name).is_some() {
                // Attach inline, because the peer may send engine frames immediately.
                accept_substream(hub, link, &name, peer_params).await;
            } else {
                // Load in the background, so that this document does not block the others on the link.
                let task_hub = hub.clone();
                let link = link.clone();
                link.named.load_queue.lock().push_back((name, peer_params));
                spawn(hub, async move {
                    let _guard = link.named.loading.lock().await;
                    if let Some((name, params)) = link.named.next_to_load() {
                        accept_substream(&task_hub, &link, &name, params).await;
                    }
                });
            }
        }
        Action::Deliver(substream, payload) => {
            return deliver(hub, link, &substream, &payload);
        }
        Action::Sync(number) => deletions::respond_to_sync(hub, link, number),
        Action::Request(number, request) => {
            let call = IncomingCall { request: request.to_vec(), number, link: link.clone() };
            let program = hub.host.incoming_calls.lock().clone();
            if program.is_none_or(|program| program.try_send(call).is_err()) {
                link.named.mux().send_response(number, &[]);
            }
        }
        Action::Response(number, response) => link.named.calls.complete(number, response),
        Action::Apply(Metadata::Horizon(_) | Metadata::Members(_)) => hub.needs_review.notify_one(),
        Action::Apply(Metadata::Note(_)) => {
            hub.host.placement.changed.notify_one();
            hub.needs_review.notify_one();
        }
        Action::Resume => resume_later(hub, link),
        Action::Retry(name, text) => {
            if let Some(document) = hub.find(&name) {
                let error = LinkError::RefusedByPeer { reason: sanitize(text.as_bytes()) };
                hub.report_document_error(&document, (link.name.clone(), link.address()), error);
            }
            let weak_hub = Arc::downgrade(hub);
            let link = Arc::downgrade(link);
            spawn(hub, async move {
                sleep(RETRY_AFTER).await;
                if let (Some(hub), Some(link)) = (weak_hub.upgrade(), link.upgrade()) {
                    policy::open(&mut hub.link_context(&link), &name);
                }
            });
        }
    }
    None
}

/// Passes a peer's payload to an engine. Returns how long to pause reading from the peer.
fn deliver(hub: &Hub, link: &Link, substream: &Substream, payload: &Payload<'_>) -> Option<Duration> {
    let document = &substream.document;
    let peer = substream.peer;
    let (result, is_deleted, pause) = document.input(hub, |engine, now| {
        let result = payload.deliver(engine, peer, now);
        let mut is_deleted = false;
        if !substream.passed_deletion_check.load(Ordering::Relaxed)
            && let Some(found) =
                document.reject_deleted_copy(hub, (engine, now), (peer, DeletionMark::default()))
        {
            substream.passed_deletion_check.store(true, Ordering::Relaxed);
            is_deleted = found;
        }
        (result, is_deleted, engine.pause(peer, now))
    });
    if is_deleted {
        hub.release(link, &document.name, CloseReason::Fault(DELETED));
    } else if let Err(error) = result {
        // Frames that were in flight may reach an engine that has already rejected the peer.
        hub.reject_substream(document, substream, &error);
    }
    pause
}

/// Opens the deferred substreams after a delay, unless that is already scheduled.
fn resume_later(hub: &Arc<Hub>, link: &Link) {
    if link.named.is_resuming.swap(true, Ordering::AcqRel) {
        return;
    }
    let substreams = Arc::downgrade(&link.named);
    spawn(hub, async move {
        sleep(jitter(RESUME_AFTER)).await;
        if let Some(substreams) = substreams.upgrade() {
            substreams.is_resuming.store(false, Ordering::Release);
            substreams.mux().resume();
            substreams.wake.notify_one();
        }
    });
}

/// Accepts or declines a substream that the peer has opened.
async fn accept_substream(hub: &Arc<Hub>, link: &Arc<Link>, name: &str, peer_params: SubstreamParams) {
    if hub.host.evicts_members {
        hub.input(|engine, _| hub.disable_eviction(engine));
    }
    let deletions_match = || deletion::has_same_deletions(&mut hub.link_context(link), name, peer_params);
    let may_see = hub.substream_access(link, name) != Access::None;
    if !hub.allows_substream(link, name) {
        // The placements differ, so readiness must not wait for this document.
        link.named.backlog.lock().forget(&hub.key_of(name), hub.started.elapsed());
    }
    let document = if may_see {
        documents::find_or_load(hub, name, peer_params, deletions_match).await
    } else {
        Err(CloseReason::Absent)
    };
    match document {
        _ if may_see && !deletions_match() => deletion::decline(&mut hub.link_context(link), name),
        Ok(document) => attach_engine(hub, link, document, peer_params),
        Err(reason) => _ = link.named.close(name, reason),
    }
    link.named.wake.notify_one();
}

/// Connects the engine of a document to the peer.
fn attach_engine(hub: &Hub, link: &Arc<Link>, document: DocumentGuard, theirs: SubstreamParams) {
    document.promote_draft(hub);
    let Some(ours) = hub.params_with(hub.substream_access(link, &document.name), &document.name) else {
        link.named.close(&document.name, CloseReason::Absent);
        return;
    };
    document.record_grant(&link.name, !theirs.is_read_only);
    let is_restricted = ours.is_read_only || theirs.is_read_only;
    let access = if ours.is_read_only { Access::Read } else { Access::Write };
    let peer = hub.next_peer();
    let owner = Arc::downgrade(&link.named);
    let shares_deletions = link.named.mux().shares_deletions();
    // Remember the expected hash, to detect a deletion that has happened since the terms were checked.
    let expected = if shares_deletions { theirs.deletions } else { ours.deletions };
    let passed_deletion_check = AtomicBool::new(shares_deletions);
    let substream =
        Arc::new(Substream { owner, document, peer, access, is_restricted, passed_deletion_check });
    let document = &substream.document;
    let takes_share = hub.has_same_role(link) && hub.host.placement.holds(&link.name, &document.name);
    let connect = policy::connect(&mut hub.link_context(link), &document.name, (peer, &link.name), ours);
    let is_assumed = document.named.is_type_assumed.load(Ordering::Relaxed) && !document.has_handles();
    // Attach the peer to the engine before the mux can deliver its frames or close the substream.
    document.attach(hub, peer, substream.clone(), |engine, now| {
        connect(engine, now);
        if !takes_share {
            engine.escrow_mut().withhold_share(peer);
        }
        if is_assumed {
            engine.skip_type_check(peer);
        }
    });
    let mut mux = link.named.mux();
    let is_current =
        hub.host.tombstones.hash(&hub.key_of(&document.name)) == expected && !document.is_deletion_pending();
    if !is_current {
        mux.close(&document.name, CloseReason::Later);
    }
    if !is_current || !mux.begin(&document.name, ours, substream.clone()) {
        drop(mux);
        return document.detach(hub, peer);
    }
    let early = mux.take_early(&document.name);
    drop(mux);
    if let Some(bytes) = early {
        document.input(hub, |engine, now| engine.handle_early(peer, &bytes, now));
    }
    link.named.mux().wake(&document.name);
    deletion::on_substream_open(&mut hub.link_context(link), &document.name);
}
