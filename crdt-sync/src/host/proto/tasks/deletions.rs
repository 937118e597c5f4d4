//! Updates document tombstones, drops the copies that they bury, and persists and broadcasts the result.
//!
//! Each change holds the [lock](HostEffects::lock). So no document of that name is loaded or created meanwhile, and no
//! peer's sync request overtakes the timestamp of a new deletion.

use std::ops::Bound;
use std::time::Duration;

use crdt_core::Json;

use super::effects::{HostEffects, Outcome};
use crate::host::proto::deletion::tombstone::Tombstone;
use crate::host::proto::deletion::{HEADER_KEY, PurgePermit};
use crate::host::proto::multidoc::deletion;
use crate::host::proto::multidoc::mux::TombstoneReport;
use crate::host::proto::multidoc::policy::LinkContext;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// Deletes a document if the host has it and `try_bury` [buries](HostEffects::bury) it. Returns whether it was deleted.
pub(crate) async fn delete<H: HostEffects>(
    host: &mut H,
    lock: &H::Lock,
    name: &str,
    try_bury: impl FnOnce(&H, &H::Document) -> bool,
) -> Result<bool, H::Error> {
    if !host.has(name) {
        return Ok(false);
    }
    let document = host.load_locked(lock, name).await?;
    if !try_bury(host, &document) {
        return Ok(false);
    }
    let key = host.key_of(name);
    let lineage = host.read(&document, Machine::lineage);
    let now = host.now();
    let stamp = host.tombstones(|table| table.next_timestamp(now));
    host.tombstones(|table| table.update(key, |record| record.delete(&lineage, stamp)));
    finish_deletion(host, key, name, |_| true).await;
    Ok(true)
}

/// Deletes a document if it has expired by `time_ms`. Call this only after all its replica hosts have acknowledged a
/// sync.
pub(super) async fn delete_if_due<H: HostEffects>(
    host: &mut H,
    name: &str,
    time_ms: u64,
) -> Result<(), H::Error> {
    let key = host.key_of(name);
    let lock = host.lock().await;
    if host.is_stopping() || !host.tombstones(|table| table.is_due(&key, time_ms)) {
        return Ok(());
    }
    // The deadline can have arrived before the permanent document.
    if keep_if_permanent(host, &lock, name).await {
        return Ok(());
    }
    let had_document = delete(host, &lock, name, |host, document| host.bury(document, |_, _| true)).await?;
    if !had_document {
        // The document has not arrived here. Clear its deadline, which would otherwise expire the next document of this
        // name.
        let now = host.now();
        let stamp = host.tombstones(|table| table.next_timestamp(now));
        apply(host, &lock, key, Some(name), |record| record.delete_unseen(stamp)).await;
    }
    host.report(Outcome::Expired((name, had_document)));
    Ok(())
}

/// Sets a document's expiry time. Returns `false` if the host lacks the document, or if its deadline can no longer
/// change.
pub(crate) async fn expire(host: &mut impl HostEffects, name: &str, after: Option<Duration>) -> bool {
    let _lock = host.lock().await;
    let key = host.key_of(name);
    let now = host.now();
    let is_set = host.has(name) && host.tombstones(|table| table.expire(key, after, now)).is_some();
    if is_set {
        publish(host, key, Some(name), TombstoneChange::Deadline);
    }
    is_set
}

/// Sets the expiry time of a document that this host has just created. It holds only if no other origin of the document
/// wins. With `None`, it only voids the deadlines of other creations. Returns `false` like [`expire`].
pub(crate) async fn expire_creation(
    host: &mut impl HostEffects,
    name: &str,
    after: Option<Duration>,
) -> bool {
    let lock = host.lock().await;
    let key = host.key_of(name);
    let now = host.now();
    let deadline = host.tombstones(|table| table.new_deadline(&key, after, now));
    let Some(deadline) = deadline.filter(|_| host.has(name)) else { return false };
    if after.is_some() {
        let created_ms =
            read_json(host, &lock, name, Json::created_ms).await.flatten().unwrap_or(now.wall_ms);
        change_deadlines(host, name, |record| record.expire_creation(deadline, created_ms));
    }
    keep_if_permanent(host, &lock, name).await;
    true
}

/// Voids the deadlines of creations if the local copy is permanent, and returns whether it is. So a permanent document
/// needs no record until another host creates its name again.
async fn keep_if_permanent<H: HostEffects>(host: &mut H, lock: &H::Lock, name: &str) -> bool {
    let key = host.key_of(name);
    let Some((count, created_ms)) = host.tombstones(|table| table.record(&key).expiring_creations()) else {
        return false;
    };
    let is_permanent =
        read_json(host, lock, name, |json| json.outlives_creations(count, created_ms)).await == Some(true);
    if is_permanent {
        change_deadlines(host, name, Tombstone::void_creation_deadlines);
    }
    is_permanent
}

/// Reads a document, if the host has it and it is a [`Json`].
async fn read_json<H: HostEffects, R>(
    host: &mut H,
    lock: &H::Lock,
    name: &str,
    read: impl FnOnce(&Json) -> R,
) -> Option<R> {
    if !host.has(name) {
        return None;
    }
    let document = host.load_locked(lock, name).await.ok()?;
    host.read(&document, |engine| engine.json().map(read))
}

