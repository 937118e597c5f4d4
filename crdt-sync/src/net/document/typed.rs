//! A document in memory with its type, and its two tasks.

use std::sync::{Arc, Weak};

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::loaded::Loaded;
use crate::net::hub::{Hub, spawn};
use crate::net::status::conflicts::{ConflictWatch, Journal, look_at_some};
use crate::net::{Replicated, SharedMachine};
use crate::proto::Typed;

/// A document in memory, with its type.
pub(in crate::net) struct Document<T: Replicated> {
    pub(in crate::net) loaded: Arc<Loaded>,
    /// The same engine as that of `awake`.
    pub(in crate::net) engine: Arc<SharedMachine<Typed<T>>>,
    /// The last conflicts.
    pub(in crate::net) journal: Journal<T>,
}

impl<T: Replicated> Document<T> {
    /// Starts the tasks of a document that is in memory from now on.
    pub(in crate::net) fn new(
        hub: &Arc<Hub>,
        loaded: Arc<Loaded>,
        engine: Arc<SharedMachine<Typed<T>>>,
    ) -> Arc<Self> {
        let document = Arc::new(Self { loaded, engine, journal: Journal::default() });
        let (loaded, this) = (Arc::downgrade(&document.loaded), Arc::downgrade(&document));
        spawn(hub, keep_time(hub.clone(), loaded, document.loaded.timer()));
        spawn(hub, watch_conflicts(document.loaded.conflicts.clone(), this));
        document
    }
}

/// Calls the engine of a document when its timer is due, until the document leaves memory.
pub(in crate::net) async fn keep_time(
    hub: Arc<Hub>,
    document: Weak<Loaded>,
    mut timer: watch::Receiver<Option<Instant>>,
) {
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
                Some(document) => document.timeout(&hub),
                None => return,
            },
            changed = timer.changed() => if changed.is_err() { return },
        }
    }
}

/// Examines conflicts as they come, until the document leaves memory.
async fn watch_conflicts<T: Replicated>(conflicts: Arc<ConflictWatch>, document: Weak<Document<T>>) {
    loop {
        conflicts.due().await;
        let Some(document) = document.upgrade() else { return };
        while look_at_some(&conflicts, &document.engine, &document.journal) {
            tokio::task::yield_now().await;
        }
    }
}
