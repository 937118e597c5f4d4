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
use crdt_sync::proto::Coverage;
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
use crate::http::limits::followers::{Kind, NoPlace, Permit};
use crate::http::limits::memory::Share;
use crate::http::message::conditions::{Digest, digest};
use crate::http::message::failure::Failure;
use crate::http::message::problem::{Problem, json_bytes, json_response};
use crate::http::message::{body, download, numbers};
use crate::http::request::isolation::HostPreference;
use crate::http::request::overview::{Gaps, wait_below, wait_for_new_links};
use crate::http::request::placement::{Detour, joining, later};
use crate::http::request::session::{AFTER, After, SESSION, tokens};
use crate::http::request::wait::{Deadline, until_sure};
use crate::query::{Answer, Asker, Change, Queries, Query, QueryError};

/// How long a query waits for other hosts and for the store.
const WAIT: Duration = Duration::from_secs(10);
/// How long a query waits for documents to arrive on a new replica host.
const ARRIVAL: Duration = Duration::from_secs(5);
/// The time that a query waits for the commit of documents that have just arrived.
const COMMIT: Duration = Duration::from_secs(1);
/// This much query time counts as one request toward the rate limit.
const REQUEST: Duration = Duration::from_millis(5);
/// The minimum interval between two runs of a live query.
const PAUSE: Duration = Duration::from_millis(200);
/// The interval is at least this multiple of the query's run time.
const SHARE: u32 = 20;
/// The minimum interval per byte of the result.
const BYTE: Duration = Duration::from_micros(1);
/// The backoff of a live query that hit the rate limit or memory budget, or whose last result was incomplete.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    q: Option<String>,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Runs a query once.
pub(crate) async fn ask(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let uri = request.uri().clone();
    let headers = request.headers().clone();
    let share = app.memory.share(&caller.0.name);
    let json = body::decoded(request, app.limits.request_bytes, &share).await?;
    let asked = Asked::new(app, caller, &json, &headers)?;
    let (answer, gaps) = match asked.first_answer(&headers).await {
        Ok((answer, gaps)) => (answer.json.into_bytes(), gaps),
        Err(refusal) => return Ok(refusal.answer(&uri, &headers)),
    };
    share.try_resize(answer.len())?;
    let answer = ([(header::CACHE_CONTROL, "no-store")], gaps.headers(), json_bytes(StatusCode::OK, answer));
    Ok(download::with_share(answer.into_response(), share))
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
    let asked = Asked::new(app.clone(), caller.clone(), json.as_bytes(), &headers)?;
    let most = app.quotas.sockets(&caller.0, app.limits.followers);
    let permit =
        app.followers.admit(&caller.0.name, most, Kind::Stream).map_err(|refusal| match refusal {
            NoPlace::Host(text) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, text),
            NoPlace::User(text) => Problem::new(StatusCode::TOO_MANY_REQUESTS, text),
        })?;
    let changes = asked.queries()?.subscribe();
    let reloads = app.reloads.subscribe();
    let first = match asked.first_answer(&headers).await {
        Ok((answer, _)) => answer,
        Err(refusal) => return Ok(refusal.answer(&uri, &headers)),
    };
    let share = app.memory.share(&caller.0.name);
    share.try_resize(first.json.len())?;
    let follower =
        Follower { changes, reloads, share, sent: None, expires: None, pause: PAUSE, _permit: permit };
    let events = unfold((asked, follower, Some(first)), async |(asked, mut follower, first)| {
        let event = match first {
            Some(first) => follower.event(first)?,
            None => asked.while_allowed(follower.next(&asked)).await.ok()?,
        };
        Some((Ok::<_, Infallible>(event), (asked, follower, None)))
    });
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("x-accel-buffering", "no")];
    Ok((headers, Sse::new(events).keep_alive(KeepAlive::new())).into_response())
}

/// A parsed query, with the user who sent it.
struct Asked {
    app: Arc<App>,
    asker: Asker,
    query: Arc<Query>,
    preference: HostPreference,
}

