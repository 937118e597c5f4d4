//! The media type, the compression and the character encoding of a body.

use std::borrow::Cow;
use std::io::Read;

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, header};
use flate2::read::MultiGzDecoder;

use super::problem::Problem;
use crate::file;

pub(crate) const JSON_PATCH: &str = "application/json-patch+json";
pub(crate) const MERGE_PATCH: &str = "application/merge-patch+json";

/// Returns the media type in lower case and without parameters.
///
/// # Errors
/// If the type is not JSON, or is not allowed for the method.
pub(crate) fn json_type(method: &Method, headers: &HeaderMap) -> Result<String, Problem> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase();
    if kind == JSON_PATCH && method != Method::PATCH {
        return Err(unsupported("a JSON Patch needs the method PATCH; nothing was written".to_owned()));
    }
    if kind == "application/json" || kind.contains('/') && kind.ends_with("+json") {
        return Ok(kind);
    }
    Err(unsupported(format!(
        "send JSON with the header `Content-Type: application/json`, or a JSON Patch with `{JSON_PATCH}`"
    )))
}

/// Returns whether the body is compressed with gzip.
///
/// # Errors
/// If it has another coding, or several.
pub(crate) fn is_gzip(headers: &HeaderMap) -> Result<bool, Problem> {
    let lines = headers.get_all(header::CONTENT_ENCODING).iter();
    let codings = lines.flat_map(|line| line.to_str().unwrap_or("?").split(','));
    let codings = codings.map(|coding| coding.trim().to_ascii_lowercase());
    let codings: Vec<String> = codings.filter(|coding| !coding.is_empty() && coding != "identity").collect();
    match codings.join(", ").as_str() {
        "" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => Err(unsupported(format!(
            "the host cannot read `Content-Encoding: {other:.40}`; send the body with gzip or without compression"
        ))),
    }
}

/// Decompresses at most `limit` bytes of a gzip body.
pub(crate) fn gunzip(bytes: &[u8], limit: usize) -> Result<Bytes, Problem> {
    let mut plain = Vec::new();
    let read = MultiGzDecoder::new(bytes).take(limit as u64).read_to_end(&mut plain);
    read.map_err(|error| invalid(format!("`Content-Encoding` is gzip, but decompression failed: {error}")))?;
    Ok(plain.into())
}

/// Returns JSON as UTF-8 without a byte order mark. The parameter `charset` has no effect on JSON (RFC 8259, section 11).
pub(crate) fn to_utf8(bytes: Bytes) -> Result<Bytes, Problem> {
    if bytes.starts_with(&[0x1f, 0x8b]) {
        return Err(invalid("a body with gzip needs the header `Content-Encoding: gzip`"));
    }
    match file::decode(&bytes) {
        Ok(Cow::Borrowed(text)) => Ok(bytes.slice_ref(text.as_bytes())),
        Ok(Cow::Owned(text)) => Ok(text.into()),
        Err(line) => Err(invalid(format!(
            "line {line} has an invalid character; send UTF-8, or UTF-16 with a byte order mark"
        ))),
    }
}

pub(crate) fn invalid(reason: impl AsRef<str>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, format!("the body is not valid: {}", reason.as_ref()))
}

pub(crate) fn unsupported(text: String) -> Problem {
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text)
}
