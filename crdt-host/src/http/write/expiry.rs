//! The parameter `expires`, which sets a document's time to live (TTL).

use crdt_core::Json;
use crdt_sync::Node;

use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::call::{Call, Expires};

/// The relation of a write to its document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The write is conditional on the absence of the document, so its TTL must not apply to one on another host.
    Creation,
    /// The write is unconditional, and has found no document.
    FirstWrite,
    Edit,
}

/// Rejects `expires` until all members support deletion, and rejects a TTL while the clock is skewed. Call this before
/// the change.
pub(crate) fn check_expiry(call: &Call) -> Result<(), Problem> {
    let Some(Expires(ttl)) = call.parameters.expires else { return Ok(()) };
    let host = call.app.documents.host();
    host.check_deletion()?;
    Ok(ttl.map_or(Ok(()), |_| host.check_clock())?)
}

/// Applies the parameter `expires` after a change. Returns whether the expiry time was set.
///
/// A retry must not override an expiry time that a later request has set or cleared. It does set the first one, because
/// a crash can occur between the change and its expiry.
pub(crate) async fn set_expiry(
    call: &Call,
    node: &Node<Json>,
    role: Role,
    is_retry: bool,
) -> Result<bool, Failure> {
    let host = call.app.documents.host();
    let Some(Expires(ttl)) = call.parameters.expires else {
        // The expiry time of another host's creation can arrive before its document. A failure here is harmless, because
        // the check is repeated before the deletion.
        if role != Role::Edit && host.expires_at(&call.name).is_some() {
            _ = host.expire_creation(&call.name, None).await;
        }
        return Ok(false);
    };
    if is_retry && host.has_expiry(&call.name) {
        return Ok(false);
    }
    // Spawn a task, because a disconnect cancels the request, and the applied change must still get its expiry.
    let task = tokio::spawn({
        let host = host.clone();
        let name = call.name.clone();
        async move {
            let is_set = match ttl {
                Some(_) if role == Role::Creation => host.expire_creation(&name, ttl).await,
                _ => host.expire(&name, ttl).await,
            };
            is_set.map_err(|error| error.to_string())
        }
    });
    match task.await.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(false) if node.is_deleted() || host.expires_at(&call.name).is_some() => {
            let text = "the document expired or was deleted during the request, so the change was discarded";
            Err(Failure::written(text, true))
        }
        Ok(is_set) => Ok(is_set),
        // Do not suggest a retry, which would leave an existing expiry time unchanged.
        Err(error) => {
            Err(Failure::written(format!("the change was written, but not its expiry: {error}"), false))
        }
    }
}
