//! Cross-document queries, either one-shot or live as server-sent events.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime};

use axum::extract::{self, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use crdt_sync::WaitError;
use crdt_sync::host::Coverage;
use futures_util::future::try_join_all;
use futures_util::stream::unfold;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{broadcast, watch};
use tokio::time::sleep;

use crate::access::Right;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::event_source::without_line_breaks;
use crate::http::limits::followers::{Kind, NoSlot, Permit};
use crate::http::limits::memory::Reservation;
use crate::http::message::conditions::{Digest, digest};
use crate::http::message::failure::Failure;
use crate::http::message::problem::{Problem, json_bytes, json_response};
use crate::http::message::{body, download, numbers};
use crate::http::request::isolation::{HostPreference, Scope};
use crate::http::request::overview::{Gaps, wait_for_new_links, wait_for_prefix};
use crate::http::request::placement::{Reroute, not_ready, retry_later};
use crate::http::request::session::{AFTER, SESSION, SessionToken, tokens};
use crate::http::request::wait::{Deadline, until_complete};
use crate::query::{Change, Query, QueryError, QueryResult, QueryService, Requester};

/// How long a query waits for other hosts and for the store.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a query waits for documents to arrive on a new replica host.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a query waits for the commit of documents that have just arrived.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// This much query time counts as one request toward the rate limit.
const TIME_PER_REQUEST: Duration = Duration::from_millis(5);
/// The minimum interval between two runs of a live query.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The interval is at least this multiple of the query's run time.
const THROTTLE_FACTOR: u32 = 20;
/// The minimum interval per byte of the result.
const DELAY_PER_BYTE: Duration = Duration::from_micros(1);
/// The backoff of a live query that hit the rate limit or memory budget, or whose last result was incomplete.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    q: Option<String>,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Runs a query once.
pub(crate) async fn run(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let uri = request.uri().clone();
    let headers = request.headers().clone();
    let memory = app.memory.reservation(&caller.0.name);
    let json = body::read_utf8(request, app.limits.request_bytes, &memory).await?;
    let query = QueryRequest::new(app, caller, &json, &headers)?;
    let (result, gaps) = match query.first_result(&headers).await {
        Ok((result, gaps)) => (result.json.into_bytes(), gaps),
        Err(rejection) => return Ok(rejection.respond(&uri, &headers)),
    };
    memory.try_resize(result.len())?;
    let response =
        ([(header::CACHE_CONTROL, "no-store")], gaps.headers(), json_bytes(StatusCode::OK, result));
    Ok(download::with_reservation(response.into_response(), memory))
}

/// Streams the current result of a query, and each different result after it.
pub(crate) async fn follow(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let parameters =
        extract::Query::<Parameters>::try_from_uri(&uri).map_err(|error| invalid(error.body_text()))?;
    let json = parameters.0.q.ok_or_else(|| invalid("the parameter `q` must have the query as JSON"))?;
    let query = QueryRequest::new(app.clone(), caller.clone(), json.as_bytes(), &headers)?;
    let limit = app.quotas.socket_limit(&caller.0, app.limits.followers);
    let permit =
        app.followers.admit(&caller.0.name, limit, Kind::Stream).map_err(|refusal| match refusal {
            NoSlot::Host(text) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, text),
            NoSlot::User(text) => Problem::new(StatusCode::TOO_MANY_REQUESTS, text),
        })?;
    let changes = query.queries()?.subscribe();
    let reloads = app.reloads.subscribe();
    let first = match query.first_result(&headers).await {
        Ok((result, _)) => result,
        Err(rejection) => return Ok(rejection.respond(&uri, &headers)),
    };
    let memory = app.memory.reservation(&caller.0.name);
    memory.try_resize(first.json.len())?;
    let follower = Follower {
        changes,
        reloads,
        memory,
        last_digest: None,
        rerun_at: None,
        interval: MIN_INTERVAL,
        _permit: permit,
    };
    let events = unfold((query, follower, Some(first)), async |(query, mut follower, first)| {
        let event = match first {
            Some(first) => follower.event(first)?,
            None => query.while_allowed(follower.next(&query)).await.ok()?,
        };
        Some((Ok::<_, Infallible>(event), (query, follower, None)))
    });
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("x-accel-buffering", "no")];
    Ok((headers, Sse::new(events).keep_alive(KeepAlive::new())).into_response())
}

