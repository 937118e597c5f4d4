//! Response compression.

use std::io::{self, Write};

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::http::limits::heavy;

/// A shorter response fits into one packet anyway.
pub(super) const MIN_BYTES: u64 = 1 << 10;
/// Higher levels take much longer, and gain little for JSON.
const LEVEL: Compression = Compression::new(3);

/// Compresses a response with gzip if the client accepts it. Streams pass unchanged.
///
/// The `ETag` is not changed, because it identifies the JSON value, and clients send it back in `If-Match`.
pub(crate) async fn compress(request: Request, next: Next) -> Response {
    let is_accepted = accepts_gzip(request.headers());
    let mut response = next.run(request).await;
    let is_large = response.body().size_hint().exact().is_some_and(|len| len >= MIN_BYTES);
    if is_large || response.status() == StatusCode::NOT_MODIFIED {
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept-encoding"));
    }
    if !is_large || !is_accepted {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let plain = to_bytes(body, usize::MAX).await.map_err(io::Error::other);
    let Ok(compressed) =
        plain.and_then(|plain| heavy::run(plain.len() > 4 * heavy::BYTES, || gzip(&plain, LEVEL)))
    else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    Response::from_parts(parts, Body::from(compressed))
}

pub(super) fn gzip(plain: &[u8], level: Compression) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(plain)?;
    encoder.finish()
}

/// Reads `Accept-Encoding` (RFC 9110, section 12.5.3).
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let gzip = weight_of(headers, &["gzip", "x-gzip"]).or_else(|| weight_of(headers, &["*"])).unwrap_or(0.0);
    gzip > 0.0 && gzip >= weight_of(headers, &["identity"]).unwrap_or(0.0)
}

/// Returns the weight of the first encoding in `Accept-Encoding` that has one of these names.
fn weight_of(headers: &HeaderMap, names: &[&str]) -> Option<f32> {
    let lines = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).find_map(|item| {
        let (name, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        names.iter().any(|known| name.trim().eq_ignore_ascii_case(known)).then_some(weight.unwrap_or(0.0))
    })
}
