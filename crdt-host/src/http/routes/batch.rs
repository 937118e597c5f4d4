//! Many changes and reads in one request.
//!
//! Each item is parsed into the same change or read as a standalone request. Items run in order, and then share one
//! commit.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use crdt_sync::host::{Dependence, RestingCopy};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::limits::heavy;
use crate::http::limits::memory::Reservation;
use crate::http::message::conditions::{Conditions, PREFER, json_of};
use crate::http::message::failure::Failure;
use crate::http::message::media::invalid;
use crate::http::message::problem::{Problem, json_bytes, retry_after};
use crate::http::message::{body, download};
use crate::http::options::Commit;
use crate::http::request::call::{Call, Expires, Parameters};
use crate::http::request::placement::{Reroute, retry_later};
use crate::http::request::reply::Reply;
use crate::http::request::reuse::Reuse;
use crate::http::request::session::{AFTER, REPEAT, SESSION};
use crate::http::request::wait::Deadline;
use crate::http::request::{read, seen};
use crate::http::write::acknowledgement::{PendingAck, PreparedAck};
use crate::http::write::change::{self, ChangeHeader, KINDS};
use crate::http::write::forward::{self, Parts};
use crate::http::write::idempotency::{KEY, Key};
use crate::json_text::push_field;

const MAX_CHANGES: usize = 1_000;
/// The rate limit cost of each item after the first, as a fraction of a request.
const ITEM_COST: f64 = 0.1;
/// The memory needed to parse a batch, per byte of its body.
const PARSE_MEMORY_FACTOR: usize = 100;
/// The memory that each item holds until the response.
const ENTRY_BYTES: usize = 2 << 10;
/// Once the values in a response reach this size, further items that return a value are rejected.
const MAX_VALUE_BYTES: usize = 16 << 20;
/// The maximum number of documents in one prefetch from the store, which blocks commits.
const READ_AHEAD: usize = 100;
/// The time after which no further change begins.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The headers that an item may have, besides its media type. The headers of the batch serve as defaults.
const HEADERS: [&str; 11] = [
    AFTER,
    SESSION,
    REPEAT,
    KEY,
    // It has no effect, but a client of 0.2.0 sends it with its key.
    "crdt-key",
    KINDS,
    seen::SEEN,
    PREFER,
    "if-match",
    "if-none-match",
    "if-unmodified-since",
];

/// The parameters of a batch. They apply to all its changes.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Shared {
    copies: usize,
    commit: Option<Commit>,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// One change or read, with the same parts as a standalone request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `method`, `name` and `body`")]
struct Item<'a> {
    method: Verb,
    name: String,
    #[serde(default)]
    at: String,
    expires: Option<serde_json::Value>,
    #[serde(default)]
    initial: bool,
    #[serde(default)]
    unique: bool,
    #[serde(default)]
    kinds: bool,
    #[serde(rename = "return")]
    returned: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// An explicit `null` is a body, unlike a missing field.
    #[serde(borrow, default, deserialize_with = "present")]
    body: Option<&'a RawValue>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Verb {
    Get,
    Put,
    Patch,
    Post,
    Delete,
}

/// The response without its `results`.
#[derive(Serialize)]
struct BatchResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// One result without its `body`.
#[derive(Serialize)]
struct ItemResult<'a> {
    status: u16,
    headers: Headers<'a>,
}

#[derive(Serialize)]
struct Headers<'a> {
    #[serde(rename = "crdt-session", skip_serializing_if = "Option::is_none")]
    session: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<&'a str>,
    #[serde(rename = "crdt-seen", skip_serializing_if = "Option::is_none")]
    seen: Option<&'a str>,
    #[serde(rename = "crdt-expires", skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(rename = "retry-after", skip_serializing_if = "Option::is_none")]
    retry_after: Option<&'a str>,
}

struct Batch {
    app: Arc<App>,
    caller: Caller,
    shared: Shared,
    /// The [`HEADERS`] that items inherit, except the idempotency key.
    headers: HeaderMap,
    key: Option<Key>,
    until: Deadline,
    reuse: Reuse,
}

