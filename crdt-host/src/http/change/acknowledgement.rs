//! The answer to a change, after the wait for the store and for other hosts.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use crdt_core::Json;
use crdt_sync::{Health, Host, Node, NodeError, Token, WaitError};
use serde_json::Value;

use crate::http::Commit;
use crate::http::call::Call;
use crate::http::problem::json_response;

/// The time to wait for the store and for other hosts.
const LIMIT: Duration = Duration::from_secs(10);

/// The parts of a change.
pub(in crate::http) struct Awaited<'a> {
    pub(in crate::http) update: Option<(&'a Node<Json>, &'a Token)>,
    /// Whether the change has deleted the document or set its deadline.
    pub(in crate::http) has_tombstone: bool,
}

impl Awaited<'_> {
    async fn durable(&self, host: &Host) -> Result<(), WaitError> {
        let Some((node, token)) = self.update else { return host.deletions_durable(LIMIT).await };
        if needs_tombstone(node.durable(token, LIMIT).await, self.has_tombstone)? {
            host.deletions_durable(LIMIT).await?;
        }
        Ok(())
    }

    async fn replicated(&self, host: &Host, copies: usize) -> Result<(), WaitError> {
        let Some((node, token)) = self.update else { return host.deletions_replicated(copies, LIMIT).await };
        if needs_tombstone(node.replicated(token, copies, LIMIT).await, self.has_tombstone)? {
            host.deletions_replicated(copies, LIMIT).await?;
        }
        Ok(())
    }
}

/// If the document was deleted during the wait for an update, its tombstone takes the place of the update.
fn needs_tombstone(waited: Result<(), WaitError>, has_tombstone: bool) -> Result<bool, WaitError> {
    match waited {
        Err(WaitError::Node(NodeError::Deleted)) => Ok(true),
        waited => waited.map(|()| has_tombstone),
    }
}

/// Waits until a change is in the store of this host, unless its commit is gathered. Also waits for other hosts if the
/// client asks for that. The status is 202 if the time is not enough, or the store fails. The change stays in any case.
/// `answer` is an object with further fields for the body.
pub(in crate::http) async fn acknowledge(call: &Call, change: Awaited<'_>, mut answer: Value) -> Response {
    let (host, copies) = (call.app.documents.host(), call.parameters.copies);
    (answer["stored"], answer["copies"]) = (false.into(), copies.into());
    let mut waiting = None;
    match call.parameters.commit.unwrap_or(call.app.options.commit) {
        Commit::Now => match change.durable(host).await {
            Ok(()) => answer["stored"] = true.into(),
            Err(WaitError::Volatile) => {}
            Err(error) => waiting = Some(error.to_string()),
        },
        Commit::Gathered => {
            answer["commit"] = "gathered".into();
            let health = host.health();
            waiting = (health != Health::Healthy).then(|| health.to_string());
        }
    }
    if copies > 0
        && let Err(error) = change.replicated(host, copies).await
    {
        let found = if let WaitError::NotReplicated { replicas, .. } = &error { *replicas } else { 0 };
        answer["copies"] = found.into();
        waiting.get_or_insert(error.to_string());
    }
    let Some(waiting) = waiting else { return json_response(StatusCode::OK, &answer) };
    answer["waiting"] = waiting.into();
    json_response(StatusCode::ACCEPTED, &answer)
}
