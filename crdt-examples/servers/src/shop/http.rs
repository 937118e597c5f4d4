//! The routes, with read-your-writes through a cookie.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use crdt_sync::{Node, NodeError, Token, TryError, ValueWatch, WaitError, Written};
use futures_util::StreamExt;
use metrics_exporter_prometheus::PrometheusHandle;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::catalogue::Catalogue;
use super::document::{Shop, ShopEditor};

const MAX_BODY_BYTES: usize = 1024;
/// How long a request waits for the last write of its client.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a write waits for the store.
const DURABLE_TIMEOUT: Duration = Duration::from_secs(5);
const DELETE_COOKIE: HeaderValue = HeaderValue::from_static("shop_token=; Path=/; Max-Age=0");

#[derive(Clone)]
pub(super) struct App {
    pub(super) node: Node<Shop>,
    pub(super) catalogue: Catalogue,
    /// Unlike the node's readiness, this stays true while the load balancer reacts to a shutdown.
    pub(super) has_joined: Arc<AtomicBool>,
    /// Each event stream reads a clone, so all of them share one closure.
    pub(super) banner: ValueWatch<Option<String>>,
    /// Its sender is dropped when the server stops accepting requests.
    pub(super) serving: watch::Receiver<()>,
}

#[derive(Deserialize)]
struct Coupon {
    cents: u32,
    ttl_seconds: u64,
}

type Reply = Result<Response, (StatusCode, String)>;

pub(super) fn router(app: App, metrics: PrometheusHandle) -> Router {
    Router::new()
        .route("/shop", get(export))
        .route("/catalogue", get(list_items))
        .route("/catalogue/after/{item}", get(list_items))
        .route("/best-sellers", get(list_best_sellers))
        .route("/banner", put(set_banner).get(follow_banner))
        .route("/items/{item}", put(set_price).delete(remove_item))
        .route("/items/{item}/sales", post(sell))
        .route("/stock", post(restock))
        .route("/coupons/{code}", put(set_coupon))
        .route_layer(from_fn_with_state(app.clone(), read_your_writes))
        // These routes also respond while the node joins.
        .route("/ready", get(ready))
        .route("/live", get(live))
        .route("/metrics", get(async move || metrics.render()))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .with_state(app)
}

async fn export(State(app): State<App>) -> Reply {
    app.catalogue.export(|shop| Json(shop).into_response()).await.map_err(failure)
}

async fn list_items(State(app): State<App>, after: Option<Path<String>>) -> Reply {
    let page = app.catalogue.page(after.map(|Path(item)| item)).map_err(failure)?;
    Ok(Json(page).into_response())
}

async fn list_best_sellers(State(app): State<App>) -> Reply {
    Ok(Json(app.catalogue.best_sellers().map_err(failure)?).into_response())
}

async fn set_banner(State(app): State<App>, Json(text): Json<String>) -> Reply {
    write(&app.node, |shop| {
        shop.banner.set(text);
        Ok(())
    })
    .await
}

/// Sends the banner and its changes as server-sent events. The stream ends with the server, or it would delay a shutdown.
async fn follow_banner(State(mut app): State<App>) -> impl IntoResponse {
    let events = app.banner.map(|banner| Event::default().json_data(banner));
    let events = events.take_until(async move { app.serving.changed().await });
    Sse::new(events).keep_alive(KeepAlive::default())
}

async fn set_price(State(app): State<App>, Path(item): Path<String>, Json(cents): Json<u32>) -> Reply {
    write(&app.node, |shop| shop.set_price(item, cents)).await
}

async fn remove_item(State(app): State<App>, Path(item): Path<String>) -> Reply {
    write(&app.node, |shop| Ok(shop.remove_item(&item))).await
}

async fn sell(State(app): State<App>, Path(item): Path<String>, Json(coupon): Json<Option<String>>) -> Reply {
    write(&app.node, |shop| shop.sell(&item, coupon.as_deref())).await
}