/// The reason why this host does not run a query.
enum Refusal {
    Failure(Failure),
    Detour(Detour),
    /// This host stores only some parts of the prefix.
    Split {
        held: Vec<String>,
        others: Vec<String>,
    },
}

impl Asked {
    fn new(app: Arc<App>, Caller(user): Caller, json: &[u8], headers: &HeaderMap) -> Result<Self, Problem> {
        let query = Arc::new(Query::parse(json).map_err(invalid)?);
        if let Some(number) = numbers::first_inexact(json) {
            return Err(invalid(format!("no document can have the number {number:.40}")));
        }
        let is_limited = app.quotas.documents(&user, 0).is_some() || app.quotas.sockets(&user, 0).is_some();
        let host = app.clone();
        let payer = user.clone();
        let charge = Arc::new(move |time: Duration| {
            host.charge_requests(&payer, time.div_duration_f64(REQUEST));
            host.admits_request(&payer, 0.0)
        });
        let preference = HostPreference::from_headers(headers)?;
        Ok(Self { app, asker: Asker { user, is_limited, charge }, query, preference })
    }

    fn queries(&self) -> Result<&Queries, Problem> {
        let text = "this server has no file for its store, so it cannot answer queries";
        self.app.queries.as_ref().ok_or_else(|| Problem::new(StatusCode::NOT_IMPLEMENTED, text))
    }

    async fn first_answer(&self, headers: &HeaderMap) -> Result<(Answer, Gaps), Refusal> {
        check_tokens(headers)?;
        self.while_allowed(self.answer(&self.states()?, headers)).await
    }

