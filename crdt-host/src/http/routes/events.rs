//! Changes as server-sent events.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use crdt_core::Json;
use crdt_core::json::pointer_steps;
use crdt_sync::{Node, Subscription};
use futures_util::stream::unfold;
use tokio::time::{sleep, timeout};

use crate::access::Right;
use crate::documents::check_name;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::event_source::{Cursor, FeedEvent};
use crate::http::limits::followers::{Kind, NoSlot, Permit};
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::isolation::{HostPreference, Scope};
use crate::http::request::session::SessionToken;
use crate::http::request::wait::{Deadline, poll};

/// The minimum interval between two events. Changes in between are coalesced.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// The interval is at least this multiple of an event's computation time, so that a large document does not keep the
/// host busy.
const THROTTLE_FACTOR: u32 = 10;
/// The minimum interval per byte of an event, so that large values are sent less often.
const DELAY_PER_BYTE: Duration = Duration::from_micros(1);
/// The interval of the comments that keep an idle connection open.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The backoff after a failed wait for a session token.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// Separates the id of an event from the session token at its end.
const TOKEN_SEPARATOR: &str = ".~";

/// Streams the current value, and after each change the new value or the operations that lead to it. A document that
/// does not exist yet has the value `null`.
///
/// With `Last-Event-ID`, the stream resumes after that event, as soon as this host has the event's state.
pub(crate) async fn follow(call: Call, headers: HeaderMap) -> Result<Response, Failure> {
    call.caller.check(&call.name, Right::Read)?;
    check_name(&call.name)?;
    if call.until.is_set() {
        call.wait_for_session().await?;
    } else {
        call.wait_for_tokens().await?;
    }
    let is_known = call.app.documents.knows(&call.name);
    let Call { app, caller, name, parameters, preference, .. } = call;
    pointer_steps(&parameters.at)?;
    let limit = app.quotas.socket_limit(&caller.0, app.limits.followers);
    let permit = app.followers.admit(&caller.0.name, limit, Kind::Stream).map_err(|error| match error {
        NoSlot::Host(text) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, text),
        NoSlot::User(text) => Problem::new(StatusCode::TOO_MANY_REQUESTS, text),
    })?;
    let document = app.documents.find(&name).await?.map(|node| (node.subscribe(), node));
    let last_id = headers.get("last-event-id").and_then(|id| id.to_str().ok()).unwrap_or_default();
    let (last_id, token) = last_id.split_once(TOKEN_SEPARATOR).unwrap_or((last_id, ""));
    let last_id = Some(last_id.to_owned()).filter(|id| !id.is_empty());
    let follower = Follower {
        document,
        // Like an unknown id, a token of another document restarts the stream.
        resume_token: SessionToken::parse(token.as_bytes(), &name)
            .ok()
            .or((!is_known).then_some(SessionToken::EMPTY)),
        has_waited: false,
        name: name.clone(),
        cursor: app.feeds.follow(&name, parameters.at, parameters.changes, last_id),
        interval: Duration::ZERO,
        end: Box::pin(wait_for_end(app.clone(), caller, name, preference)),
        app,
        _permit: permit,
    };
    let events = unfold(follower, async |mut follower| {
        let event = follower.next().await?;
        Some((Ok::<_, Infallible>(event), follower))
    });
    let events = Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL));
    // Without a charset, `requests` for Python reads Latin-1.
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("x-accel-buffering", "no")];
    Ok((headers, events).into_response())
}

/// Waits until the host shuts down or declines the stream, the token becomes invalid, or the user loses read
/// permission.
async fn wait_for_end(app: Arc<App>, caller: Caller, name: String, preference: HostPreference) {
    tokio::select! {
        () = app.stopped() => {}
        () = preference.wait_until_declined(&app, Scope::Document(&name)) => {}
        _ = app.access_ends(&caller.0, &name, Right::Read) => {}
    }
}

/// A client that follows a value. Nothing is queued: a slow client gets the latest value when it is ready.
struct Follower {
    app: Arc<App>,
    /// `None` while the host does not have the document.
    document: Option<(Subscription<Json>, Node<Json>)>,
    /// The state of the client's last event, until this host has it.
    resume_token: Option<SessionToken>,
    has_waited: bool,
    name: String,
    cursor: Cursor,
    /// The time until the next event.
    interval: Duration,
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
    _permit: Permit,
}

impl Follower {
    /// Returns the next event, or `None` when the stream ends.
    async fn next(&mut self) -> Option<Event> {
        if self.resume_token.is_some() {
            // `EventSource` never reconnects after a 503, so open the stream with a comment and keep waiting.
            let limit =
                if std::mem::replace(&mut self.has_waited, true) { Duration::MAX } else { MIN_INTERVAL };
            match timeout(limit, self.catch_up()).await {
                Ok(result) => result?,
                Err(_) => return Some(Event::default().comment("waiting for the state of the last event")),
            }
        }
        loop {
            let is_first = self.interval.is_zero();
            if !is_first {
                self.wait().await?;
            }
            let start = Instant::now();
            let Ok(event) = self.cursor.next(self.document.as_ref().map(|(_, node)| node)).await else {
                // The node has stopped. The next round finds out why.
                self.interval = MIN_INTERVAL;
                continue;
            };
            let bytes = event.as_ref().map_or(0, |event| event.data.len());
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            self.interval = MIN_INTERVAL.max(THROTTLE_FACTOR * start.elapsed()).max(bytes * DELAY_PER_BYTE);
            match event {
                Some(FeedEvent { id, name, data }) => {
                    let node = self.document.as_ref().map(|(_, node)| node.clone());
                    let token = SessionToken::current(&self.app, &self.name, node).await.encode(&self.name);
                    return Some(
                        Event::default().id(format!("{id}{TOKEN_SEPARATOR}{token}")).event(name).data(data),
                    );
                }
                // Some clients and proxies report an open stream only after its first bytes.
                None if is_first => return Some(Event::default().comment("unchanged")),
                None => {}
            }
        }
    }

    /// Waits until this host has the state of the resume token, or has caught up with all members. Returns `None` when
    /// the stream ends.
    async fn catch_up(&mut self) -> Option<()> {
        let app = &self.app;
        let name = &self.name;
        tokio::select! {
            biased;
            () = &mut self.end => return None,
            () = wait_for_state(app, name, self.resume_token.as_ref()?) => {}
            () = wait_for_state(app, name, &SessionToken::All) => {}
        }
        self.document = app.documents.find(name).await.ok()?.map(|node| (node.subscribe(), node));
        self.resume_token = None;
        Some(())
    }

    /// Waits for a change, and then for the throttling interval. Returns `None` when the stream ends.
    async fn wait(&mut self) -> Option<()> {
        let changed = async {
            let documents = &self.app.documents;
            let node = match &mut self.document {
                None => Some(documents.wait_for(&self.name).await.ok()?),
                Some((changes, _)) => {
                    if changes.changed().await {
                        return Some(());
                    }
                    // The document was deleted, or the host has stopped.
                    documents.find(&self.name).await.ok()?
                }
            };
            self.document = node.map(|node| (node.subscribe(), node));
            Some(())
        };
        tokio::select! {
            biased;
            () = &mut self.end => return None,
            changed = changed => changed?,
        }
        sleep(self.interval).await;
        Some(())
    }
}

/// Waits indefinitely until the host has `state` and knows whether the document exists.
async fn wait_for_state(app: &App, name: &str, state: &SessionToken) {
    while state.wait(app, name, Deadline::default()).await.is_err() {
        sleep(RETRY_BACKOFF).await;
    }
    poll(|| app.documents.knows(name).then_some(())).await;
}
