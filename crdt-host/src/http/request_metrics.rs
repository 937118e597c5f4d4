//! Metrics of the HTTP interface, and a log event for each answer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use axum::http::{Method, Uri};
use axum::response::Response;
use metrics::{
    Counter, Histogram, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
    with_local_recorder,
};

use super::App;
use super::limits::followers::Kind;
use crate::figures::Figures;

const REQUESTS: &str = "crdt_host_http_requests_total";
const DURATION: &str = "crdt_host_http_request_duration_seconds";
/// The values of the label `route`. All other paths count as `files`.
const ROUTES: [&str; 11] = [
    "documents",
    "batch",
    "changes",
    "events",
    "replicas",
    "ready",
    "live",
    "status",
    "metrics",
    "backup",
    "admin",
];

/// The metrics by route and status. A search in the recorder takes a good part of a short request.
#[derive(Debug, Default)]
pub(crate) struct Handles(Mutex<BTreeMap<Labels, (Counter, Histogram)>>);

type Labels = (u16, &'static str);

/// Describes the metrics. The counters of failures start at zero, because Prometheus sees no increase in a first value.
pub(crate) fn register(recorder: &Figures, node: &str) {
    with_local_recorder(recorder, || {
        describe_counter!(REQUESTS, "HTTP answers by route and status");
        describe_histogram!(DURATION, "the time from the head of a request to the head of its answer");
        describe_gauge!("crdt_host_http_connections", "open connections, with event streams and pages");
        describe_gauge!("crdt_host_event_streams", "open event streams");
        describe_gauge!("crdt_host_pages", "pages with a replica of a document");
        describe_gauge!("crdt_host_store_file_bytes", "the size of the store file");
        describe_gauge!("crdt_host_limit_use", "the used share of the option in the label `limit`");
        describe_gauge!("crdt_host_jwt_keys_failing", "1 if the last reading of --jwt-keys has failed");
        for route in ["documents", "events", "backup"] {
            for status in ["500", "503", "507"] {
                counter!(REQUESTS, "node" => node.to_owned(), "route" => route, "status" => status)
                    .increment(0);
            }
        }
    });
}

/// Counts and logs an answer. The log has no query, because a query can contain a token.
pub(crate) async fn observe(
    app: &App,
    (method, uri): (&Method, &Uri),
    answer: impl Future<Output = Response>,
) -> Response {
    let begun = Instant::now();
    let response = answer.await;
    let seconds = begun.elapsed().as_secs_f64();
    let status = response.status().as_u16();
    tracing::debug!(%method, path = uri.path(), status, seconds, "request answered");
    let first = uri.path().split('/').nth(1);
    let route = ROUTES.into_iter().find(|route| Some(*route) == first).unwrap_or("files");
    let register = || {
        let node = app.documents.host().name();
        (
            counter!(REQUESTS, "node" => node.to_owned(), "route" => route, "status" => status.to_string()),
            histogram!(DURATION, "node" => node.to_owned(), "route" => route),
        )
    };
    let mut handles = app.traffic.0.lock().unwrap_or_else(PoisonError::into_inner);
    let (answers, durations) =
        handles.entry((status, route)).or_insert_with(|| with_local_recorder(&app.metrics, register));
    answers.increment(1);
    durations.record(seconds);
    response
}

/// Sets the gauges to their current values.
pub(crate) async fn measure(app: &App) {
    let file_bytes = store_file_bytes(app).await;
    let host = app.documents.host();
    let streams = app.followers.count(Kind::Stream);
    let pages = app.followers.count(Kind::Page);
    let connections = Arc::strong_count(&app.connections) - 1;
    let counts = [
        ("crdt_host_http_connections", connections),
        ("crdt_host_event_streams", streams),
        ("crdt_host_pages", pages),
    ];
    let limits = [
        ("max-connections", connections, app.limits.connections),
        ("max-followers", streams + pages, app.limits.followers),
        ("max-documents", host.document_count(), app.documents.limit()),
    ];
    let is_ready = host.readiness().is_ready();
    with_local_recorder(&app.metrics, || {
        // The node exports this only once a second, which is as long as the notice of a stop.
        gauge!("crdt_sync_ready", "node" => host.name().to_owned()).set(u8::from(is_ready));
        for (name, count) in counts {
            gauge!(name, "node" => host.name().to_owned()).set(count as f64);
        }
        for (limit, used, most) in limits {
            let share = used as f64 / most.max(1) as f64;
            gauge!("crdt_host_limit_use", "node" => host.name().to_owned(), "limit" => limit).set(share);
        }
        let is_failing = app.jwt.as_ref().is_some_and(|jwt| jwt.error().is_some());
        gauge!("crdt_host_jwt_keys_failing", "node" => host.name().to_owned()).set(u8::from(is_failing));
        if let Some(bytes) = file_bytes {
            gauge!("crdt_host_store_file_bytes", "node" => host.name().to_owned()).set(bytes as f64);
        }
    });
}

pub(crate) async fn store_file_bytes(app: &App) -> Option<u64> {
    Some(tokio::fs::metadata(app.options.store_file.as_ref()?).await.ok()?.len())
}
