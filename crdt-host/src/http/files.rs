//! The files of a web site, for hosts that serve pages too.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use axum::extract::{Path as Part, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::{App, monitoring};

/// The largest file. Each request has its file in memory.
const MAX_BYTES: u64 = 32 << 20;

/// The content types of pages. A browser does not guess them.
const TYPES: [(&str, &str); 16] = [
    ("css", "text/css; charset=utf-8"),
    ("gif", "image/gif"),
    ("html", "text/html; charset=utf-8"),
    ("ico", "image/x-icon"),
    ("jpg", "image/jpeg"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("map", "application/json"),
    ("mjs", "text/javascript; charset=utf-8"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("txt", "text/plain; charset=utf-8"),
    ("wasm", "application/wasm"),
    ("webmanifest", "application/manifest+json"),
    ("webp", "image/webp"),
    ("woff2", "font/woff2"),
];

/// Sends `index.html`, or the list of routes if the host has no pages.
pub(super) async fn index(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    match &app.pages {
        Some(folder) => file(folder, "index.html", &headers).await,
        None => monitoring::index(StatusCode::OK),
    }
}

/// Sends a file. A path that ends with a slash means its `index.html`.
pub(super) async fn send(
    State(app): State<Arc<App>>,
    Part(mut path): Part<String>,
    headers: HeaderMap,
) -> Response {
    let Some(folder) = &app.pages else { return monitoring::index(StatusCode::NOT_FOUND) };
    if path.ends_with('/') {
        path.push_str("index.html");
    }
    file(folder, &path, &headers).await
}

/// Sends a file with its content type.
async fn file(folder: &Path, path: &str, request: &HeaderMap) -> Response {
    let accepted = request.get(header::ACCEPT_ENCODING).and_then(|accepted| accepted.to_str().ok());
    let Some((bytes, encoding)) = smallest(folder, path, accepted.unwrap_or_default()).await else {
        return (StatusCode::NOT_FOUND, format!("there is no page {path:?}\n")).into_response();
    };
    let ending = path.rsplit_once('.').map_or("", |(_, ending)| ending);
    let kind = TYPES.iter().find(|(known, _)| *known == ending);
    let mut response = bytes.into_response();
    let headers = response.headers_mut();
    let kind = kind.map_or("application/octet-stream", |(_, kind)| kind);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    if let Some(encoding) = encoding {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(encoding));
    }
    response
}

/// Reads `FILE.br` or `FILE.gz` if it exists and the browser accepts it, or else the file. Returns its encoding, too.
async fn smallest(folder: &Path, path: &str, accepted: &str) -> Option<(Vec<u8>, Option<&'static str>)> {
    for (encoding, ending) in [("br", "br"), ("gzip", "gz")] {
        let accepts = |offer: &str| {
            let (name, weight) = offer.split_once(';').unwrap_or((offer, ""));
            name.trim() == encoding && weight.trim().trim_start_matches("q=").parse() != Ok(0.0)
        };
        if accepted.split(',').any(accepts)
            && let Some(bytes) = read(folder, &format!("{path}.{ending}")).await
        {
            return Some((bytes, Some(encoding)));
        }
    }
    Some((read(folder, path).await?, None))
}

/// Reads a file below the folder. Hidden files, and links that lead out of the folder, look as if they did not exist.
async fn read(folder: &Path, path: &str) -> Option<Vec<u8>> {
    let is_visible =
        |part| matches!(part, Component::Normal(name) if !name.as_encoded_bytes().starts_with(b"."));
    if !Path::new(path).components().all(is_visible) {
        return None;
    }
    let folder: PathBuf = tokio::fs::canonicalize(folder).await.ok()?;
    let file =
        tokio::fs::canonicalize(folder.join(path)).await.ok().filter(|file| file.starts_with(&folder))?;
    let found = tokio::fs::metadata(&file).await.ok()?;
    if !found.is_file() || found.len() > MAX_BYTES {
        return None;
    }
    tokio::fs::read(file).await.ok()
}
