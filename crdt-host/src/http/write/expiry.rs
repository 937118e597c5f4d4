//! The parameter `expires`.

use axum::http::StatusCode;

use crate::http::message::problem::Problem;
use crate::http::request::call::{Call, Expires};

/// Refuses the parameter `expires` until all members can delete. Call it before the change.
pub(crate) fn check_expiry(call: &Call) -> Result<(), Problem> {
    if call.parameters.expires.is_some() {
        call.app.documents.host().check_deletion()?;
    }
    Ok(())
}

/// Applies the parameter `expires` after a change. Returns whether the document got a deadline.
pub(crate) async fn set_expiry(call: &Call) -> Result<bool, Problem> {
    let Some(Expires(after)) = call.parameters.expires else { return Ok(false) };
    call.app.documents.host().expire(&call.name, after).await.map_err(|error| {
        let text = format!("the change was written, but not its expiry: {error}");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}
