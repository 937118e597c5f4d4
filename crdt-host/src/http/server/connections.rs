//! The accept loop, with a connection limit, timeouts and graceful shutdown.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::{http2, unread};
use crate::http::app::App;
use crate::http::limits::connection::{Allowance, BUFFER_BYTES, HEADER_TIMEOUT, STALL_TIMEOUT};
use crate::http::router::router;
use crate::http::write::forwarded;
use crate::tls::Tls;

/// The timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves HTTP/1.1 and HTTP/2 until `stop` completes, over TLS if `tls` is given. Then shuts down gracefully, waiting
/// up to [`Options::last_requests`](crate::http::Options::last_requests) for in-flight requests.
pub async fn serve(
    listener: TcpListener,
    app: Arc<App>,
    tls: Option<Arc<Tls>>,
    stop: impl Future<Output = ()>,
) {
    let routes = router(app.clone());
    let slots = Arc::new(Semaphore::new(app.limits.connections));
    let mut stop = pin!(stop);
    // The set aborts its task when this function returns or is cancelled.
    let mut maintenance = JoinSet::new();
    maintenance.spawn(maintain(app.clone()));
    let mut creations = JoinSet::new();
    creations.spawn(forwarded::serve(app.clone()));
    if let Some(queries) = &app.queries {
        queries.resume();
    }
    loop {
        let next = async {
            // At the limit, new clients wait in the listen backlog.
            let slot = slots.clone().acquire_owned().await;
            (listener.accept().await, slot)
        };
        let (accepted, slot) = tokio::select! {
            next = next => next,
            () = &mut stop => break,
        };
        match accepted {
            Ok((stream, _)) => {
                let stream = Connection {
                    stream: Some(stream),
                    app: app.clone(),
                    stall_timer: None,
                    allowance: Allowance::unlimited(),
                    slot: Some((slot.ok(), app.connections.clone())),
                };
                let routes = routes.clone();
                let acceptor = tls.as_ref().map(|tls| tls.acceptor());
                let app = app.clone();
                tokio::spawn(async move {
                    if let Err(error) = handle_connection(stream, acceptor, routes, &app).await {
                        tracing::debug!(%error, "connection ended");
                    }
                });
            }
            Err(error) => {
                // Back off, because errors such as file descriptor exhaustion would recur immediately.
                tracing::warn!(
                    %error,
                    hint = "check the file descriptor limit, or lower --max-connections",
                    "cannot accept connections"
                );
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
    drop(listener);
    app.stop();
    let all = u32::try_from(app.limits.connections).unwrap_or(u32::MAX);
    let last_requests = async { tokio::join!(slots.acquire_many(all), creations.join_next()) };
    if timeout(app.options.last_requests, last_requests).await.is_err() {
        tracing::warn!(
            hint = "the shutdown stopped waiting for slow clients; no action is needed",
            "some requests did not end in time"
        );
    }
    app.save_quotas().await;
    if let Some(queries) = &app.queries {
        queries.close().await;
    }
}

/// Refreshes the JWT keys and maintains the quotas. Never returns.
async fn maintain(app: Arc<App>) {
    let keys = async {
        if let Some(jwt) = &app.jwt {
            jwt.maintain().await;
        }
    };
    tokio::join!(keys, app.maintain_quotas());
}

/// Detects the protocol of a connection, and serves its requests.
async fn handle_connection(
    mut stream: Connection,
    acceptor: Option<TlsAcceptor>,
    routes: Router,
    app: &App,
) -> hyper::Result<()> {
    // Disable Nagle's algorithm, which delays small frames. A broken socket also fails the next read.
    let _ = stream.tcp().set_nodelay(true);
    // By default, Linux queues megabytes, and accepts more only after a third is sent. A slow client would appear
    // stalled.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&*stream.tcp()).set_tcp_notsent_lowat(BUFFER_BYTES as u32 / 2);
    let allowance = stream.allowance.clone();
    let Some(acceptor) = acceptor else {
        let is_http2 = tokio::select! {
            biased;
            is_http2 = timeout(HEADER_TIMEOUT, http2::has_preface(stream.tcp())) => is_http2,
            () = app.stopped() => return Ok(()),
        };
        return match is_http2 {
            Ok(Ok(true)) => http2::serve(stream, routes, app).await,
            Ok(Ok(false)) => serve_http1(stream, routes, allowance, app).await,
            _ => Ok(()),
        };
    };
    match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(stream)) if stream.get_ref().1.alpn_protocol() == Some(b"h2") => {
            return http2::serve(stream, routes, app).await;
        }
        Ok(Ok(stream)) => return serve_http1(stream, routes, allowance, app).await,
        Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
        Err(_) => tracing::debug!("TLS handshake timed out"),
    }
    Ok(())
}

/// Serves one HTTP/1.1 connection.
async fn serve_http1(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Router,
    allowance: Allowance,
    app: &App,
) -> hyper::Result<()> {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(BUFFER_BYTES);
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(allowance.clone());
        unread::respond(&routes, request.map(Body::new))
    });
    let connection = http.serve_connection(TokioIo::new(stream), service).with_upgrades();
    let mut connection = pin!(connection);
    tokio::select! {
        ended = connection.as_mut() => ended,
        () = app.stopped() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    }
}

/// A connection that fails if the client exceeds its allowance, or reads nothing for [`STALL_TIMEOUT`].
struct Connection {
    /// `None` after the drop.
    stream: Option<TcpStream>,
    app: Arc<App>,
    /// Runs while a write waits for the client.
    stall_timer: Option<Pin<Box<Sleep>>>,
    allowance: Allowance,
    /// The stream owns its connection slot, because a WebSocket outlives the task that accepted it.
    slot: Option<(Option<OwnedSemaphorePermit>, Arc<()>)>,
}

impl Connection {
    fn tcp(&mut self) -> &mut TcpStream {
        self.stream.as_mut().expect("only the drop takes the stream")
    }

    fn check_stall<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall_timer = None;
            return written;
        }
        let stalled = self.stall_timer.get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
        ready!(stalled.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

/// Starts a lingering close, because the client may still be sending. The slot stays occupied until the close
/// completes.
impl Drop for Connection {
    fn drop(&mut self) {
        let Some(stream) = self.stream.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let app = self.app.clone();
        let slot = self.slot.take();
        runtime.spawn(async move {
            let _slot = slot;
            tokio::select! {
                () = unread::close(stream) => {}
                () = app.stopped() => {}
            }
        });
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(self.tcp()).poll_read(context, buffer))?;
        if self.allowance.take(buffer.filled().len() - before) {
            return Poll::Ready(Ok(()));
        }
        buffer.set_filled(before);
        Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(self.tcp()).poll_write(context, data);
        self.check_stall(context, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.tcp()).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.tcp()).poll_shutdown(context)
    }
}
