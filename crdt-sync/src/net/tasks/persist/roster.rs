//! Stores the roster at once, for an operator's call that must survive a crash.
//!
//! Such a call is not async, and can run on the only thread that polls the store's task. So it makes a commit of its own.

use std::io::ErrorKind;
use std::sync::{Arc, mpsc};
use std::thread;

use crate::net::document::store::panic_error;
use crate::net::hub::Hub;
use crate::net::status::store_health::STORE_STALL_TIMEOUT;
use crate::proto::Batch;
use crate::proto::machine::Machine;
use crate::store::{Store, StoreError, StoreFault};

/// Returns when the store has the current roster, or at once without a store. It blocks.
pub(in crate::net) fn store(hub: &Arc<Hub>) -> Result<(), StoreError> {
    if !hub.store_handle.is_configured {
        return Ok(());
    }
    let (done, result) = mpsc::sync_channel(1);
    let task_hub = hub.clone();
    // A dedicated thread lets the caller give up on a hung disk, and lets a custom store block on the runtime.
    let commit = move || {
        let _entered = task_hub.runtime.handle().enter();
        done.send(task_hub.store_handle.with_blocking(|store| commit(&task_hub, store)))
    };
    let place = &hub.store_handle.place;
    thread::Builder::new().spawn(commit).map_err(|error| StoreError::new(place, (&error).into()))?;
    match result.recv_timeout(hub.net.drain_timeout.saturating_add(STORE_STALL_TIMEOUT)) {
        Ok(Some(result)) => result,
        Ok(None) | Err(mpsc::RecvTimeoutError::Disconnected) => Err(panic_error(place)),
        Err(mpsc::RecvTimeoutError::Timeout) => {
            let reason = "the store does not respond".to_owned();
            Err(StoreError::new(place, StoreFault::Disk { kind: ErrorKind::TimedOut, reason }))
        }
    }
}

/// Replaces an outdated roster in a batch, which would overwrite a newer one from [`store`]. The caller has locked the store.
pub(super) fn refresh(hub: &Hub, batch: &mut Batch) {
    if batch.members.is_some() && hub.read(Machine::has_roster_change) {
        batch.members = Some(hub.read(Machine::encode_roster));
    }
}

fn commit(hub: &Hub, store: &mut dyn Store) -> Result<(), StoreError> {
    if !hub.read(Machine::is_roster_stored) {
        store.commit(&Batch { members: Some(hub.read(Machine::encode_roster)), ..Batch::default() })?;
    }
    store.check_presence()
}
