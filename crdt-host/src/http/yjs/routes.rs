//! The routes for Yjs. They exist only with `--yjs`.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Request, WebSocketUpgrade};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use crdt_sync::host::Dependence;
use crdt_web::server::{Refusal, refuse};
use tokio::time::Instant;

use super::admission::wait_for_document;
use super::orphans;
use super::parts::too_large;
use super::room::Update;
use super::rooms::Rooms;
use super::session::Download;
use super::socket::{self, SocketOptions};
use super::update::ranges::Vector;
use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::token_of;
use crate::http::limits::heavy;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::message::{body, download};
use crate::http::request::call::Call;
use crate::http::request::reply::EXPIRES;
use crate::http::request::seen::SEEN;
use crate::http::request::session::{SessionToken, with_token};
use crate::http::write::acknowledgement::{Applied, PendingAck};
use crate::http::write::change::KINDS;
use crate::http::write::expiry;
use crate::http::write::idempotency::{Key, KeyOptions};

pub(crate) fn router(app: &Arc<App>) -> Router<Arc<App>> {
    if app.options.yjs.names.is_empty() {
        return Router::new();
    }
    let rooms = Arc::new(Rooms::new(app.clone()));
    tokio::spawn(orphans::purge(rooms.clone()));
    Router::new()
        .route("/yjs/{*name}", get(attach_or_read).post(write))
        .route("/hocuspocus", get(attach_hocuspocus))
        .route_layer(Extension(rooms))
}

async fn attach_hocuspocus(
    Extension(rooms): Extension<Arc<Rooms>>,
    mut parts: Parts,
) -> Result<Response, Problem> {
    let upgrade = WebSocketUpgrade::from_request_parts(&mut parts, &()).await;
    let upgrade = upgrade.map_err(|error| {
        Problem::new(error.status(), "this path needs a WebSocket, and a proxy must forward the upgrade")
    })?;
    Ok(attach(upgrade, rooms, None, &parts))
}

async fn attach_or_read(Extension(rooms): Extension<Arc<Rooms>>, mut parts: Parts) -> Response {
    if let Ok(upgrade) = WebSocketUpgrade::from_request_parts(&mut parts, &()).await {
        return match Path::<String>::from_request_parts(&mut parts, &()).await {
            Ok(Path(name)) => attach(upgrade, rooms, Some(name), &parts),
            Err(error) => refuse(upgrade, Refusal::new(4400, error.body_text())),
        };
    }
    match Call::from_request_parts(&mut parts, &rooms.app).await {
        Ok(call) => read(&rooms, &call, &parts.headers).await.into_response(),
        Err(rejection) => rejection,
    }
}

/// Serves a WebSocket. Unknown query parameters are ignored, because editors add their own.
fn attach(upgrade: WebSocketUpgrade, rooms: Arc<Rooms>, name: Option<String>, parts: &Parts) -> Response {
    let mut parameters = parts.uri.query().unwrap_or_default().split('&');
    let download = match parameters.find(|pair| pair.split('=').next() == Some("pieces")) {
        None | Some("pieces=false" | "pieces=0") => Download::Whole,
        Some("pieces" | "pieces=" | "pieces=true" | "pieces=1") => Download::Chunked,
        Some(_) => {
            return refuse(upgrade, Refusal::new(4400, "the parameter `pieces` must be true or false"));
        }
    };
    let token = token_of(parts).unwrap_or_default().to_owned();
    socket::serve(
        upgrade,
        rooms,
        SocketOptions { name, token, download, allowance: parts.extensions.get().cloned() },
    )
}

