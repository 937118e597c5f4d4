//! Adds the named documents to the status of a node.

use std::time::Duration;

use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::net::status::conflicts::ConflictCounts;
use crate::net::status::report::{DocumentCounts, NodeStatus};
use crate::net::status::totals::{Totals, add_loaded};
use crate::proto::{AbsentPeer, Status};

/// How long a status waits for the lock of one named document.
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// Adds the named documents and their lag to the root document's status. Returns the conflicts of all documents.
pub(crate) fn sum_documents(hub: &Hub, engine: &mut Status, conflicts: ConflictCounts) -> ConflictCounts {
    if hub.host.keeps_all {
        // The state would otherwise be up to a second old.
        hub.review();
    }
    let conflicts = add_named(hub, engine, conflicts).0.conflicts;
    for (name, lag) in hub.lags() {
        if let Some(peer) = engine.peers.iter_mut().find(|peer| peer.name == name) {
            peer.lag_updates = peer.lag_updates.map(|updates| updates + lag.updates);
            peer.lag = peer.lag.max(lag.age);
        } else if let Some(peer) = engine.absent.iter_mut().find(|peer| peer.name == name) {
            peer.lag_updates += lag.updates;
            peer.lag = peer.lag.max(lag.age);
        } else if !hub.is_linked(Some(&name), None) {
            engine.absent.push(AbsentPeer { name, lag_updates: lag.updates, lag_bytes: None, lag: lag.age });
        }
    }
    engine.absent.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    conflicts
}

pub(crate) fn describe(hub: &Hub, status: &mut NodeStatus, document: &Loaded) {
    let lags = hub.lags();
    status.documents = count_documents(hub);
    status.state = hub.host.keeps_all.then(|| hub.host.placement.completeness.read().bootstrap.state());
    for member in status.members.iter().filter(|member| lags.contains_key(&member.name)) {
        let is_revoked = status.revoked.contains(&member.name);
        hub.links().add_stored_member(&mut status.peers, member, &status.engine, is_revoked);
    }
    let rejections = document.named.rejections.lock();
    for peer in &mut status.peers {
        let Some(name) = &peer.name else { continue };
        peer.lag_documents = lags.get(name).map(|lag| lag.documents);
        // A rejection of the document is its peer's last error, unless the link has a more recent one.
        if let Some((error, at)) = rejections.get(name)
            && peer.since_error.is_none_or(|since| at.elapsed() <= since)
        {
            peer.last_error = Some(error.clone());
            peer.since_error = Some(at.elapsed());
        }
    }
}

/// Adds the named documents to the root document's status. Returns the totals over all documents, and the longest time
/// for which a document has been locked.
pub(super) fn add_named(hub: &Hub, sum: &mut Status, conflicts: ConflictCounts) -> (Totals, Duration) {
    let (loaded, others) = hub.host.documents.snapshot();
    others.add_to(sum);
    let mut totals = others.totals;
    totals.add(&Totals::of(sum, conflicts));
    let mut unstored = unstored_updates(sum);
    let mut blocked = Duration::ZERO;
    let now = hub.started.elapsed();
    for document in loaded {
        let (document_totals, status) = document.sample_status(LOCK_WAIT, now);
        totals.add(&document_totals);
        blocked = blocked.max(document.blocked_for());
        if let Some(status) = status {
            unstored += unstored_updates(&status);
            add_loaded(sum, status);
        }
    }
    if !hub.has_root && !hub.store_handle.is_volatile {
        sum.durable = Some(0);
    }
    totals.fill(sum, unstored);
    (totals, blocked)
}

fn unstored_updates(status: &Status) -> u64 {
    status.durable.map_or(0, |durable| status.updates.saturating_sub(durable))
}

fn count_documents(hub: &Hub) -> DocumentCounts {
    let total = hub.host.documents.len();
    let evicted = hub.host.documents.evicted_len();
    let mut missing = 0;
    let mut expected = 0;
    hub.each_link(|link| {
        let backlog = link.named.backlog.lock();
        if backlog.missing() > missing {
            missing = backlog.missing();
            expected = backlog.expected();
        }
    });
    DocumentCounts { total, loaded: total.saturating_sub(evicted), missing, expected }
}
