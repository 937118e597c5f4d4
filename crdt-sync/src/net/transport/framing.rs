//! Frames on a QUIC stream: a length, then the bytes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quinn::{Connection, PathStats, RecvStream, SendStream, WriteError};
use tokio::time::{Instant, timeout};

use super::link_error::LinkError;
use super::quic::SEND_WINDOW;
use crate::net::env;
use crate::proto::FrameError;

/// Bytes that the node passes to the stream at once. The stream copies them. With twice as much, a new node
/// receives a million entries in half the time, but a concurrent edit waits twice as long.
pub(in crate::net) const BATCH: usize = 32 << 10;

/// A batch on a slow link has the bytes of this time, because no small write can pass it.
const BATCH_TIME: Duration = Duration::from_millis(25);
const MIN_BATCH: usize = 4 << 10;

/// The sending side of a stream. It gives the transport little more than that can send at once. The engines keep the rest,
/// because they send urgent data first.
pub(in crate::net) struct Sender<'a> {
    connection: &'a Connection,
    stream: SendStream,
    /// The number of bytes for the next write, up to [`BATCH`].
    pub(in crate::net) batch: usize,
    /// The number of lost packets, and the time until which the last one may leave a gap in the stream.
    loss: (u64, Instant),
}

impl<'a> Sender<'a> {
    pub(in crate::net) fn new(connection: &'a Connection, stream: SendStream) -> Self {
        Self { connection, stream, batch: MIN_BATCH, loss: (0, env::instant()) }
    }

    /// Writes all bytes, and counts the remaining ones in `waiting`. `count` gets the size of each written piece.
    pub(in crate::net) async fn write_all(
        &mut self,
        mut bytes: &[u8],
        waiting: &AtomicUsize,
        count: impl Fn(usize),
    ) -> Result<(), WriteError> {
        // All streams share the send window. A short write has room although another stream has filled it.
        let reserve = if bytes.len() < MIN_BATCH { MIN_BATCH } else { 0 };
        while !bytes.is_empty() {
            let path = self.connection.stats().path;
            self.connection.set_send_window((self.window(&path) + reserve as u64).min(SEND_WINDOW));
            waiting.store(bytes.len(), Ordering::Relaxed);
            // Neither a loss nor a larger congestion window wakes a blocked write.
            if let Ok(written) = timeout((path.rtt / 8).max(BATCH_TIME), self.stream.write(bytes)).await {
                let written = written?;
                count(written);
                bytes = &bytes[written..];
            }
        }
        waiting.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Returns how many bytes the transport may hold.
    fn window(&mut self, path: &PathStats) -> u64 {
        self.batch =
            ((path.cwnd as f64 * BATCH_TIME.div_duration_f64(path.rtt)) as usize).clamp(MIN_BATCH, BATCH);
        let now = env::instant();
        if path.lost_packets != self.loss.0 {
            self.loss = (path.lost_packets, now + path.rtt);
        }
        // quinn also counts the acknowledged bytes behind a gap.
        let ahead = if now < self.loss.1 { path.cwnd } else { path.cwnd / 8 };
        path.cwnd.saturating_add(ahead).min(SEND_WINDOW) + self.batch as u64
    }
}

/// Reads a whole frame. The buffer grows with the received bytes, not with the announced length. `count` gets the size
/// of each received piece.
pub(in crate::net) async fn next_frame(
    receive: &mut RecvStream,
    max: usize,
    frame: &mut Vec<u8>,
    count: impl Fn(usize),
) -> Result<(), LinkError> {
    let len = next_len(receive, max).await?;
    frame.clear();
    frame.shrink_to(2 * BATCH);
    while frame.len() < len {
        match receive.read_chunk(len - frame.len(), true).await {
            Ok(Some(chunk)) => {
                count(chunk.bytes.len());
                frame.extend_from_slice(&chunk.bytes);
            }
            Ok(None) | Err(_) => return Err(LinkError::StreamEnded),
        }
    }
    Ok(())
}

/// Reads the length of a frame, in its shortest form.
async fn next_len(receive: &mut RecvStream, max: usize) -> Result<usize, LinkError> {
    let mut len = 0u64;
    for shift in (0..u32::BITS).step_by(7) {
        let mut byte = [0];
        // If the connection is lost, the transport reports the cause. This error is for a stream that ends
        // alone.
        receive.read_exact(&mut byte).await.map_err(|_| LinkError::StreamEnded)?;
        len |= u64::from(byte[0] & 0x7f) << shift;
        if len > max as u64 {
            return Err(LinkError::FrameTooLong { len, allowed: max as u64 });
        }
        match byte[0] {
            0 if shift > 0 => break,
            0x80.. => {}
            _ => return Ok(len as usize),
        }
    }
    Err(LinkError::Protocol(FrameError::Number.into()))
}