/// Returns the document as one update.
async fn read(rooms: &Arc<Rooms>, call: &Call, headers: &HeaderMap) -> Result<Response, Failure> {
    let Call { app, name, caller, .. } = call;
    check(call, Right::Read, headers)?;
    call.wait_for_tokens().await?;
    if !app.documents.host().is_listed(name) {
        // Avoid a premature 404, after which a back end would create default content.
        wait_for_document(app, name, call.until).await?;
    } else {
        call.look_up(Dependence::Read).await?;
    }
    if !app.documents.host().is_listed(name) {
        return Err(Problem::not_found().into());
    }
    let room = rooms.open(name).await?;
    let memory = app.memory.reservation(&caller.0.name);
    let found = room.difference(&Vector::new(), &memory).await;
    let (update, _) = found
        .map_err(|problem| if problem.status == StatusCode::GONE { Problem::not_found() } else { problem })?;
    let session = SessionToken::current(app, name, Some(room.node.clone())).await.encode(name);
    let headers = [(header::CONTENT_TYPE, "application/octet-stream"), (header::CACHE_CONTROL, "no-store")];
    let expires = call.expires_at().map(|seconds| [(EXPIRES, seconds)]);
    Ok(download::with_reservation(with_token((headers, expires, update).into_response(), &session), memory))
}

/// Merges the update in the body.
async fn write(
    Extension(rooms): Extension<Arc<Rooms>>,
    call: Call,
    request: Request,
) -> Result<Response, Failure> {
    let Call { app, name, caller, .. } = &call;
    check(&call, Right::Write, request.headers())?;
    if app.rules.check_deletion(name, &caller.0).is_err() {
        let text = r#"nothing was written: to write a Yjs document, the rule `write` must allow the whole document (the path "")"#;
        return Err(Problem::new(StatusCode::FORBIDDEN, text).into());
    }
    let limit = app.options.max_yjs_bytes();
    let memory = app.memory.reservation(&caller.0.name);
    let key = Key::from_headers(request.headers())?;
    let key_options = KeyOptions::from_headers(request.headers())?;
    let only_creates = request.headers().contains_key(header::IF_NONE_MATCH);
    let bytes = body::read_decompressed(request, limit, &memory, |_| too_large(limit)).await?;
    let mut update = Update::read(&[&bytes], &memory, |_| {}).await?;
    update.only_creates = only_creates;
    let identity = heavy::run(update.is_large, || key_options.identify(key, &call, &Method::POST, &bytes))?;
    update.request = identity.map(|identity| identity.request(app.documents.host()));
    if only_creates || update.request.is_some() || call.parameters.expires.is_some() {
        wait_for_document(app, name, call.until).await?;
    }
    if only_creates {
        call.look_up(Dependence::Condition).await?;
    }
    expiry::check_expiry(&call)?;
    call.wait_for_tokens().await?;
    let (node, is_retry) = loop {
        call.wait_for_name().await?;
        let room = rooms.open(name).await?;
        match room.write(&caller.0, &update, None).await {
            // Deleted concurrently: retry on the next document with this name.
            Err(problem) if problem.status == StatusCode::GONE => {}
            written => break (room.node.clone(), !written?),
        }
    };
    let has_key = update.request.is_some();
    drop((bytes, update, memory));
    let token = node.token()?;
    let role = if only_creates { expiry::Role::Creation } else { expiry::Role::Edit };
    let has_tombstone = expiry::set_expiry(&call, &node, role, is_retry).await?;
    let applied = Applied { update: Some((node, token)), has_tombstone, is_retry, ..Applied::default() };
    Ok(PendingAck { call, has_key, applied: Ok(Some(applied)) }.reply(Instant::now()).await.into_response())
}

/// Checks the permission, and rejects parameters and headers that apply only to JSON documents.
fn check(
    Call { app, name, caller, parameters, .. }: &Call,
    right: Right,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    if !app.options.yjs.names.has(name) {
        return Err(Problem::not_found());
    }
    caller.check(name, right)?;
    let mut tags = headers.get_all(header::IF_NONE_MATCH).iter();
    let json_only = [
        ("at", !parameters.at.is_empty()),
        ("return", parameters.returned.is_some()),
        ("changes", parameters.changes),
        ("if-none-match", tags.any(|tag| right == Right::Read || tag != "*")),
    ];
    let conditions =
        ["if-match", "if-unmodified-since", SEEN, KINDS].map(|name| (name, headers.contains_key(name)));
    match json_only.into_iter().chain(conditions).find(|(_, is_given)| *is_given) {
        Some((name, _)) => Err(Problem::new(
            StatusCode::BAD_REQUEST,
            format!("`{name}` is not supported for a Yjs document"),
        )),
        None => Ok(()),
    }
}