async fn restock(State(app): State<App>, Json(change): Json<i32>) -> Reply {
    write(&app.node, |shop| {
        shop.stock.add_signed(change.into());
        Ok(())
    })
    .await
}

async fn set_coupon(State(app): State<App>, Path(code): Path<String>, Json(coupon): Json<Coupon>) -> Reply {
    write(&app.node, |shop| shop.set_coupon(code, coupon.cents, Duration::from_secs(coupon.ttl_seconds)))
        .await
}

async fn ready(State(app): State<App>) -> (StatusCode, String) {
    let readiness = app.node.readiness();
    probe(readiness.is_ready() && app.has_joined.load(Ordering::Relaxed), readiness.to_string())
}

async fn live(State(app): State<App>) -> (StatusCode, String) {
    let readiness = app.node.readiness();
    probe(!readiness.needs_restart(), readiness.to_string())
}

fn probe(passes: bool, text: String) -> (StatusCode, String) {
    (if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text)
}

/// Applies all changes of `edit`, or none if it fails. Responds with 200 once they are in the store, so they survive a crash.
/// For a write that must also survive the loss of the disk, await `Node::replicated` here.
pub(super) async fn write<R: Serialize>(
    node: &Node<Shop>,
    edit: impl FnOnce(ShopEditor<'_>) -> anyhow::Result<R>,
) -> Reply {
    let written = node.try_update(edit).map_err(TryError::flatten).map_err(failure)?;
    let status = match node.durable(&written.token, DURABLE_TIMEOUT).await {
        // Only a trial outside a cluster has no store, and it keeps nothing anyway.
        Ok(()) | Err(WaitError::Volatile) => StatusCode::OK,
        // The write is applied, and still spreads. After an error status, the client would repeat it and buy twice.
        Err(_) => StatusCode::ACCEPTED,
    };
    let header = cookie(&written).map(|cookie| [(SET_COOKIE, cookie)]);
    Ok((status, header, Json(written.value)).into_response())
}

/// Converts the error of a rule or of the node. Nothing was written.
fn failure(error: impl Into<anyhow::Error>) -> (StatusCode, String) {
    let error = error.into();
    let is_rule = !error.is::<NodeError>();
    let status = if is_rule { StatusCode::UNPROCESSABLE_ENTITY } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, error.to_string())
}

/// Returns a cookie of constant size, which replaces the client's previous one. That is enough, because this node has
/// waited for the previous write, and all nodes apply writes in causal order.
pub(super) fn cookie<R>(written: &Written<R>) -> Option<String> {
    written.short_token().map(|token| format!("shop_token={token}; Path=/; HttpOnly; SameSite=Lax"))
}

/// Delays a request until this node has the client's last write. After a timeout, it serves the local data.
async fn read_your_writes(State(app): State<App>, request: Request, next: Next) -> Response {
    if !app.has_joined.load(Ordering::Relaxed) {
        return (StatusCode::SERVICE_UNAVAILABLE, "the node is joining; see /ready").into_response();
    }
    let keeps_cookie = match token_text(request.headers()).map(str::parse::<Token>) {
        Some(Ok(token)) if token.updates().runs() == 1 => {
            app.node.wait_for(&token, TOKEN_TIMEOUT).await.is_ok()
        }
        Some(_) => false,
        None => true,
    };
    let mut response = next.run(request).await;
    if !keeps_cookie {
        // If the write was lost with its node, the cookie would delay every later request.
        response.headers_mut().entry(SET_COOKIE).or_insert(DELETE_COOKIE);
    }
    response
}

fn token_text(headers: &HeaderMap) -> Option<&str> {
    // The cookies of other applications need not be UTF-8.
    let mut cookies =
        headers.get_all(COOKIE).iter().flat_map(|list| list.as_bytes().split(|byte| *byte == b';'));
    str::from_utf8(cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(b"shop_token="))?).ok()
}
