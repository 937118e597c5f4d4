//! One change of a document, from its request to its answer.

pub(super) mod acknowledgement;

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use crdt_core::{Json, JsonEditor, Observed};
use crdt_sync::proto::{Engine, Now, TryUpdateError};
use crdt_sync::{NodeError, TryError};
use serde_json::json;

use self::acknowledgement::{Awaited, acknowledge};
use super::call::Call;
use super::problem::json_response;
use super::{App, Problem, deletion, heavy};
use crate::access::Right;
use crate::documents::check_name;

/// The header with the state that a client has read. A change can return it.
pub(super) const SEEN: &str = "crdt-seen";
/// The largest value of this header. It grows with the number of processes that ever wrote.
pub(super) const MAX_SEEN_BYTES: usize = 4 << 10;

/// Edits a document at a JSON Pointer.
type Edit<'a> = &'a (dyn Fn(JsonEditor<'_>, &str) -> Result<(), Problem> + Sync);

/// A change that the user may make.
pub(super) struct Change {
    pub(super) call: Call,
    /// The state that the client has read. The change replaces and removes nothing newer.
    seen: Option<Observed>,
    /// Whether the body is large.
    pub(super) is_heavy: bool,
}

impl Change {
    pub(super) fn new(call: Call, headers: &HeaderMap) -> Result<Self, Problem> {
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

    /// Runs `edit` with the document and the JSON Pointer of the request.
    pub(super) async fn write(self, edit: Edit<'_>) -> Result<Response, Problem> {
        let Call { app, name, parameters, .. } = &self.call;
        check_name(name)?;
        deletion::check_expiry(&self.call)?;
        let node = if self.is_heavy {
            // A trial would take as long as the change.
            app.documents.open_draft(name).await?
        } else if app.documents.host().contains(name) || changes_empty_document(app, edit, &parameters.at)? {
            app.documents.open(name).await?
        } else {
            return Ok(json_response(StatusCode::OK, &json!({ "stored": true, "copies": 0 })));
        };
        let edit_at = |json: JsonEditor<'_>| edit(json, &parameters.at);
        // A small request can remove or compare much.
        let is_heavy = self.is_heavy || node.read(|doc| doc.live_len() > heavy::ENTRIES)?;
        let written = heavy::run(is_heavy, || match &self.seen {
            Some(seen) => node.try_update_observed(seen, edit_at),
            None => node.try_update(edit_at),
        });
        if matches!(written, Err(TryError::Node(NodeError::Deleted))) {
            // The change goes to the next document of the name.
            return Box::pin(self.write(edit)).await;
        }
        let token = written?.token;
        let has_expiry = deletion::set_expiry(&self.call).await?;
        Ok(acknowledge(&self.call, Awaited { update: Some((&node, &token)), has_tombstone: has_expiry })
            .await)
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
