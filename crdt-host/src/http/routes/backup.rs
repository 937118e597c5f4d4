//! Online backups of all documents.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use crdt_sync::Host;
use crdt_sync::status::Silent;
use crdt_sync::store::{Backup, StoreFault};
use futures_util::stream::poll_fn;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::problem::Problem;
use crate::http::request::overview::{EXPORT_TIMEOUT, Gaps};
use crate::http::request::wait::Deadline;

/// The number of chunks that are buffered for the client.
const BUFFERED_CHUNKS: usize = 4;
/// How long to wait for the previous backup. Its client can receive the last byte before its thread releases the
/// permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for all members to respond.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Parameters {
    /// Whether to copy a host that may lack data.
    force: bool,
    /// See [`Caller`].
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// Writes to the response body, with backpressure from the client.
struct BodyWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len())
            .map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the client has disconnected"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Streams the live data of the store. After a failure, the body is shorter than its announced length.
pub(crate) async fn send(
    State(app): State<Arc<App>>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    caller.check_operator()?;
    if !caller.0.reads_all() {
        let text = "a backup has all documents, so it needs a token with the permission `*=read`";
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    let Query(Parameters { force, .. }) = Query::try_from_uri(&uri)
        .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?;
    let host = app.documents.host();
    let silent = unresponsive_members(host, Deadline::from_headers(&headers)?).await;
    let busy = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "another backup is being sent; try later");
    let permit = timeout(PERMIT_TIMEOUT, app.backups.permit.clone().acquire_owned()).await;
    let permit = permit.map_err(|_| busy())?.map_err(|_| busy())?;
    let backup =
        if force { host.begin_partial_backup().await.map_err(log_failure)? } else { begin(host).await? };
    let measured = spawn_blocking(move || backup.size().map(|size| (backup, size, permit))).await;
    let (backup, size, permit) = measured.map_err(log_failure)?.map_err(log_failure)?;
    let (sender, mut chunks) = mpsc::channel(BUFFERED_CHUNKS);
    spawn_blocking(move || {
        let _permit = permit;
        match backup.write_to(BodyWriter(sender), |_| {}) {
            Ok(bytes) => tracing::info!(user = &*caller.0.name, bytes, "backup sent"),
            Err(error) => drop(log_failure(error)),
        }
    });
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, size.to_string()),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"documents.redb\"".to_owned()),
    ];
    let silent = Gaps { silent, ..Gaps::default() }.headers();
    Ok((headers, silent, Body::from_stream(poll_fn(move |context| chunks.poll_recv(context))))
        .into_response())
}

/// Waits for the changes of all members, and returns the members that did not deliver them. A slow member gets more
/// time than an unresponsive one.
async fn unresponsive_members(host: &Host, deadline: Deadline) -> Option<Silent> {
    let silent = host.hear_all(deadline.limit(MEMBER_TIMEOUT)).await.err()?;
    if !host.is_complete() {
        return Some(silent);
    }
    let remaining = host.unheard_below("", deadline.limit(EXPORT_TIMEOUT)).await.unwrap_or(silent);
    (!remaining.names.is_empty()).then_some(remaining)
}

/// Begins a backup, unless the host or its store may lack data.
async fn begin(host: &Host) -> Result<Backup, Problem> {
    let reason = if host.is_complete() {
        match host.begin_backup().await {
            Ok(backup) => return Ok(backup),
            Err(error) => match error.fault {
                StoreFault::Incomplete { reason } => reason,
                _ => return Err(log_failure(error)),
            },
        }
    } else {
        let readiness = host.readiness();
        let reasons: Vec<_> = readiness.reasons.iter().map(|reason| readiness.describe(reason)).collect();
        format!("it may not have received all documents from its peers: {}", reasons.join("; "))
    };
    let text = format!(
        "a backup of this host could lack data, because {reason}. Back up another host, or add --force or ?force=true"
    );
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

/// Logs a failed backup, and returns the error response.
fn log_failure(error: impl ToString) -> Problem {
    let error = error.to_string();
    tracing::error!(error, "backup failed");
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("no backup was made: {error}"))
}
