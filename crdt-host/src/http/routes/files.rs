//! Serves static files from the directory of `--pages`.

use std::path::{Component, Path};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path as Part, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use tokio::fs::canonicalize;
use tower_http::services::ServeDir;

use super::description;
use crate::http::app::App;
use crate::http::message::compression::accepts_gzip;
use crate::http::message::packed_files::weak_tag;

/// The extensions of stores, backups and keys. Such files are in the directory only by mistake, and are never served.
const PRIVATE_EXTENSIONS: [&str; 2] = ["redb", "key"];

/// Serves a file, or the list of routes without `--pages`. A trailing slash maps to `index.html`.
pub(crate) async fn send(
    State(app): State<Arc<App>>,
    path: Result<Option<Part<String>>, PathRejection>,
    request: Request,
) -> Response {
    match (&app.pages, path) {
        (Some(folder), Ok(path)) => {
            send_file(&app, folder, path.map(|Part(path)| path).unwrap_or_default(), request).await
        }
        (None, Ok(None)) => description::INDEX.into_response(),
        _ => description::no_route().into_response(),
    }
}

/// Serves the OpenAPI file. A static file of the same name takes precedence.
pub(crate) async fn openapi(State(app): State<Arc<App>>, request: Request) -> Response {
    if let Some(folder) = &app.pages
        && is_public(folder, "openapi.json").await
    {
        return send_file(&app, folder, "openapi.json".to_owned(), request).await;
    }
    description::openapi(request.uri().query())
}

async fn send_file(app: &App, folder: &Path, mut path: String, mut request: Request) -> Response {
    if request.uri().path().ends_with('/')
        && let Ok(uri) = format!("{}index.html", request.uri().path()).parse()
    {
        path.push_str("index.html");
        *request.uri_mut() = uri;
    }
    let absent = || (StatusCode::NOT_FOUND, format!("file not found: {path:?}\n")).into_response();
    if !is_public(folder, &path).await {
        return absent();
    }
    let (request, _) = request.into_parts();
    let Some(mut response) = open(folder, &request.uri, request.headers.clone()).await else {
        return absent();
    };
    if is_range_outdated(&request.headers, response.headers()) {
        let mut headers = request.headers.clone();
        headers.remove(header::RANGE);
        let Some(whole) = open(folder, &request.uri, headers).await else { return absent() };
        response = whole;
    }
    if response.status() == StatusCode::NOT_MODIFIED {
        keep_weak_tag(&request.headers, response.headers_mut());
    }
    if response.status() == StatusCode::OK
        && accepts_gzip(&request.headers)
        && let Ok(file) = canonicalize(folder.join(&path)).await
    {
        return app.packed_files.compress(file, response).await;
    }
    response
}

/// Returns the response to a `GET`. A `HEAD` needs it too, for the compressed length; the router then drops the body.
async fn open(folder: &Path, uri: &Uri, headers: HeaderMap) -> Option<Response> {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = uri.clone();
    *request.headers_mut() = headers;
    let mut files =
        ServeDir::new(folder).append_index_html_on_directories(false).precompressed_br().precompressed_gzip();
    let mut response = files.try_call(request).await.ok()?;
    add_headers(response.headers_mut());
    if response.status() == StatusCode::NOT_FOUND {
        return None;
    }
    Some(response.map(Body::new))
}

/// Returns whether `If-Range` refers to another representation, such as a compressed copy. `ServeDir` ignores that
/// header.
fn is_range_outdated(request: &HeaderMap, response: &HeaderMap) -> bool {
    let current = [header::ETAG, header::LAST_MODIFIED].map(|name| response.get(name));
    request.get(header::IF_RANGE).is_some_and(|validator| !current.contains(&Some(validator)))
}

/// Puts the weak tag of a compressed copy into a 304, because caches select their copy by the response's tag.
fn keep_weak_tag(request: &HeaderMap, response: &mut HeaderMap) {
    let cached_tags =
        request.get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok()).unwrap_or_default();
    if let Some(weak) = weak_tag(response)
        && accepts_gzip(request)
        && cached_tags.split(',').any(|tag| tag.trim() == weak)
    {
        response.insert(header::ETAG, weak);
    }
}

/// Returns whether a file and its precompressed variants may be served. Hidden and private files are treated as absent,
/// as are symlinks that lead to them or out of the directory.
async fn is_public(folder: &Path, path: &str) -> bool {
    let Ok(folder) = canonicalize(folder).await else { return false };
    if !is_visible(Path::new(path)) {
        return false;
    }
    let mut exists = false;
    for suffix in ["", ".br", ".gz"] {
        let Ok(file) = canonicalize(folder.join(format!("{path}{suffix}"))).await else { continue };
        let is_file = tokio::fs::metadata(&file).await.is_ok_and(|found| found.is_file());
        if !is_file || !file.strip_prefix(&folder).is_ok_and(is_visible) {
            return false;
        }
        exists = true;
    }
    exists
}

fn is_visible(path: &Path) -> bool {
    let is_plain =
        |part| matches!(part, Component::Normal(name) if !name.as_encoded_bytes().starts_with(b"."));
    let is_private = path
        .extension()
        .is_some_and(|ending| PRIVATE_EXTENSIONS.iter().any(|private| ending.eq_ignore_ascii_case(private)));
    path.components().all(is_plain) && !is_private
}

/// Makes browsers skip content sniffing, read text as UTF-8, and revalidate cached copies.
fn add_headers(headers: &mut HeaderMap) {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = if kind == "application/javascript" { "text/javascript" } else { kind };
    if kind.starts_with("text/")
        && let Ok(kind) = format!("{kind}; charset=utf-8").parse()
    {
        headers.insert(header::CONTENT_TYPE, kind);
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
}
