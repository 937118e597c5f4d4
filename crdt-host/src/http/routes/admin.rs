//! Commands that change the cluster.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use crdt_sync::host::ReclaimReport;
use crdt_sync::{GoneForGood, Host, NodeError};
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::file::replace;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::problem::{Problem, json_response};

/// How long `reclaim` waits for readiness, and then again for a stability round with all replica hosts.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between two readiness checks.
const READY_POLL: Duration = Duration::from_millis(100);

/// Returns the names in [`Options::revoked_file`](crate::http::Options::revoked_file), one from each line. A missing file has
/// none. Pass them to the builder of the host.
///
/// # Errors
/// If the file cannot be read.
pub fn revoked_in(file: &std::path::Path) -> Result<BTreeSet<String>, String> {
    match crate::file::read_text(file) {
        Ok(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(format!("cannot read {}: {error}", file.display())),
    }
}

/// A request from a user with the `admin` permission.
pub(crate) struct Command {
    app: Arc<App>,
    caller: Caller,
}

impl FromRequestParts<Arc<App>> for Command {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Problem> {
        let caller = Caller::from_request_parts(parts, app).await?;
        if !caller.0.is_admin() {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                "this command needs a token with the permission `admin`",
            ));
        }
        Ok(Self { app: app.clone(), caller })
    }
}

impl Command {
    fn host(&self) -> &Host {
        self.app.documents.host()
    }

    /// Logs the result with the user's name, and returns it as the response.
    fn finish(&self, result: &str) -> Response {
        tracing::info!(user = &*self.caller.0.name, result, "command done");
        json_response(StatusCode::OK, &json!({ "result": result }))
    }

    /// Persists whether a name is revoked, so that the change survives a restart.
    async fn persist_revocation(&self, name: &str, is_revoked: bool) -> Result<(), Problem> {
        let Some(file) = self.app.options.revoked_file.clone() else { return Ok(()) };
        let name = name.to_owned();
        let write_task = spawn_blocking(move || {
            let mut names = revoked_in(&file)?;
            if is_revoked {
                names.insert(name);
            } else {
                names.remove(&name);
            }
            let text: String = names.into_iter().map(|name| name + "\n").collect();
            replace(&file, text.as_bytes())
                .map_err(|error| format!("cannot write {}: {error}", file.display()))
        });
        write_task.await.unwrap_or_else(|error| Err(error.to_string())).map_err(|error| {
            Problem::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!(
                    "the change was applied but not saved, so it lasts only until the next start: {error}"
                ),
            )
        })
    }
}

pub(crate) async fn retire(command: Command, Path(name): Path<String>) -> Result<Response, Problem> {
    let unavailable = |text: String| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let host = command.host().clone();
    let member = name.clone();
    let retired = spawn_blocking(move || host.retire(&member, GoneForGood)).await;
    retired.map_err(|error| unavailable(error.to_string()))?.map_err(|error| match error {
        NodeError::NotStored(_) => unavailable(error.to_string()),
        _ => Problem::new(StatusCode::CONFLICT, error.to_string()),
    })?;
    Ok(command.finish(&format!(
        "{name} is retired; the other hosts will reject it as soon as the retirement reaches them"
    )))
}

pub(crate) async fn reclaim(command: Command) -> Result<Response, Problem> {
    let host = command.host();
    let name = command.host().name();
    let unavailable = |text: String| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
    // A host cannot count the units of documents that it still lacks.
    let ready = async {
        while !host.readiness().is_ready() {
            sleep(READY_POLL).await;
        }
    };
    if timeout(RECLAIM_TIMEOUT, ready).await.is_err() {
        let readiness = host.readiness();
        let reasons: Vec<_> = readiness.reasons.iter().map(|reason| readiness.describe(reason)).collect();
        return Err(unavailable(format!("{name} is not ready: {}", reasons.join("; "))));
    }
    let report = host.reclaim(GoneForGood, RECLAIM_TIMEOUT).await;
    let ReclaimReport { units, documents, unfinished, silent, .. } =
        report.map_err(|error| unavailable(error.to_string()))?;
    let pluralize = |count: u64, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let done = format!(
        "{name} has reclaimed {} in {}",
        pluralize(units, "unit"),
        pluralize(documents as u64, "document")
    );
    let partly_done = format!("{done}, but has not finished {}", pluralize(unfinished as u64, "document"));
    match (unfinished, &silent[..]) {
        (0, _) if units == 0 => Ok(command.finish(&format!(
            "{name} has no stranded units of stock to reclaim; run the command on each affected host"
        ))),
        (0, _) => Ok(command.finish(&done)),
        (_, []) => Err(unavailable(format!("{partly_done}; run the command again"))),
        (_, silent) => Err(unavailable(format!(
            "{partly_done}: {} did not confirm in time; start or retire each missing host, and run the command again",
            silent.join(", ")
        ))),
    }
}

pub(crate) async fn revoke(command: Command, Path(name): Path<String>) -> Result<Response, Problem> {
    if name.len() > 128 || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Err(Problem::new(
            StatusCode::BAD_REQUEST,
            "invalid host name: use up to 128 letters, digits, `-`, `_` and `.`",
        ));
    }
    let _guard = command.app.commands.lock().await;
    command.host().revoke(&name);
    command.persist_revocation(&name, true).await?;
    let is_known = command.host().members().iter().any(|member| member.name == name);
    let note = if is_known { "" } else { " (no known member has that name, so check the spelling)" };
    Ok(command.finish(&format!(
        "this host refuses {name} from now on{note}; repeat the command on each other host"
    )))
}

pub(crate) async fn reinstate(command: Command, Path(name): Path<String>) -> Result<Response, Problem> {
    let _guard = command.app.commands.lock().await;
    if !command.host().reinstate(&name) {
        return Err(Problem::new(StatusCode::NOT_FOUND, format!("{name:?} is not revoked on this host")));
    }
    command.persist_revocation(&name, false).await?;
    Ok(command.finish(&format!("this host accepts {name} again")))
}

pub(crate) async fn add_peer(command: Command, Path(address): Path<String>) -> Result<Response, Problem> {
    let added = command.host().add_peer(&address);
    added.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(command.finish(&format!("this host dials {address} until its next start")))
}

pub(crate) async fn remove_peer(command: Command, Path(address): Path<String>) -> Result<Response, Problem> {
    if !command.host().remove_peer(&address) {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            format!("{address:?} is not a configured peer of this host"),
        ));
    }
    Ok(command.finish(&format!("this host does not dial {address} until its next start")))
}

pub(crate) async fn cut(command: Command, name: Option<Path<String>>) -> Result<Response, Problem> {
    let name = name.map(|Path(name)| name);
    if let Some(name) = &name
        && !command.host().members().iter().any(|member| member.name == *name)
    {
        return Err(Problem::new(StatusCode::NOT_FOUND, format!("this host knows no member {name:?}")));
    }
    command.host().cut(name.as_deref());
    Ok(command.finish(&format!(
        "connections to {} are blocked until `heal`",
        name.as_deref().unwrap_or("all hosts")
    )))
}

pub(crate) async fn heal(command: Command) -> Response {
    command.host().heal();
    command.finish("no connection is blocked")
}
