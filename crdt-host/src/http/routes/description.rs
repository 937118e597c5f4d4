//! The API description, and the responses to unknown routes.

use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::http::message::problem::Problem;

const OPENAPI: &str = include_str!("../../../openapi.json");

pub(crate) const INDEX: &str = "\
GET     /documents               the names of the documents that you may read; ?prefix=, ?after= and ?limit= for a part
GET     /documents/NAME          a document as JSON; ?at=/a/b for a part
PUT     /documents/NAME          create it, or replace its value
PATCH   /documents/NAME          apply a JSON Merge Patch or a JSON Patch
POST    /documents/NAME          perform operations on counters, lists and texts
DELETE  /documents/NAME          delete the document; ?at=/a/b for a part
POST    /batch                   a list of such changes, for many documents
GET     /events/NAME             the value and each new one, as server-sent events; ?changes=true for changes
POST    /query                   the documents that match a selector, in order; with a count and sums
GET     /query/events?q=JSON     the result of a query and each new one, as server-sent events
GET     /replicas/NAME           a WebSocket for the npm package crdt-web
GET     /yjs/NAME                with --yjs: a Yjs document as one update, or a WebSocket for y-websocket
POST    /yjs/NAME                with --yjs: merge an update
GET     /hocuspocus              with --yjs: a WebSocket for Hocuspocus
GET     /ready                   200 if requests may be sent here, 503 if not
GET     /live                    503 if only a restart helps
GET     /status                  everything about the host, as JSON
GET     /metrics                 metrics for Prometheus
GET     /backup                  a copy of all documents, as a file
GET     /console/                a read-only console for browsers
GET     /openapi.json            all routes, parameters and headers, as OpenAPI
POST    /admin/retire/NAME       remove a stopped member from the cluster permanently
POST    /admin/reclaim           recover the bounded counter units (stock) that a lost store held
POST    /admin/revoke/NAME       make this host refuse a member; /admin/reinstate/NAME ends that
POST    /admin/add-peer/ADDRESS  dial a peer until the next start; /admin/remove-peer/ADDRESS ends that
POST    /admin/cut               simulate a partition from all members, or from one with /admin/cut/NAME; /admin/heal ends that
";

pub(crate) fn openapi(query: Option<&str>) -> Response {
    match check_query(query) {
        Ok(()) => ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response(),
        Err(problem) => problem.into_response(),
    }
}

/// Rejects all query parameters except `token`, and reports invalid paths as JSON errors.
pub(crate) async fn without_parameters(
    path: Result<RawPathParams, RawPathParamsRejection>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    path.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))?;
    check_query(request.uri().query())?;
    Ok(next.run(request).await)
}

fn check_query(query: Option<&str>) -> Result<(), Problem> {
    match form_urlencoded::parse(query.unwrap_or_default().as_bytes()).find(|(name, _)| name != "token") {
        None => Ok(()),
        Some((name, _)) => {
            let text = format!("unknown parameter `{name:.40}`; this path takes only `token`");
            Err(Problem::new(StatusCode::BAD_REQUEST, text))
        }
    }
}

pub(crate) async fn no_name() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "the path lacks the name of a document; `/documents` lists the names")
}

pub(crate) fn no_route() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "there is no such path; see `/` for the list")
}

pub(crate) async fn no_method() -> Problem {
    Problem::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "this path does not support the method; see `/` for the list",
    )
}
