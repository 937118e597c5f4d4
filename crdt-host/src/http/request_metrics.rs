//! HTTP metrics and the request log.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use axum::http::{Method, Uri};
use axum::response::Response;
use metrics::{
    Counter, Histogram, counter, describe_counter, describe_gauge, describe_histogram, histogram,
    with_local_recorder,
};

use crate::prometheus::Figures;

const REQUESTS: &str = "crdt_host_http_requests_total";
const DURATION: &str = "crdt_host_http_request_duration_seconds";
/// The values of the label `route`. All other paths count as `files`.
const ROUTES: [&str; 14] = [
    "documents",
    "batch",
    "changes",
    "events",
    "query",
    "replicas",
    "yjs",
    "hocuspocus",
    "ready",
    "live",
    "status",
    "metrics",
    "backup",
    "admin",
];

/// The metrics by route and status.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    recorder: Figures,
    node: String,
    /// Cached, because a lookup in the recorder is a significant part of a short request.
    handles: Mutex<BTreeMap<Labels, (Counter, Histogram)>>,
}

type Labels = (u16, &'static str);

impl RequestMetrics {
    /// Registers the metric descriptions. The failure counters start at zero, because Prometheus does not count the
    /// first sample as an increase.
    pub(crate) fn new(recorder: &Figures, node: &str) -> Self {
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
        Self { recorder: recorder.clone(), node: node.to_owned(), handles: Mutex::default() }
    }

    /// Counts and logs a response. The query string is not logged, because it can contain a token.
    pub(crate) async fn observe(
        &self,
        method: &Method,
        uri: &Uri,
        handler: impl Future<Output = Response>,
    ) -> Response {
        let start = Instant::now();
        let response = handler.await;
        let seconds = start.elapsed().as_secs_f64();
        let status = response.status().as_u16();
        tracing::debug!(%method, path = uri.path(), status, seconds, "request answered");
        let first_segment = uri.path().split('/').nth(1);
        let route = ROUTES.into_iter().find(|route| Some(*route) == first_segment).unwrap_or("files");
        let mut handles = self.handles.lock().unwrap_or_else(PoisonError::into_inner);
        let (responses, durations) =
            handles.entry((status, route)).or_insert_with(|| self.register(route, status));
        responses.increment(1);
        durations.record(seconds);
        response
    }

    /// Returns the counter and the histogram for a route and a status.
    fn register(&self, route: &'static str, status: u16) -> (Counter, Histogram) {
        let node = &self.node;
        with_local_recorder(&self.recorder, || {
            let responses = counter!(REQUESTS, "node" => node.to_owned(), "route" => route, "status" => status.to_string());
            let durations = histogram!(DURATION, "node" => node.to_owned(), "route" => route);
            (responses, durations)
        })
    }
}
