//! DELETE requests.

use axum::http::HeaderMap;
use axum::response::Response;

use super::Problem;
use super::call::Call;
use super::change::Change;

/// Removes a document's content or a part of it.
pub(super) async fn remove(call: Call, headers: HeaderMap) -> Result<Response, Problem> {
    Change::new(call, &headers)?.write(&|json, at| Ok(json.remove_at(at)?)).await
}
