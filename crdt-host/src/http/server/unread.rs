//! Lingering close: drains the data that a client still sends after the response.
//!
//! The host can respond before it has read the body, for example to an expired token. If it then closed the socket, the
//! OS would reset the connection, and the client or its proxy would lose the response (RFC 9112, section 9.6).

use std::convert::Infallible;
use std::future::ready;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderValue, Version, header};
use axum::response::Response;
use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt};
use hyper::body::{Frame, SizeHint};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::pace::Pace;

/// Draining stops if the client trickles data or is idle for this long, or after [`MAX_DRAIN_BYTES`].
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DRAIN_BYTES: usize = 256 << 20;
/// A connection with HTTP/1.1 stays open if at most this much of a body is unread.
const MAX_KEEP_ALIVE_BYTES: u64 = 1 << 20;

/// Handles a request. If the handler leaves part of the body unread, drains that part or sets `Connection: close`.
pub(crate) fn respond(
    routes: &TowerToHyperService<Router>,
    request: Request,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let is_http2 = request.version() == Version::HTTP_2;
    // With `Expect`, a client may or may not send its body after a rejection.
    let may_wait = request.headers().contains_key(header::EXPECT);
    let (owner, mut returned) = oneshot::channel();
    let lend = |body: Body| {
        if body.is_end_stream() { body } else { Body::new(ReclaimableBody { body, owner: Some(owner) }) }
    };
    let response = routes.call(request.map(lend));
    async move {
        let mut response = response.await?;
        let Ok(rest) = returned.try_recv() else { return Ok(response) };
        let is_short = rest.size_hint().exact().is_some_and(|bytes| bytes <= MAX_KEEP_ALIVE_BYTES);
        let keeps_connection = is_short && !may_wait && !response.status().is_informational();
        if is_http2 || keeps_connection {
            let parts = rest.into_data_stream().scan((), |(), part| ready(part.ok().map(|part| part.len())));
            tokio::spawn(drain(parts));
        } else {
            response.headers_mut().entry(header::CONNECTION).or_insert(HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

/// Half-closes a connection, and then drains its input until the client closes too.
pub(crate) async fn close(mut stream: TcpStream) {
    // A failure shows at the next read.
    let _ = stream.shutdown().await;
    let parts = unfold((stream, vec![0; 16 << 10]), |(mut stream, mut buffer)| async move {
        let bytes = stream.read(&mut buffer).await.ok().filter(|bytes| *bytes > 0)?;
        Some((bytes, (stream, buffer)))
    });
    drain(parts).await;
}

/// Consumes a stream of chunk sizes until it ends or exceeds a limit.
async fn drain(parts: impl Stream<Item = usize>) {
    let mut parts = pin!(parts);
    let mut sum = 0;
    let mut pace = Pace::new(IDLE_TIMEOUT);
    while sum < MAX_DRAIN_BYTES
        && let Ok(Some(bytes)) = pace.wait(parts.next()).await
    {
        pace.credit(bytes);
        sum += bytes;
    }
}

/// A body that returns to its owner if a route drops it before its end.
struct ReclaimableBody {
    body: Body,
    owner: Option<oneshot::Sender<Body>>,
}

impl HttpBody for ReclaimableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if matches!(frame, Poll::Ready(None)) {
            self.owner = None;
        }
        frame
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ReclaimableBody {
    fn drop(&mut self) {
        if let Some(owner) = self.owner.take() {
            // Without an owner, the connection has ended.
            let _ = owner.send(std::mem::take(&mut self.body));
        }
    }
}
