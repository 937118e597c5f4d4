//! HTTP/2 connections, with the same timeouts as HTTP/1.1.
//!
//! The host does not offer WebSockets over HTTP/2 (RFC 8441), so a browser opens a connection with HTTP/1.1 for each.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use futures_util::StreamExt;
use futures_util::stream::unfold;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, timeout};

use super::unread;
use crate::http::app::App;
use crate::http::limits::connection::{BUFFER_BYTES, HEADER_TIMEOUT, STALL_TIMEOUT};

/// The maximum number of concurrent requests per connection, including event streams.
const MAX_STREAMS: u32 = 256;
/// The flow control window for request bodies. It allows 28 Mbit/s at a round-trip time of 300 ms.
const WINDOW_BYTES: u32 = 1 << 20;
/// Responses are forwarded in chunks of this size.
const CHUNK_BYTES: usize = 16 << 10;
/// The start of the HTTP/2 connection preface. No HTTP/1.1 method has this name.
const PREFACE: [u8; 4] = *b"PRI ";

/// Waits for the first bytes of a connection without TLS, and returns whether they begin HTTP/2.
pub(crate) async fn has_preface(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0; PREFACE.len()];
    loop {
        let len = stream.peek(&mut first).await?;
        if len == 0 || len == first.len() || !PREFACE.starts_with(&first[..len]) {
            return Ok(first == PREFACE);
        }
        // The next `peek` would return the same bytes at once.
        sleep(Duration::from_millis(50)).await;
    }
}

/// Serves one HTTP/2 connection.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Router,
    app: &App,
) -> hyper::Result<()> {
    let requests = Arc::new(Requests::default());
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(|request: hyper::Request<Incoming>| {
        let running = requests.begin();
        let response = unread::respond(&routes, request.map(Body::new));
        async move { Ok::<_, Infallible>(response.await?.map(|body| with_stall_timeout(body, running))) }
    });
    let mut http = Builder::new(TokioExecutor::new());
    http.max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES);
    http.initial_connection_window_size(WINDOW_BYTES).initial_stream_window_size(WINDOW_BYTES);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    let grace_period = tokio::select! {
        ended = connection.as_mut() => return ended,
        () = app.stopped() => app.options.last_requests,
        () = requests.idle_for(HEADER_TIMEOUT) => STALL_TIMEOUT,
    };
    connection.as_mut().graceful_shutdown();
    // A graceful shutdown needs a response from the client, which may never come.
    timeout(grace_period, connection).await.unwrap_or(Ok(()))
}

/// Tracks the running requests of a connection.
#[derive(Default)]
struct Requests {
    /// Each running request has a receiver.
    running: watch::Sender<()>,
    started: Notify,
}

impl Requests {
    fn begin(&self) -> watch::Receiver<()> {
        let running = self.running.subscribe();
        self.started.notify_one();
        running
    }

    /// Waits until no request has run for this time.
    async fn idle_for(&self, time: Duration) {
        loop {
            self.running.closed().await;
            if timeout(time, self.started.notified()).await.is_err() {
                return;
            }
        }
    }
}

/// Returns a body that fails if the client reads no chunk for [`STALL_TIMEOUT`]. A client can stall one stream through
/// flow control while its connection stays healthy. The response would then hold its memory, follower slot or backup
/// forever.
fn with_stall_timeout(body: Body, running: watch::Receiver<()>) -> Body {
    if body.size_hint().exact().is_some_and(|len| len <= CHUNK_BYTES as u64) {
        return body;
    }
    let (sender, chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        let _running = running;
        tokio::select! {
            _ = forward_chunks(body, &sender) => {}
            () = sender.closed() => {}
        }
    });
    Body::from_stream(unfold(chunks, async |mut chunks| match chunks.recv().await {
        Some(chunk) => Some((Ok(chunk?), chunks)),
        None => Some((Err(io::Error::other("the response is incomplete")), chunks)),
    }))
}

/// Sends the chunks of a body, and then `None`. Returns early if the body fails or the client stalls.
async fn forward_chunks(body: Body, sender: &mpsc::Sender<Option<Bytes>>) -> Option<()> {
    let mut parts = body.into_data_stream();
    while let Some(part) = parts.next().await {
        // Copy each chunk, because a slice would keep the whole buffer alive.
        for chunk in part.ok()?.chunks(CHUNK_BYTES) {
            sender.send_timeout(Some(Bytes::copy_from_slice(chunk)), STALL_TIMEOUT).await.ok()?;
        }
    }
    sender.send_timeout(None, STALL_TIMEOUT).await.ok()
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stalled_response_times_out_and_leaves_the_connection_idle() {
        let requests = Requests::default();
        let start = Instant::now();
        let stalled = with_stall_timeout(Body::from(vec![7; 5 * CHUNK_BYTES]), requests.begin());
        let taken = with_stall_timeout(Body::from(vec![7; 5 * CHUNK_BYTES + 1]), requests.begin());
        assert_eq!(to_bytes(taken, usize::MAX).await.unwrap(), vec![7; 5 * CHUNK_BYTES + 1]);
        requests.idle_for(HEADER_TIMEOUT).await;
        assert_eq!(start.elapsed(), STALL_TIMEOUT + HEADER_TIMEOUT);
        assert!(to_bytes(stalled, usize::MAX).await.is_err());
    }
}
