//! The parameter `unique`. Uniqueness needs no consensus if a name has a single replica host, so all other names are
//! rejected.

use std::sync::PoisonError;
use std::time::Duration;

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_sync::host::Need;

use super::idempotency::RequestIdentity;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::wait::unless_unreachable;

/// The time that a request waits for the members to confirm the placement.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks that no other host can assign this name, and that this host has its document if one exists.
pub(crate) async fn check_sole_host(call: &Call, identity: Option<&RequestIdentity>) -> Result<(), Failure> {
    // A retry writes nothing, and gets the original response.
    if let Some(identity) = identity
        && identity.has_run(call).await
    {
        return Ok(());
    }
    let host = call.app.documents.host();
    let wait = |limit| host.is_sole_holder(&call.name, limit);
    match unless_unreachable(host, (&call.name, Need::SoleHolder), call.until.limit(PLACEMENT_TIMEOUT), wait)
        .await
    {
        Ok(true) => Ok(()),
        Ok(false) => Err(multiple_hosts_error(call).into()),
        Err(error) => Err(error.into_failure(|silent| {
            let text = format!(
                "nothing was written: cannot confirm that the name is unique, because {silent} with the same \
                 placement; try again"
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
fn multiple_hosts_error(Call { app, name, .. }: &Call) -> Problem {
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
        "nothing was written: `unique` needs a single replica host, but this name has several; assign it to one with \
         the line `{} = {}` in the file of --placement on all hosts",
        &name[..folder.max(longest_line.unwrap_or(0))],
        app.documents.host().name()
    );
    Problem::new(StatusCode::CONFLICT, text)
}
