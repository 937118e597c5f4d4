//! Decides whether this host may accept and acknowledge writes, for requests, batches, browser clients and Yjs.
//!
//! It rejects only writes that the host would store and still lose. A host that joins, shuts down or hands a document
//! off forwards its stored writes, and a failing store acknowledges nothing.

use std::future::pending;

use axum::extract::ws::close_code;
use axum::http::StatusCode;
use crdt_core::Json;
use crdt_sync::Node;
use crdt_web::server::Refusal;

use super::app::App;
use super::message::problem::Problem;

/// The reason why a host accepts no writes.
pub(crate) struct Unwritable(pub(crate) &'static str);

impl App {
    /// Checks that the host accepts writes. Call this before a write and again before its acknowledgement, because a
    /// peer can reject the store at any time.
    pub(crate) fn admit_write(&self) -> Result<(), Unwritable> {
        // The remedy is an empty store, which would lose the write.
        if self.documents.host().is_refused() {
            return Err(Unwritable(
                "the cluster rejects this host, because its store is outdated; use another host",
            ));
        }
        if self.documents.host().is_retired() {
            return Err(Unwritable("this host was retired; use another host"));
        }
        Ok(())
    }

    /// Waits until the host stops accepting writes.
    ///
    /// Every open document is notified of a rejected store, but subscriptions cost memory. Therefore only one caller
    /// subscribes to its `node`, and the others queue on a lock.
    pub(crate) async fn until_unwritable(&self, node: &Node<Json>) -> Unwritable {
        let guard = self.write_watch.lock().await;
        let mut notices = node.subscribe();
        loop {
            if let Err(reason) = self.admit_write() {
                return reason;
            }
            if notices.next().await.is_none() {
                drop(guard);
                return pending().await;
            }
        }
    }
}

impl From<Unwritable> for Problem {
    fn from(Unwritable(reason): Unwritable) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, format!("nothing was written: {reason}"))
    }
}

impl From<Unwritable> for Refusal {
    fn from(Unwritable(reason): Unwritable) -> Self {
        Self::new(close_code::AGAIN, reason)
    }
}
