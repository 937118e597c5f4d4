//! The pages that a node serves over HTTP.

use crdt_examples::shop::Shop;
use crdt_host::figures::Figures;
use crdt_host::health;
use crdt_sync::{Node, Readiness};

use super::http::{Page, Status};

const INDEX: &str = "\
/ready    200 if requests may be sent here, 503 if not, with reasons
/live     200 unless the process has to be started again
/status   everything about the node, as JSON
/metrics  figures for Prometheus
";

/// Returns the page at this path.
pub(crate) fn page(node: &Node<Shop>, figures: &Figures, path: &str) -> Page {
    match path {
        "/" => Page::text(Status::Ok, INDEX),
        "/ready" => ready(&node.readiness()),
        "/live" if node.readiness().needs_restart() => ready(&node.readiness()),
        "/live" => Page::text(Status::Ok, "alive\n"),
        "/status" => match node.status() {
            Ok(status) => {
                let text = format!("{:#}\n", health::status(&status, &node.readiness()));
                Page { status: Status::Ok, kind: "application/json", text }
            }
            Err(error) => Page::text(Status::Unavailable, format!("{error}\n")),
        },
        "/metrics" => Page {
            status: Status::Ok,
            kind: "text/plain; version=0.0.4; charset=utf-8",
            text: figures.text(),
        },
        _ => Page::text(Status::NotFound, INDEX),
    }
}

fn ready(readiness: &Readiness) -> Page {
    let status = if readiness.is_ready() { Status::Ok } else { Status::Unavailable };
    Page::text(status, health::ready(readiness))
}
