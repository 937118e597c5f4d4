//! The response for one document, either standalone or as an item of a batch.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

use super::seen::SEEN;
use super::session::{self, SessionToken};
use crate::http::message::conditions::json_of;
use crate::http::message::failure::Failure;
use crate::http::message::problem::json_bytes;

/// The header with a document's expiry time.
pub(crate) const EXPIRES: &str = "crdt-expires";

#[derive(Deserialize, Serialize)]
pub(crate) struct Reply {
    #[serde(with = "StatusNumber")]
    pub(crate) status: StatusCode,
    pub(crate) session: Option<String>,
    pub(crate) etag: Option<String>,
    pub(crate) seen: Option<String>,
    /// The document's expiry time in Unix seconds.
    pub(crate) expires: Option<u64>,
    /// JSON, or nothing for the status 304.
    pub(crate) body: Vec<u8>,
}

impl Reply {
    pub(crate) fn new(status: StatusCode, body: &impl Serialize) -> Self {
        Self::from_json(status, json_of(body))
    }

    pub(crate) fn from_json(status: StatusCode, body: Vec<u8>) -> Self {
        Self { status, session: None, etag: None, seen: None, expires: None, body }
    }

    /// Returns the state of the document that the response refers to.
    pub(crate) fn session_token(&self, name: &str) -> Option<SessionToken> {
        SessionToken::parse(self.session.as_ref()?.as_bytes(), name).ok()
    }
}

/// The serialized form of a status.
#[derive(Deserialize, Serialize)]
#[serde(remote = "StatusCode")]
struct StatusNumber(#[serde(getter = "StatusCode::as_u16")] u16);

impl From<StatusNumber> for StatusCode {
    fn from(StatusNumber(number): StatusNumber) -> Self {
        Self::from_u16(number).unwrap_or(Self::BAD_GATEWAY)
    }
}

impl<T: Into<Failure>> From<T> for Reply {
    fn from(error: T) -> Self {
        let failure: Failure = error.into();
        Self::new(failure.problem.status, &failure.body())
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let body = match self.status {
            StatusCode::NOT_MODIFIED => self.status.into_response(),
            status => json_bytes(status, self.body),
        };
        let etag = self.etag.map(|etag| [(header::ETAG, etag)]);
        let seen = self.seen.map(|seen| [(SEEN, seen)]);
        let expires = self.expires.map(|seconds| [(EXPIRES, seconds)]);
        let response = (etag, seen, expires, body).into_response();
        self.session.iter().fold(response, |response, token| session::with_token(response, token))
    }
}
