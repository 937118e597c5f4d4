//! The files of the read-only console. They hold no data, so they need no token.

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};

/// The Content Security Policy: only same-origin resources, and Trusted Types against markup injection.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'";

/// Sends a file of the console, unless the web site of `--pages` has its own file at that path.
pub(crate) async fn fall_back(request: Request, next: Next) -> Response {
    let built_in = file(request.uri().path());
    let page = next.run(request).await;
    match built_in {
        Some(file) if page.status() == StatusCode::NOT_FOUND => file,
        _ => page,
    }
}

fn file(path: &str) -> Option<Response> {
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    let (media_type, content) = match path.strip_prefix("/console")? {
        // A proxy can serve the host below a path, so the target is relative.
        "" => return Some(Redirect::temporary("console/").into_response()),
        "/" => ("text/html; charset=utf-8", include_str!("../../../console/index.html")),
        "/console.css" => ("text/css; charset=utf-8", include_str!("../../../console/console.css")),
        "/console.js" => (SCRIPT, include_str!("../../../console/console.js")),
        "/elements.js" => (SCRIPT, include_str!("../../../console/elements.js")),
        "/requests.js" => (SCRIPT, include_str!("../../../console/requests.js")),
        "/tree.js" => (SCRIPT, include_str!("../../../console/tree.js")),
        "/views.js" => (SCRIPT, include_str!("../../../console/views.js")),
        _ => return None,
    };
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    Some((headers, content).into_response())
}
