//! Documents: read, replace, patch, operate and remove.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use crdt_core::json::Value;
use crdt_core::{Json, JsonEditor, Observed};
use crdt_sync::proto::{Engine, Now, TryUpdateError};
use crdt_sync::{Health, Node, NodeError, Token, WaitError};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::timeout;

use super::call::Call;
use super::operation::{self, Operation};
use super::problem::json_response;
use super::{App, Commit, Problem, heavy, numbers};
use crate::access::Right;
use crate::documents::check_name;

/// The time for the body of a request.
const BODY: Duration = Duration::from_secs(30);
/// The time to wait for the store and for other hosts.
const ACKNOWLEDGEMENT: Duration = Duration::from_secs(10);
/// The header with the state that a client has read. A change can return it.
const SEEN: &str = "crdt-seen";
/// The largest value of this header. It grows with the number of processes that ever wrote.
const MAX_SEEN_BYTES: usize = 4 << 10;

/// Returns a document or a part of it.
pub(super) async fn read(call: Call) -> Result<Response, Problem> {
    call.caller.check(&call.name, Right::Read)?;
    let node = call.app.documents.find(&call.name).await?.ok_or_else(Problem::absent)?;
    let (found, seen) = node.read(|doc| {
        let found = doc.pointer(&call.parameters.at).filter(|json| json.kind().is_some());
        let answer = || found.map(|json| json_response(StatusCode::OK, json));
        let is_small = found.is_none_or(|json| json.size() == 0) || doc.live_len() < heavy::ENTRIES;
        (heavy::run(!is_small, answer), doc.observe())
    })?;
    let mut response = found.ok_or_else(Problem::absent)?;
    let seen = serde_json::to_string(&seen).ok().filter(|seen| seen.len() <= MAX_SEEN_BYTES);
    if let Some(Ok(seen)) = seen.map(HeaderValue::try_from) {
        response.headers_mut().insert(SEEN, seen);
    }
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Makes a document or a part of it equal to a JSON value.
pub(super) async fn replace(call: Call, request: Request) -> Result<Response, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let value: Value = change.body(request).await?;
    change.write(&|json, at| Ok(json.at(at)?.set(value.clone())?)).await
}

/// Applies a JSON Merge Patch.
pub(super) async fn patch(call: Call, request: Request) -> Result<Response, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let patch: Value = change.body(request).await?;
    change.write(&|json, at| Ok(json.at(at)?.merge_patch(&patch)?)).await
}

/// Performs operations, all or none.
pub(super) async fn operate(call: Call, request: Request) -> Result<Response, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let operations: Vec<Operation> = change.body(request).await?;
    change.write(&|json, at| operation::perform(json.at(at)?, &operations)).await
}

/// Removes a document's content or a part of it.
pub(super) async fn remove(call: Call, headers: HeaderMap) -> Result<Response, Problem> {
    Change::new(call, &headers)?.write(&|json, at| Ok(json.remove_at(at)?)).await
}

