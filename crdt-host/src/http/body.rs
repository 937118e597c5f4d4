//! The body of a request.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::change::Change;
use super::{Problem, heavy, numbers};

/// The time for the body of a request.
const BODY: Duration = Duration::from_secs(30);

impl Change {
    /// Reads the JSON body of the request.
    pub(super) async fn body<T: DeserializeOwned>(&mut self, request: Request<Body>) -> Result<T, Problem> {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let kind =
            kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase();
        if kind != "application/json" && kind != "application/merge-patch+json" {
            let text = "send JSON with the header `Content-Type: application/json`";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
        }
        let most = self.call.app.limits.request_bytes;
        let late = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time");
        let bytes = timeout(BODY, to_bytes(request.into_body(), most)).await.map_err(late)?;
        let bytes = bytes.map_err(|_| {
            Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("a request has up to {most} bytes; `--max-request` raises that"),
            )
        })?;
        let invalid = |reason: String| {
            Problem::new(StatusCode::BAD_REQUEST, format!("the body is not valid: {reason}"))
        };
        self.is_heavy = bytes.len() > heavy::BYTES;
        let parse =
            || (serde_json::from_slice(&bytes), numbers::first_inexact(&bytes), heavy::copied_bytes(&bytes));
        let (body, inexact, copied) = heavy::run(self.is_heavy, parse);
        let body = body.map_err(|error| match error.to_string() {
            // The parser gives up at twice the permitted depth.
            text if text.starts_with("recursion limit") => {
                invalid(format!("{text}: {}", crdt_core::json::Error::TooDeep))
            }
            text => invalid(text),
        })?;
        let values = bytes.len() / 2;
        let copied = copied.saturating_add(values.saturating_mul(self.call.parameters.at.len()));
        if copied / heavy::COPIES > most {
            let text = format!(
                "the body has too many values under long keys or at a great depth: their paths take {copied} bytes, \
                 and the limit is {} times the {most} bytes of `--max-request`; raise that, or send the body in parts",
                heavy::COPIES
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        match inexact {
            Some(number) => {
                Err(invalid(format!("the number {number:.40} would come back changed; send it as a string")))
            }
            None => Ok(body),
        }
    }
}
