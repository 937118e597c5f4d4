//! Sends frames on a QUIC stream, in batches that suit the speed of the link.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quinn::{Connection, PathStats, SendStream, WriteError};
use tokio::time::{Instant, timeout};

use super::encoding::Encoding;
use super::quic::SEND_WINDOW;
use super::slow_start::Ramp;
use crate::net::env::{self, spawn_blocking};

/// Bytes that the node passes to the stream at once. The stream copies them. With twice as much, a new node
/// receives a million entries in half the time, but a concurrent edit waits twice as long.
pub(in crate::net) const BATCH: usize = 32 << 10;

/// On a slow link, a batch is sized to this transmission time, because a small write cannot overtake it.
const BATCH_TIME: Duration = Duration::from_millis(25);
const MIN_BATCH: usize = 4 << 10;
/// A larger batch takes milliseconds to compress, so it is compressed on the blocking thread pool.
const LONG_BATCH: usize = 256 << 10;

/// The frames for one write.
#[derive(Default)]
pub(crate) struct Batch {
    frames: Vec<Vec<u8>>,
    bytes: usize,
}

impl Batch {
    pub(crate) fn push(&mut self, frame: Vec<u8>) {
        self.bytes += frame.len();
        self.frames.push(frame);
    }

    /// Returns the size of the frames before compression.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    async fn encode(self, encoding: Encoding) -> Result<Vec<u8>, WriteError> {
        if encoding == Encoding::Plain || self.bytes <= LONG_BATCH {
            return Ok(encoding.encode(&self.frames));
        }
        spawn_blocking(move || encoding.encode(&self.frames)).await.map_err(|_| WriteError::ClosedStream)
    }
}

/// The sending side of a stream. It buffers little more in QUIC than the congestion window allows. The remaining data
/// stays in the engines, which can prioritize urgent frames.
pub(crate) struct Sender<'a> {
    connection: &'a Connection,
    stream: SendStream,
    encoding: Encoding,
    /// The target size of the next batch in bytes, at most [`BATCH`].
    pub(crate) batch_limit: usize,
    /// The number of lost packets, and the time until which the last one may leave a gap in the stream.
    loss: (u64, Instant),
    ramp: Option<Ramp>,
}

impl<'a> Sender<'a> {
    pub(crate) fn new(connection: &'a Connection, stream: SendStream, encoding: Encoding) -> Self {
        Self { connection, stream, encoding, batch_limit: MIN_BATCH, loss: (0, env::instant()), ramp: None }
    }

    /// Keeps the queue of a new stream short until the speed of the link is known.
    pub(crate) fn with_ramp(self) -> Self {
        Self {
            ramp: Some(Ramp { started_at: env::instant(), round_trip: self.connection.rtt(), written: 0 }),
            ..self
        }
    }

    /// Drops the ramp once it is no longer needed, because it would mistake an idle link for a slow one.
    pub(crate) fn keep_ramp_if(&mut self, is_needed: impl FnOnce() -> bool) {
        self.ramp.take_if(|_| !is_needed());
    }

    /// Writes all frames, and tracks the unwritten bytes in `queued_bytes`. `on_write` is called with the size of each
    /// written chunk.
    pub(crate) async fn write_all(
        &mut self,
        batch: Batch,
        queued_bytes: &AtomicUsize,
        on_write: impl Fn(usize),
    ) -> Result<(), WriteError> {
        // All streams share the send window, so reserve extra capacity for a small write in case another stream has
        // filled it. Use the uncompressed size, so that compressed bulk data cannot claim the reserve.
        let reserve = if batch.bytes < MIN_BATCH { MIN_BATCH } else { 0 };
        queued_bytes.store(batch.bytes, Ordering::Relaxed);
        let encoded = batch.encode(self.encoding).await?;
        let mut bytes = &encoded[..];
        while !bytes.is_empty() {
            let path = self.connection.stats().path;
            self.connection.set_send_window((self.window(&path) + reserve as u64).min(SEND_WINDOW));
            queued_bytes.store(bytes.len(), Ordering::Relaxed);
            // Retry on a timer, because neither a loss nor a larger congestion window wakes a blocked write.
            if let Ok(written) = timeout((path.rtt / 8).max(BATCH_TIME), self.stream.write(bytes)).await {
                let written = written?;
                on_write(written);
                if let Some(ramp) = &mut self.ramp {
                    ramp.written += written as u64;
                }
                bytes = &bytes[written..];
            }
        }
        queued_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the send window for the current path, and adapts the batch size to it.
    fn window(&mut self, path: &PathStats) -> u64 {
        self.batch_limit =
            ((path.cwnd as f64 * BATCH_TIME.div_duration_f64(path.rtt)) as usize).clamp(MIN_BATCH, BATCH);
        let now = env::instant();
        if path.lost_packets != self.loss.0 {
            self.loss = (path.lost_packets, now + path.rtt);
        }
        // Allow more after a loss, because quinn still counts acknowledged bytes behind a gap against the window.
        let headroom = if now < self.loss.1 { path.cwnd } else { path.cwnd / 8 };
        let window = path.cwnd.saturating_add(headroom).min(SEND_WINDOW) + self.batch_limit as u64;
        let Some(limit) = self.ramp.as_ref().and_then(|ramp| ramp.limit(now - ramp.started_at)) else {
            self.ramp = None;
            return window;
        };
        self.batch_limit = MIN_BATCH;
        window.min(limit)
    }
}
