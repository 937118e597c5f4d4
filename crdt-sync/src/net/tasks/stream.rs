//! Moves frames and datagrams between the engine and one connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quinn::{RecvStream, SendStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use super::{named_stream, presence};
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::encoding::Encoding;
use crate::net::transport::framing::{BATCH, Batch, Sender};
use crate::net::transport::link_error::{Close, LinkError};
use crate::proto::Now;
use crate::proto::machine::Machine;
use crate::proto::multidoc::output::FRAME;

/// A link with large batches is sending a backlog if the application makes fewer calls than this between
/// them. The link then pauses after each batch, so that the application gets the lock. It does not pause if
/// there were no calls. If there are more calls, the application writes the data itself, and the link must
/// keep up.
const FEW: u64 = 32;
/// The link pauses only if a batch has locked the engine for this long. Batches of few large entries take less, and
/// pauses would make their transfer ten times slower.
const LONG_LOCK_TIME: Duration = Duration::from_micros(150);
/// After this many small batches within [`COALESCE_WINDOW`], the node gathers the next ones for as long. A busy link
/// cannot afford a packet, two wake-ups and a lock for each update.
const SMALL_BATCHES: u32 = 4;
/// How long small batches are gathered. A link that sends a backlog pauses for the same time.
const COALESCE_WINDOW: Duration = Duration::from_millis(1);
/// How long one link may keep the engine locked while it builds frames, plus one frame. Waiting tasks then
/// get the lock. With a shorter time, a busy link would spend its time on handing over the lock.
const MAX_LOCK_TIME: Duration = Duration::from_micros(25);

/// Moves bytes until the connection ends. Reading and writing are separate tasks, so a peer that sends
/// without pause cannot keep this node from answering.
pub(in crate::net) async fn run(hub: &Arc<Hub>, link: &Arc<Link>, send: SendStream, receive: RecvStream) {
    let span = tracing::info_span!("link", node = %hub.name, peer = %link.name);
    let mut tasks = JoinSet::new();
    tasks.spawn(write(hub.clone(), link.clone(), send).instrument(span.clone()));
    tasks.spawn(read_frames(hub.clone(), link.clone(), receive).instrument(span.clone()));
    tasks.spawn(read_datagrams(hub.clone(), link.clone()).instrument(span.clone()));
    tasks.spawn(presence::exchange(hub.clone(), link.clone()).instrument(span.clone()));
    tasks.spawn(named_stream::exchange(hub.clone(), link.clone()).instrument(span));
    tasks.spawn(link.clone().listen(hub.started, hub.net.idle_timeout));
    tasks.join_next().await;
    let Some(reason) = link.connection.close_reason() else { return };
    let error = match Close::of(&reason) {
        Some(Close::OwnStoreOutdated) => Some(LinkError::OutdatedStore { name: link.name.clone() }),
        _ => Close::explain(&reason, &hub.name),
    };
    if error == Some(LinkError::Stopped) {
        hub.input(|engine, now| engine.peer_stopped(link.peer, now));
    }
    if let Some(error) = error {
        hub.report(&link.name, link.address(), error);
    }
}

/// Sends the engine's frames whenever the stream accepts them. An idle link sends at once, and a busy
/// link sends batches.
async fn write(hub: Arc<Hub>, link: Arc<Link>, send: SendStream) {
    let mut send = Sender::new(&link.connection, send, Encoding::of(&link.connection));
    let mut pace = Pace::new();
    loop {
        let mut batch = Batch::default();
        let (datagram, locked) = fill(&hub, &link, send.batch, &mut batch);
        if let Some(datagram) = datagram {
            // Digests may be lost, so it is fine if a full buffer drops one.
            let _ = link.connection.send_datagram(datagram.into());
        }
        let bytes = batch.bytes();
        if bytes == 0 {
            link.wake.notified().await;
            continue;
        }
        if send.write_all(batch, &link.waiting, hub.counter(&link.activity.sent)).await.is_err() {
            return;
        } else if pace.is_too_fast(bytes, locked, hub.root.visits()) {
            sleep(COALESCE_WINDOW).await;
        }
    }
}

/// Takes frames for the peer from the engine, up to one batch. Waiting tasks can lock the engine in
/// between. Returns the next datagram, and how long the engine was locked.
fn fill(hub: &Hub, link: &Link, size: usize, batch: &mut Batch) -> (Option<Vec<u8>>, Duration) {
    let mut locked = Duration::ZERO;
    let mut datagram = None;
    while hub.root.output(hub, |engine, now| {
        datagram = datagram.take().or_else(|| engine.poll_datagram(link.peer, now));
        let begun = env::instant();
        let has_more = poll(engine, link, (now, begun), size, batch);
        locked += begun.elapsed();
        has_more
    }) {}
    (datagram, locked)
}

