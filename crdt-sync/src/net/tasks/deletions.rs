//! Deletes named documents, and merges the tombstones of peers.
//!
//! Each change of a tombstone has the lock for loading. So no document of the name is loaded or created meanwhile.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::documents::{check_name, load_any};
use super::persist;
use crate::net::document::loaded::Loaded;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::env::Boxed;
use crate::net::error::{DeleteError, NodeError, OpenError};
use crate::net::hub::{Hub, spawn};
use crate::net::link::connection::Link;
use crate::proto::keepers::barrier;
use crate::proto::tombstones::tombstone::Tombstone;
use crate::proto::tombstones::{Change, HEAD, MemberFlags, Times};
use crate::proto::{Key, Machine, Report, deletion, expiry};

/// Decides under the lock of the engine whether to delete a document, and marks it as deleted if so.
pub(in crate::net) type Verdict<'a> = Box<dyn FnOnce(&Loaded) -> bool + Send + 'a>;

/// Deletes a document if this host has it and the verdict agrees. Returns whether it was deleted.
#[inline(never)]
pub(in crate::net) fn delete<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    verdict: Verdict<'a>,
) -> Boxed<'a, Result<bool, DeleteError>> {
    hub.boxed(async move {
        check_allowed(hub, name)?;
        let _loading = hub.documents.loading.lock().await;
        Ok(delete_locked(hub, name, verdict).await?)
    })
}

/// The verdict without a condition.
pub(in crate::net) fn always(document: &Loaded) -> bool {
    let _engine = document.write_lock(&document.engine);
    document.mark_deleted();
    true
}

/// Deletes a document if its deadline has passed at this time. Call it only after its keepers have answered.
pub(super) async fn delete_if_due(hub: &Arc<Hub>, name: &str, time_ms: u64) -> Result<(), OpenError> {
    hub.check_running()?;
    let (key, _loading) = (hub.key_of(name), hub.documents.loading.lock().await);
    let is_due = hub.tombstones.lock().is_due(&key, time_ms);
    if is_due && !delete_locked(hub, name, Box::new(always)).await? {
        // The document has not arrived here. Its deadline must not end the next one.
        let stamp = stamp(hub);
        apply(hub, key, Some(name), |record| record.delete_unseen(stamp)).await;
    }
    Ok(())
}

/// Sets the deadline of a document that this host has. Returns whether it has one whose deadline can still change.
#[inline(never)]
pub(in crate::net) fn expire<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    after: Option<Duration>,
) -> Boxed<'a, Result<bool, DeleteError>> {
    hub.boxed(async move {
        check_allowed(hub, name)?;
        after.map_or(Ok(()), |_| check_clock(hub))?;
        let (key, _loading) = (hub.key_of(name), hub.documents.loading.lock().await);
        let now = hub.now();
        let is_set = hub.documents.contains(&key) && hub.tombstones.lock().expire(key, after, now).is_some();
        if is_set {
            publish(hub, key, Some(name), false, false);
        }
        Ok(is_set)
    })
}

/// Checks that the host can set a deadline.
pub(in crate::net) fn check_clock(hub: &Hub) -> Result<(), DeleteError> {
    let now = hub.now();
    if hub.tombstones.lock().is_behind(now) { Err(DeleteError::ClockBehind) } else { Ok(()) }
}

