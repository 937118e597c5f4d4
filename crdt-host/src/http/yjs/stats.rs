//! The metrics of Yjs documents.

use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge, with_local_recorder};

use crate::http::app::App;

#[derive(Clone)]
pub(super) struct YjsMetrics {
    pub(super) rooms: Gauge,
    pub(super) clients: Gauge,
    pub(super) part_bytes: Counter,
    pub(super) merges: Counter,
    pub(super) merged_bytes: Counter,
    pub(super) rejections: Counter,
}

impl YjsMetrics {
    pub(super) fn new(app: &App) -> Self {
        let node = app.documents.host().name();
        let gauge = |name: &'static str, text: &'static str| {
            describe_gauge!(name, text);
            gauge!(name, "node" => node.to_owned())
        };
        let counter = |name: &'static str, text: &'static str| {
            describe_counter!(name, text);
            counter!(name, "node" => node.to_owned())
        };
        with_local_recorder(&app.metrics, || Self {
            rooms: gauge("crdt_host_yjs_rooms", "Yjs documents in memory"),
            clients: gauge("crdt_host_yjs_clients", "Yjs clients, once for each of their documents"),
            part_bytes: counter(
                "crdt_host_yjs_part_bytes_total",
                "stored bytes of new updates, before base64",
            ),
            merges: counter("crdt_host_yjs_merges_total", "merges of stored parts"),
            merged_bytes: counter(
                "crdt_host_yjs_merged_bytes_total",
                "stored bytes of merges, before base64",
            ),
            rejections: counter("crdt_host_yjs_refusals_total", "refused Yjs clients and messages"),
        })
    }
}
