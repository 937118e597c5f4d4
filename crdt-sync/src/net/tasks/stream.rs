//! Moves frames and datagrams between the engine and one connection.
//!
//! A *link* is the one QUIC connection to a peer. This file serves the root document. Its frames travel in order on one
//! stream, and its anti-entropy digests in datagrams, which may be lost. The engine decides what to send. This file
//! decides when, and keeps these rules:
//!
//! - The engine counts a frame as sent when it returns it. So each frame that is taken goes to the stream, or the link ends.
//! - The next batch is taken only after the stream has accepted the previous one. A slow peer therefore costs a position in the
//!   engine's log, and no queue.
//! - The application shares the engine's lock with all links. A link holds it only for a moment, and never across an await.
//! - The engine gets no further frame from the stream after it has rejected one. The link is closed instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quinn::{RecvStream, SendStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use super::presence;
use crate::net::document::node_task::node_task;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::net::transport::encoding::Encoding;
use crate::net::transport::framing::{BATCH, Batch, Sender};
use crate::net::transport::link_error::{Close, LinkError};
use crate::proto::Now;
use crate::proto::config::FRAME_BYTES;
use crate::proto::machine::Machine;

/// How long one link may keep the engine locked while it builds frames, plus one frame. Waiting tasks then
/// get the lock. With a shorter time, a busy link would spend its time on handing over the lock.
const MAX_LOCK_TIME: Duration = Duration::from_micros(25);
/// The length of a sender's pause, and of the window in which it counts small batches.
const COALESCE_WINDOW: Duration = Duration::from_millis(1);
/// The number of small batches in one window that a link sends without a pause.
const SMALL_BATCHES: u32 = 4;
/// A batch of at least this many bytes is large: it would gain little from waiting for more updates.
const LARGE_BATCH: usize = BATCH / 2;
/// A large batch is followed by a pause only if it has locked the engine for this long. Batches of few large entries take less,
/// and pauses would make their transfer ten times slower.
const LONG_LOCK_TIME: Duration = Duration::from_micros(150);
/// With fewer calls than this between two large batches, the application is not the source of their data.
const FEW_CALLS: u64 = 32;

/// The largest number of bytes that a substream adds to a frame of its engine.
const ENVELOPE_BYTES: usize = 16;
/// The lower bound of the frame size limit, regardless of the engines' limit. Any tombstone fits in it.
const MIN_FRAME_LIMIT: usize = 64 << 10;

/// Returns the size of the longest frame on the second stream.
pub(crate) fn second_frame_limit(hub: &Hub) -> usize {
    MIN_FRAME_LIMIT.max(hub.max_frame + ENVELOPE_BYTES)
}

/// Serves a link until it ends, and reports the reason.
pub(in crate::net) async fn run(hub: &Arc<Hub>, link: &Arc<Link>, send: SendStream, receive: RecvStream) {
    let span = tracing::info_span!("link", node = %hub.name, peer = %link.name);
    let mut tasks = JoinSet::new();
    // Sending and receiving are separate tasks, so a peer that sends continuously cannot keep this node from
    // responding.
    tasks.spawn(node_task(send_batches(hub.clone(), link.clone(), send).instrument(span.clone())));
    tasks.spawn(node_task(receive_frames(hub.clone(), link.clone(), receive).instrument(span.clone())));
    tasks.spawn(node_task(receive_datagrams(hub.clone(), link.clone()).instrument(span.clone())));
    tasks.spawn(node_task(presence::exchange(hub.clone(), link.clone()).instrument(span.clone())));
    tasks.spawn(node_task(hub.clone().serve(link.clone()).instrument(span)));
    // This task ends if the peer is silent for too long.
    tasks.spawn(link.clone().monitor_idle(hub.started, hub.net.idle_timeout));

    // The link needs all its tasks, so it ends with the first one. The drop of the set aborts the others.
    tasks.join_next().await;
    report_close(hub, link);
}

/// Records why a connection was closed, for the status and the log.
fn report_close(hub: &Hub, link: &Link) {
    // The connection can still be open, for example if its peer is only silent.
    let Some(reason) = link.connection.close_reason() else { return };
    let error = match Close::from_peer(&reason) {
        // The peer has sent this code, so "own" means the store of the peer.
        Some(Close::OwnStoreOutdated) => Some(LinkError::OutdatedStore { name: link.name.clone() }),
        _ => Close::explain(&reason, &hub.name),
    };
    let Some(error) = error else { return };
    if error == LinkError::Stopped {
        // The member list then shows the peer as stopped, and not as failed.
        hub.input(|engine, now| engine.peer_stopped(link.peer, now));
    }
    hub.report_error(&link.name, link.address(), error);
}

