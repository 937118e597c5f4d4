//! Health, status and metrics.

use std::sync::{Arc, PoisonError};

use axum::extract::{FromRequestParts, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use crdt_sync::host::Obstacle;
use metrics::{gauge, with_local_recorder};
use serde_json::{Value, json};

use crate::health;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::auth::origin;
use crate::http::limits::followers::Kind;
use crate::http::message::problem::{Problem, json_response};

const KEYS_FAILED: &str = "jwt_keys_failed";

/// The readiness probe. Operators also get the reasons.
pub(crate) async fn ready(State(app): State<Arc<App>>, request: Request) -> Response {
    let readiness = app.documents.host().readiness();
    let status = if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut text = health::ready(&readiness);
    if let Some(warning) = keys_warning(&app) {
        text.push_str(&format!("warning {KEYS_FAILED}: {}\n", health::one_line(&warning)));
    }
    let (mut parts, _) = request.into_parts();
    let is_operator = !origin::is_untrusted_proxy(&app, &parts)
        && Caller::from_request_parts(&mut parts, &app).await.is_ok_and(|caller| caller.0.is_operator());
    if !is_operator {
        text.truncate(text.find('\n').map_or(text.len(), |end| end + 1));
    }
    (status, text).into_response()
}

/// The liveness probe: 503 if only a restart helps.
pub(crate) async fn live(State(app): State<Arc<App>>) -> (StatusCode, &'static str) {
    if app.documents.host().readiness().needs_restart() {
        return (StatusCode::SERVICE_UNAVAILABLE, "needs a restart\n");
    }
    (StatusCode::OK, "live\n")
}

pub(crate) async fn status(State(app): State<Arc<App>>, caller: Caller) -> Result<Response, Problem> {
    caller.check_operator()?;
    let host = app.documents.host();
    let report = host.status();
    let mut status = health::status(&report, &host.readiness());
    if let Some(reasons) = status["reasons"].as_array_mut() {
        reasons.extend(reload_warnings(&app));
        reasons.extend(
            keys_warning(&app).map(|text| json!({ "name": KEYS_FAILED, "blocks": false, "text": text })),
        );
    }
    status["blocking_members"] = host.obstacles().into_iter().map(blocking_member).collect();
    status["version"] = env!("CARGO_PKG_VERSION").into();
    status["store_file_bytes"] = store_file_bytes(&app).await.into();
    status["pages"] = app.followers.count(Kind::Client).into();
    status["event_streams"] = app.followers.count(Kind::Stream).into();
    status["documents"] = host.document_count().into();
    status["documents_missing"] = report.documents.missing.into();
    status["documents_expected"] = report.documents.expected.into();
    status["documents_resting"] = host.resting().into();
    Ok(json_response(StatusCode::OK, &status))
}

/// Describes the features that a member blocks, and the remedy.
fn blocking_member((name, obstacle): (String, Obstacle)) -> Value {
    const NEED_ALL_MEMBERS: [&str; 4] =
        ["`crdt-after: all`", "writes to expired names", "complete backups", "the purge of tombstones"];
    let retire = format!("`crdt-host retire --gone-for-good {name}`");
    let (state, blocks, help) = match obstacle {
        Obstacle::Unlinked => (
            "has no link",
            [&["the sale of its share of stock"], &NEED_ALL_MEMBERS[..]].concat(),
            format!("start it, or run {retire} if it never returns"),
        ),
        Obstacle::Unknown => (
            "has no link and an unknown version",
            [&["expiry", "the deletion of documents"], &NEED_ALL_MEMBERS[..]].concat(),
            format!("start it, or run {retire} if it is gone or an earlier name of a host"),
        ),
        Obstacle::Outdated => (
            "has a store without tombstones",
            vec!["expiry", "the deletion of documents", "the stricter rules for repeated requests and stock"],
            "implement `Store::tombstones` in its program, and restart it".to_owned(),
        ),
        Obstacle::Unreached => (
            "is a configured peer that has never answered",
            NEED_ALL_MEMBERS.to_vec(),
            format!("start it, or run `crdt-host remove-peer {name}` and remove it from --peer"),
        ),
    };
    json!({ "name": name, "state": state, "blocks": blocks, "help": help })
}

fn keys_warning(app: &App) -> Option<String> {
    let error = app.jwt.as_ref()?.error()?;
    Some(format!("the JWT keys are missing or out of date: {error}"))
}

fn reload_warnings(app: &App) -> Vec<Value> {
    let errors = app.reload_errors.lock().unwrap_or_else(PoisonError::into_inner);
    let mut warnings = Vec::new();
    for (files, error) in errors.iter() {
        let text = format!("the host still uses the old {files}: {error}");
        warnings.push(json!({ "name": "reload_failed", "blocks": false, "text": text }));
    }
    warnings
}

pub(crate) async fn metrics(State(app): State<Arc<App>>, caller: Caller) -> Result<Response, Problem> {
    caller.check_operator()?;
    update_gauges(&app).await;
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((kind, app.metrics.text()).into_response())
}

/// Sets the gauges to their current values.
async fn update_gauges(app: &App) {
    let file_bytes = store_file_bytes(app).await;
    let host = app.documents.host();
    let streams = app.followers.count(Kind::Stream);
    let clients = app.followers.count(Kind::Client);
    let connections = Arc::strong_count(&app.connections) - 1;
    let counts = [
        ("crdt_host_http_connections", connections),
        ("crdt_host_event_streams", streams),
        ("crdt_host_pages", clients),
    ];
    let limits = [
        ("max-connections", connections, app.limits.connections),
        ("max-followers", streams + clients, app.limits.followers),
        ("max-documents", host.document_count(), app.documents.limit()),
    ];
    let is_ready = host.readiness().is_ready();
    with_local_recorder(&app.metrics, || {
        // The node updates this gauge only once a second, so a scrape could miss the equally short shutdown notice.
        gauge!("crdt_sync_ready", "node" => host.name().to_owned()).set(u8::from(is_ready));
        for (name, count) in counts {
            gauge!(name, "node" => host.name().to_owned()).set(count as f64);
        }
        for (limit, used, capacity) in limits {
            let utilization = used as f64 / capacity.max(1) as f64;
            gauge!("crdt_host_limit_use", "node" => host.name().to_owned(), "limit" => limit)
                .set(utilization);
        }
        let is_failing = app.jwt.as_ref().is_some_and(|jwt| jwt.error().is_some());
        gauge!("crdt_host_jwt_keys_failing", "node" => host.name().to_owned()).set(u8::from(is_failing));
        if let Some(bytes) = file_bytes {
            gauge!("crdt_host_store_file_bytes", "node" => host.name().to_owned()).set(bytes as f64);
        }
    });
}

async fn store_file_bytes(app: &App) -> Option<u64> {
    Some(tokio::fs::metadata(app.options.store_file.as_ref()?).await.ok()?.len())
}