    /// Runs `work`, but fails if the host shuts down or the user's permissions change.
    async fn while_allowed<T>(&self, work: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            () = self.app.reading_ends(&self.asker.user) => Err(later("your token or your rights have changed").into()),
            result = work => result,
            () = self.app.stopped() => Err(later("this host stops").into()),
        }
    }

    async fn answer(&self, states: &[(&str, After)], headers: &HeaderMap) -> Result<(Answer, Gaps), Refusal> {
        let Self { app, asker, query, preference } = self;
        // A user without read permission gets the same empty result from every host.
        if !asker.user.reads_below(&query.prefix) {
            return Ok((Answer::empty(query).map_err(problem)?, Gaps::default()));
        }
        preference.check(app, &query.prefix)?;
        let queries = self.queries()?;
        let placement = app.placements.load(Ordering::SeqCst);
        let until = Deadline::from_headers(headers)?;
        let (parts, other_parts) = self.parts();
        self.check_held(&parts, until).await?;
        let host = app.documents.host();
        let silent = wait_below(app, &query.prefix, headers, until).await?;
        let has_waited = silent.is_some();
        let gaps = Gaps { is_incomplete: !self.stores_all(until).await, silent };
        // The feed contains only committed changes. Documents from former replica hosts may still be only in memory.
        let has_arrivals = app.stored_placement.load(Ordering::SeqCst) != placement;
        if has_waited || has_arrivals {
            let has_all = has_arrivals && host.is_complete();
            let stored =
                host.durable_below(if has_all { "" } else { &query.prefix }, until.limit(WAIT)).await;
            stored.map_err(|error| later(&error.to_string()))?;
            if has_all {
                app.stored_placement.store(placement, Ordering::SeqCst);
            }
        }
        let states = states.iter().filter(|(name, _)| !other_parts.iter().any(|part| name.starts_with(part)));
        try_join_all(states.map(|(name, state)| wait_for_store(app, name, state, until))).await?;
        let mut answer = queries.ask(query, &other_parts, asker).await.map_err(problem)?;
        let (parts_now, others_now) = self.parts();
        if others_now != other_parts || !parts.iter().chain(&parts_now).all(|part| host.holds(part)) {
            return Err(later("the placement has changed").into());
        }
        if gaps.is_incomplete {
            answer.mark_incomplete();
        }
        Ok((answer, gaps))
    }

    /// Returns whether the store, and thus the query copy, contains all documents that this host knows of.
    async fn stores_all(&self, until: Deadline) -> bool {
        let host = self.app.documents.host();
        match host.coverage(&self.query.prefix) {
            Coverage::JustArrived => {
                host.durable_below(&self.query.prefix, until.limit(COMMIT)).await.is_ok()
            }
            coverage => coverage.is_complete(),
        }
    }

    /// Returns the session tokens in `after` that can affect the result.
    fn states(&self) -> Result<Vec<(&str, After)>, Problem> {
        let mut states = Vec::new();
        for (name, token) in
            self.query.after.iter().filter(|(name, token)| !token.is_empty() && self.covers(name))
        {
            let text =
                |_| format!("`after` needs the header {SESSION} of an answer about `{name:.255}`, or `all`");
            states.push((&**name, After::parse(token.as_bytes(), name).map_err(text).map_err(invalid)?));
        }
        Ok(states)
    }

    fn covers(&self, name: &str) -> bool {
        name.starts_with(&self.query.prefix)
            && !name.starts_with("volatile/")
            && self.asker.user.right(name) >= Right::Read
    }

    /// Splits the prefix by the placement rules. Returns the parts that the query covers, and the outermost excluded
    /// parts.
    fn parts(&self) -> (Vec<String>, Vec<String>) {
        let Self { app, asker, query, .. } = self;
        let mut parts = BTreeSet::from([query.prefix.clone()]);
        if let Some(file) = &app.placement {
            let file = file.read().unwrap_or_else(PoisonError::into_inner);
            let lines = file.placement.rules().map(|(line, _)| line);
            let below = lines.filter(|line| line.starts_with(&query.prefix) && asker.user.reads_below(line));
            parts.extend(below.filter(|line| !line.starts_with("volatile/")).map(str::to_owned));
        }
        let mut parts = Vec::from_iter(parts);
        let mut others = if query.is_part { parts.split_off(1) } else { Vec::new() };
        others.dedup_by(|inner, outer| inner.starts_with(outer.as_str()));
        (parts, others)
    }

    /// Checks that this host stores all of `parts`, and that its copies are known to be complete.
    async fn check_held(&self, parts: &[String], until: Deadline) -> Result<(), Refusal> {
        let app = &self.app;
        let host = app.documents.host();
        let (held, others): (Vec<_>, Vec<_>) = parts.iter().cloned().partition(|part| host.holds(part));
        if !held.is_empty() && !others.is_empty() {
            return Err(Refusal::Split { held, others });
        }
        for part in parts {
            app.route(part, until).await.map_err(Refusal::Detour)?;
            let lack = |silent| later(&format!("this host may lack documents, and {silent}"));
            until_sure(host, part, until.limit(ARRIVAL)).await.map_err(|unmet| unmet.refusal(lack))?;
        }
        let ready = wait_for_new_links(host, &self.query.prefix, until).await;
        Ok(ready.map_err(|unmet| unmet.refusal(|_| joining()))?)
    }
}

impl Refusal {
    fn answer(self, uri: &Uri, headers: &HeaderMap) -> Response {
        match self {
            Self::Failure(failure) => failure.into_response(),
            Self::Detour(detour) => detour.answer(uri, headers),
            Self::Split { held, others } => {
                let text = format!(
                    "this host holds only a part of the prefix: it has {held:?}, and other hosts have {others:?}; \
                     send one query for each part, with `\"part\": true`"
                );
                let parts: BTreeSet<_> = held.iter().chain(&others).collect();
                json_response(StatusCode::BAD_REQUEST, &json!({ "error": text, "parts": parts }))
            }
        }
    }
}

impl<T: Into<Failure>> From<T> for Refusal {
    fn from(error: T) -> Self {
        Self::Failure(error.into())
    }
}

/// A client that follows a query. A slow client skips to the latest result.
struct Follower {
    changes: broadcast::Receiver<Change>,
    reloads: watch::Receiver<()>,
    /// Stays reserved until the connection polls for the next event.
    share: Share,
    sent: Option<Digest>,
    expires: Option<SystemTime>,
    pause: Duration,
    _permit: Permit,
}

