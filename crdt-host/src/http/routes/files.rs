//! The files of a web site, for hosts that serve pages too.

use std::path::{Component, Path};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path as Part, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::fs::canonicalize;
use tower_http::services::ServeDir;

use super::description;
use crate::http::app::App;

/// The endings of stores, backups and keys. Such a file gets into the folder only by mistake.
const PRIVATE: [&str; 2] = ["redb", "key"];

/// Sends a file, or the list of routes if the host has no pages. A path that ends with a slash means its `index.html`.
pub(crate) async fn send(
    State(app): State<Arc<App>>,
    path: Result<Option<Part<String>>, PathRejection>,
    request: Request,
) -> Response {
    match (&app.pages, path) {
        (Some(folder), Ok(path)) => {
            send_page(folder, path.map(|Part(path)| path).unwrap_or_default(), request).await
        }
        (None, Ok(None)) => description::INDEX.into_response(),
        _ => description::no_route().into_response(),
    }
}

/// Sends the OpenAPI file. A web site of `--pages` keeps its own file of that name.
pub(crate) async fn openapi(State(app): State<Arc<App>>, request: Request) -> Response {
    if let Some(folder) = &app.pages
        && is_public(folder, "openapi.json").await
    {
        return send_page(folder, "openapi.json".to_owned(), request).await;
    }
    description::openapi(request.uri().query())
}

async fn send_page(folder: &Path, mut path: String, mut request: Request) -> Response {
    if request.uri().path().ends_with('/')
        && let Ok(uri) = format!("{}index.html", request.uri().path()).parse()
    {
        path.push_str("index.html");
        *request.uri_mut() = uri;
    }
    let absent = || (StatusCode::NOT_FOUND, format!("there is no page {path:?}\n")).into_response();
    if !is_public(folder, &path).await {
        return absent();
    }
    let mut files =
        ServeDir::new(folder).append_index_html_on_directories(false).precompressed_br().precompressed_gzip();
    match files.try_call(request).await {
        Ok(mut response) if response.status() != StatusCode::NOT_FOUND => {
            add_headers(response.headers_mut());
            response.map(Body::new)
        }
        _ => absent(),
    }
}

/// Returns whether a path and its compressed forms may be sent. Hidden and private files, and links that lead to them or
/// out of the folder, look as if they did not exist.
async fn is_public(folder: &Path, path: &str) -> bool {
    let Ok(folder) = canonicalize(folder).await else { return false };
    if !is_visible(Path::new(path)) {
        return false;
    }
    let mut exists = false;
    for ending in ["", ".br", ".gz"] {
        let Ok(file) = canonicalize(folder.join(format!("{path}{ending}"))).await else { continue };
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
        .is_some_and(|ending| PRIVATE.iter().any(|private| ending.eq_ignore_ascii_case(private)));
    path.components().all(is_plain) && !is_private
}

/// Makes browsers trust the content type, read texts as UTF-8, and ask whether their copy is current.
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
