//! Documents: read, replace and operate.

use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use crdt_core::json::Value;

use super::call::Call;
use super::change::{Change, MAX_SEEN_BYTES, SEEN};
use super::operation::{self, Operation};
use super::problem::json_response;
use super::{Problem, heavy};
use crate::access::Right;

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

/// Performs operations, all or none.
pub(super) async fn operate(call: Call, request: Request) -> Result<Response, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let operations: Vec<Operation> = change.body(request).await?;
    change.write(&|json, at| operation::perform(json.at(at)?, &operations)).await
}