/// A parsed query, with the user who sent it.
struct QueryRequest {
    app: Arc<App>,
    requester: Requester,
    query: Arc<Query>,
    preference: HostPreference,
}

/// The reason why this host does not run a query.
enum Rejection {
    Failure(Failure),
    Reroute(Reroute),
    /// This host stores only some parts of the prefix.
    Split {
        local: Vec<String>,
        remote: Vec<String>,
    },
}

impl QueryRequest {
    fn new(app: Arc<App>, Caller(user): Caller, json: &[u8], headers: &HeaderMap) -> Result<Self, Problem> {
        let query = Arc::new(Query::parse(json).map_err(invalid)?);
        if let Some(number) = numbers::first_inexact(json) {
            return Err(invalid(format!(
                "the number {number:.40} cannot be represented exactly, so no document can contain it"
            )));
        }
        let is_limited =
            app.quotas.document_limit(&user, 0).is_some() || app.quotas.socket_limit(&user, 0).is_some();
        let host = app.clone();
        let payer = user.clone();
        let charge = Arc::new(move |time: Duration| {
            host.charge_requests(&payer, time.div_duration_f64(TIME_PER_REQUEST));
            host.admits_request(&payer, 0.0)
        });
        let preference = HostPreference::from_headers(headers)?;
        Ok(Self { app, requester: Requester { user, is_limited, charge }, query, preference })
    }

    fn queries(&self) -> Result<&QueryService, Problem> {
        let text = "queries need a store on disk, and this server has none";
        self.app.queries.as_ref().ok_or_else(|| Problem::new(StatusCode::NOT_IMPLEMENTED, text))
    }

    async fn first_result(&self, headers: &HeaderMap) -> Result<(QueryResult, Gaps), Rejection> {
        check_tokens(headers)?;
        self.while_allowed(self.execute(&self.session_tokens()?, headers)).await
    }

