//! Tracks store failures, data loss and hung writes.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::net::env;
use crate::proto::Token;
use crate::store::{StoreError, StoreFault};

/// The time for one write, or for closing, after which a store counts as blocked.
pub(in crate::net) const STORE_STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a node can store its data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The store works, or the node has no store.
    Healthy,
    /// The store fails. Reads, writes and gossip continue, but no further data becomes durable. The node
    /// tries the store again until it works.
    StoreFailing {
        /// The time since the first failure.
        since: Duration,
        /// The last error.
        error: StoreError,
    },
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Healthy => f.write_str("the store works"),
            Self::StoreFailing { since, error } => write!(f, "the store has failed for {since:?}: {error}"),
        }
    }
}

/// The state of the store.
#[derive(Default)]
pub(crate) struct StoreHealth {
    failing: watch::Sender<Option<(Instant, StoreError)>>,
    /// Whether the store has lost data that it had acknowledged.
    has_lost_data: watch::Sender<bool>,
    /// Requests a check of whether the lost data has been restored.
    pub(in crate::net) recheck: Notify,
    open: watch::Sender<bool>,
    /// When each writer's pending commit began. Index 0 is for named documents, and index 1 for the root.
    commit_started: Mutex<[Option<Instant>; 2]>,
    /// Each document's updates at the time of the last failure, until the store has them.
    pub(in crate::net) awaiting_recovery: Mutex<Vec<(String, Token)>>,
}

impl StoreHealth {
    pub(crate) fn health(&self) -> Health {
        match &*self.failing.borrow() {
            None => Health::Healthy,
            Some((begin, error)) => {
                Health::StoreFailing { since: env::instant() - *begin, error: error.clone() }
            }
        }
    }

    /// Records a success or a failure. Returns whether the state or the error is new.
    pub(in crate::net) fn set(&self, failure: Option<StoreError>) -> bool {
        if failure.as_ref().is_some_and(|error| error.fault == StoreFault::Replaced) {
            self.has_lost_data.send_replace(true);
        }
        self.failing.send_if_modified(|failing| match (failing.as_mut(), failure) {
            (None, None) => false,
            (Some((_, old)), Some(new)) => std::mem::replace(old, new.clone()) != new,
            (_, failure) => {
                *failing = failure.map(|error| (env::instant(), error));
                true
            }
        })
    }

    pub(crate) fn has_lost_data(&self) -> bool {
        *self.has_lost_data.borrow()
    }

    /// Records that the lost data has been restored.
    pub(in crate::net) fn clear_data_loss(&self) {
        self.has_lost_data.send_replace(false);
    }

    /// Waits until the store has its acknowledged data again.
    pub(in crate::net) async fn wait_until_restored(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.has_lost_data.subscribe().wait_for(|is_lost| !is_lost).await;
    }

    /// Records that one of the two writers has started or finished a commit.
    pub(in crate::net) fn set_writing(&self, is_root: bool, is_writing: bool) {
        self.commit_started.lock()[usize::from(is_root)] = is_writing.then(env::instant);
    }

    /// Returns how long the store has been writing the current batch, if it counts as blocked.
    pub(in crate::net) fn blocked_for(&self) -> Option<Duration> {
        self.commit_started
            .lock()
            .iter()
            .flatten()
            .map(Instant::elapsed)
            .max()
            .filter(|since| *since >= STORE_STALL_TIMEOUT)
    }

    pub(in crate::net) fn set_open(&self, open: bool) {
        self.open.send_replace(open);
    }

    /// Waits until there is no open store.
    pub(in crate::net) async fn closed(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.open.subscribe().wait_for(|open| !open).await;
    }
}
