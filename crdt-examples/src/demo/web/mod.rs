//! `gossip-demo --web`: the five basic types on three nodes, and a page that controls them.
//!
//! The browser holds no replica. It posts actions, and polls for a view of the nodes.

mod cluster;
mod document;
mod explain;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Json, Router};
use crdt_core::ReplicaId;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use self::cluster::{Cluster, Error, Region, View};
use self::document::Edit;

const MAX_BODY_BYTES: usize = 4096;
/// The page loads and contacts nothing outside the demo. Text that became a script by mistake would not run.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; frame-ancestors 'none'; form-action 'none'";

struct Demo {
    cluster: Mutex<Cluster>,
    /// The secret in the address of the page. Other pages in the same browser do not know it.
    token: String,
}

/// The body of a `POST`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Action {
    Write { region: Region, edit: Edit },
    Switch { region: Region, is_cut: bool },
    Restart,
}

/// Serves the demo until the process ends.
pub(crate) fn run(listen: SocketAddr) -> Result<(), Box<dyn std::error::Error>> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(listen).await.map_err(|error| {
            format!("cannot listen on {listen}: {error}; choose another address with --listen")
        })?;
        let cluster = Mutex::new(Cluster::start(0).await?);
        let token = format!("{:032x}", ReplicaId::random().as_u128());
        println!("Open http://{}/#{token} in a browser. Press Ctrl+C to stop.", listener.local_addr()?);
        Ok(axum::serve(listener, routes(Arc::new(Demo { cluster, token }))).await?)
    })
}

fn routes(demo: Arc<Demo>) -> Router {
    Router::new()
        .route("/cluster", get(show).post(act))
        .route_layer(middleware::from_fn_with_state(Arc::clone(&demo), authorize))
        .route("/", file("text/html; charset=utf-8", include_str!("index.html")))
        .route("/style.css", file("text/css; charset=utf-8", include_str!("style.css")))
        .route("/page.js", file("text/javascript; charset=utf-8", include_str!("page.js")))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .with_state(demo)
}

/// Serves a file that is compiled into the program.
fn file(content_type: &'static str, text: &'static str) -> MethodRouter<Arc<Demo>> {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-cache"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    get(move || std::future::ready((headers, text)))
}

/// Rejects a request without the token, before its body is read.
async fn authorize(State(demo): State<Arc<Demo>>, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    if given.and_then(|given| given.strip_prefix("Bearer ")) != Some(demo.token.as_str()) {
        let advice = "The access token is missing or wrong. Open the address that gossip-demo has printed.";
        return (StatusCode::UNAUTHORIZED, advice).into_response();
    }
    next.run(request).await
}

async fn show(State(demo): State<Arc<Demo>>) -> Result<Json<View>, Error> {
    demo.cluster.lock().await.view().map(Json)
}

async fn act(State(demo): State<Arc<Demo>>, Json(action): Json<Action>) -> Result<Json<View>, Error> {
    let mut cluster = demo.cluster.lock().await;
    match action {
        Action::Write { region, edit } => cluster.write(region, edit)?,
        Action::Switch { region, is_cut } => cluster.switch(region, is_cut),
        Action::Restart => cluster.restart().await?,
    }
    cluster.view().map(Json)
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Rejected(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Node(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, self.to_string()).into_response()
    }
}
