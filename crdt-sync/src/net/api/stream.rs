//! Runs a pipe over a byte stream.
//!
//! Each message has a four-byte little-endian length prefix. An empty message is a keep-alive. If the top bit of the
//! prefix is set, the message closes the link and contains the reason as text.

use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::time::timeout;

use super::pipe::{Pipe, PipeError};
use crate::net::env::BoxFuture;

const CLOSE_FLAG: u32 = 1 << 31;

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> Stream for S {}

impl Pipe {
    /// Carries this link over a stream, such as TCP, TLS or a Unix socket, until one side ends it.
    ///
    /// The node at the other end [attaches](crate::Node::attach) this one, and also calls `run`. After a disconnect, a
    /// new link sends the missing updates. The application is responsible for authentication, encryption and
    /// reconnecting.
    ///
    /// Each node treats the other as a client replica. Therefore no escrow rights move,
    /// [`replicated`](crate::Node::replicated) and [`shutdown`](crate::Node::shutdown) do not wait for the peer, and
    /// removed keys are not garbage-collected.
    ///
    /// ```no_run
    /// # async fn link(laptop: crdt_sync::Node<crdt_core::GCounter>) -> Result<(), Box<dyn std::error::Error>> {
    /// let stream = tokio::net::TcpStream::connect("127.0.0.1:7000").await?;
    /// laptop.attach("server")?.run(stream).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The result is `Ok` if the peer closes the stream between two messages. Otherwise it is the error of the stream, or:
    ///
    /// | kind | cause |
    /// |---|---|
    /// | `Other`, with a [`PipeError`] inside | This node rejected the peer, or has stopped. |
    /// | `ConnectionAborted` | The peer rejected this node, or has stopped. The message contains its reason. |
    /// | `TimedOut` | No byte has arrived for [`idle_timeout`](crate::NetConfig::idle_timeout). Use the same value at both ends. |
    /// | `InvalidData` | A message exceeds [`max_message_bytes`](Pipe::max_message_bytes). |
    #[doc(alias("tcp", "link", "transport"))]
    pub async fn run(self, stream: impl AsyncRead + AsyncWrite + Send) -> io::Result<()> {
        self.exchange(pin!(stream)).await
    }

    /// Reads and writes concurrently, to avoid a deadlock when both sides have full buffers.
    #[inline(never)]
    fn exchange<'a>(&'a self, stream: Pin<&'a mut dyn Stream>) -> BoxFuture<'a, io::Result<()>> {
        self.hub.boxed(async move {
            let (reader, writer) = split(stream);
            let mut send = pin!(self.send_all(writer));
            let received = tokio::select! {
                biased;
                received = self.receive_all(BufReader::new(reader)) => received,
                sent = &mut send => return sent,
            };
            if self.check_open().is_err() {
                // Send the close reason. A slow peer gets the same timeout as for any other message.
                let _ = timeout(self.hub.net.idle_timeout, send).await;
            }
            received
        })
    }

    async fn send_all(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let error: PipeError = loop {
            // If no message is ready within `keep_alive`, send an empty one.
            match timeout(self.hub.net.keep_alive, self.next()).await.unwrap_or(Ok(Vec::new())) {
                Ok(message) => write_message(&mut writer, 0, &message).await?,
                Err(error) => break error,
            }
        };
        // Best effort: the pipe's error matters more than a failure to send it.
        let _ = write_message(&mut writer, CLOSE_FLAG, error.to_string().as_bytes()).await;
        Err(io::Error::other(error))
    }

    async fn receive_all(&self, mut reader: BufReader<impl AsyncRead + Unpin>) -> io::Result<()> {
        while !self.fill(&mut reader).await?.is_empty() {
            let header = self.read_exact(&mut reader, 4).await?;
            let header = u32::from_le_bytes([header[0], header[1], header[2], header[3]]);
            let len = (header & !CLOSE_FLAG) as usize;
            let allowed = self.max_message_bytes();
            if len > allowed {
                let text =
                    format!("a message of the peer has {len} bytes, but `max_frame` allows only {allowed}");
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
            let message = self.read_exact(&mut reader, len).await?;
            if header & CLOSE_FLAG != 0 {
                let text = format!(
                    "the peer closed the connection: {:?}",
                    String::from_utf8_lossy(&message[..len.min(1024)])
                );
                return Err(io::Error::new(ErrorKind::ConnectionAborted, text));
            }
            let handled = if message.is_empty() { self.check_open() } else { self.take(&message).await };
            handled.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Reads `len` bytes. The buffer grows only as data arrives, so a forged length cannot force a large allocation.
    async fn read_exact(
        &self,
        reader: &mut BufReader<impl AsyncRead + Unpin>,
        len: usize,
    ) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < len {
            let arrived = self.fill(reader).await?;
            if arrived.is_empty() {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "the stream ended inside a message"));
            }
            let count = arrived.len().min(len - bytes.len());
            bytes.extend_from_slice(&arrived[..count]);
            reader.consume(count);
        }
        Ok(bytes)
    }

    /// Waits for buffered bytes. Returns an empty slice at the end of the stream.
    async fn fill<'a>(&self, reader: &'a mut BufReader<impl AsyncRead + Unpin>) -> io::Result<&'a [u8]> {
        let arrived = timeout(self.hub.net.idle_timeout, reader.fill_buf()).await;
        arrived
            .map_err(|_| io::Error::new(ErrorKind::TimedOut, "the peer sent nothing within `idle_timeout`"))?
    }
}

async fn write_message(writer: &mut (impl AsyncWrite + Unpin), flag: u32, message: &[u8]) -> io::Result<()> {
    let header = u32::try_from(message.len()).map_err(io::Error::other)? | flag;
    // Use a single write, because Nagle's algorithm would delay a second one.
    writer.write_all(&[&header.to_le_bytes(), message].concat()).await?;
    writer.flush().await
}
