//! Waits for other hosts, which end early at the client's deadline or if the required members are unreachable.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use crdt_sync::proto::{AbsenceCheck, Dependence, Lookup, Need};
use crdt_sync::{Host, Silent};
use tokio::time::{Instant, sleep};

use crate::http::message::conditions::preference;
use crate::http::message::failure::{Failure, Reason};
use crate::http::message::problem::Problem;

/// How often a waiting request checks its condition.
const POLL: Duration = Duration::from_millis(10);

/// The deadline for all waits of a request, from `Prefer: wait=SECONDS` (RFC 7240).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Deadline(Option<Instant>);

/// A wait that timed out or depends on unreachable members.
pub(crate) struct Unmet {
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
    pub(crate) fn limit(self, most: Duration) -> Duration {
        self.0.map_or(most, |end| end.saturating_duration_since(Instant::now()).min(most))
    }

    /// Returns this deadline, capped at `max` from now.
    pub(crate) fn within(self, most: Duration) -> Self {
        self.min(Self(Some(Instant::now() + most)))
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

impl Unmet {
    /// Builds the error response. `problem` receives the members that did not respond.
    pub(crate) fn refusal(self, problem: impl FnOnce(Silent) -> Problem) -> Failure {
        Failure::new(problem(self.silent), self.reason)
    }
}

/// Runs `wait` for up to `limit`, but fails as soon as it cannot succeed without unreachable members.
pub(crate) async fn unless_away<T, F: Future<Output = Result<T, Silent>>>(
    host: &Host,
    (name, need): (&str, Need),
    limit: Duration,
    wait: impl Fn(Duration) -> F,
) -> Result<T, Unmet> {
    let mut check = None;
    let mut absent = || host.check_absence(check.get_or_insert_with(|| AbsenceCheck::new(name, need))).err();
    let away = tokio::select! {
        biased;
        result = wait(limit) => match result {
            Ok(value) => return Ok(value),
            Err(silent) => absent().ok_or(Unmet { silent, reason: Reason::Busy })?,
        },
        away = poll(&mut absent) => away,
    };
    // Check once more, because the last data from reachable members may have just arrived.
    let reason = Reason::Away { members: away.names.clone() };
    wait(Duration::ZERO).await.map_err(|_| Unmet { silent: away, reason })
}

/// Waits for `condition`, which becomes true when a starting host has received the data of `name`.
pub(crate) async fn for_arrival(
    host: &Host,
    name: &str,
    limit: Duration,
    holds: impl Fn() -> bool,
) -> Result<(), Unmet> {
    if holds() {
        return Ok(());
    }
    let holds = &holds;
    let wait = |limit| async move {
        tokio::time::timeout(limit, poll(|| holds().then_some(()))).await.map_err(|_| Silent::default())
    };
    Box::pin(host.expedited(name, unless_away(host, (name, Need::Certainty), limit, wait))).await
}

/// Fetches the changes of a document that this host has missed, as far as the request depends on them.
pub(crate) async fn look_up(
    host: &Host,
    name: &str,
    dependence: Dependence,
    limit: Duration,
) -> Result<(), Failure> {
    let end = Instant::now() + limit;
    let mut lookup = Lookup::new(name, dependence);
    let result = poll(|| match host.look_up(&mut lookup) {
        Err(_) if Instant::now() < end => None,
        result => Some(result),
    });
    match result.await {
        Err(peers) if !dependence.accepts_stale_data() => {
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
pub(crate) async fn until_sure(host: &Host, name: &str, limit: Duration) -> Result<(), Unmet> {
    unless_away(host, (name, Need::Certainty), limit, |limit| host.wait_until_sure(name, limit)).await
}

/// Calls `check` until it returns a value.
pub(crate) async fn poll<T>(mut look: impl FnMut() -> Option<T>) -> T {
    loop {
        if let Some(result) = look() {
            return result;
        }
        sleep(POLL).await;
    }
}