fn change_deadlines(host: &mut impl HostEffects, name: &str, edit: impl FnOnce(&mut Tombstone)) {
    let key = host.key_of(name);
    if host.tombstones(|table| table.update(key, edit)).is_some() {
        publish(host, key, Some(name), TombstoneChange::Deadline);
    }
}

/// Merges the tombstone of a peer.
pub(super) async fn merge<H: HostEffects>(host: &mut H, link: &H::Link, theirs: &TombstoneReport) {
    let key = theirs.key;
    let lock = host.lock().await;
    let name = theirs.name.clone().or_else(|| host.link_context(link).name_of(&key));
    let is_allowed = key != HEADER_KEY && host.may_delete(host.peer(link), name.as_deref());
    if is_allowed {
        let purged_ms = host.tombstones(|table| table.purged_ms());
        apply(host, &lock, key, name.as_deref(), |ours| ours.merge_remote(&theirs.record, purged_ms)).await;
        // This precedes the ack that the peer needs before it deletes the document.
        if let Some(name) = &name {
            keep_if_permanent(host, &lock, name).await;
        }
    }
    drop(lock);
    deletion::on_received(&mut host.link_context(link), theirs, is_allowed);
}

/// Purges one batch of old tombstones that have no document. Returns the start of the next batch.
pub(super) async fn purge(
    host: &mut impl HostEffects,
    from: Bound<Key>,
    permit: PurgePermit,
) -> Option<Bound<Key>> {
    let _lock = host.lock().await;
    // Commit first: a deleted document must be gone from the store before its tombstone is.
    if host.tombstones(|table| table.len()) == 0 || !host.commit_tombstones().await {
        return None;
    }
    let (old, next) = host.tombstones(|table| table.purge_candidates(from, permit));
    for key in old {
        if host.name_of(&key).is_none() && host.tombstones(|table| table.purge(key, permit)) {
            host.save_tombstone(key, None, false);
            host.report(Outcome::Purged);
        }
    }
    next
}

/// Edits a tombstone. A copy that cannot be loaded counts as buried, because it could otherwise return after the deletion.
async fn apply<H: HostEffects>(
    host: &mut H,
    lock: &H::Lock,
    key: Key,
    name: Option<&str>,
    edit: impl Fn(&mut Tombstone),
) {
    let mut document = None;
    if let Some(name) = name.filter(|name| host.find(name).is_some() || host.has(name)) {
        let mut record = host.tombstones(|table| table.record(&key));
        let before = record.deletions_hash();
        edit(&mut record);
        // The copy is loaded before the edit. So a cancelled call leaves no deletion half done.
        if record.deletions_hash() != before
            && let Ok(loaded) = host.load_locked(lock, name).await
        {
            host.suspend(&loaded);
            document = Some(loaded);
        }
    }
    let Some(change) = host.tombstones(|table| table.update(key, edit)) else { return };
    match name {
        Some(name) if change.has_deletion => {
            let buries = |engine: &Machine, is_open| change.buries(&engine.lineage_with_peers(), is_open);
            finish_deletion(host, key, name, |host| {
                document.as_ref().is_none_or(|copy| host.bury(copy, buries))
            })
            .await;
        }
        None if change.has_deletion => publish(host, key, None, TombstoneChange::Deletion),
        _ => publish(host, key, name, TombstoneChange::Deadline),
    }
}

/// Completes a new deletion: closes the document's substreams, drops the local copy if it is buried, and publishes the
/// tombstone.
async fn finish_deletion<H: HostEffects>(
    host: &mut H,
    key: Key,
    name: &str,
    is_buried: impl FnOnce(&H) -> bool,
) {
    for link in &host.links() {
        deletion::interrupt(&mut host.link_context(link), name);
    }
    let is_dropped = is_buried(host) && host.remove(name);
    let now = host.now().mono;
    if is_dropped {
        host.each_disconnected(|_, _, backlog| backlog.forget(&key, now));
        publish(host, key, Some(name), TombstoneChange::DroppedCopy);
        host.forget_volatile(name).await;
    } else {
        publish(host, key, Some(name), TombstoneChange::Deletion);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TombstoneChange {
    Deadline,
    /// A deletion that buries no copy on this host.
    Deletion,
    /// A deletion whose commit also removes the document.
    DroppedCopy,
}

/// Queues a changed tombstone for the store, the linked peers and the backlogs of disconnected peers.
fn publish(host: &mut impl HostEffects, key: Key, name: Option<&str>, change: TombstoneChange) {
    host.save_tombstone(key, name, change == TombstoneChange::DroppedCopy);
    let placement = host.completeness(|ours| ours.placement().clone());
    let now = host.now().mono;
    for link in host.links() {
        // A former replica host can still have a copy, so it gets the tombstone too, but without the name.
        let name = name.filter(|name| placement.holds(host.peer(&link), name));
        deletion::propagate(&mut host.link_context(&link), key, name, change != TombstoneChange::Deadline);
    }
    host.each_disconnected(|_, _, backlog| backlog.tombstone_changed(key, None, now));
}
