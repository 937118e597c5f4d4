//! Deletes expired documents, purges old tombstones, and lets the store shrink.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::deletions::{Round, delete_if_expired, note_contact, publish_members};
use super::persist;
use super::wait::within;
use crate::net::env;
use crate::net::hub::Hub;
use crate::proto::tombstones::{HEAD, Horizon};
use crate::proto::{Key, Machine, MemberState};

const TICK: Duration = Duration::from_secs(1);
/// The time for the answers of all members.
const ANSWERS: Duration = Duration::from_secs(10);
/// The longest interval between two purges.
const PURGE: Duration = Duration::from_secs(3600);
/// The store may shrink after this many ticks with deletions, even if they do not pause.
const BUSY_TICKS: u32 = 600;

pub(in crate::net) async fn run(hub: Arc<Hub>) {
    let interval = PURGE.min(hub.net.keep_tombstones / 4);
    let (mut purged, mut noted) = (env::instant(), env::instant());
    let (mut removed, mut busy) = (0, 0);
    let mut expired = BTreeSet::new();
    loop {
        sleep(TICK).await;
        publish_members(&hub);
        report_expired(&hub, &mut expired).await;
        reap(&hub).await;
        if noted.elapsed() >= interval && has_contact(&hub) {
            note_contact(&hub, Horizon::default());
            noted = env::instant();
        }
        if purged.elapsed() >= interval && purge(&hub).await {
            purged = env::instant();
        }
        let before = std::mem::replace(&mut removed, hub.tombstones.removed.load(Ordering::Relaxed));
        busy += u32::from(removed != before);
        if busy > 0 && (removed == before || busy >= BUSY_TICKS) {
            persist::deletions::shrink(&hub).await;
            busy = 0;
        }
    }
}

/// Tells the feed of the documents that have expired since the last call, or that a step of the clock has brought back.
async fn report_expired(hub: &Hub, known: &mut BTreeSet<Key>) {
    let before = std::mem::replace(known, hub.expired());
    let changed: Vec<Key> = before.symmetric_difference(known).copied().collect();
    for key in changed {
        // Each change of a tombstone has this lock, so the saved row is the newest one.
        let _loading = hub.documents.loading.lock().await;
        if let Some(name) = hub.documents.name_of(&key) {
            hub.tombstones.save_deadline(key, &name);
            hub.dirty.wake();
        }
    }
}

/// Deletes the expired documents, once no member can have a later deadline for them.
async fn reap(hub: &Arc<Hub>) {
    if !are_all_present(hub, &linked(hub)) {
        return;
    }
    let due: Vec<Key> = hub.expired().into_iter().filter(|key| hub.documents.contains(key)).collect();
    if due.is_empty() || !sync_with_all(hub).await {
        return;
    }
    for name in due.iter().filter_map(|key| hub.documents.name_of(key)) {
        if let Err(error) = delete_if_expired(hub, &name).await {
            tracing::error!(node = %hub.name, document = name, %error, "document not loaded");
        }
        tokio::task::coop::consume_budget().await;
    }
}

/// Removes the old tombstones of names without a document. Returns `false` if a member or the store may lack them.
async fn purge(hub: &Arc<Hub>) -> bool {
    if hub.tombstones.lock().len() == 0 {
        return true;
    }
    let now_ms = env::wall_ms();
    if !are_all_present(hub, &linked(hub)) || !sync_with_all(hub).await {
        return false;
    }
    let mut position = Some(Bound::Unbounded);
    while let Some(from) = position {
        let loading = hub.documents.loading.lock().await;
        // A name without a tombstone has no deleted document in the store.
        if persist::deletions::write(hub).await.is_err() {
            return false;
        }
        let (old, next) = hub.tombstones.lock().old(from, now_ms);
        for key in old.into_iter().filter(|key| !hub.documents.contains(key)) {
            hub.tombstones.lock().purge(key);
            // The head has the latest purged stamp.
            hub.tombstones.save(HEAD, None);
            hub.tombstones.save(key, None);
            hub.dirty.wake();
        }
        position = next;
        drop(loading);
        tokio::task::yield_now().await;
    }
    true
}

/// Returns whether this host and all members have exchanged their tombstones within a short time.
async fn sync_with_all(hub: &Hub) -> bool {
    within(ANSWERS, Round::until(hub, |answered| are_all_present(hub, answered))).await.is_some()
}

fn has_contact(hub: &Hub) -> bool {
    let mut has_contact = false;
    hub.each_link(|link| has_contact |= link.substreams.mux().shares_deletions());
    has_contact
}

fn linked(hub: &Hub) -> Vec<String> {
    hub.links().live.keys().cloned().collect()
}

/// Returns whether all members on the roster are among these peers. If this host does not link to all members, the others
/// count while no member misses them.
fn are_all_present(hub: &Hub, peers: &[String]) -> bool {
    let is_sparse = (hub.few_links || !hub.net.dial_members) && !peers.is_empty();
    let members = if is_sparse { hub.read(Machine::members) } else { Vec::new() };
    let is_relayed = |name: &String| {
        members.iter().any(|member| member.name == *name && member.state == MemberState::Here)
            && !hub.is_linked(Some(name), None)
    };
    hub.read(Machine::others).iter().all(|name| peers.contains(name) || is_relayed(name))
}