/// Sends the engine's frames whenever the stream accepts them, until the stream fails. An idle link sends at once, and a busy
/// link sends batches.
async fn send_batches(hub: Arc<Hub>, link: Arc<Link>, stream: SendStream) {
    let mut sender = Sender::new(&link.connection, stream, Encoding::negotiated(&link.connection));
    let mut pace = Pacer::new();
    loop {
        let Outgoing { batch, datagram, lock_time } = take_outgoing(&hub, &link, sender.batch_limit);
        if let Some(datagram) = datagram {
            // A failure needs no handling, because anti-entropy sends another digest later.
            let _ = link.connection.send_datagram(datagram.into());
        }

        let batch_bytes = batch.bytes();
        if batch_bytes == 0 {
            // `Notify` keeps a wake-up that came after the engine was polled, so no frame is left waiting.
            link.wake.notified().await;
            continue;
        }
        let count_sent = hub.progress_recorder(&link.activity.sent);
        if sender.write_all(batch, &link.queued_bytes, count_sent).await.is_err() {
            // The frames count as sent, so the link must end. The hellos of the next link show which updates the peer lacks.
            return;
        }
        if pace.should_pause(batch_bytes, lock_time, hub.root.access_count()) {
            sleep(COALESCE_WINDOW).await;
        }
    }
}

/// The data for one write to a peer.
#[derive(Default)]
struct Outgoing {
    batch: Batch,
    datagram: Option<Vec<u8>>,
    /// The total time for which building the frames has locked the engine.
    lock_time: Duration,
}

/// Takes at most one datagram from the engine, and frames until it has no more or they reach `batch_limit` bytes.
fn take_outgoing(hub: &Hub, link: &Link, batch_limit: usize) -> Outgoing {
    debug_assert!(batch_limit > 0, "a batch has room for a frame, so an empty one means an idle engine");
    let mut outgoing = Outgoing::default();
    // Each round locks the engine again, so that waiting threads get their turn within a batch.
    loop {
        let progress = hub.root.output(hub, |engine, now| {
            // A second datagram would replace the first one, which the engine counts as sent.
            if outgoing.datagram.is_none() {
                outgoing.datagram = engine.poll_datagram(link.peer, now);
            }
            let locked_at = env::instant();
            let progress = take_frames(engine, link, &mut outgoing.batch, batch_limit, now, locked_at);
            outgoing.lock_time += locked_at.elapsed();
            progress
        });
        if progress == BatchProgress::Complete {
            return outgoing;
        }
    }
}

/// The state of a batch when its link releases the engine's lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BatchProgress {
    /// The batch is full, or the engine has no further frame.
    Complete,
    /// The batch is not full, but the link has held the lock for [`MAX_LOCK_TIME`].
    Interrupted,
}

/// Adds frames to a batch during one hold of the engine's lock. The last frame may exceed `batch_limit`.
fn take_frames(
    engine: &mut Machine,
    link: &Link,
    batch: &mut Batch,
    batch_limit: usize,
    now: Now,
    locked_at: Instant,
) -> BatchProgress {
    // A slow link has small batches, and a larger frame would delay the urgent ones behind it.
    let frame_budget = FRAME_BYTES.min(batch_limit);
    while batch.bytes() < batch_limit {
        let Some(frame) = engine.poll_transmit(link.peer, frame_budget, now) else { break };
        batch.push(frame);
        link.frames_sent.fetch_add(1, Ordering::Relaxed);
        // The time is checked after the frame, so that each hold of the lock makes progress.
        if locked_at.elapsed() > MAX_LOCK_TIME && batch.bytes() < batch_limit {
            return BatchProgress::Interrupted;
        }
    }
    BatchProgress::Complete
}

/// Passes the peer's frames to the engine. After an error, closes the link and sends the peer the reason.
async fn receive_frames(hub: Arc<Hub>, link: Arc<Link>, stream: RecvStream) {
    if let Err(error) = handle_frames(&hub, &link, stream).await {
        hub.reject_link(&link, error);
    }
}

/// Reads and handles frames in order, until one is rejected or the stream ends.
async fn handle_frames(hub: &Hub, link: &Link, mut stream: RecvStream) -> Result<(), LinkError> {
    let encoding = Encoding::negotiated(&link.connection);
    let mut frame = Vec::new();
    let mut awaits_hello = true;
    loop {
        // Each received piece counts as progress. Otherwise a long frame on a slow link would look like silence.
        let count_received = hub.progress_recorder(&link.activity.received);
        encoding.next_frame(&mut stream, hub.max_frame, &mut frame, count_received).await?;
        link.frames_received.fetch_add(1, Ordering::Relaxed);

        let (handled, pause) = hub.input(|engine, now| {
            let handled = engine.handle_frame(link.peer, &frame, now);
            (handled, engine.pause(link.peer, now))
        });
        handled.map_err(LinkError::Protocol)?;
        if awaits_hello && hub.read(|engine| engine.greeted_name(link.peer).is_some()) {
            awaits_hello = false;
            link.mark_greeted();
        }
        // The peer exceeds its rate limit. Its frames wait in the stream, and QUIC's flow control slows it down.
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        // A read of buffered data does not yield, so a fast peer could keep other tasks from this thread.
        tokio::task::coop::consume_budget().await;
    }
}

