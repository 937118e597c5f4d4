//! Changes as server-sent events.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use crdt_core::Json;
use crdt_core::json::Value;
use crdt_sync::{Node, Subscription};
use futures_util::stream::unfold;
use tokio::time::sleep;

use super::call::Call;
use super::difference::difference;
use super::followers::{Kind, Permit};
use super::{App, Problem};
use crate::access::Right;
use crate::documents::check_name;

/// The shortest time between two events. Changes in between become one event.
const PAUSE: Duration = Duration::from_millis(50);
/// An event takes this share of its follower's time, so that a large document does not keep the host busy.
const SHARE: u32 = 10;
/// The time for one byte of an event. A large value is therefore sent less often.
const BYTE: Duration = Duration::from_micros(1);
/// The interval of comments that keep a quiet connection open.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);

/// Sends the value now. After each change, sends the new value, or the operations that lead to it. The value of a
/// document that does not exist yet is `null`.
pub(super) async fn follow(call: Call) -> Result<Response, Problem> {
    let Call { app, caller, name, parameters } = call;
    caller.check(&name, Right::Read)?;
    check_name(&name)?;
    let permit = app.followers.admit(&caller.0.name, Kind::Stream);
    let permit = permit.map_err(|text| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))?;
    let document = app.documents.find(&name).await?.map(|node| (node.subscribe(), node));
    let last = if parameters.changes { Last::Value(None) } else { Last::Hash(None) };
    let place = (name.clone(), parameters.at);
    let follower = Follower {
        document,
        place,
        last,
        pause: Duration::ZERO,
        end: Box::pin(end(app.clone(), caller, name)),
        app,
        _permit: permit,
    };
    let events = unfold(follower, async |mut follower| {
        let event = follower.next().await?;
        Some((Ok::<_, Infallible>(event), follower))
    });
    let events = Sse::new(events).keep_alive(KeepAlive::new().interval(SIGN_OF_LIFE));
    // Without a charset, `requests` for Python reads Latin-1.
    let headers = [("content-type", "text/event-stream; charset=utf-8"), ("x-accel-buffering", "no")];
    Ok((headers, events).into_response())
}

/// Escapes the characters of JSON strings that some clients take for the end of a line.
fn one_line(json: &str) -> String {
    json.replace('\u{85}', "\\u0085").replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}

/// Returns when the host stops or the user may no longer read the document.
async fn end(app: Arc<App>, caller: super::Caller, name: String) {
    tokio::select! {
        () = app.stopped() => {}
        () = app.right_changes(&caller.0, &name, Right::Read) => {}
    }
}

/// The newest values that followers of changes have. Followers of one place share a value.
#[derive(Debug, Default)]
pub(super) struct Values(Mutex<HashMap<Place, Weak<Value>>>);

/// A document name and a JSON Pointer.
type Place = (String, String);

impl Values {
    /// Returns the same value, from another follower if it has this value already.
    fn shared(&self, place: &Place, value: Value) -> Arc<Value> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = values.get(place).and_then(Weak::upgrade).filter(|known| **known == value) {
            return known;
        }
        values.retain(|_, value| value.strong_count() > 0);
        let value = Arc::new(value);
        values.insert(place.clone(), Arc::downgrade(&value));
        value
    }
}

/// A client that follows a value. It costs no queue: a slow client gets the newest value when it is ready.
struct Follower {
    app: Arc<App>,
    /// `None` until the host has the document.
    document: Option<(Subscription<Json>, Node<Json>)>,
    place: Place,
    last: Last,
    /// The time until the next event.
    pause: Duration,
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
    _permit: Permit,
}

/// The last event. A change elsewhere in the document causes no event.
enum Last {
    /// The hash of a whole value.
    Hash(Option<u64>),
    /// The value that the client has after the last changes.
    Value(Option<Arc<Value>>),
}

impl Follower {
    /// Returns the next event, or `None` when the stream ends.
    async fn next(&mut self) -> Option<Event> {
        loop {
            if !self.pause.is_zero() {
                let changed = async {
                    if let Some((changes, _)) = &mut self.document {
                        return changes.changed().await;
                    }
                    let node = self.app.documents.wait_for(&self.place.0).await;
                    self.document = node.ok().map(|node| (node.subscribe(), node));
                    self.document.is_some()
                };
                tokio::select! {
                    biased;
                    () = &mut self.end => return None,
                    is_running = changed => if !is_running { return None },
                }
                sleep(self.pause).await;
            }
            let begun = Instant::now();
            let event = self.event()?;
            let bytes = event.as_ref().map_or(0, |(_, data)| data.len());
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            self.pause = PAUSE.max(SHARE * begun.elapsed()).max(bytes * BYTE);
            if let Some((name, data)) = event {
                return Some(Event::default().event(name).data(one_line(&data)));
            }
        }
    }

    /// Returns the name and the data of an event if the value has changed. Returns `None` if the host has stopped.
    fn event(&mut self) -> Option<Option<(&'static str, String)>> {
        let at = &self.place.1;
        let node = self.document.as_ref().map(|(_, node)| node);
        match &mut self.last {
            Last::Hash(last) => {
                let value = match node {
                    Some(node) => node.read(|doc| serde_json::to_string(&doc.pointer(at))).ok()?.ok()?,
                    None => "null".to_owned(),
                };
                let mut hasher = DefaultHasher::new();
                value.hash(&mut hasher);
                let is_new = last.replace(hasher.finish()) != Some(hasher.finish());
                Some(is_new.then_some(("value", value)))
            }
            Last::Value(last) => {
                let value = match node {
                    Some(node) => node.read(|doc| doc.pointer(at).map_or(Value::Null, Json::value)).ok()?,
                    None => Value::Null,
                };
                let value = self.app.values.shared(&self.place, value);
                let Some(before) = last.replace(value.clone()) else {
                    return Some(Some(("value", serde_json::to_string(&*value).ok()?)));
                };
                let operations = difference(&before, &value);
                let data = serde_json::to_string(&operations).ok()?;
                Some((!operations.is_empty()).then_some(("changes", data)))
            }
        }
    }
}
