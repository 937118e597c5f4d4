//! Lets an isolated host decline a request, so that the client fails over to a connected host.
//!
//! The decision must precede a write. If the write ran both here and on the other host, a removal there would see only
//! the second execution, and the first would reappear when this host rejoins.

use std::future::pending;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use crdt_sync::host::Coverage;
use tokio::time::sleep;

use super::placement::retry_later;
use crate::http::app::App;
use crate::http::auth::caller::Caller;
use crate::http::message::conditions::preference;
use crate::http::message::failure::{Failure, Reason, RetryHints};
use crate::http::message::problem::Problem;

/// The interval between two checks of an open event stream.
const STREAM_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The hosts that may serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostPreference {
    Any,
    /// `Prefer: host=linked`. If all hosts decline, the client retries without the preference.
    Linked,
}

/// The documents that a request covers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope<'a> {
    Document(&'a str),
    Prefix(&'a str),
}

impl HostPreference {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        match preference(headers, "host") {
            None => Ok(Self::Any),
            Some("linked") => Ok(Self::Linked),
            Some(_) => {
                Err(Problem::new(StatusCode::BAD_REQUEST, "`host` in the header Prefer must be `linked`"))
            }
        }
    }

    /// Declines a request if another host may have newer data, and this host cannot fetch that data first.
    pub(crate) fn check(self, app: &App, scope: Scope<'_>) -> Result<(), Failure> {
        let (Scope::Document(name) | Scope::Prefix(name)) = scope;
        let host = app.documents.host();
        if self == Self::Any || !host.is_isolated(name) || !host.holds(name) {
            return Ok(());
        }
        // The clients of a rejoining region must stay here, because the majority does not wait for their writes.
        if matches!(scope, Scope::Document(_)) && host.can_look_up(name) {
            return Ok(());
        }
        let coverage = host.coverage(name);
        let is_starting = coverage == Coverage::Starting;
        let (cause, reason) = match host.check_copies(name, 1) {
            _ if is_starting => ("this host is not ready", Reason::Busy),
            Ok(()) => ("this host has not caught up with its peers", Reason::Busy),
            // The only other replica host is isolated too, and is not known to have newer data.
            Err((_, unreachable)) if unreachable.names.len() == 1 && coverage.is_complete() => return Ok(()),
            Err((_, unreachable)) => {
                ("this host cannot reach any other replica host", Reason::Away { members: unreachable.names })
            }
        };
        let problem = retry_later(&format!("{cause}, and the request has `Prefer: host=linked`"));
        let hints = RetryHints { reason, starting: is_starting, ..RetryHints::default() };
        Err(Failure { problem, hints, isolated: true })
    }

    /// Like `check`, for a listing. Skipped without read permission, so that the replica hosts are not revealed.
    pub(crate) fn check_prefix(self, app: &App, caller: &Caller, prefix: &str) -> Result<(), Failure> {
        if caller.0.can_read_under(prefix) { self.check(app, Scope::Prefix(prefix)) } else { Ok(()) }
    }

    /// Waits until [`check`](Self::check) fails. An event stream then ends, because the writers have failed over to
    /// other hosts.
    pub(crate) async fn wait_until_declined(self, app: &App, scope: Scope<'_>) {
        if self == Self::Any {
            return pending().await;
        }
        while self.check(app, scope).is_ok() {
            sleep(STREAM_CHECK_INTERVAL).await;
        }
    }
}
