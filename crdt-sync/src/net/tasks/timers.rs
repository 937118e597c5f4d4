//! The two background tasks of a loaded document: its timer and its conflict inspection.

use std::sync::{Arc, Weak};

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::net::document::loaded::Loaded;
use crate::net::document::typed::AnyDocument;
use crate::net::hub::{Hub, spawn};
use crate::net::status::conflicts::ConflictWatch;
use crate::proto::machine::Machine;

/// Spawns the tasks of a newly loaded document.
pub(crate) fn start(hub: &Arc<Hub>, document: &Arc<Loaded>, typed: Weak<dyn AnyDocument>) {
    start_timer(hub, document);
    // Otherwise only an input sets the timer, but keys also expire in a document that is only read.
    document.set_timer(hub, document.read(Machine::expiry_due));
    // Conflicts in recovered data raise no events, so scan for them.
    if !document.read(|engine| engine.vector().is_empty()) {
        document.conflicts.request_search();
    }
    spawn(hub, watch_conflicts(document.conflicts.clone(), typed));
}

/// Starts the timer of an engine.
pub(crate) fn start_timer(hub: &Arc<Hub>, document: &Arc<Loaded>) {
    spawn(hub, run_timer(hub.clone(), Arc::downgrade(document), document.timer()));
}

/// Calls the engine of a document when its timer is due, until the document leaves memory.
async fn run_timer(hub: Arc<Hub>, document: Weak<Loaded>, mut timer: watch::Receiver<Option<Instant>>) {
    loop {
        let due = *timer.borrow_and_update();
        let wait = async {
            match due {
                Some(due) => sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = wait => match document.upgrade() {
                Some(document) => document.handle_timeout(&hub),
                None => return,
            },
            changed = timer.changed() => if changed.is_err() { return },
        }
    }
}

/// Inspects new conflicts until the document is evicted.
async fn watch_conflicts(conflicts: Arc<ConflictWatch>, document: Weak<dyn AnyDocument>) {
    loop {
        conflicts.wait_until_due().await;
        let Some(document) = document.upgrade() else { return };
        while document.examine_conflicts() {
            tokio::task::yield_now().await;
        }
    }
}
