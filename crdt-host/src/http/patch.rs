//! PATCH requests.

use axum::extract::Request;
use axum::response::Response;
use crdt_core::json::Value;

use super::Problem;
use super::call::Call;
use super::change::Change;

/// Applies a JSON Merge Patch.
pub(super) async fn patch(call: Call, request: Request) -> Result<Response, Problem> {
    let mut change = Change::new(call, request.headers())?;
    let patch: Value = change.body(request).await?;
    change.write(&|json, at| Ok(json.at(at)?.merge_patch(&patch)?)).await
}
