//! Validates calls that delete named documents, and responds to peers' *sync* requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::documents::check_name;
use super::effects::Driver;
use crate::host::net::error::DeleteError;
use crate::host::proto::deletion::MemberFlags;
use crate::host::proto::tasks::effects::HostEffects;
use crate::host::proto::tasks::{deletions, expiry};
use crate::net::document::loaded::Loaded;
use crate::net::env::BoxFuture;
use crate::net::error::NodeError;
use crate::net::hub::{Hub, spawn};
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::proto::machine::Machine;

/// Decides under the lock of the engine whether to delete a document, and marks it as deleted if so.
pub(crate) type DeleteCondition<'a> = Box<dyn FnOnce(&Loaded) -> bool + Send + 'a>;

/// Deletes a document if this host has it and `condition` holds. Returns whether it was deleted.
#[inline(never)]
pub(crate) fn delete<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    condition: DeleteCondition<'a>,
) -> BoxFuture<'a, Result<bool, DeleteError>> {
    hub.boxed(async move {
        check_allowed(hub, name)?;
        let mut host = Driver(hub.clone());
        let lock = host.lock().await;
        Ok(deletions::delete(&mut host, &lock, name, |_, document| condition(document)).await?)
    })
}

/// The condition for an unconditional deletion.
pub(crate) fn always(document: &Loaded) -> bool {
    let _engine = document.write_lock(&document.engine);
    document.mark_deleted();
    true
}

/// Sets a document's expiry time. Returns `false` if this host lacks the document, or its expiry can no longer change.
#[inline(never)]
pub(crate) fn expire<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    after: Option<Duration>,
) -> BoxFuture<'a, Result<bool, DeleteError>> {
    hub.boxed(async move {
        check_allowed(hub, name)?;
        if after.is_some() {
            check_clock(hub)?;
        }
        Ok(deletions::expire(&mut Driver(hub.clone()), name, after).await)
    })
}

/// Works like [`expire`] for a document that this host has just created.
#[inline(never)]
pub(crate) fn expire_creation<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    after: Option<Duration>,
) -> BoxFuture<'a, Result<bool, DeleteError>> {
    hub.boxed(async move {
        check_allowed(hub, name)?;
        if after.is_some() {
            check_clock(hub)?;
        }
        Ok(deletions::expire_creation(&mut Driver(hub.clone()), name, after).await)
    })
}

/// Checks that the local clock is not behind, so that the host can set an expiry time.
pub(crate) fn check_clock(hub: &Hub) -> Result<(), DeleteError> {
    let now = hub.now();
    if hub.host.tombstones.lock().is_behind(now) { Err(DeleteError::ClockBehind) } else { Ok(()) }
}

/// Returns the members that keep no tombstones, as far as this host knows.
pub(crate) fn old_members(hub: &Hub) -> Vec<String> {
    let mut names = hub.read(Machine::present_members);
    let tombstones = hub.host.tombstones.lock();
    if !tombstones.is_enabled() {
        return vec![hub.name.clone()];
    }
    names.retain(|name| !tombstones.host_record().flags(name).has(MemberFlags::DELETES));
    names
}

fn check_allowed(hub: &Hub, name: &str) -> Result<(), DeleteError> {
    check_name(name)?;
    hub.check_running()?;
    if hub.is_retired() {
        return Err(NodeError::Retired.into());
    }
    if let Some(document) = hub.find(name) {
        document.check_writable()?;
    }
    let names = old_members(hub);
    if names.is_empty() { Ok(()) } else { Err(DeleteError::OldMembers { names }) }
}

/// Responds to a *sync* request once all tombstones are stored. At most one task per link waits for the store.
pub(crate) fn respond_to_sync(hub: &Arc<Hub>, link: &Arc<Link>, number: u64) {
    // If a task is already running, it picks up the new number.
    if number == 0 || link.named.pending_sync.swap(number, Ordering::SeqCst) != 0 {
        return;
    }
    let mut host = Driver(hub.clone());
    let link = link.clone();
    spawn(hub, async move {
        let sync = &link.named.pending_sync;
        let mut number = number;
        loop {
            expiry::ack_sync(&mut host, link.peer.0, number).await;
            match sync.compare_exchange(number, 0, Ordering::SeqCst, Ordering::SeqCst) {
                Ok(_) => return,
                Err(newer) => number = newer,
            }
        }
    });
}
