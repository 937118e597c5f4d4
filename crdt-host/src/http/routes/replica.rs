//! The WebSocket endpoint for browser clients.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{WebSocketUpgrade, close_code};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::Response;
use crdt_core::Json;
use crdt_web::server::{Admission, Admitted, Guest, Refusal, refuse, serve_checked, serve_many};

use crate::access::{Right, User};
use crate::documents::check_name;
use crate::http::accounting::UsageGuard;
use crate::http::app::App;
use crate::http::auth::page_checks;
use crate::http::limits::connection::Allowance;
use crate::http::limits::followers::{NoSlot, Permit, SocketSlots};
use crate::http::message::problem::Problem;
use crate::http::request::session::SessionToken;
use crate::http::request::wait::Deadline;
use crate::http::users::Users;
use crate::jwt::Rejection;

/// The bytes that a socket may send before its token is accepted.
pub(crate) const PRE_AUTH_BYTES: usize = 24 << 10;

/// The rate limit cost of each additional document on a socket, as a fraction of a request.
pub(crate) const EXTRA_DOCUMENT_COST: f64 = 0.1;

/// The query parameters.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    /// A session token. The client receives the document once the host has this state.
    after: Option<String>,
    /// See [`Caller`](crate::http::Caller). Only the token of the first message counts.
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Connects a browser client to a document. The token comes in the first message, because browsers cannot set headers
/// on a WebSocket.
pub(crate) async fn attach(
    State(app): State<Arc<App>>,
    name: Result<Path<String>, PathRejection>,
    uri: Uri,
    headers: HeaderMap,
    allowance: Option<Extension<Allowance>>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let upgrade = upgrade.map_err(|error| {
        let text = format!(
            "this path needs a WebSocket, and a proxy must forward the upgrade: {}",
            error.body_text()
        );
        Problem::new(error.status(), text)
    });
    let address = name.map_err(|error| error.body_text()).and_then(|Path(name)| {
        let parameters = Query::<Parameters>::try_from_uri(&uri).map_err(|error| error.body_text())?;
        Ok((name, parameters.0.after))
    });
    let ((name, after), upgrade) = match (address, upgrade) {
        (Ok(address), upgrade) => (address, upgrade?),
        // Browsers hide HTTP errors of a WebSocket upgrade, so send a close frame.
        (Err(text), Ok(upgrade)) if headers.contains_key(header::ORIGIN) => {
            return Ok(refuse(upgrade, Refusal::new(4400, text)));
        }
        (Err(text), _) => return Err(Problem::new(StatusCode::BAD_REQUEST, text)),
    };
    if let Some(allowance) = &allowance {
        allowance.limit(PRE_AUTH_BYTES);
    }
    // An authenticating proxy sees only the socket's URL, so further documents on the socket would bypass it.
    let is_multiplexed = !(app.options.trusts_proxy && matches!(app.users, Users::Local(_)));
    let socket =
        Arc::new(Socket { app, slots: SocketSlots::default(), allowance: allowance.map(|found| found.0) });
    if !is_multiplexed {
        return Ok(serve_checked(upgrade, async move |token| admit(&socket, name, &token, after, 1.0).await));
    }
    Ok(serve_many(upgrade, name, move |request: Admission| {
        let (after, cost) =
            if request.is_first { (after.clone(), 1.0) } else { (request.after, EXTRA_DOCUMENT_COST) };
        let socket = socket.clone();
        async move { admit(&socket, request.document, &request.token, after, cost).await }
    }))
}

/// The state that the documents of one socket share.
struct Socket {
    app: Arc<App>,
    slots: SocketSlots,
    allowance: Option<Allowance>,
}