/// A well-formed item, with the defaults from its batch.
struct Entry<'a> {
    call: Call,
    method: Method,
    /// Most items have none.
    headers: HeaderMap,
    body: &'a str,
    /// The batch's idempotency key, or one derived from it.
    key: Option<Key>,
    /// Whether a later item changes the same document.
    has_later_change: bool,
    /// Whether an earlier item reads or changes the same document.
    has_earlier_item: bool,
    /// The prefetched stored document, for a single-use read.
    copy: Option<RestingCopy>,
}

/// An item that has run, but may still wait for its commit.
#[expect(clippy::large_enum_variant, reason = "a box would cost each change an allocation")]
enum ItemState {
    Pending(PendingAck),
    /// A read, a forwarded creation or a rejected item.
    Done(Reply),
}

/// Handles `POST /batch`. The batch is not atomic: items succeed or fail individually.
pub(crate) async fn perform(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let shared = Query::try_from_uri(request.uri());
    let Query(shared) = shared.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?;
    let inherited = request.headers().iter().filter(|(name, _)| HEADERS.contains(&name.as_str()));
    let mut headers: HeaderMap = inherited.map(|(name, value)| (name.clone(), value.clone())).collect();
    change::check_headers(&headers)?;
    let key = Key::from_headers(&headers)?;
    headers.remove(KEY);
    let until = Deadline::from_headers(&headers)?;
    let reuse = Reuse::from_headers(&headers)?;
    let memory = app.memory.reservation(&caller.0.name);
    let bytes = body::read_utf8(request, app.limits.request_bytes, &memory).await?;
    memory.resize(bytes.len().saturating_mul(PARSE_MEMORY_FACTOR)).await?;
    let is_large = bytes.len() > 4 * heavy::BYTES;
    let key = key.map(|key| heavy::run(is_large, || key.for_batch(&bytes)));
    let batch = Batch { app, caller, shared, headers, key, until, reuse };
    let mut changes = heavy::run(is_large, || batch.parse(&bytes))?;
    for entry in &changes {
        entry.call.check_preference()?;
    }
    memory.shrink_to(2 * bytes.len() + changes.len() * ENTRY_BYTES);
    let extra_items = changes.len().saturating_sub(1) as f64;
    batch.app.charge_requests(&batch.caller.0, extra_items * ITEM_COST);

    let mut prepared = prepare_all(&mut changes).await;
    forward_all(&changes, &mut prepared).await;
    let reads: Vec<bool> = changes.iter().map(Entry::is_read).collect();
    let (states, value_bytes) = begin_all(changes.into_iter().zip(prepared).collect(), &memory).await;
    let replies = reply_to_all(states, batch.shared.copies).await;
    let response = heavy::run(value_bytes > heavy::BYTES << 4, || summarize(&replies, &reads));
    memory.shrink_to(value_bytes);
    Ok(download::with_reservation(response, memory))
}

