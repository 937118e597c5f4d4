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
use crdt_sync::{
    ChangeKind, FeedEntry, FeedError, FeedPage, FeedPosition, Host, MemberState, Reason, WaitError,
};
use serde::Deserialize;
use serde_json::json;

use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::limits::followers::{Kind, NoPlace, Permit};
use crate::http::limits::heavy;
use crate::http::limits::memory::{NoRoom, Share};
use crate::http::message::conditions::{digest, json_at, json_of};
use crate::http::message::failure::Failure;
use crate::http::message::problem::{Problem, json_bytes, json_response};
use crate::http::message::{body, download, media};
use crate::http::request::isolation::HostPreference;
use crate::http::request::overview::{Gaps, wait_below};
use crate::http::request::session::LIMIT;
use crate::http::request::wait::Deadline;

/// The maximum number of names in a page or in a request to `/changes/absent`.
const MAX_NAMES: usize = 1000;
/// The value of `after` that means the current end of the feed.
const NOW: &str = "now";
/// The maximum duration of a long poll.
const MAX_WAIT: u64 = 50;
/// A page ends when its values have this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// Larger values are omitted from a page.
const MAX_VALUE: usize = 64 << 20;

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
    let Query::<Parameters>(asked) = Query::try_from_uri(&uri).map_err(|error| invalid(error.body_text()))?;
    if asked.wait > MAX_WAIT {
        return Err(invalid(format!("`wait` is at most {MAX_WAIT} seconds")).into());
    }
    let until = Deadline::from_headers(&headers)?;
    HostPreference::from_headers(&headers)?.check_below(&app, &caller, &asked.prefix)?;
    if let Some(detour) = app.route_list(&asked.prefix, &caller, until).await {
        return Ok(detour.answer(&uri, &headers));
    }
    let hash = digest(&json_of(&(&asked.prefix, caller.0.reading())));
    let scope: Scope = std::array::from_fn(|place| hash[place]);
    let after =
        asked.after.as_deref().filter(|text| *text != NOW).map(|text| decode(text, scope)).transpose()?;
    let host = app.documents.host();
    let silent = wait_below(&app, &asked.prefix, &headers, until).await?;
    let gaps = Gaps { is_incomplete: !host.coverage(&asked.prefix).is_complete(), silent };
    if gaps.silent.is_some() {
        host.durable_below(&asked.prefix, until.limit(LIMIT))
            .await
            .map_err(|error| unavailable(&error.to_string()))?;
    }
    let is_behind = |reason: &Reason| matches!(reason, Reason::Joining | Reason::Behind { .. });
    if after.is_none() && host.readiness().reasons.iter().any(is_behind) {
        return Err(unavailable("this host still gets the documents of its peers; try again").into());
    }
    let after = match asked.after.as_deref() {
        Some(NOW) => {
            Some(host.feed(&asked.prefix).end().await.map_err(|error| unavailable(&error.to_string()))?)
        }
        _ => after,
    };
    let _place = if asked.wait > 0 { Some(admit(&app, &caller)?) } else { None };
    let is_readable = |name: &str| caller.0.right(name) >= Right::Read;
    let limit = asked.limit.map_or(MAX_NAMES, NonZeroUsize::get).min(MAX_NAMES);
    let feed = host.feed(&asked.prefix).filter(&is_readable).after(after).limit(limit);
    let feed = feed.wait(until.limit(Duration::from_secs(asked.wait)));
    let share = app.memory.share(&caller.0.name);
    let mut room = Ok(());
    let page = async {
        if asked.values {
            let mut page = feed.values(reader(&share, &mut room)).await?;
            page.entries.retain(|entry| !is_on_its_way(host, entry));
            Ok(encode(&page, scope, write_with_value))
        } else {
            feed.names()
                .await
                .map(|page| encode(&page, scope, |entry, to| write_head(&entry.name, entry.kind, to)))
        }
    };
    let page = tokio::select! {
        biased;
        () = app.reading_ends(&caller.0) => return Err(unavailable("your token or your rights have changed; try again").into()),
        page = page => page,
        () = app.stopped() => return Err(unavailable("this host stops; try again").into()),
    };
    let page = page.map_err(|error| match error {
        FeedError::Restart => Problem::new(StatusCode::GONE, error.to_string()),
        error => unavailable(&error.to_string()),
    })?;
    room?;
    share.try_resize(page.len())?;
    let answer = ([(header::CACHE_CONTROL, "no-store")], gaps.headers(), json_bytes(StatusCode::OK, page));
    Ok(download::with_share(answer.into_response(), share))
}

