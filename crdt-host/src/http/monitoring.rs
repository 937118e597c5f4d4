//! Health, status and metrics.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::problem::json_response;
use super::{App, Caller, Problem};
use crate::access::Right;
use crate::health;

const INDEX: &str = "\
GET     /documents               the names of the documents that you may read
GET     /documents/NAME          a document as JSON; ?at=/a/b for a part
PUT     /documents/NAME          make it equal to a JSON value
PATCH   /documents/NAME          apply a JSON Merge Patch
POST    /documents/NAME          perform operations on counters, lists and texts
DELETE  /documents/NAME          remove the content; ?at=/a/b for a part
GET     /events/NAME             the value and each new one, as server-sent events; ?changes=true for changes
GET     /replicas/NAME           a WebSocket for the npm package crdt-web
GET     /ready                   200 if requests may be sent here, 503 if not
GET     /status                  everything about the host, as JSON
GET     /metrics                 figures for Prometheus
GET     /backup                  a copy of all documents, as a file
";

/// Answers a load balancer. Operators also get the reasons.
pub(super) async fn ready(State(app): State<Arc<App>>, caller: Result<Caller, Problem>) -> Response {
    let readiness = app.documents.host().readiness();
    let status = if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut text = health::ready(&readiness);
    if !caller.is_ok_and(|caller| caller.0.is_operator()) {
        text.truncate(text.find('\n').map_or(text.len(), |end| end + 1));
    }
    (status, text).into_response()
}

/// Lists the documents that the user may read.
pub(super) async fn documents(State(app): State<Arc<App>>, caller: Caller) -> Response {
    let mut names = app.documents.host().documents();
    names.retain(|name| caller.0.right(name) >= Right::Read);
    json_response(StatusCode::OK, &names)
}

pub(super) async fn status(State(app): State<Arc<App>>, caller: Caller) -> Result<Response, Problem> {
    caller.check_operator()?;
    let host = app.documents.host();
    let mut status = health::status(&host.status(), &host.readiness());
    status["documents"] = host.document_count().into();
    status["documents_resting"] = host.resting().into();
    Ok(json_response(StatusCode::OK, &status))
}

pub(super) async fn metrics(State(app): State<Arc<App>>, caller: Caller) -> Result<Response, Problem> {
    caller.check_operator()?;
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((kind, app.metrics.text()).into_response())
}

/// Lists the routes.
pub(super) fn index(status: StatusCode) -> Response {
    (status, INDEX).into_response()
}

pub(super) async fn method() -> Problem {
    Problem::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "this path does not support the method; see `/` for the list",
    )
}
