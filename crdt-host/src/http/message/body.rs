//! Reads, decompresses and parses request bodies within size and memory limits.

use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;

use super::media::{self, invalid};
use super::numbers;
use super::problem::Problem;
use crate::http::limits::heavy::{self, MeasuredJson};
use crate::http::limits::memory::Reservation;
use crate::pace::Pace;

/// The idle timeout while reading a request body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum compression ratio of Deflate.
const MAX_DEFLATE_RATIO: usize = 1032;
/// `serde_json` gives up at this depth, which is twice that of a document.
const PARSER_DEPTH: usize = 128;

/// Reads the body as uncompressed UTF-8, and reserves its size in `memory`. `limit` applies both before and after
/// decoding.
pub(crate) async fn read_utf8(
    request: Request<Body>,
    limit: usize,
    memory: &Reservation,
) -> Result<Bytes, Problem> {
    media::json_type(request.method(), request.headers())?;
    let too_large = |suffix: &str| {
        let text =
            format!("the request body exceeds {limit} bytes{suffix}; send less, or raise `--max-request`");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    let bytes = read_decompressed(request, limit, memory, too_large).await?;
    let plain = heavy::run(bytes.len() > heavy::BYTES << 4, || media::to_utf8(bytes))?;
    if plain.len() > limit {
        return Err(too_large(" as UTF-8"));
    }
    memory.resize(plain.len()).await?;
    Ok(plain)
}

/// Reads and decompresses the body. If it exceeds `limit` bytes, `too_large` gets a message suffix that names the
/// stage.
pub(crate) async fn read_decompressed(
    request: Request<Body>,
    limit: usize,
    memory: &Reservation,
    too_large: impl Fn(&str) -> Problem,
) -> Result<Bytes, Problem> {
    let is_gzip = media::is_gzip(request.headers())?;
    let bytes = receive(request.into_body(), limit, memory).await?.ok_or_else(|| too_large(""))?;
    if !is_gzip {
        return Ok(bytes);
    }
    memory.resize(bytes.len().saturating_mul(MAX_DEFLATE_RATIO).min(limit).saturating_mul(3)).await?;
    let bytes =
        heavy::run(bytes.len() > heavy::BYTES >> 6, || media::gunzip(&bytes, limit.saturating_add(1)))?;
    if bytes.len() > limit { Err(too_large(" after decompression")) } else { Ok(bytes) }
}

/// Reads a body, or returns `None` if it exceeds `limit`. Only received bytes are reserved, so that a slow client
/// cannot tie up memory by announcing a large body.
async fn receive(body: Body, limit: usize, memory: &Reservation) -> Result<Option<Bytes>, Problem> {
    if body.size_hint().lower() > limit as u64 {
        return Ok(None);
    }
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    let mut pace = Pace::new(IDLE_TIMEOUT);
    let timed_out = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time");
    while let Some(part) = pace.wait(chunks.next()).await.map_err(timed_out)? {
        let part = part.map_err(|error| invalid(error.to_string()))?;
        if part.len() > limit - bytes.len() {
            return Ok(None);
        }
        pace.credit(part.len());
        memory.resize(bytes.len() + part.len()).await?;
        bytes.extend_from_slice(&part);
    }
    Ok(Some(bytes.into()))
}

/// Parses the body of a change at the pointer `at`, and rejects values that a document cannot represent. `limit` is the
/// request size limit.
pub(crate) fn parse<T: DeserializeOwned>(
    text: &MeasuredJson<'_>,
    at: &str,
    limit: usize,
) -> Result<T, Problem> {
    let MeasuredJson { bytes, nesting } = text;
    let body = serde_json::from_slice(bytes).map_err(|error| match nesting.depth {
        PARSER_DEPTH.. => crdt_core::json::Error::TooDeep.into(),
        _ => invalid(error.to_string()),
    })?;
    let max_values = bytes.len() / 2;
    check_paths(nesting.copied_bytes.saturating_add(max_values.saturating_mul(at.len())), limit)?;
    match numbers::first_inexact(bytes) {
        None => Ok(body),
        Some(number) => {
            Err(invalid(format!("the number {number:.40} cannot be stored exactly; send it as a string")))
        }
    }
}

/// Limits the total size of the paths of a change's values: see [`heavy::Nesting`].
pub(crate) fn check_paths(copied: usize, limit: usize) -> Result<(), Problem> {
    if copied / heavy::MAX_COPY_FACTOR <= limit {
        return Ok(());
    }
    let text = format!(
        "the body has too many values under long keys or at a great depth: their paths take {copied} bytes, \
         and the limit is {} times the {limit} bytes of `--max-request`; raise that, or send the body in parts",
        heavy::MAX_COPY_FACTOR
    );
    Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text))
}