impl Follower {
    /// Returns the next event. A rejection ends the stream, and the client gets the reason when it reconnects.
    async fn next(&mut self, asked: &Asked) -> Result<Event, Refusal> {
        self.share.shrink_to(0);
        let mut is_due = false;
        loop {
            sleep(self.pause).await;
            if !is_due {
                self.wait(asked).await;
            }
            // Drop the queued notifications, because the next result includes their changes.
            self.changes = self.changes.resubscribe();
            match asked.answer(&[], &HeaderMap::new()).await {
                Ok((answer, _)) if self.share.try_resize(answer.json.len()).is_ok() => {
                    match self.event(answer) {
                        Some(event) => return Ok(event),
                        None => is_due = false,
                    }
                }
                Ok(_)
                | Err(Refusal::Failure(Failure {
                    problem: Problem { status: StatusCode::TOO_MANY_REQUESTS, .. },
                    ..
                })) => {
                    is_due = true;
                    self.pause = RETRY;
                }
                Err(refusal) => return Err(refusal),
            }
            self.share.shrink_to(0);
        }
    }

    /// Returns an event if the result differs from the previous one.
    fn event(&mut self, answer: Answer) -> Option<Event> {
        let bytes = u32::try_from(answer.json.len()).unwrap_or(u32::MAX);
        self.pause = PAUSE.max(SHARE * answer.duration).max(bytes * BYTE);
        // Poll, because a result can become complete without a change in the feed.
        let next_look = answer.is_incomplete.then(|| SystemTime::now() + RETRY);
        self.expires = answer.expires.into_iter().chain(next_look).min();
        let hash = digest(answer.json.as_bytes());
        if self.sent.replace(hash) == Some(hash) {
            return None;
        }
        Some(Event::default().event("value").data(without_line_breaks(&answer.json)))
    }

    /// Waits until the result may have changed.
    async fn wait(&mut self, asked: &Asked) {
        let Self { changes, reloads, expires, .. } = self;
        let change = async {
            while let Ok(Some(names)) = changes.recv().await
                && !names.iter().any(|name| asked.covers(name))
            {}
        };
        let expiry = async {
            match expires {
                Some(deadline) => sleep(deadline.duration_since(SystemTime::now()).unwrap_or(RETRY)).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = change => {}
            () = expiry => {}
            () = asked.preference.declined(&asked.app, &asked.query.prefix) => {}
            _ = reloads.changed() => {}
        }
    }
}

/// Rejects a session header that is neither `all` nor a token.
fn check_tokens(headers: &HeaderMap) -> Result<(), Problem> {
    if tokens(headers).all(|word| word == b"all" || has_form_of_token(word)) {
        return Ok(());
    }
    Err(invalid(format!("{AFTER} of a query must be `all`; put session tokens into `after`")))
}

/// Waits until `state` is durable in the store, and triggers the commit.
async fn wait_for_store(app: &App, name: &str, state: &After, until: Deadline) -> Result<(), Failure> {
    state.wait(app, name, until).await?;
    if let Some(node) = app.documents.find(name).await? {
        let result = node.durable(&node.token()?, until.limit(WAIT)).await;
        if !node.is_deleted() {
            check_stored(result)?;
        }
    }
    Ok(check_stored(app.documents.host().deletions_durable(until.limit(WAIT)).await)?)
}

fn problem(error: QueryError) -> Problem {
    let status = match error {
        QueryError::TooSlow | QueryError::Overflow => StatusCode::UNPROCESSABLE_ENTITY,
        QueryError::TooFast => StatusCode::TOO_MANY_REQUESTS,
        QueryError::Later(_) | QueryError::Damaged(_) | QueryError::Disk(_) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
    };
    Problem::new(status, error.to_string())
}

fn invalid(text: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, text)
}

fn has_form_of_token(word: &[u8]) -> bool {
    word.len() >= 7 && word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
}

/// Maps a failed durability wait to a 503. A host without a store has nothing to wait for.
fn check_stored(result: Result<(), WaitError>) -> Result<(), Problem> {
    match result {
        Ok(()) | Err(WaitError::Volatile) => Ok(()),
        Err(error) => Err(later(&error.to_string())),
    }
}
