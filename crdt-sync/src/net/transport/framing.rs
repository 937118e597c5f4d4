//! Frames on a QUIC stream: a length, then the bytes.

use std::sync::atomic::{AtomicUsize, Ordering};

use quinn::{Connection, RecvStream, SendStream, WriteError};

use super::link_error::LinkError;
use super::quic::SEND_WINDOW;
use crate::proto::FrameError;

/// Bytes that the node passes to the stream at once. The stream copies them. With twice as much, a new node
/// receives a million entries in half the time, but a concurrent edit waits twice as long.
pub(in crate::net) const BATCH: usize = 32 << 10;

/// Writes all bytes, and counts the remaining ones in `waiting`. `count` gets the size of each written piece.
///
/// The send window follows the congestion window before each partial write. A new connection starts with a
/// small congestion window. Without the updates, a long frame would keep the small window until its end.
pub(in crate::net) async fn write_all(
    connection: &Connection,
    waiting: &AtomicUsize,
    send: &mut SendStream,
    mut bytes: &[u8],
    count: impl Fn(usize),
) -> Result<(), WriteError> {
    while !bytes.is_empty() {
        connection.set_send_window(ahead(connection.stats().path.cwnd));
        waiting.store(bytes.len(), Ordering::Relaxed);
        let written = send.write(bytes).await?;
        count(written);
        bytes = &bytes[written..];
    }
    waiting.store(0, Ordering::Relaxed);
    Ok(())
}

/// Returns how many bytes the transport may hold if `under_way` bytes may be in flight. The engine keeps the
/// rest, because it sends urgent data first.
fn ahead(under_way: u64) -> u64 {
    under_way.saturating_add(BATCH as u64).min(SEND_WINDOW)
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
