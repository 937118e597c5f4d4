//! The [calls](super::calls) on one link that wait for their responses.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::net::env;

/// The calls that this side of a link has made.
#[derive(Default)]
pub(crate) struct Calls {
    pub(super) next_number: AtomicU64,
    pub(super) pending: Mutex<BTreeMap<u64, oneshot::Sender<Vec<u8>>>>,
    pub(super) alive_at: Mutex<Option<Instant>>,
    /// Lets concurrent calls share one probe.
    pub(super) probing: tokio::sync::Mutex<()>,
}

impl Calls {
    /// Passes a response to its caller, if that still waits.
    pub(crate) fn complete(&self, number: u64, response: &[u8]) {
        *self.alive_at.lock() = Some(env::instant());
        let caller = self.pending.lock().remove(&number);
        if let Some(caller) = caller {
            let _ = caller.send(response.to_vec());
        }
    }
}
