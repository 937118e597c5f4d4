//! Machine-readable reasons for 503, 202 and 409 responses, from which a client chooses its next step.

use std::ops::Not;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::problem::{Problem, json_response};

/// An error response to a request that may depend on other hosts.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) problem: Problem,
    /// Default hints appear only in a 503.
    pub(crate) hints: RetryHints,
    /// Whether other hosts may have newer data. With a 503, this host has declined the request. With another status, it
    /// lacks a document or counter units.
    pub(crate) isolated: bool,
}

/// The machine-readable fields of an error response.
#[derive(Debug, Default, Serialize)]
pub(crate) struct RetryHints {
    #[serde(flatten)]
    pub(crate) reason: Reason,
    /// Whether the host lacks the state of a session token.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) session: bool,
    /// Whether the declining host is still starting. A client then picks another host as its last resort.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) starting: bool,
    /// Whether a retry of an applied change, with its idempotency key, can still succeed. The program's own client
    /// reads it, for example in an import.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) retry: bool,
}

#[derive(Debug, Default, Serialize)]
#[serde(tag = "reason", rename_all = "lowercase")]
pub(crate) enum Reason {
    /// A later attempt can succeed.
    #[default]
    Busy,
    /// The request needs these members, which are unreachable.
    Away { members: Vec<String> },
    /// The change is applied, but a later step has failed.
    Written,
    /// The name belongs to a Yjs document, which accepts no JSON.
    Yjs,
}

#[derive(Serialize)]
struct Body<'a> {
    error: &'a str,
    #[serde(flatten)]
    advice: Option<&'a RetryHints>,
    #[serde(skip_serializing_if = "Not::not")]
    isolated: bool,
}

impl Failure {
    pub(crate) fn new(problem: Problem, reason: Reason) -> Self {
        Self { problem, hints: RetryHints { reason, ..RetryHints::default() }, isolated: false }
    }

    pub(crate) fn written(text: impl Into<String>, retry: bool) -> Self {
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
        Self {
            problem,
            hints: RetryHints { reason: Reason::Written, retry, ..RetryHints::default() },
            isolated: false,
        }
    }

    pub(crate) fn body(&self) -> impl Serialize {
        let has_reason = self.problem.status == StatusCode::SERVICE_UNAVAILABLE
            || matches!(self.hints.reason, Reason::Yjs);
        Body { error: &self.problem.text, advice: has_reason.then_some(&self.hints), isolated: self.isolated }
    }
}

impl<T: Into<Problem>> From<T> for Failure {
    fn from(error: T) -> Self {
        Self::new(error.into(), Reason::Busy)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = self.problem.status;
        let challenge = (status == StatusCode::UNAUTHORIZED).then_some([("www-authenticate", "Bearer")]);
        // Close the connection, because a TCP load balancer, such as a Kubernetes Service, picks a host only for new
        // connections.
        let is_declined = self.isolated && status == StatusCode::SERVICE_UNAVAILABLE;
        let close = is_declined.then_some([("connection", "close")]);
        (challenge, close, json_response(status, &self.body())).into_response()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        Failure::from(self).into_response()
    }
}
