//! The parameter `expires`.

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_sync::Node;

use crate::http::message::problem::Problem;
use crate::http::request::call::{Call, Expires};

/// Refuses the parameter `expires` until all members can delete, and a time while the clock is wrong. Call it before the change.
pub(crate) fn check_expiry(call: &Call) -> Result<(), Problem> {
    let Some(Expires(after)) = call.parameters.expires else { return Ok(()) };
    let host = call.app.documents.host();
    host.check_deletion()?;
    Ok(after.map_or(Ok(()), |_| host.check_clock())?)
}

/// Applies the parameter `expires` after a change. Returns whether the document got a deadline.
pub(crate) async fn set_expiry(call: &Call, node: &Node<Json>) -> Result<bool, Problem> {
    let Some(Expires(after)) = call.parameters.expires else { return Ok(false) };
    let host = call.app.documents.host();
    let text = match host.expire(&call.name, after).await {
        Ok(false) if node.is_deleted() || host.expires_at(&call.name).is_some() => {
            "the document expired or was deleted during the request, and the change went with it".to_owned()
        }
        Ok(is_set) => return Ok(is_set),
        Err(error) => format!("the change was written, but not its expiry: {error}"),
    };
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}