    /// Runs `work`, but fails if the host shuts down or the user's permissions change.
    async fn while_allowed<T>(
        &self,
        work: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<T, Rejection> {
        tokio::select! {
            biased;
            () = self.app.read_access_ends(&self.requester.user) => Err(retry_later("your token or your permissions have changed").into()),
            result = work => result,
            () = self.app.stopped() => Err(retry_later("this host is shutting down").into()),
        }
    }

    async fn execute(
        &self,
        states: &[(&str, SessionToken)],
        headers: &HeaderMap,
    ) -> Result<(QueryResult, Gaps), Rejection> {
        let Self { app, requester, query, preference } = self;
        // A user without read permission gets the same empty result from every host.
        if !requester.user.can_read_under(&query.prefix) {
            return Ok((QueryResult::empty(query).map_err(problem)?, Gaps::default()));
        }
        preference.check(app, Scope::Prefix(&query.prefix))?;
        let queries = self.queries()?;
        let placement = app.placements.load(Ordering::SeqCst);
        let until = Deadline::from_headers(headers)?;
        let (parts, other_parts) = self.split_prefix();
        self.check_local(&parts, until).await?;
        let host = app.documents.host();
        let silent = wait_for_prefix(app, &query.prefix, headers, until).await?;
        let has_waited = silent.is_some();
        let gaps = Gaps { is_incomplete: !self.stores_all(until).await, silent };
        // The feed contains only committed changes. Documents from former replica hosts may still be only in memory.
        let has_arrivals = app.stored_placement.load(Ordering::SeqCst) != placement;
        if has_waited || has_arrivals {
            let has_all = has_arrivals && host.is_complete();
            let stored =
                host.durable_below(if has_all { "" } else { &query.prefix }, until.limit(WAIT_TIMEOUT)).await;
            stored.map_err(|error| retry_later(&error.to_string()))?;
            if has_all {
                app.stored_placement.store(placement, Ordering::SeqCst);
            }
        }
        let states = states.iter().filter(|(name, _)| !other_parts.iter().any(|part| name.starts_with(part)));
        try_join_all(states.map(|(name, state)| wait_for_store(app, name, state, until))).await?;
        let mut result = queries.run(query, &other_parts, requester).await.map_err(problem)?;
        let (parts_now, others_now) = self.split_prefix();
        if others_now != other_parts || !parts.iter().chain(&parts_now).all(|part| host.holds(part)) {
            return Err(retry_later("the placement has changed").into());
        }
        if gaps.is_incomplete {
            result.mark_incomplete();
        }
        Ok((result, gaps))
    }

    /// Returns whether the store, and thus the query copy, contains all documents that this host knows of.
    async fn stores_all(&self, until: Deadline) -> bool {
        let host = self.app.documents.host();
        match host.coverage(&self.query.prefix) {
            Coverage::JustArrived => {
                host.durable_below(&self.query.prefix, until.limit(COMMIT_TIMEOUT)).await.is_ok()
            }
            coverage => coverage.is_complete(),
        }
    }

    /// Returns the session tokens in `after` that can affect the result.
    fn session_tokens(&self) -> Result<Vec<(&str, SessionToken)>, Problem> {
        let mut states = Vec::new();
        for (name, token) in
            self.query.after.iter().filter(|(name, token)| !token.is_empty() && self.covers(name))
        {
            let text =
                |_| format!("`after` needs the header {SESSION} of a response for `{name:.255}`, or `all`");
            states
                .push((&**name, SessionToken::parse(token.as_bytes(), name).map_err(text).map_err(invalid)?));
        }
        Ok(states)
    }

    fn covers(&self, name: &str) -> bool {
        name.starts_with(&self.query.prefix)
            && !name.starts_with("volatile/")
            && self.requester.user.right(name) >= Right::Read
    }

    /// Splits the prefix by the placement rules. Returns the parts that the query covers, and the outermost excluded
    /// parts.
    fn split_prefix(&self) -> (Vec<String>, Vec<String>) {
        let Self { app, requester, query, .. } = self;
        let mut parts = BTreeSet::from([query.prefix.clone()]);
        if let Some(file) = &app.placement {
            let file = file.read().unwrap_or_else(PoisonError::into_inner);
            let lines = file.placement.rules().map(|(line, _)| line);
            let below =
                lines.filter(|line| line.starts_with(&query.prefix) && requester.user.can_read_under(line));
            parts.extend(below.filter(|line| !line.starts_with("volatile/")).map(str::to_owned));
        }
        let mut parts = Vec::from_iter(parts);
        let mut others = if query.is_part { parts.split_off(1) } else { Vec::new() };
        others.dedup_by(|inner, outer| inner.starts_with(outer.as_str()));
        (parts, others)
    }

    /// Checks that this host stores all of `parts`, and that its copies are known to be complete.
    async fn check_local(&self, parts: &[String], until: Deadline) -> Result<(), Rejection> {
        let app = &self.app;
        let host = app.documents.host();
        let (local, remote): (Vec<_>, Vec<_>) = parts.iter().cloned().partition(|part| host.holds(part));
        if !local.is_empty() && !remote.is_empty() {
            return Err(Rejection::Split { local, remote });
        }
        for part in parts {
            app.route(part, until).await.map_err(Rejection::Reroute)?;
            let incomplete = |silent| retry_later(&format!("this host may lack documents, and {silent}"));
            until_complete(host, part, until.limit(ARRIVAL_TIMEOUT))
                .await
                .map_err(|error| error.into_failure(incomplete))?;
        }
        let ready = wait_for_new_links(host, &self.query.prefix, until).await;
        Ok(ready.map_err(|error| error.into_failure(|_| not_ready()))?)
    }
}

impl Rejection {
    fn respond(self, uri: &Uri, headers: &HeaderMap) -> Response {
        match self {
            Self::Failure(failure) => failure.into_response(),
            Self::Reroute(reroute) => reroute.respond(uri, headers),
            Self::Split { local: held, remote: others } => {
                let text = format!(
                    "this host stores only some documents with this prefix: it has {held:?}, and other hosts have \
                     {others:?}; send one query for each part, with `\"part\": true`"
                );
                let parts: BTreeSet<_> = held.iter().chain(&others).collect();
                json_response(StatusCode::BAD_REQUEST, &json!({ "error": text, "parts": parts }))
            }
        }
    }
}

impl<T: Into<Failure>> From<T> for Rejection {
    fn from(error: T) -> Self {
        Self::Failure(error.into())
    }
}

/// A client that follows a query. A slow client skips to the latest result.
struct Follower {
    changes: broadcast::Receiver<Change>,
    reloads: watch::Receiver<()>,
    /// Stays reserved until the connection polls for the next event.
    memory: Reservation,
    last_digest: Option<Digest>,
    rerun_at: Option<SystemTime>,
    interval: Duration,
    _permit: Permit,
}

impl Follower {
    /// Returns the next event. A rejection ends the stream, and the client gets the reason when it reconnects.
    async fn next(&mut self, request: &QueryRequest) -> Result<Event, Rejection> {
        self.memory.shrink_to(0);
        let mut is_due = false;
        loop {
            sleep(self.interval).await;
            if !is_due {
                self.wait(request).await;
            }
            // Drop the queued notifications, because the next result includes their changes.
            self.changes = self.changes.resubscribe();
            match request.execute(&[], &HeaderMap::new()).await {
                Ok((result, _)) if self.memory.try_resize(result.json.len()).is_ok() => {
                    match self.event(result) {
                        Some(event) => return Ok(event),
                        None => is_due = false,
                    }
                }
                Ok(_)
                | Err(Rejection::Failure(Failure {
                    problem: Problem { status: StatusCode::TOO_MANY_REQUESTS, .. },
                    ..
                })) => {
                    is_due = true;
                    self.interval = RETRY_BACKOFF;
                }
                Err(rejection) => return Err(rejection),
            }
            self.memory.shrink_to(0);
        }
    }

