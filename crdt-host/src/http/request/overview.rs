//! Waits and completeness headers for requests that cover all documents under a prefix.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, StatusCode};
use crdt_sync::Host;
use crdt_sync::host::{Coverage, Need};
use crdt_sync::status::Silent;

use super::placement::ARRIVAL_TIMEOUT;
use super::session::{ALL, SESSION_TIMEOUT, session_timed_out, tokens};
use super::wait::{Deadline, FailedWait, unless_unreachable, wait_for_arrival};
use crate::http::app::App;
use crate::http::message::failure::Failure;
use crate::http::message::problem::Problem;

/// How long an export or backup waits for responsive peers. On a slow link, confirming that thousands of documents are
/// unchanged takes this long, and a retry would start over.
pub(crate) const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The reasons why a response may lack documents or changes.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// Whether the host knows of documents that it lacks.
    pub(crate) is_incomplete: bool,
    /// The members that did not respond, or `None` if the request did not wait.
    pub(crate) silent: Option<Silent>,
}

impl Gaps {
    pub(crate) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if self.is_incomplete {
            headers.insert("crdt-incomplete", HeaderValue::from_static("true"));
        }
        if let Some(silent) = self.silent.as_ref().filter(|silent| !silent.names.is_empty()) {
            let names = HeaderValue::try_from(silent.names.join(", ").escape_default().to_string());
            headers.insert("crdt-silent", names.expect("an escaped text is visible ASCII"));
        }
        headers
    }
}

/// Waits for the session tokens in the headers. If there are any, returns the members that did not respond.
///
/// A token does not identify its document, so the host catches up with all linked hosts.
pub(crate) async fn wait_for_prefix(
    app: &App,
    prefix: &str,
    headers: &HeaderMap,
    deadline: Deadline,
) -> Result<Option<Silent>, Failure> {
    if tokens(headers).any(|token| token == ALL.as_bytes()) {
        let host = app.documents.host();
        let wait = |limit| host.catch_up_below(prefix, limit);
        let caught_up =
            unless_unreachable(host, (prefix, Need::AllBelow), deadline.limit(SESSION_TIMEOUT), wait).await;
        caught_up.map_err(|unmet| unmet.into_failure(|silent| session_timed_out(&silent.to_string())))?;
        Ok(Some(Silent::default()))
    } else if tokens(headers).next().is_some() {
        let max_wait =
            if tokens(headers).any(|token| token == b"linked") { EXPORT_TIMEOUT } else { SESSION_TIMEOUT };
        Ok(Some(catch_up_with_peers(app, prefix, deadline.limit(max_wait)).await?))
    } else {
        Ok(None)
    }
}

/// Waits briefly if the host is starting or has a new link.
///
/// # Errors
/// If the host is still not ready.
pub(crate) async fn wait_for_new_links(
    host: &Host,
    prefix: &str,
    deadline: Deadline,
) -> Result<(), FailedWait> {
    let waited = wait_for_arrival(host, prefix, deadline.limit(ARRIVAL_TIMEOUT), || {
        host.coverage(prefix).is_answerable()
    });
    match waited.await {
        // A ready host served requests before the link existed, so it keeps serving them.
        Err(_) if host.coverage(prefix) != Coverage::Starting => Ok(()),
        result => result,
    }
}

/// Fetches the changes under `prefix` from all linked hosts, and returns the members that did not respond. Fails if
/// changes are still arriving after `limit`.
async fn catch_up_with_peers(app: &App, prefix: &str, limit: Duration) -> Result<Silent, Problem> {
    app.documents.host().unheard_below(prefix, limit).await.map_err(|busy| {
        let hosts = busy.names.join(", ");
        let text = format!("nothing was read or written: changes from {hosts} are still arriving; try again, or use that host");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}
