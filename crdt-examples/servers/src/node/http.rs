//! The read-only HTTP endpoints for operators.
//!
//! A connection carries one request. Size, time and connections are limited. There is no access control: every client
//! that reaches the address can read the endpoints.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use crdt_examples::shop::Shop;
use crdt_host::figures::Figures;
use crdt_host::health;
use crdt_sync::{Node, Readiness};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{self, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

/// The maximum size of the request line and headers, including the final empty line.
const MAX_REQUEST: usize = 8 << 10;
/// The time limit for a whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of concurrent connections. Others wait to be accepted.
const MAX_CONNECTIONS: usize = 32;

const INDEX: &str = "\
/ready    200 if requests may be sent here, 503 if not, with reasons
/live     200 unless the process has to be started again
/status   everything about the node, as JSON
/metrics  figures for Prometheus
";

/// Serves the endpoints until the future is dropped. `axum::serve` would enforce none of the limits.
pub(crate) async fn serve(listener: TcpListener, node: Node<Shop>, metrics: Figures) {
    let routes = Router::new().fallback(handle_request).with_state((node, metrics));
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    // The semaphore is never closed.
    while let Ok(permit) = permits.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let routes = routes.clone();
                tokio::spawn(async move {
                    let _ = timeout(CONNECTION_TIMEOUT, serve_connection(stream, routes)).await;
                    drop(permit);
                });
            }
            // Some errors are transient, for example too many open files.
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn serve_connection(mut stream: TcpStream, routes: Router) -> io::Result<()> {
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).title_case_headers(true).max_buf_size(MAX_REQUEST);
    // An invalid request gives an error here, after hyper has answered it with 400 or 431.
    let _ = http.serve_connection(TokioIo::new(&mut stream), TowerToHyperService::new(routes)).await;
    stream.shutdown().await?;
    // Closing a connection with unread bytes can make the client lose the response.
    io::copy(&mut stream, &mut io::sink()).await.map(drop)
}

async fn handle_request(
    State((node, metrics)): State<(Node<Shop>, Figures)>,
    method: Method,
    uri: Uri,
) -> Response {
    let response = if method == Method::GET || method == Method::HEAD {
        // An endpoint may have to wait for the document's lock.
        block_in_place(|| route(&node, &metrics, uri.path()))
    } else {
        let allow = [(header::ALLOW, "GET, HEAD")];
        (StatusCode::METHOD_NOT_ALLOWED, allow, "this server is read-only\n").into_response()
    };
    ([(header::CACHE_CONTROL, "no-store")], response).into_response()
}

fn route(node: &Node<Shop>, metrics: &Figures, path: &str) -> Response {
    match path {
        "/" => INDEX.into_response(),
        "/ready" => ready(&node.readiness()),
        "/live" if node.readiness().needs_restart() => ready(&node.readiness()),
        "/live" => "alive\n".into_response(),
        "/status" => match node.status() {
            Ok(status) => with_content_type(
                "application/json",
                format!("{:#}\n", health::status(&status, &node.readiness())),
            ),
            Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
        },
        "/metrics" => with_content_type("text/plain; version=0.0.4; charset=utf-8", metrics.text()),
        _ => (StatusCode::NOT_FOUND, INDEX).into_response(),
    }
}

fn with_content_type(content_type: &'static str, text: String) -> Response {
    ([(header::CONTENT_TYPE, content_type)], text).into_response()
}

fn ready(readiness: &Readiness) -> Response {
    let status = if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, health::ready(readiness)).into_response()
}