/// Authorizes a client for a document, and charges `cost` to the user's rate limit.
async fn admit(
    socket: &Socket,
    name: String,
    token: &str,
    after: Option<String>,
    cost: f64,
) -> Result<Admitted<Json>, Refusal> {
    let app = socket.app.clone();
    let user = sign_in(&app, token, 4401).await?;
    let permit = acquire_slot(&app, &socket.slots, &name, &user, cost).await?;
    // Only the host writes the parts of a Yjs document.
    let right =
        user.right(&name).min(if app.options.yjs.names.has(&name) { Right::Read } else { Right::Write });
    if right >= Right::Read
        && let Some(after) = after
    {
        let after = SessionToken::parse(after.as_bytes(), &name)
            .map_err(|_| Refusal::new(4400, "`after` is not a valid session token for this document"))?;
        after.wait(&app, &name, Deadline::default()).await.map_err(|_| {
            Refusal::new(
                close_code::AGAIN,
                "this host has not yet received all changes that your session has seen",
            )
        })?;
    }
    let usage_guard = if right == Right::Write { admit_writer(&app, &user, &name)? } else { None };
    let node = app.documents.follow(&name, right).await;
    let node = node.map_err(|error| Refusal::new(4400, error.to_string()))?;
    let node = node.ok_or_else(|| Refusal::new(4404, "there is no such document"))?;
    if let Some(allowance) = &socket.allowance {
        allowance.remove_limit();
    }
    let user_name = user.name.to_string();
    let checks = page_checks::for_client(&app, &user, &name);
    let watched = node.clone();
    // After this close, the client reconnects with a new token, and gets its new permissions, a rejection, or a
    // redirect.
    let until = async move {
        let _guards = (permit, usage_guard);
        let reason = tokio::select! {
            reason = app.access_ends(&user, &name, Right::Write) => reason,
            () = app.stopped() => "the host is shutting down",
            end = app.until_unwritable(&watched), if right == Right::Write => return end.into(),
        };
        Refusal::new(close_code::RESTART, reason)
    };
    let client =
        Guest { node, name: user_name, may_write: right == Right::Write, until: Some(Box::pin(until)) };
    let admitted = match checks {
        Some(checks) => client.checked(checks),
        None => client.into(),
    };
    Ok(if matches!(socket.app.users, Users::Local(_)) { admitted } else { admitted.named() })
}

/// Authenticates a socket's token. `expired_code` is the close code for an expired token.
pub(crate) async fn sign_in(app: &App, token: &str, expired_code: u16) -> Result<Arc<User>, Refusal> {
    app.authenticate(Some(token)).await.map_err(|rejection| match rejection {
        Some(rejection @ Rejection::NoKeys) => Refusal::new(close_code::AGAIN, rejection.to_string()),
        Some(rejection @ Rejection::Expired) => Refusal::new(expired_code, rejection.to_string()),
        Some(rejection) => Refusal::new(4401, rejection.to_string()),
        None => Refusal::new(4401, "the token is not valid"),
    })
}

/// Checks the rate limit and the placement for one document of a socket, and acquires its follower slot.
pub(crate) async fn acquire_slot(
    app: &App,
    slots: &SocketSlots,
    name: &str,
    user: &User,
    cost: f64,
) -> Result<Arc<Permit>, Refusal> {
    if !app.admits_request(user, cost) {
        return Err(Refusal::new(
            close_code::AGAIN,
            format!("rate limit exceeded: you may send {} requests per second (--max-rate)", app.limits.rate),
        ));
    }
    if user.right(name) >= Right::Read {
        app.route(name, Deadline::default()).await?;
    }
    let limit = app.quotas.socket_limit(user, app.limits.followers);
    slots.admit(&app.followers, &user.name, limit).map_err(|error| match error {
        NoSlot::Host(text) => Refusal::new(close_code::AGAIN, text),
        NoSlot::User(text) => Refusal::new(4429, text),
    })
}

/// Checks that the host accepts writes. If the document is new, charges it to the user's quota.
pub(crate) fn admit_writer(app: &Arc<App>, user: &User, name: &str) -> Result<Option<UsageGuard>, Refusal> {
    check_name(name).map_err(|error| Refusal::new(4400, error.to_string()))?;
    app.admit_write()?;
    let Some(guard) = UsageGuard::new(app, name) else { return Ok(None) };
    guard.admit_document(user).map_err(|exceeded| Refusal::new(4429, exceeded.to_string()))?;
    Ok(Some(guard))
}