async fn read_frames(hub: Arc<Hub>, link: Arc<Link>, receive: RecvStream) {
    if let Err(error) = handle_frames(&hub, &link, receive).await {
        hub.refuse_link(&link, error);
    }
}

/// Reads frames until one is refused or the stream ends. The error is sent to the peer.
async fn handle_frames(hub: &Hub, link: &Link, mut receive: RecvStream) -> Result<(), LinkError> {
    let encoding = Encoding::of(&link.connection);
    let mut frame = Vec::new();
    loop {
        let count = hub.counter(&link.activity.received);
        encoding.next_frame(&mut receive, hub.max_frame, &mut frame, count).await?;
        link.frames_received.fetch_add(1, Ordering::Relaxed);
        let (taken, pause) = hub.input(|engine, now| {
            let taken = engine.handle_frame(link.peer, &frame, now);
            (taken, engine.pause(link.peer, now))
        });
        taken.map_err(LinkError::Protocol)?;
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        tokio::task::coop::consume_budget().await;
    }
}

async fn read_datagrams(hub: Arc<Hub>, link: Arc<Link>) {
    while let Ok(datagram) = link.connection.read_datagram().await {
        if datagram.is_empty() || link.handle_datagram(&datagram) {
            // Only a few arrive while two connections are settled. The transport may drop faster ones.
            sleep(COALESCE_WINDOW).await;
            continue;
        }
        let (taken, pause) = hub.input(|engine, now| {
            let taken = engine.handle_datagram(link.peer, &datagram, now);
            (taken, engine.pause(link.peer, now))
        });
        if let Err(error) = taken {
            hub.refuse_link(&link, LinkError::Protocol(error));
            return;
        }
        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
}

/// Takes frames for up to [`MAX_LOCK_TIME`]. Returns whether the batch has room and the engine may have more frames.
fn poll(
    engine: &mut Machine,
    link: &Link,
    (now, begun): (Now, Instant),
    size: usize,
    batch: &mut Batch,
) -> bool {
    while batch.bytes() < size {
        let Some(frame) = engine.poll_transmit(link.peer, FRAME.min(size), now) else { return false };
        batch.push(frame);
        link.frames_sent.fetch_add(1, Ordering::Relaxed);
        if begun.elapsed() > MAX_LOCK_TIME {
            return batch.bytes() < size;
        }
    }
    false
}

/// Measures how fast batches follow each other.
struct Pace {
    since: Instant,
    small: u32,
    visits: u64,
}

impl Pace {
    fn new() -> Self {
        Self { since: env::instant(), small: 0, visits: 0 }
    }

    /// Counts a batch of this size, its time under the lock, and the application's calls so far. Returns whether the
    /// link should pause before the next batch.
    fn is_too_fast(&mut self, bytes: usize, locked: Duration, visits: u64) -> bool {
        let came = visits.wrapping_sub(std::mem::replace(&mut self.visits, visits));
        if bytes >= BATCH / 2 {
            return locked >= LONG_LOCK_TIME && (1..FEW).contains(&came);
        }
        if self.since.elapsed() > COALESCE_WINDOW {
            (self.since, self.small) = (env::instant(), 0);
        }
        self.small += 1;
        self.small > SMALL_BATCHES
    }
}

#[cfg(test)]
mod tests {
    use super::{BATCH, FEW, LONG_LOCK_TIME, MAX_LOCK_TIME, Pace, SMALL_BATCHES};

    #[test]
    fn a_link_with_a_backlog_pauses_for_an_occasional_user() {
        let mut pace = Pace::new();
        assert!(!pace.is_too_fast(BATCH, LONG_LOCK_TIME, 0), "nobody came");
        assert!(pace.is_too_fast(BATCH, LONG_LOCK_TIME, 1), "somebody did");
        assert!(!pace.is_too_fast(BATCH, LONG_LOCK_TIME, 1), "nobody since");
        assert!(pace.is_too_fast(BATCH, LONG_LOCK_TIME, FEW), "not often enough to fill a batch");
        assert!(!pace.is_too_fast(BATCH, LONG_LOCK_TIME, 2 * FEW), "these want the link to follow");
        assert!(!pace.is_too_fast(BATCH, MAX_LOCK_TIME, 2 * FEW + 1), "a short lock delays nobody");
    }

    #[test]
    fn small_batches_are_gathered_once_they_follow_each_other() {
        let mut pace = Pace::new();
        let waits: Vec<bool> =
            (0..=SMALL_BATCHES).map(|visits| pace.is_too_fast(100, MAX_LOCK_TIME, visits.into())).collect();
        let at_last: Vec<bool> = (0..=SMALL_BATCHES).map(|batch| batch == SMALL_BATCHES).collect();
        assert_eq!(waits, at_last);
    }
}
