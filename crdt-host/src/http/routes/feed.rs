//! The change feed, which lists changed documents in commit order.

use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crdt_core::{Doc, Json};
use crdt_sync::host::{FeedEntry, FeedError, FeedPage, FeedPosition};
use crdt_sync::status::MemberState;
use crdt_sync::{ChangeKind, Host, Reason, WaitError};
use serde::Deserialize;
use serde_json::json;

use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::limits::followers::{Kind, NoSlot, Permit};
use crate::http::limits::heavy;
use crate::http::limits::memory::{OverBudget, Reservation};
use crate::http::message::conditions::{digest, json_at, json_of};
use crate::http::message::failure::Failure;
use crate::http::message::problem::{Problem, json_bytes, json_response};
use crate::http::message::{body, download, media};
use crate::http::request::isolation::HostPreference;
use crate::http::request::overview::{Gaps, wait_for_prefix};
use crate::http::request::session::SESSION_TIMEOUT;
use crate::http::request::wait::Deadline;

/// The maximum number of names in a page or in a request to `/changes/absent`.
const MAX_NAMES: usize = 1000;
/// The value of `after` that means the current end of the feed.
const NOW: &str = "now";
/// The maximum duration of a long poll.
const MAX_WAIT_SECS: u64 = 50;
/// A page ends when its values have this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// Larger values are omitted from a page.
const MAX_VALUE_BYTES: usize = 64 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Parameters {
    prefix: String,
    after: Option<String>,
    limit: Option<NonZeroUsize>,
    /// The long-poll timeout in seconds.
    wait: u64,
    values: bool,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// A hash of the prefix and the read permissions. A position is bound to its scope, because it would skip documents in
/// any other.
type Scope = [u8; 7];

/// Returns the next page of changed documents that the user may read.
pub(crate) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let Query::<Parameters>(query) = Query::try_from_uri(&uri).map_err(|error| invalid(error.body_text()))?;
    if query.wait > MAX_WAIT_SECS {
        return Err(invalid(format!("`wait` must be at most {MAX_WAIT_SECS} seconds")).into());
    }
    let until = Deadline::from_headers(&headers)?;
    HostPreference::from_headers(&headers)?.check_prefix(&app, &caller, &query.prefix)?;
    if let Some(reroute) = app.route_list(&query.prefix, &caller, until).await {
        return Ok(reroute.respond(&uri, &headers));
    }
    let hash = digest(&json_of(&(&query.prefix, caller.0.read_scope())));
    let scope: Scope = std::array::from_fn(|index| hash[index]);
    let after = query
        .after
        .as_deref()
        .filter(|text| *text != NOW)
        .map(|text| decode_position(text, scope))
        .transpose()?;
    let host = app.documents.host();
    let silent = wait_for_prefix(&app, &query.prefix, &headers, until).await?;
    let gaps = Gaps { is_incomplete: !host.coverage(&query.prefix).is_complete(), silent };
    if gaps.silent.is_some() {
        host.durable_below(&query.prefix, until.limit(SESSION_TIMEOUT))
            .await
            .map_err(|error| unavailable(&error.to_string()))?;
    }
    let is_behind = |reason: &Reason| matches!(reason, Reason::Joining | Reason::Behind { .. });
    if after.is_none() && host.readiness().reasons.iter().any(is_behind) {
        return Err(unavailable("this host is still receiving documents from its peers; try again").into());
    }
    let after = match query.after.as_deref() {
        Some(NOW) => {
            Some(host.feed(&query.prefix).end().await.map_err(|error| unavailable(&error.to_string()))?)
        }
        _ => after,
    };
    let _slot = if query.wait > 0 { Some(acquire_slot(&app, &caller)?) } else { None };
    let is_readable = |name: &str| caller.0.right(name) >= Right::Read;
    let limit = query.limit.map_or(MAX_NAMES, NonZeroUsize::get).min(MAX_NAMES);
    let feed = host.feed(&query.prefix).filter(&is_readable).after(after).limit(limit);
    let feed = feed.wait(until.limit(Duration::from_secs(query.wait)));
    let memory = app.memory.reservation(&caller.0.name);
    let mut reserved = Ok(());
    let page = async {
        if query.values {
            let mut page = feed.values(value_reader(&memory, &mut reserved)).await?;
            page.entries.retain(|entry| !is_placeholder(host, entry));
            Ok(encode(&page, scope, write_with_value))
        } else {
            feed.names()
                .await
                .map(|page| encode(&page, scope, |entry, to| write_header(&entry.name, entry.kind, to)))
        }
    };
    let page = tokio::select! {
        biased;
        () = app.read_access_ends(&caller.0) => return Err(unavailable("your token or your permissions have changed; try again").into()),
        page = page => page,
        () = app.stopped() => return Err(unavailable("this host is shutting down; try again").into()),
    };
    let page = page.map_err(|error| match error {
        FeedError::Restart => Problem::new(StatusCode::GONE, error.to_string()),
        error => unavailable(&error.to_string()),
    })?;
    reserved?;
    memory.try_resize(page.len())?;
    let response = ([(header::CACHE_CONTROL, "no-store")], gaps.headers(), json_bytes(StatusCode::OK, page));
    Ok(download::with_reservation(response.into_response(), memory))
}

