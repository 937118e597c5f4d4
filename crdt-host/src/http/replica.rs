//! Replicas in browsers, over a WebSocket.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{WebSocketUpgrade, close_code};
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use crdt_core::Json;
use crdt_web::server::{Guest, Refusal, serve};

use super::connections::Allowance;
use super::followers::Kind;
use super::session::After;
use super::{App, Problem};
use crate::access::Right;

/// The bytes that a socket may send before its token is accepted.
const GREETING_BYTES: usize = 24 << 10;

/// The parameters of the address.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    /// A session token. The page gets the document when the host has this state.
    after: Option<String>,
    /// See [`Caller`](super::Caller). Only the token of the first message counts.
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Connects a page to a document. The page sends its token in its first message, because browsers cannot set headers
/// for a WebSocket.
pub(super) async fn attach(
    State(app): State<Arc<App>>,
    name: Result<Path<String>, PathRejection>,
    uri: Uri,
    allowance: Option<Extension<Allowance>>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let Path(name) = name.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?;
    let parameters = Query::<Parameters>::try_from_uri(&uri);
    let after = parameters.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?.0.after;
    let upgrade = upgrade.map_err(|error| {
        let text = format!("this path needs a WebSocket, and a proxy must pass it on: {}", error.body_text());
        Problem::new(error.status(), text)
    })?;
    if let Some(allowance) = &allowance {
        allowance.limit(GREETING_BYTES);
    }
    Ok(serve(upgrade, async move |token| {
        let guest = admit(app, name, &token, after).await?;
        if let Some(allowance) = allowance {
            allowance.lift();
        }
        Ok(guest)
    }))
}

async fn admit(
    app: Arc<App>,
    name: String,
    token: &str,
    after: Option<String>,
) -> Result<Guest<Json>, Refusal> {
    let user = app.users.find(Some(token)).ok_or_else(|| Refusal::new(4401, "the token is not valid"))?;
    if !app.rates.admits(&user.name, Instant::now()) {
        return Err(Refusal::new(
            close_code::AGAIN,
            format!("you may send {} requests per second", app.limits.rate),
        ));
    }
    let right = user.right(&name);
    let permit =
        app.followers.admit(&user.name, Kind::Page).map_err(|text| Refusal::new(close_code::AGAIN, text))?;
    if let Some(after) = after.filter(|_| right >= Right::Read) {
        let after = After::parse(after.as_bytes(), &name)
            .map_err(|_| Refusal::new(4400, "`after` is no session of this document"))?;
        after
            .wait(&app, &name)
            .await
            .map_err(|_| Refusal::new(close_code::AGAIN, "this host lacks changes of the session"))?;
    }
    let node = app.documents.follow(&name, right).await;
    let node = node.map_err(|error| Refusal::new(4400, error.to_string()))?;
    let node = node.ok_or_else(|| Refusal::new(4404, "there is no such document"))?;
    let user_name = user.name.to_string();
    // The page connects again. It then gets its new rights, a refusal, or another host.
    let until = async move {
        let _permit = permit;
        let reason = tokio::select! {
            () = app.right_changes(&user, &name, Right::Write) => "your rights have changed",
            () = app.stopped() => "the host stops",
        };
        Refusal::new(close_code::RESTART, reason)
    };
    Ok(Guest { node, name: user_name, may_write: right == Right::Write, until: Some(Box::pin(until)) })
}