/// Classifies the given names that this host lacks as deleted or unknown, for a client that has restarted its feed.
pub(crate) async fn absent(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let share = app.memory.share(&caller.0.name);
    let headers = request.headers().clone();
    let bytes = body::decoded(request, app.limits.request_bytes, &share).await?;
    let names: Vec<String> =
        serde_json::from_slice(&bytes).map_err(|error| media::invalid(error.to_string()))?;
    if names.len() > MAX_NAMES {
        return Err(invalid(format!("ask for at most {MAX_NAMES} names")).into());
    }
    let until = Deadline::from_headers(&headers)?;
    HostPreference::from_headers(&headers)?.check_below(&app, &caller, "")?;
    wait_below(&app, "", &headers, until).await?;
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
    match host.deletions_durable(until.limit(LIMIT)).await {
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
fn admit(app: &App, caller: &Caller) -> Result<Permit, Problem> {
    let most = app.quotas.sockets(&caller.0, app.limits.followers);
    app.followers.admit(&caller.0.name, most, Kind::Stream).map_err(|refusal| match refusal {
        NoPlace::Host(text) => unavailable(&text),
        NoPlace::User(text) => Problem::new(StatusCode::TOO_MANY_REQUESTS, text),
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
fn is_on_its_way(host: &Host, entry: &FeedEntry<Value>) -> bool {
    entry.value == Some(Value::Unwritten) && !host.deletion_mark(&entry.name).has_deletion()
}

/// Returns a callback that serializes documents. It reserves twice each value's size, because the page copies it. If
/// the budget is exhausted, it stores the error in `reserved` and ends the page.
fn reader(
    share: &Share,
    room: &mut Result<(), NoRoom>,
) -> impl FnMut(&Doc<Json>) -> ControlFlow<Value, Value> {
    let mut bytes = 0;
    move |doc| {
        let json = heavy::run(doc.live_len() >= heavy::ENTRIES, || json_at(doc, ""));
        bytes += json.as_ref().map_or(0, Vec::len);
        *room = room.and_then(|()| share.try_resize(2 * bytes));
        if room.is_err() {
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

fn decode(text: &str, scope: Scope) -> Result<FeedPosition, Problem> {
    let bytes = BASE64.decode(text).unwrap_or_default();
    match bytes.split_first_chunk() {
        Some((position, rest)) if rest == scope => Ok(FeedPosition::from_bytes(*position)),
        Some((_, rest)) if rest.len() == scope.len() => Err(Problem::new(
            StatusCode::GONE,
            "the position is for another prefix or for other rights; start again without a position",
        )),
        _ => Err(invalid("`after` must be `now`, or the `position` of an earlier answer".to_owned())),
    }
}

/// Returns the JSON of a page. `write` appends an entry without its closing brace.
fn encode<R>(page: &FeedPage<R>, scope: Scope, write: impl Fn(&FeedEntry<R>, &mut Vec<u8>)) -> Vec<u8> {
    let position = BASE64.encode([&page.position.to_bytes()[..], &scope].concat());
    let mut json = format!(r#"{{"position":"{position}","more":{},"changes":["#, page.has_more).into_bytes();
    for (place, entry) in page.entries.iter().enumerate() {
        if place > 0 {
            json.push(b',');
        }
        write(entry, &mut json);
        json.push(b'}');
    }
    json.extend(b"]}");
    json
}

fn write_head(name: &str, kind: ChangeKind, to: &mut Vec<u8>) {
    let kind = match kind {
        ChangeKind::Deleted => "deleted",
        ChangeKind::Dropped => "dropped",
        _ => "changed",
    };
    to.extend(format!(r#"{{"name":{},"kind":"{kind}""#, json!(name)).bytes());
}

fn write_with_value(entry: &FeedEntry<Value>, to: &mut Vec<u8>) {
    // A document without a value is absent for all other requests too.
    let is_absent = matches!(entry.value, Some(Value::Removed | Value::Unwritten));
    let kind = if is_absent { ChangeKind::Deleted } else { entry.kind };
    write_head(&entry.name, kind, to);
    match &entry.value {
        Some(Value::Json(json)) if json.len() <= MAX_VALUE => {
            to.extend(br#","value":"#);
            to.extend(json);
        }
        Some(Value::Json(_)) => to.extend(br#","error":"the value has more than 64 MiB""#),
        None if kind == ChangeKind::Changed => {
            to.extend(br#","error":"the document is no JSON, or is damaged""#)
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