/// Edits a document at a JSON Pointer.
type Edit<'a> = &'a (dyn Fn(JsonEditor<'_>, &str) -> Result<(), Problem> + Sync);

/// A change that the user may make.
struct Change {
    call: Call,
    /// The state that the client has read. The change replaces and removes nothing newer.
    seen: Option<Observed>,
    /// Whether the body is large.
    is_heavy: bool,
}

impl Change {
    fn new(call: Call, headers: &HeaderMap) -> Result<Self, Problem> {
        call.caller.check(&call.name, Right::Write)?;
        let seen = match headers.get(SEEN) {
            None => None,
            Some(seen) if seen.len() <= MAX_SEEN_BYTES => Some(serde_json::from_slice(seen.as_bytes())),
            Some(_) => Some(Err(serde::de::Error::custom("too long"))),
        };
        let seen = seen.transpose().map_err(|_| {
            let text = format!("the header {SEEN} must be the one of an earlier answer");
            Problem::new(StatusCode::BAD_REQUEST, text)
        })?;
        Ok(Self { call, seen, is_heavy: false })
    }

    /// Reads the JSON body of the request.
    async fn body<T: DeserializeOwned>(&mut self, request: Request<Body>) -> Result<T, Problem> {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let kind =
            kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase();
        if kind != "application/json" && kind != "application/merge-patch+json" {
            let text = "send JSON with the header `Content-Type: application/json`";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
        }
        let most = self.call.app.limits.request_bytes;
        let late = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time");
        let bytes = timeout(BODY, to_bytes(request.into_body(), most)).await.map_err(late)?;
        let bytes = bytes.map_err(|_| {
            Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("a request has up to {most} bytes; `--max-request` raises that"),
            )
        })?;
        let invalid = |reason: String| {
            Problem::new(StatusCode::BAD_REQUEST, format!("the body is not valid: {reason}"))
        };
        self.is_heavy = bytes.len() > heavy::BYTES;
        let parse =
            || (serde_json::from_slice(&bytes), numbers::first_inexact(&bytes), heavy::copied_bytes(&bytes));
        let (body, inexact, copied) = heavy::run(self.is_heavy, parse);
        let body = body.map_err(|error| match error.to_string() {
            // The parser gives up at twice the permitted depth.
            text if text.starts_with("recursion limit") => {
                invalid(format!("{text}: {}", crdt_core::json::Error::TooDeep))
            }
            text => invalid(text),
        })?;
        let values = bytes.len() / 2;
        let copied = copied.saturating_add(values.saturating_mul(self.call.parameters.at.len()));
        if copied / heavy::COPIES > most {
            let text = format!(
                "the body has too many values under long keys or at a great depth: their paths take {copied} bytes, \
                 and the limit is {} times the {most} bytes of `--max-request`; raise that, or send the body in parts",
                heavy::COPIES
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        match inexact {
            Some(number) => {
                Err(invalid(format!("the number {number:.40} would come back changed; send it as a string")))
            }
            None => Ok(body),
        }
    }

    /// Runs `edit` with the document and the JSON Pointer of the request.
    async fn write(self, edit: Edit<'_>) -> Result<Response, Problem> {
        let Call { app, name, parameters, .. } = &self.call;
        check_name(name)?;
        let node = if self.is_heavy {
            // A trial would take as long as the change.
            app.documents.open_draft(name).await?
        } else if app.documents.host().contains(name) || changes_empty_document(app, edit, &parameters.at)? {
            app.documents.open(name).await?
        } else {
            return Ok(json_response(StatusCode::OK, &json!({ "stored": true, "copies": 0 })));
        };
        let edit = |json: JsonEditor<'_>| edit(json, &parameters.at);
        // A small request can remove or compare much.
        let is_heavy = self.is_heavy || node.read(|doc| doc.live_len() > heavy::ENTRIES)?;
        let written = heavy::run(is_heavy, || match &self.seen {
            Some(seen) => node.try_update_observed(seen, edit),
            None => node.try_update(edit),
        })?;
        let commit = parameters.commit.unwrap_or(app.options.commit);
        Ok(acknowledge(&node, &written.token, commit, parameters.copies).await)
    }
}

/// Tries an edit on an empty document outside the host. All hosts keep a name once it was opened, so a change that fails
/// or has no effect must not open it.
fn changes_empty_document(app: &App, edit: Edit<'_>, at: &str) -> Result<bool, Problem> {
    let failed = |error: String| {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("nothing was written: {error}"))
    };
    // The time only gives timestamps their usual size.
    let now = Now { mono: Duration::ZERO, wall_ms: 1 << 41 };
    let engine = Engine::<Json>::new(app.options.config.clone(), [0; 32], now);
    match engine.map_err(|error| failed(error.to_string()))?.try_update(now, |json| edit(json, at)) {
        Ok(written) => Ok(written.update.is_some()),
        Err(TryUpdateError::Closure(problem)) => Err(problem),
        Err(TryUpdateError::Update(error)) => Err(NodeError::Update(error).into()),
        Err(error) => Err(failed(format!("{error:?}"))),
    }
}

/// Waits until a change is in the store of this host, unless its commit is gathered. Also waits for other hosts if the
/// client asks for that. The status is 202 if the time is not enough, or the store fails. The change stays in any case.
async fn acknowledge(node: &Node<Json>, token: &Token, commit: Commit, copies: usize) -> Response {
    let mut answer = json!({ "stored": false, "copies": copies });
    let mut waiting = None;
    match commit {
        Commit::Now => match node.durable(token, ACKNOWLEDGEMENT).await {
            Ok(()) => answer["stored"] = true.into(),
            Err(WaitError::Volatile) => {}
            Err(error) => waiting = Some(error.to_string()),
        },
        Commit::Gathered => {
            answer["commit"] = "gathered".into();
            let health = node.status().map(|status| status.health);
            waiting =
                health.ok().filter(|health| *health != Health::Healthy).map(|health| health.to_string());
        }
    }
    if copies > 0
        && let Err(error) = node.replicated(token, copies, ACKNOWLEDGEMENT).await
    {
        let found = if let WaitError::NotReplicated { replicas, .. } = &error { *replicas } else { 0 };
        answer["copies"] = found.into();
        waiting.get_or_insert(error.to_string());
    }
    let Some(waiting) = waiting else { return json_response(StatusCode::OK, &answer) };
    answer["waiting"] = waiting.into();
    json_response(StatusCode::ACCEPTED, &answer)
}