impl Batch {
    /// Parses the items. One malformed item rejects the whole batch.
    fn parse<'a>(&self, bytes: &'a [u8]) -> Result<Vec<Entry<'a>>, Problem> {
        let items: Vec<Item<'_>> =
            serde_json::from_slice(bytes).map_err(|error| locate_parse_error(bytes, &error))?;
        check_count(items.len())?;
        let parse = |(index, item)| self.entry(item).map_err(|problem| error_at_index(index, &problem.text));
        let mut changes: Vec<_> = items.into_iter().enumerate().map(parse).collect::<Result<_, _>>()?;
        chain_changes(&mut changes)?;
        Ok(changes)
    }

    fn entry<'a>(&self, item: Item<'a>) -> Result<Entry<'a>, Problem> {
        let (method, body) = match (item.method, item.body) {
            (Verb::Get, None) => (Method::GET, ""),
            (Verb::Get, Some(_)) => return Err(bad_request("GET must not have a `body`".to_owned())),
            (Verb::Delete, None) => (Method::DELETE, ""),
            (Verb::Delete, Some(_)) => return Err(bad_request("DELETE must not have a `body`".to_owned())),
            (_, None) => return Err(bad_request("missing field `body`".to_owned())),
            (Verb::Put, Some(body)) => (Method::PUT, body.get()),
            (Verb::Patch, Some(body)) => (Method::PATCH, body.get()),
            (Verb::Post, Some(body)) => (Method::POST, body.get()),
        };
        let expires = item.expires.map(|time| time.as_str().map_or_else(|| time.to_string(), str::to_owned));
        let expires = expires.map(Expires::try_from).transpose();
        let parameters = Parameters {
            at: item.at,
            copies: if method == Method::GET { 0 } else { self.shared.copies },
            commit: self.shared.commit,
            expires: expires.map_err(|error| bad_request(format!("`expires`: {error}")))?,
            initial: item.initial,
            unique: item.unique,
            kinds: item.kinds,
            returned: item.returned,
            ..Parameters::default()
        };
        let mut headers = HeaderMap::new();
        for (name, value) in item.headers {
            let (name, value) = parse_header(&name, &value)?;
            headers.append(name, value);
        }
        let inherited: Vec<_> =
            self.headers.iter().filter(|(name, _)| !headers.contains_key(*name)).collect();
        for (name, value) in inherited {
            headers.append(name, value.clone());
        }
        if !headers.is_empty() {
            headers.entry(header::CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
        }
        let mut call = Call::new(&self.app, self.caller.clone(), item.name, parameters, (&method, &headers))?;
        call.until = call.until.min(self.until);
        call.expect_reuse(self.reuse);
        Ok(Entry {
            call,
            method,
            headers,
            body,
            key: self.key.clone(),
            has_later_change: false,
            has_earlier_item: false,
            copy: None,
        })
    }
}

impl Entry<'_> {
    fn is_read(&self) -> bool {
        self.method == Method::GET
    }

    fn is_single_use_read(&self) -> bool {
        self.is_read() && self.call.single_use.is_some()
    }

    fn returns_value(&self) -> bool {
        self.is_read() || self.call.parameters.returned.is_some()
    }

    fn needs_owner(&self) -> bool {
        forward::is_creation(&self.call, &self.method, &self.headers) && forward::needs_owner(&self.call)
    }

    /// Returns the response of the name's owner, or `None` if that is this host.
    async fn forward(&self) -> Option<Reply> {
        let Self { call, method, headers, body, key, .. } = self;
        let parts = Parts { method, headers, batch_key: key.as_ref(), body: body.as_bytes() };
        Box::pin(forward::forward(call, parts)).await.unwrap_or_else(|failure| Some(failure.into()))
    }

    /// Reads the value, or makes the change in memory. Also returns the size of the value that it has read.
    async fn begin(self, memory: &Reservation) -> Result<(ItemState, usize), Failure> {
        if self.is_read() {
            self.call.caller.check(&self.call.name, Right::Read)?;
            let reserved = memory.bytes();
            let conditions = Conditions::from_headers(&self.headers)?;
            let reply = read::read(&self.call, &conditions, memory, self.copy).await?;
            // A response without a body, such as a 304, has cost the same work.
            let bytes = reply.body.len().max(memory.bytes().saturating_sub(reserved));
            return Ok((ItemState::Done(reply), bytes));
        }
        if self.has_earlier_item
            && self.needs_owner()
            && let Some(reply) = self.forward().await
        {
            let bytes = reply.body.len();
            return Ok((ItemState::Done(reply), bytes));
        }
        let headers = (!self.headers.is_empty()).then_some(&self.headers);
        let head =
            ChangeHeader::new(self.call, self.method, headers)?.in_batch(self.key, self.has_later_change);
        let pending = head.with_body(self.body.as_bytes(), memory).await?.begin().await?;
        let bytes = pending.value_bytes();
        Ok((ItemState::Pending(pending), bytes))
    }
}

