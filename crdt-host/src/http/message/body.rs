//! The body of a request.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::conditions::digest;
use super::media::{self, JSON_PATCH, invalid};
use super::numbers;
use super::problem::Problem;
use crate::http::limits::heavy;
use crate::http::write::change::Change;
use crate::http::write::growth::Form;

/// The time for the body of a request.
const BODY: Duration = Duration::from_secs(30);

impl Change {
    /// Reads the JSON body of the request, and counts it for the limits of the user.
    pub(crate) async fn body<T: DeserializeOwned>(&mut self, request: Request<Body>) -> Result<T, Problem> {
        let most = self.call.app.limits.request_bytes;
        let method = request.method().clone();
        let form = Form::of(&method, media::json_type(request.headers())? == JSON_PATCH);
        let bytes = decoded(request, most).await?;
        if self.key.is_some() {
            let body = self.call.batch.unwrap_or_else(|| digest(&bytes));
            self.request = [digest(method.as_str().as_bytes()), body].concat();
        }
        self.is_heavy = bytes.len() > heavy::BYTES;
        let parse =
            || (serde_json::from_slice(&bytes), numbers::first_inexact(&bytes), heavy::copied_bytes(&bytes));
        let (body, inexact, copied) = heavy::run(self.is_heavy, parse);
        let body = body.map_err(|error| match error.to_string() {
            // The parser gives up at twice the permitted depth.
            text if text.starts_with("recursion limit") => crdt_core::json::Error::TooDeep.into(),
            text => invalid(text),
        })?;
        let values = bytes.len() / 2;
        check_paths(copied.saturating_add(values.saturating_mul(self.call.parameters.at.len())), most)?;
        if let Some(number) = inexact {
            return Err(invalid(format!(
                "the number {number:.40} would come back changed; send it as a string"
            )));
        }
        self.call.admit_change(form, &bytes).await?;
        Ok(body)
    }
}

/// Returns the body as UTF-8, without compression. It has at most `most` bytes, before and after that.
pub(crate) async fn decoded(request: Request<Body>, most: usize) -> Result<Bytes, Problem> {
    if media::json_type(request.headers())? == JSON_PATCH && request.method() != Method::PATCH {
        return Err(media::unsupported(
            "a JSON Patch needs the method PATCH; nothing was written".to_owned(),
        ));
    }
    let is_gzip = media::is_gzip(request.headers())?;
    let too_large = |form: &str| {
        let text = format!("a request has up to {most} bytes{form}; `--max-request` raises that");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    let late = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time");
    let bytes = timeout(BODY, to_bytes(request.into_body(), most)).await.map_err(late)?;
    let bytes = bytes.map_err(|_| too_large(""))?;
    let fitting = |bytes: Bytes, form| if bytes.len() > most { Err(too_large(form)) } else { Ok(bytes) };
    // Deflate packs a thousand bytes into one.
    heavy::run(bytes.len() > if is_gzip { heavy::BYTES >> 6 } else { heavy::BYTES << 4 }, || {
        let bytes = if is_gzip { media::gunzip(&bytes, most.saturating_add(1))? } else { bytes };
        fitting(media::utf8(fitting(bytes, " after unpacking")?)?, " as UTF-8")
    })
}

/// Checks the bytes that the paths of all values of a change take: see [`heavy::copied_bytes`].
pub(crate) fn check_paths(copied: usize, most: usize) -> Result<(), Problem> {
    if copied / heavy::COPIES <= most {
        return Ok(());
    }
    let text = format!(
        "the body has too many values under long keys or at a great depth: their paths take {copied} bytes, \
         and the limit is {} times the {most} bytes of `--max-request`; raise that, or send the body in parts",
        heavy::COPIES
    );
    Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text))
}
