//! The parameter `unique`. Uniqueness needs no consensus if a name has a single replica host, so all other names are
//! rejected.

use std::sync::PoisonError;
use std::time::Duration;

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_sync::proto::Need;

use super::idempotency::Once;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::wait::unless_away;

/// The time that a request waits for the members to confirm the placement.
const CONFIRMATION: Duration = Duration::from_secs(5);

/// Checks that no other host can assign this name, and that this host has its document if one exists.
pub(crate) async fn check_holder(call: &Call, once: Option<&Once>) -> Result<(), Failure> {
    // A retry writes nothing, and gets the original response.
    if let Some(once) = once
        && once.has_run(call).await
    {
        return Ok(());
    }
    let host = call.app.documents.host();
    let wait = |limit| host.is_sole_holder(&call.name, limit);
    match unless_away(host, (&call.name, Need::SoleHolder), call.until.limit(CONFIRMATION), wait).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(shared(call).into()),
        Err(unmet) => Err(unmet.refusal(|silent| {
            let text = format!(
                "nothing was written: another host may have this name, because {silent} with the same placement; \
                 try again"
            );
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
})),
    }
}

/// Checks that a document has no value. Must run atomically with the write.
pub(crate) fn check_free(doc: Option<&Json>) -> Result<(), Problem> {
    match doc.and_then(Json::kind) {
        None => Ok(()),
        Some(_) => {
            Err(Problem::new(StatusCode::PRECONDITION_FAILED, "nothing was written: the name is taken"))
        }
    }
}

/// Returns the error for a name with several replica hosts. It suggests a placement rule that would take precedence.
fn shared(Call { app, name, .. }: &Call) -> Problem {
    let folder = name.rfind('/').map_or(name.len(), |slash| slash + 1);
    let longest_line = app.placement.as_ref().and_then(|file| {
        let file = file.read().unwrap_or_else(PoisonError::into_inner);
        file.placement
            .rules()
            .filter(|(prefix, _)| name.starts_with(prefix))
            .map(|(prefix, _)| prefix.len())
            .max()
    });
    let text = format!(
        "nothing was written: several hosts hold this name, so it cannot be unique; give it one holder with the line \
         `{} = {}` in the file of --placement on all hosts",
        &name[..folder.max(longest_line.unwrap_or(0))],
        app.documents.host().name()
    );
    Problem::new(StatusCode::CONFLICT, text)
}