/// Parses a malformed body again, item by item, to report the index of the error.
fn locate_parse_error(bytes: &[u8], error: &serde_json::Error) -> Problem {
    let no_list = |error: &serde_json::Error| invalid(format!("send a list of changes: {error}"));
    let items: Vec<&RawValue> = match serde_json::from_slice(bytes) {
        Ok(items) => items,
        Err(error) => return no_list(&error),
    };
    if let Err(problem) = check_count(items.len()) {
        return problem;
    }
    for (index, item) in items.iter().enumerate() {
        if let Err(error) = serde_json::from_str::<Item<'_>>(item.get()) {
            return error_at_index(index, &error.to_string());
        }
    }
    no_list(error)
}

fn check_count(count: usize) -> Result<(), Problem> {
    if count <= MAX_CHANGES {
        return Ok(());
    }
    let text = format!("a batch can have at most {MAX_CHANGES} changes, but this one has {count}");
    Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text))
}

fn error_at_index(index: usize, text: &str) -> Problem {
    bad_request(format!("nothing was written; index {index}: {text}"))
}

/// Links the changes of the same document: flags those with a successor, and derives distinct idempotency keys.
fn chain_changes(changes: &mut [Entry<'_>]) -> Result<(), Problem> {
    let mut names = HashSet::with_capacity(changes.len());
    for Entry { call, has_earlier_item, .. } in changes.iter_mut() {
        *has_earlier_item = !names.insert(call.name.as_str());
    }
    let mut last = HashMap::with_capacity(changes.len());
    let earlier: Vec<_> = changes
        .iter()
        .enumerate()
        .map(|(index, change)| if change.is_read() { None } else { last.insert(&*change.call.name, index) })
        .collect();
    for (index, earlier) in earlier.into_iter().enumerate() {
        let Some(earlier) = earlier.map(|earlier| &mut changes[earlier]) else { continue };
        // A deletion commits separately, and removes the idempotency keys that make a retry safe.
        if earlier.method == Method::DELETE && earlier.call.parameters.at.is_empty() {
            let text = "a batch cannot change a document after deleting it; use a single PUT to replace it";
            return Err(error_at_index(index, text));
        }
        earlier.has_later_change = true;
        let later = &mut changes[index];
        later.key = later.key.as_ref().map(|key| key.for_later_change(index));
    }
    Ok(())
}

fn present<'a, D: serde::Deserializer<'a>>(field: D) -> Result<Option<&'a RawValue>, D::Error> {
    Deserialize::deserialize(field).map(Some)
}

fn bad_request(text: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, text)
}

fn parse_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), Problem> {
    let is_known = |name: &HeaderName| name == header::CONTENT_TYPE || HEADERS.contains(&name.as_str());
    let Some(known) = HeaderName::try_from(name).ok().filter(is_known) else {
        return Err(bad_request(format!("a change cannot have the header `{name:.40}`")));
    };
    let value = HeaderValue::from_bytes(value.trim_matches([' ', '\t']).as_bytes());
    Ok((known, value.map_err(|_| bad_request(format!("the header {name} has a control character")))?))
}

