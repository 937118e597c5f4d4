//! Replicas in browsers, over a WebSocket.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{WebSocketUpgrade, close_code};
use axum::extract::{Path, State};
use axum::response::Response;
use crdt_core::Json;
use crdt_web::server::{Guest, Refusal, serve};

use super::connections::Allowance;
use super::followers::Kind;
use super::{App, Problem};
use crate::access::Right;

/// The bytes that a socket may send before its token is accepted.
const GREETING_BYTES: usize = 24 << 10;

/// Connects a page to a document. The page sends its token in its first message, because browsers cannot set headers
/// for a WebSocket.
pub(super) async fn attach(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    allowance: Option<Extension<Allowance>>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Problem> {
    let upgrade = upgrade.map_err(|error| {
        let text = format!("this path needs a WebSocket, and a proxy must pass it on: {}", error.body_text());
        Problem::new(error.status(), text)
    })?;
    if let Some(allowance) = &allowance {
        allowance.limit(GREETING_BYTES);
    }
    Ok(serve(upgrade, async move |token| {
        let guest = admit(app, name, &token).await?;
        if let Some(allowance) = allowance {
            allowance.lift();
        }
        Ok(guest)
    }))
}

async fn admit(app: Arc<App>, name: String, token: &str) -> Result<Guest<Json>, Refusal> {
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