/// Returns the members that keep no tombstones, as far as this host knows.
pub(in crate::net) fn old_members(hub: &Hub) -> Vec<String> {
    let mut names = hub.read(Machine::others);
    let tombstones = hub.tombstones.lock();
    if !tombstones.is_enabled() {
        return vec![hub.name.clone()];
    }
    names.retain(|name| !tombstones.traits(name).has(MemberFlags::DELETES));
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

async fn delete_locked(hub: &Arc<Hub>, name: &str, verdict: Verdict<'_>) -> Result<bool, OpenError> {
    let key = hub.key_of(name);
    if !hub.documents.contains(&key) {
        return Ok(false);
    }
    let document = find(hub, name).await?;
    if !verdict(&document) {
        return Ok(false);
    }
    let copy = document.read(Machine::lineage);
    let stamp = stamp(hub);
    let change = update(hub, key, |record| record.delete(&copy, stamp));
    settle(hub, key, name, Some(&document), change.as_ref());
    forget_volatile(hub, name).await;
    Ok(true)
}

/// Returns the time for a new deletion. The caller has the lock for loading, so no question of a peer passes it.
fn stamp(hub: &Hub) -> u64 {
    let now = hub.now();
    hub.tombstones.lock().stamp(now)
}

async fn find(hub: &Arc<Hub>, name: &str) -> Result<DocumentGuard, OpenError> {
    match hub.find(name) {
        Some(document) => Ok(document),
        None => load_any(hub, name, false).await,
    }
}

/// Merges the tombstone of a peer, and drops the copy that it buries.
pub(in crate::net) async fn merge(hub: &Arc<Hub>, link: &Link, theirs: &Report) {
    let (key, loading) = (theirs.key, hub.documents.loading.lock().await);
    let name = theirs.name.clone().or_else(|| hub.documents.name_of(&key));
    let is_allowed = key != HEAD && hub.may_delete(&link.name, name.as_deref());
    if is_allowed {
        let purged_ms = hub.tombstones.lock().purged_ms();
        apply(hub, key, name.as_deref(), |ours| ours.absorb(&theirs.record, purged_ms)).await;
    }
    drop(loading);
    deletion::received(&mut hub.port(link), theirs, is_allowed);
}

/// Edits a tombstone, drops the copy that it buries, and tells the store and the peers.
async fn apply(hub: &Arc<Hub>, key: Key, name: Option<&str>, edit: impl Fn(&mut Tombstone)) {
    let Some(name) = name else {
        if let Some(change) = update(hub, key, edit) {
            publish(hub, key, None, change.has_deletion, false);
        }
        return;
    };
    let mut record = hub.tombstones.lock().record(&key);
    let before = record.deletions_hash();
    edit(&mut record);
    // The copy is loaded before the edit. So a cancelled call leaves no deletion half done.
    let is_held = record.deletions_hash() != before && hub.documents.name_of(&key).is_some();
    let document = if is_held { find(hub, name).await.ok() } else { None };
    if let Some(document) = &document {
        document.is_suspended.store(true, Ordering::SeqCst);
    }
    let Some(change) = update(hub, key, edit) else { return };
    if !change.has_deletion {
        publish(hub, key, Some(name), false, false);
    } else if settle(hub, key, name, document.as_deref(), Some(&change)) {
        forget_volatile(hub, name).await;
    }
}

fn update(hub: &Hub, key: Key, edit: impl FnOnce(&mut Tombstone)) -> Option<Change> {
    hub.tombstones.lock().update(key, edit)
}

/// Ends the substreams of a name with a new deletion, and drops its copy if that is buried. A copy that cannot be loaded
/// counts as buried. Returns whether a copy was dropped.
fn settle(hub: &Hub, key: Key, name: &str, document: Option<&Arc<Loaded>>, change: Option<&Change>) -> bool {
    hub.each_link(|link| deletion::interrupt(&mut hub.port(link), name));
    if let Some((document, change)) = document.zip(change) {
        let engine = document.write_lock(&document.engine);
        if change.buries(
            &Machine::lineage_with_peers(&*engine),
            document.has_handles() || document.is_draft.load(Ordering::Acquire),
        ) {
            document.mark_deleted();
        }
        document.is_suspended.store(false, Ordering::SeqCst);
    }
    let is_dropped =
        document.is_none_or(|document| document.is_deleted()) && hub.documents.remove(&key) == Some(true);
    if is_dropped {
        let now = hub.started.elapsed();
        for backlog in hub.absent.lock().values_mut() {
            backlog.forget(&key, now);
        }
    }
    publish(hub, key, Some(name), true, is_dropped);
    is_dropped
}

fn publish(hub: &Hub, key: Key, name: Option<&str>, has_deletion: bool, is_dropped: bool) {
    match name.filter(|name| !is_volatile(name)) {
        Some(name) if !is_dropped => hub.tombstones.save_deadline(key, name),
        removed => hub.tombstones.save(key, removed),
    }
    hub.dirty.wake();
    hub.each_link(|link| {
        // A former holder can still have a copy. It gets the tombstone without the name.
        let name = name.filter(|name| hub.placed.holds(&link.name, name));
        deletion::spread(&mut hub.port(link), key, name, has_deletion);
    });
    let now = hub.started.elapsed();
    hub.absent.lock().values_mut().for_each(|backlog| backlog.tombstone_changed(key, None, now));
}

async fn forget_volatile(hub: &Hub, name: &str) {
    if is_volatile(name) {
        let name = name.to_owned();
        hub.memory.with(move |store| store.forget_document(&name)).await;
    }
}

/// Takes over the times of a peer's question. A deadline that was set before is then on its way to that peer.
pub(in crate::net) async fn adopt(hub: &Hub, theirs: Times) {
    if !hub.tombstones.lock().has_times(theirs) {
        let _loading = hub.documents.loading.lock().await;
        hub.edit_tombstones(|known| known.adopt(theirs));
    }
}

/// Answers a *sync* when the store has all tombstones. One task for each link waits for the store.
pub(in crate::net) fn answer_sync(hub: &Arc<Hub>, link: &Arc<Link>, number: u64) {
    if number == 0 || link.substreams.sync.swap(number, Ordering::SeqCst) != 0 {
        return;
    }
    let (here, link) = (hub.clone(), link.clone());
    spawn(hub, async move {
        let (sync, mut number) = (&link.substreams.sync, number);
        loop {
            // The peer may purge tombstones after the answer.
            expiry::prepare_answer(&mut &*here);
            if persist::deletions::write(&here).await.is_ok() {
                barrier::answer(&mut &*here, link.peer.0, number);
            }
            match sync.compare_exchange(number, 0, Ordering::SeqCst, Ordering::SeqCst) {
                Ok(_) => return,
                Err(newer) => number = newer,
            }
        }
    });
}