/// Waits for all changes at once, so that their round trips to other hosts overlap. Most batches wait for nothing.
async fn prepare_all(changes: &mut [Entry<'_>]) -> Vec<Result<(), Reply>> {
    if changes.iter().all(|entry| entry.call.is_ready()) {
        return changes.iter().map(|_| Ok(())).collect();
    }
    join_all(changes.iter_mut().map(prepare)).await
}

/// Waits until this host serves the document, and has the state that the client knows.
async fn prepare(entry: &mut Entry<'_>) -> Result<(), Reply> {
    let right = if entry.is_read() { Right::Read } else { Right::Write };
    let call = &mut entry.call;
    if let Some(reroute) = call.reroute().await? {
        return Err(redirect(reroute));
    }
    call.caller.check(&call.name, right)?;
    call.wait_for_session().await?;
    call.after.clear();
    // Items run sequentially, so they must not repeat this round trip. A precondition still waits for links that open
    // meanwhile.
    call.dependence = call.dependence.filter(|it| !it.accepts_stale_data()).map(|_| Dependence::Condition);
    Ok(())
}

/// Lets other hosts decide the creations of their names, all at once. Replaces the state of each such item with its response.
async fn forward_all(changes: &[Entry<'_>], prepared: &mut [Result<(), Reply>]) {
    let items = changes.iter().zip(prepared);
    let creations =
        items.filter(|(entry, state)| state.is_ok() && !entry.has_earlier_item && entry.needs_owner());
    join_all(
        creations.map(|(entry, state)| async move { *state = entry.forward().await.map_or(Ok(()), Err) }),
    )
    .await;
}

/// Returns the response to an item that this host does not serve. `location` is the batch route of a replica host.
fn redirect(reroute: Reroute) -> Reply {
    let url = match reroute {
        Reroute::Redirect(url, _) => url,
        Reroute::RetryLater(cause, reason) => return Failure::new(retry_later(cause), reason).into(),
    };
    let text = "nothing was written: another host stores this document; send the change to `location`";
    let body = serde_json::json!({ "error": text, "location": format!("{url}/batch") });
    Reply::new(StatusCode::MISDIRECTED_REQUEST, &body)
}

/// Runs the reads, and applies the changes in memory. After a failed change, later changes of that document are
/// skipped, so that a retry preserves their order. Also returns the total size of the values in the response.
async fn begin_all(
    changes: Vec<(Entry<'_>, Result<(), Reply>)>,
    memory: &Reservation,
) -> (Vec<ItemState>, usize) {
    let mut states = Vec::with_capacity(changes.len());
    let mut failed = BTreeMap::new();
    let mut forwarded = BTreeMap::new();
    let start = Instant::now();
    let batch_bytes = memory.bytes();
    let mut value_bytes = 0;
    let mut changes = VecDeque::from(changes);
    let mut copies = Vec::new().into_iter();
    while let Some((mut change, prepared)) = changes.pop_front() {
        let index = states.len();
        if copies.len() == 0 && change.is_single_use_read() && value_bytes < MAX_VALUE_BYTES {
            copies = read_ahead(&change, &changes).await.into_iter();
        }
        change.copy = copies.next().flatten();
        let name = change.has_later_change.then(|| change.call.name.clone());
        // A later change must not overtake the creation by another host.
        change.call.after.extend(forwarded.get(&change.call.name).cloned());
        let result = match (prepared, failed.get(&change.call.name)) {
            (Err(reply), _) => Err(reply),
            (Ok(()), Some(first)) if !change.is_read() => {
                let text =
                    format!("nothing was written: the change of this document at index {first} has failed");
                Err(Problem::new(StatusCode::FAILED_DEPENDENCY, text).into())
            }
            _ if start.elapsed() > BATCH_TIMEOUT => {
                Err(timed_out("the earlier changes in this batch took too long").into())
            }
            _ if change.returns_value() && value_bytes >= MAX_VALUE_BYTES => {
                let text = format!(
                    "nothing was read or written: the response has {} MiB of values already; send this item in \
                     another batch",
                    MAX_VALUE_BYTES >> 20
                );
                Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text).into())
            }
            _ => change.begin(memory).await.map_err(Reply::from),
        };
        let (state, bytes) = result.unwrap_or_else(|rejection| (ItemState::Done(rejection), 0));
        value_bytes += bytes;
        memory.shrink_to(batch_bytes + value_bytes);
        match (&state, name) {
            (ItemState::Pending(PendingAck { applied: Ok(_), .. }), _) | (_, None) => {}
            (ItemState::Done(reply), Some(name)) if reply.status.is_success() => {
                forwarded.extend(reply.session_token(&name).map(|state| (name, state)));
            }
            (_, Some(name)) => _ = failed.entry(name).or_insert(index),
        }
        states.push(state);
        tokio::task::coop::consume_budget().await;
    }
    (states, value_bytes)
}

/// Prefetches the stored documents of consecutive single-use reads with one store access.
async fn read_ahead(
    first: &Entry<'_>,
    later: &VecDeque<(Entry<'_>, Result<(), Reply>)>,
) -> Vec<Option<RestingCopy>> {
    let later = later.iter().map(|(entry, _)| entry).take_while(|entry| entry.is_single_use_read());
    let names: Vec<_> =
        [first].into_iter().chain(later).take(READ_AHEAD).map(|entry| entry.call.name.as_str()).collect();
    first.call.app.documents.host().resting_copies(names).await
}

fn timed_out(cause: &str) -> Problem {
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("nothing was written: {cause}; send the change again"),
    )
}

/// Waits for each item's acknowledgement. The first wait commits all changes, so sequential waits suffice. Replication
/// needs a request per document, so those waits run concurrently.
async fn reply_to_all(changes: Vec<ItemState>, copies: usize) -> Vec<Reply> {
    let mut replies = Vec::with_capacity(changes.len());
    // All tokens precede the first commit. A later one could name newer updates, and so need a commit of its own.
    let mut prepared = Vec::with_capacity(changes.len());
    for change in changes {
        prepared.push(match change {
            ItemState::Pending(pending) => ControlFlow::Continue(pending.prepare().await),
            ItemState::Done(reply) => ControlFlow::Break(reply),
        });
    }
    let start = Instant::now();
    let waits = prepared.into_iter().map(|change| reply(change, start));
    if copies > 0 {
        return join_all(waits).await;
    }
    for wait in waits {
        replies.push(wait.await);
    }
    replies
}

async fn reply(change: ControlFlow<Reply, PreparedAck>, start: Instant) -> Reply {
    match change {
        ControlFlow::Continue(prepared) => prepared.reply(start).await,
        ControlFlow::Break(reply) => reply,
    }
}

/// Builds the batch response. Its status is a success only if no item failed, so that clients cannot overlook a
/// rejection. `reads` flags the reads, for which 404 and 304 are not failures.
fn summarize(replies: &[Reply], reads: &[bool]) -> Response {
    let items = || replies.iter().zip(reads);
    let mut rejected = items().enumerate().filter(|(_, (reply, is_read))| match reply.status {
        StatusCode::NOT_FOUND | StatusCode::NOT_MODIFIED => !**is_read,
        status => !status.is_success(),
    });
    let error = rejected.next().map(|(index, (reply, _))| {
        let body: serde_json::Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let count = 1 + rejected.count();
        let all = replies.len();
        let reason = body["error"].as_str().unwrap_or_default();
        let written = items().filter(|(reply, is_read)| !**is_read && reply.status.is_success()).count();
        let noun = if reads.contains(&true) { "items" } else { "changes" };
        format!("{count} of {all} {noun} failed, and {written} are written; index {index}: {reason}")
    });
    let status = match error {
        Some(_) => StatusCode::UNPROCESSABLE_ENTITY,
        None if replies.iter().any(|reply| reply.status == StatusCode::ACCEPTED) => StatusCode::ACCEPTED,
        None => StatusCode::OK,
    };
    let mut response = json_of(&BatchResponse { error });
    push_field(&mut response, "results", &results_json(replies));
    json_bytes(status, response)
}

fn results_json(replies: &[Reply]) -> Vec<u8> {
    let mut json = vec![b'['];
    for (index, Reply { status, session, etag, seen, expires, body }) in replies.iter().enumerate() {
        let headers = Headers {
            session: session.as_deref(),
            etag: etag.as_deref(),
            seen: seen.as_deref(),
            expires: expires.map(|seconds| seconds.to_string()),
            retry_after: retry_after(*status),
        };
        if index > 0 {
            json.push(b',');
        }
        json.extend(json_of(&ItemResult { status: status.as_u16(), headers }));
        push_field(&mut json, "body", if body.is_empty() { b"null" } else { body });
    }
    json.push(b']');
    json
}
