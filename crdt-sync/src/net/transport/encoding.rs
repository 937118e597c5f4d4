//! The wire encoding of frames on a stream.
//!
//! | format | bytes |
//! |---|---|
//! | plain | frame length, frame |
//! | compressed | zero, frame length, compressed length, frame as DEFLATE (RFC 1951) |
//!
//! Lengths are minimal LEB128 varints. No frame is empty, so a zero length can mark compression.
//!
//! Each frame is compressed independently. With a shared dictionary, a writer of one document could infer a secret in
//! another from packet sizes, as in the CRIME attack.

use std::cell::RefCell;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};
use quinn::Connection;
use quinn::crypto::rustls::HandshakeData;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::link_error::LinkError;
use crate::net::tls::verifier::ALPN_DEFLATE;
use crate::proto::FrameError;
use crate::proto::wire::put_frame;

/// A shorter frame fits in one packet, and is not worth the compressor's setup cost.
const MIN_COMPRESS_LEN: usize = 1 << 10;
/// The capacity that a reader keeps between frames.
const RETAINED_CAPACITY: usize = 64 << 10;

thread_local! {
    /// A compressor takes 300 kB, which is too much for each link, and slow to allocate for each frame.
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(level(), false));
}

/// The frame formats that a stream allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    Deflate,
}

impl Encoding {
    /// Returns the encoding that was negotiated through ALPN.
    pub(crate) fn negotiated(connection: &Connection) -> Self {
        let data = connection.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok());
        match data.and_then(|data| data.protocol).as_deref() {
            Some(ALPN_DEFLATE) => Self::Deflate,
            _ => Self::Plain,
        }
    }

    /// Encodes `frames`. Do not hold an engine's lock, because compression is slow.
    pub(super) fn encode(self, frames: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for frame in frames {
            debug_assert!(!frame.is_empty(), "a length of zero marks a compressed frame");
            if self == Self::Deflate
                && let Some(compressed) = deflate(frame)
            {
                bytes.push(0);
                put_len(frame.len(), &mut bytes);
                put_frame(&compressed, &mut bytes);
            } else {
                put_frame(frame, &mut bytes);
            }
        }
        bytes
    }

    /// Reads one frame of at most `max` uncompressed bytes. While it waits, the buffer grows with the received bytes,
    /// not with the announced length. `on_read` is called with the size of each received chunk.
    pub(crate) async fn next_frame(
        self,
        stream: &mut (impl AsyncRead + Unpin),
        max: usize,
        frame: &mut Vec<u8>,
        on_read: impl Fn(usize),
    ) -> Result<(), LinkError> {
        frame.clear();
        frame.shrink_to(RETAINED_CAPACITY);
        let len = next_len(stream, max).await?;
        if len > 0 || self == Self::Plain {
            return fill(stream, len, frame, on_read).await;
        }
        let plain_len = next_len(stream, max).await?;
        let compressed_len = next_len(stream, max).await?;
        // The rate limit counts uncompressed bytes, so a small frame must not be expensive to decompress.
        if plain_len < MIN_COMPRESS_LEN || compressed_len >= plain_len {
            return Err(LinkError::InvalidCompression);
        }
        fill(stream, compressed_len, frame, on_read).await?;
        *frame = inflate(frame, plain_len).ok_or(LinkError::InvalidCompression)?;
        Ok(())
    }
}

/// Returns the fastest level that uses dynamic Huffman codes, which save a third on ids and numbers. It probes at
/// runtime, because any crate in the program can select flate2's backend, and zlib-rs and zlib-ng use fixed codes at
/// level 1.
fn level() -> Compression {
    const BLOCK_TYPE: u8 = 0b110;
    const DYNAMIC_CODES: u8 = 0b100;
    let sample: String = (0..256_u32).map(|number| number.pow(3).to_string()).collect();
    let mut block = vec![0; sample.len()];
    let status = Compress::new(Compression::new(1), false).compress(
        sample.as_bytes(),
        &mut block,
        FlushCompress::Finish,
    );
    Compression::new(if status.is_ok() && block[0] & BLOCK_TYPE == DYNAMIC_CODES { 1 } else { 2 })
}

/// Compresses a frame. Returns `None` if it is short, or would shrink by less than one eighth.
fn deflate(frame: &[u8]) -> Option<Vec<u8>> {
    if frame.len() < MIN_COMPRESS_LEN {
        return None;
    }
    let mut compressed = vec![0; frame.len() / 8 * 7];
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        let status = compressor.compress(frame, &mut compressed, FlushCompress::Finish).ok()?;
        compressed.truncate(compressor.total_out() as usize);
        (status == Status::StreamEnd).then_some(compressed)
    })
}

/// Returns the frame if the bytes inflate to exactly `len` bytes. It never inflates further.
fn inflate(compressed: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut frame = vec![0; len];
    let mut inflater = Decompress::new(false);
    let status = inflater.decompress(compressed, &mut frame, FlushDecompress::Finish).ok()?;
    let is_exact = inflater.total_in() == compressed.len() as u64 && inflater.total_out() == len as u64;
    (status == Status::StreamEnd && is_exact).then_some(frame)
}

/// Reads until the buffer has `len` bytes.
async fn fill(
    stream: &mut (impl AsyncRead + Unpin),
    len: usize,
    buffer: &mut Vec<u8>,
    on_read: impl Fn(usize),
) -> Result<(), LinkError> {
    let mut rest = stream.take(len as u64);
    while buffer.len() < len {
        match rest.read_buf(buffer).await {
            Ok(0) | Err(_) => return Err(LinkError::StreamEnded),
            Ok(received) => on_read(received),
        }
    }
    Ok(())
}

fn put_len(mut len: usize, bytes: &mut Vec<u8>) {
    while len > 0x7f {
        bytes.push(len as u8 | 0x80);
        len >>= 7;
    }
    bytes.push(len as u8);
}

async fn next_len(stream: &mut (impl AsyncRead + Unpin), max: usize) -> Result<usize, LinkError> {
    let mut len = 0u64;
    for shift in (0..u32::BITS).step_by(7) {
        // If the connection is lost, the transport reports the cause. This error covers a stream that ends while its
        // connection stays open.
        let byte = stream.read_u8().await.map_err(|_| LinkError::StreamEnded)?;
        len |= u64::from(byte & 0x7f) << shift;
        if len > max as u64 {
            return Err(LinkError::FrameTooLong { len, allowed: max as u64 });
        }
        match byte {
            // A trailing zero byte is not the minimal encoding.
            0 if shift > 0 => break,
            0x80.. => {}
            _ => return Ok(len as usize),
        }
    }
    Err(LinkError::Protocol(FrameError::Number.into()))
}

/// Returns the bytes of these frames on a stream with compression, for the fuzzer.
#[cfg(fuzzing)]
pub fn fuzz_encode(frames: &[Vec<u8>]) -> Vec<u8> {
    Encoding::Deflate.encode(frames)
}

/// Returns the next frame of such a stream, for the fuzzer.
#[cfg(fuzzing)]
pub async fn fuzz_next_frame(stream: &mut &[u8], max: usize) -> Result<Vec<u8>, LinkError> {
    let mut frame = Vec::new();
    Encoding::Deflate.next_frame(stream, max, &mut frame, |_| {}).await?;
    Ok(frame)
}