/// Passes the peer's datagrams to the engine, until one is rejected or the connection closes.
async fn receive_datagrams(hub: Arc<Hub>, link: Arc<Link>) {
    while let Ok(datagram) = link.connection.read_datagram().await {
        // An empty datagram is ignored. The link itself handles liveness probes.
        let bypasses_engine = datagram.is_empty() || link.handle_datagram(&datagram);
        if bypasses_engine {
            // The engine's rate limit does not see these, so this pause limits them. A correct peer sends only a few.
            sleep(COALESCE_WINDOW).await;
            continue;
        }

        let (handled, pause) = hub.input(|engine, now| {
            let handled = engine.handle_datagram(link.peer, &datagram, now);
            (handled, engine.pause(link.peer, now))
        });
        if let Err(error) = handled {
            hub.reject_link(&link, LinkError::Protocol(error));
            return;
        }
        // The peer exceeds its rate limit. The transport may drop its datagrams meanwhile.
        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
}

/// Decides whether a sender pauses after a batch: to coalesce small updates, or to yield the engine's lock to the
/// application.
struct Pacer {
    /// The start of the current [`COALESCE_WINDOW`].
    window_start: Instant,
    /// The number of small batches in that window.
    small_batches: u32,
    /// The application's total of reads and writes at the previous batch.
    previous_calls: u64,
}

impl Pacer {
    fn new() -> Self {
        Self { window_start: env::instant(), small_batches: 0, previous_calls: 0 }
    }

    /// Counts a sent batch, and returns whether the link should pause before the next one. `total_calls` is the number of the
    /// application's reads and writes so far.
    fn should_pause(&mut self, batch_bytes: usize, lock_time: Duration, total_calls: u64) -> bool {
        let new_calls = total_calls.wrapping_sub(self.previous_calls);
        self.previous_calls = total_calls;

        if batch_bytes >= LARGE_BATCH {
            // With few calls, the link sends a backlog, and the pause lets the application get the lock. Without calls, the pause
            // would help nobody. With many calls, the application writes this data itself, and the link must keep up.
            let has_occasional_calls = (1..FEW_CALLS).contains(&new_calls);
            return lock_time >= LONG_LOCK_TIME && has_occasional_calls;
        }

        // The first small batches of a window are sent immediately, so a single write has no added latency. Later ones
        // are coalesced, because a busy link cannot afford a packet, two wake-ups and a lock per update.
        if self.window_start.elapsed() > COALESCE_WINDOW {
            self.window_start = env::instant();
            self.small_batches = 0;
        }
        self.small_batches += 1;
        self.small_batches > SMALL_BATCHES
    }
}

#[cfg(test)]
mod tests {
    use super::{BATCH, FEW_CALLS, LONG_LOCK_TIME, MAX_LOCK_TIME, Pacer, SMALL_BATCHES};

    #[test]
    fn a_link_with_a_backlog_pauses_for_an_occasional_user() {
        let mut pace = Pacer::new();
        assert!(!pace.should_pause(BATCH, LONG_LOCK_TIME, 0), "no call needs the lock");
        assert!(pace.should_pause(BATCH, LONG_LOCK_TIME, 1), "one call needs the lock");
        assert!(!pace.should_pause(BATCH, LONG_LOCK_TIME, 1), "no call since the last batch");
        assert!(pace.should_pause(BATCH, LONG_LOCK_TIME, FEW_CALLS), "not often enough to fill a batch");
        assert!(
            !pace.should_pause(BATCH, LONG_LOCK_TIME, 2 * FEW_CALLS),
            "the link must keep up with many calls"
        );
        assert!(!pace.should_pause(BATCH, MAX_LOCK_TIME, 2 * FEW_CALLS + 1), "a short lock delays nobody");
    }

    #[tokio::test(start_paused = true)]
    async fn small_batches_are_gathered_once_they_follow_each_other() {
        let mut pace = Pacer::new();
        let waits: Vec<bool> =
            (0..=SMALL_BATCHES).map(|visits| pace.should_pause(100, MAX_LOCK_TIME, visits.into())).collect();
        let expected: Vec<bool> = (0..=SMALL_BATCHES).map(|batch| batch == SMALL_BATCHES).collect();
        assert_eq!(waits, expected);
        tokio::time::advance(2 * super::COALESCE_WINDOW).await;
        assert!(!pace.should_pause(100, MAX_LOCK_TIME, 0), "the first batch of a new window is sent at once");
    }
}
