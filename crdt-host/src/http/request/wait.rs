//! Waits for other hosts, which end early at the client's deadline or if the required members are unreachable.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use crdt_sync::Host;
use crdt_sync::host::{AbsenceCheck, Lookup, Need};
use crdt_sync::status::Silent;
use tokio::time::{Instant, sleep};

use crate::http::message::conditions::preference;
use crate::http::message::failure::{Failure, Reason};
use crate::http::message::problem::Problem;

/// How often a waiting request checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The deadline for all waits of a request, from `Prefer: wait=SECONDS` (RFC 7240).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Deadline(Option<Instant>);

/// A wait that timed out or depends on unreachable members.
pub(crate) struct FailedWait {
    silent: Silent,
    pub(crate) reason: Reason,
}

impl Deadline {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        let Some(seconds) = preference(headers, "wait") else { return Ok(Self(None)) };
        let wait = seconds.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let text = "`wait` in the header Prefer needs a number of seconds, such as `wait=5`";
        Ok(Self(Instant::now().checked_add(wait.ok_or_else(|| Problem::new(StatusCode::BAD_REQUEST, text))?)))
    }

    /// Returns the remaining time, capped at `max`.
    pub(crate) fn limit(self, max: Duration) -> Duration {
        self.0.map_or(max, |end| end.saturating_duration_since(Instant::now()).min(max))
    }

    /// Returns this deadline, capped at `max` from now.
    pub(crate) fn within(self, max: Duration) -> Self {
        self.min(Self(Some(Instant::now() + max)))
    }

    pub(crate) fn min(self, other: Self) -> Self {
        Self(self.0.into_iter().chain(other.0).min())
    }

    pub(crate) fn is_set(self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn has_passed(self) -> bool {
        self.limit(Duration::MAX).is_zero()
    }
}

impl FailedWait {
    /// Builds the error response. `problem` receives the members that did not respond.
    pub(crate) fn into_failure(self, problem: impl FnOnce(Silent) -> Problem) -> Failure {
        Failure::new(problem(self.silent), self.reason)
    }
}

/// Runs `wait` for up to `limit`, but fails as soon as it cannot succeed without unreachable members.
pub(crate) async fn unless_unreachable<T, F: Future<Output = Result<T, Silent>>>(
    host: &Host,
    (name, need): (&str, Need),
    limit: Duration,
    wait: impl Fn(Duration) -> F,
) -> Result<T, FailedWait> {
    let mut check = None;
    let mut absent = || host.check_absence(check.get_or_insert_with(|| AbsenceCheck::new(name, need))).err();
    let unreachable = tokio::select! {
        biased;
        result = wait(limit) => match result {
            Ok(value) => return Ok(value),
            Err(silent) => absent().ok_or(FailedWait { silent, reason: Reason::Busy })?,
        },
        members = poll(&mut absent) => members,
    };
    // Check once more, because the last data from reachable members may have just arrived.
    let reason = Reason::Away { members: unreachable.names.clone() };
    wait(Duration::ZERO).await.map_err(|_| FailedWait { silent: unreachable, reason })
}

/// Waits for `condition`, which becomes true when a starting host has received the data of `name`.
pub(crate) async fn wait_for_arrival(
    host: &Host,
    name: &str,
    limit: Duration,
    condition: impl Fn() -> bool,
) -> Result<(), FailedWait> {
    if condition() {
        return Ok(());
    }
    let condition = &condition;
    let wait = |limit| async move {
        tokio::time::timeout(limit, poll(|| condition().then_some(()))).await.map_err(|_| Silent::default())
    };
    Box::pin(host.expedited(name, unless_unreachable(host, (name, Need::Certainty), limit, wait))).await
}

/// Fetches the changes of a document that this host has missed, as far as the request depends on them.
pub(crate) async fn look_up(host: &Host, lookup: &mut Lookup<'_>, limit: Duration) -> Result<(), Failure> {
    let deadline = Instant::now() + limit;
    let result = poll(|| match host.look_up(lookup) {
        Err(_) if Instant::now() < deadline => None,
        result => Some(result),
    });
    match result.await {
        Err(peers) if !lookup.is_optional() => {
            let text = format!(
                "nothing was read or written: this host may lack changes of the document from {}; try again",
                peers.names.join(", ")
            );
            Err(Failure::new(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text), Reason::Busy))
        }
        _ => Ok(()),
    }
}

/// Waits until the local copy of `name` is known to be complete: it has received all data that the cluster still has.
pub(crate) async fn until_complete(host: &Host, name: &str, limit: Duration) -> Result<(), FailedWait> {
    unless_unreachable(host, (name, Need::Certainty), limit, |limit| host.wait_until_sure(name, limit)).await
}

/// Calls `check` until it returns a value.
pub(crate) async fn poll<T>(mut check: impl FnMut() -> Option<T>) -> T {
    loop {
        if let Some(result) = check() {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}