/// Classifies the given names that this host lacks as deleted or unknown, for a client that has restarted its feed.
pub(crate) async fn absent(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let memory = app.memory.reservation(&caller.0.name);
    let headers = request.headers().clone();
    let bytes = body::read_utf8(request, app.limits.request_bytes, &memory).await?;
    let names: Vec<String> =
        serde_json::from_slice(&bytes).map_err(|error| media::invalid(error.to_string()))?;
    if names.len() > MAX_NAMES {
        return Err(invalid(format!("ask for at most {MAX_NAMES} names")).into());
    }
    let until = Deadline::from_headers(&headers)?;
    HostPreference::from_headers(&headers)?.check_prefix(&app, &caller, "")?;
    wait_for_prefix(&app, "", &headers, until).await?;
    let host = app.documents.host();
    let is_complete = is_complete(host);
    let mut deleted = Vec::new();
    let mut unknown = Vec::new();
    for name in &names {
        if caller.0.right(name) < Right::Read {
            unknown.push(name);
        } else if host.holds(name) && !host.is_arriving(name) && !host.contains(name) {
            let list = if host.deletion_mark(name).has_deletion() { &mut deleted } else { &mut unknown };
            list.push(name);
        }
    }
    // Report only durable deletions, so that a crash cannot undo one.
    match host.deletions_durable(until.limit(SESSION_TIMEOUT)).await {
        Ok(()) | Err(WaitError::Volatile) => {}
        Err(error) => return Err(unavailable(&error.to_string()).into()),
    }
    Ok(json_response(
        StatusCode::OK,
        &json!({ "deleted": deleted, "unknown": unknown, "complete": is_complete }),
    ))
}

/// Returns whether this host is known to have every document that it should store.
fn is_complete(host: &Host) -> bool {
    host.members().iter().all(|member| member.state != MemberState::Missed)
        && host.may_report_missing()
        && !host.readiness().reasons.iter().any(may_lack_documents)
}

fn may_lack_documents(reason: &Reason) -> bool {
    matches!(reason, Reason::Joining | Reason::Behind { .. } | Reason::CatchingUp | Reason::Isolated { .. })
}

/// Acquires a follower slot for a long poll, which counts as an event stream.
fn acquire_slot(app: &App, caller: &Caller) -> Result<Permit, Problem> {
    let limit = app.quotas.socket_limit(&caller.0, app.limits.followers);
    app.followers.admit(&caller.0.name, limit, Kind::Stream).map_err(|error| match error {
        NoSlot::Host(text) => unavailable(&text),
        NoSlot::User(text) => Problem::new(StatusCode::TOO_MANY_REQUESTS, text),
    })
}

