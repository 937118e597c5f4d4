//! The reason of a 503, a 202 or a 409, from which a client chooses its next step.

use std::ops::Not;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::problem::{Problem, json_response};

/// A refusal of a request that can wait for other hosts.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) problem: Problem,
    /// Only a 503 shows the default.
    pub(crate) advice: Advice,
    /// Whether other hosts can know more. A 503 has declined the request, and another status lacks a document or units.
    pub(crate) isolated: bool,
}

/// The fields of an answer beside its text.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Advice {
    #[serde(flatten)]
    pub(crate) reason: Reason,
    /// Whether the host lacks the state of a session token.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) session: bool,
    /// Whether a host that has declined is not ready. A client then takes another one as its last resort.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) starting: bool,
    /// Whether a repeat of a written change, with its key, can still succeed. Only clients of version 0.1.4 read it.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) retry: bool,
}

#[derive(Debug, Default, Serialize)]
#[serde(tag = "reason", rename_all = "lowercase")]
pub(crate) enum Reason {
    /// A later attempt can succeed.
    #[default]
    Busy,
    /// This host cannot serve the request without these members.
    Away { members: Vec<String> },
    /// The change is applied, but a later step has failed.
    Written,
    /// The name is one of a Yjs document, and takes no JSON.
    Yjs,
}

#[derive(Serialize)]
struct Body<'a> {
    error: &'a str,
    #[serde(flatten)]
    advice: Option<&'a Advice>,
    #[serde(skip_serializing_if = "Not::not")]
    isolated: bool,
}

impl Failure {
    pub(crate) fn new(problem: Problem, reason: Reason) -> Self {
        Self { problem, advice: Advice { reason, ..Advice::default() }, isolated: false }
    }

    pub(crate) fn written(text: impl Into<String>, retry: bool) -> Self {
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
        Self {
            problem,
            advice: Advice { reason: Reason::Written, retry, ..Advice::default() },
            isolated: false,
        }
    }

    pub(crate) fn body(&self) -> impl Serialize {
        let has_reason = self.problem.status == StatusCode::SERVICE_UNAVAILABLE
            || matches!(self.advice.reason, Reason::Yjs);
        Body {
            error: &self.problem.text,
            advice: has_reason.then_some(&self.advice),
            isolated: self.isolated,
        }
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
        // A load balancer for TCP, such as a Service of Kubernetes, chooses a host only for a new connection.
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