    /// Returns an event if the result differs from the previous one.
    fn event(&mut self, result: QueryResult) -> Option<Event> {
        let bytes = u32::try_from(result.json.len()).unwrap_or(u32::MAX);
        self.interval = MIN_INTERVAL.max(THROTTLE_FACTOR * result.duration).max(bytes * DELAY_PER_BYTE);
        // Poll, because a result can become complete without a change in the feed.
        let retry_at = result.is_incomplete.then(|| SystemTime::now() + RETRY_BACKOFF);
        self.rerun_at = result.expires.into_iter().chain(retry_at).min();
        let hash = digest(result.json.as_bytes());
        if self.last_digest.replace(hash) == Some(hash) {
            return None;
        }
        Some(Event::default().event("value").data(without_line_breaks(&result.json)))
    }

    /// Waits until the result may have changed.
    async fn wait(&mut self, request: &QueryRequest) {
        let Self { changes, reloads, rerun_at, .. } = self;
        let change = async {
            while let Ok(Some(names)) = changes.recv().await
                && !names.iter().any(|name| request.covers(name))
            {}
        };
        let expiry = async {
            match rerun_at {
                Some(deadline) => {
                    sleep(deadline.duration_since(SystemTime::now()).unwrap_or(RETRY_BACKOFF)).await
                }
                None => pending().await,
            }
        };
        tokio::select! {
            () = change => {}
            () = expiry => {}
            () = request.preference.wait_until_declined(&request.app, Scope::Prefix(&request.query.prefix)) => {}
            _ = reloads.changed() => {}
        }
    }
}

/// Rejects a session header that is neither `all` nor a token.
fn check_tokens(headers: &HeaderMap) -> Result<(), Problem> {
    if tokens(headers).all(|word| word == b"all" || looks_like_token(word)) {
        return Ok(());
    }
    Err(invalid(format!("{AFTER} of a query must be `all`; put session tokens into `after`")))
}

/// Waits until `state` is durable in the store, and triggers the commit.
async fn wait_for_store(app: &App, name: &str, state: &SessionToken, until: Deadline) -> Result<(), Failure> {
    state.wait(app, name, until).await?;
    if let Some(node) = app.documents.find(name).await? {
        let result = node.durable(&node.token()?, until.limit(WAIT_TIMEOUT)).await;
        if !node.is_deleted() {
            check_stored(result)?;
        }
    }
    Ok(check_stored(app.documents.host().deletions_durable(until.limit(WAIT_TIMEOUT)).await)?)
}

fn problem(error: QueryError) -> Problem {
    let status = match error {
        QueryError::TimedOut | QueryError::Overflow => StatusCode::UNPROCESSABLE_ENTITY,
        QueryError::RateLimited => StatusCode::TOO_MANY_REQUESTS,
        QueryError::Transient(_) | QueryError::Damaged(_) | QueryError::Disk(_) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
    };
    Problem::new(status, error.to_string())
}

fn invalid(text: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, text)
}

fn looks_like_token(word: &[u8]) -> bool {
    word.len() >= 7 && word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
}

/// Maps a failed durability wait to a 503. A host without a store has nothing to wait for.
fn check_stored(result: Result<(), WaitError>) -> Result<(), Problem> {
    match result {
        Ok(()) | Err(WaitError::Volatile) => Ok(()),
        Err(error) => Err(retry_later(&error.to_string())),
    }
}