/// The content of a changed document.
#[derive(Debug, PartialEq, Eq)]
enum Value {
    Json(Vec<u8>),
    /// An edit has removed the value.
    Removed,
    /// The document has no update. A host creates it when the first transfer from a peer begins.
    Unwritten,
}

/// Returns whether an entry is an empty document whose data is still arriving. Such an entry must not appear as a
/// deletion, unless it replaces the entry of a real deletion.
fn is_placeholder(host: &Host, entry: &FeedEntry<Value>) -> bool {
    entry.value == Some(Value::Unwritten) && !host.deletion_mark(&entry.name).has_deletion()
}

/// Returns a callback that serializes documents. It reserves twice each value's size, because the page copies it. If
/// the budget is exhausted, it stores the error in `reserved` and ends the page.
fn value_reader(
    memory: &Reservation,
    reserved: &mut Result<(), OverBudget>,
) -> impl FnMut(&Doc<Json>) -> ControlFlow<Value, Value> {
    let mut bytes = 0;
    move |doc| {
        let json = heavy::run(doc.live_len() >= heavy::ENTRIES, || json_at(doc, ""));
        bytes += json.as_ref().map_or(0, Vec::len);
        *reserved = reserved.and_then(|()| memory.try_resize(2 * bytes));
        if reserved.is_err() {
            return ControlFlow::Break(Value::Removed);
        }
        let value = match json {
            Some(json) => Value::Json(json),
            None if doc.context().is_empty() => Value::Unwritten,
            None => Value::Removed,
        };
        if bytes < PAGE_BYTES { ControlFlow::Continue(value) } else { ControlFlow::Break(value) }
    }
}

fn decode_position(text: &str, scope: Scope) -> Result<FeedPosition, Problem> {
    let bytes = BASE64.decode(text).unwrap_or_default();
    match bytes.split_first_chunk() {
        Some((position, rest)) if rest == scope => Ok(FeedPosition::from_bytes(*position)),
        Some((_, rest)) if rest.len() == scope.len() => Err(Problem::new(
            StatusCode::GONE,
            "the feed position was issued for another prefix or other permissions; start again without a position",
        )),
        _ => Err(invalid("`after` must be `now`, or the `position` of an earlier response".to_owned())),
    }
}

/// Returns the JSON of a page. `write` appends an entry without its closing brace.
fn encode<R>(page: &FeedPage<R>, scope: Scope, write: impl Fn(&FeedEntry<R>, &mut Vec<u8>)) -> Vec<u8> {
    let position = BASE64.encode([&page.position.to_bytes()[..], &scope].concat());
    let mut json = format!(r#"{{"position":"{position}","more":{},"changes":["#, page.has_more).into_bytes();
    for (index, entry) in page.entries.iter().enumerate() {
        if index > 0 {
            json.push(b',');
        }
        write(entry, &mut json);
        json.push(b'}');
    }
    json.extend(b"]}");
    json
}

fn write_header(name: &str, kind: ChangeKind, out: &mut Vec<u8>) {
    let kind = match kind {
        ChangeKind::Deleted => "deleted",
        ChangeKind::Dropped => "dropped",
        _ => "changed",
    };
    out.extend(format!(r#"{{"name":{},"kind":"{kind}""#, json!(name)).bytes());
}

fn write_with_value(entry: &FeedEntry<Value>, out: &mut Vec<u8>) {
    // A document without a value is absent for all other requests too.
    let is_absent = matches!(entry.value, Some(Value::Removed | Value::Unwritten));
    let kind = if is_absent { ChangeKind::Deleted } else { entry.kind };
    write_header(&entry.name, kind, out);
    match &entry.value {
        Some(Value::Json(json)) if json.len() <= MAX_VALUE_BYTES => {
            out.extend(br#","value":"#);
            out.extend(json);
        }
        Some(Value::Json(_)) => out.extend(br#","error":"the value has more than 64 MiB""#),
        None if kind == ChangeKind::Changed => {
            out.extend(br#","error":"the document is not JSON, or is damaged""#)
        }
        _ => {}
    }
}

fn invalid(text: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, text)
}

fn unavailable(text: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
}
