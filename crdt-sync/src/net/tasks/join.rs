//! Feeds the dial state into the root document's [join](crate::proto::readiness::join), its initial sync, and runs the
//! periodic review of the member's standing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::wait::{POLL_INTERVAL, within};
use crate::net::env::{self, BoxFuture};
use crate::net::hub::Hub;
use crate::net::link::peer_table::{DialPhase, DialTarget};
use crate::net::link::table::Links;
use crate::net::seam::HostLayer;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::readiness::join::{Dials, Join, Untried};
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::{FEW_PEERS, TICK};

/// How long startup waits for a replica id handoff. The node still accepts an id that arrives later.
const MAX_ID_WAIT: Duration = Duration::from_secs(2);

/// The pause between two reviews just after a change.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_millis(5);

/// Begins the join, and tells the engine whether the recovered store is complete.
pub(in crate::net) fn begin(hub: &Hub, origin: StoreOrigin) {
    let is_new = hub.standing().is_new;
    hub.input(|engine, _| {
        engine.set_complete(origin.is_confirmed);
        if is_new {
            engine.set_readiness_mark(ReadinessMark::Waiting);
        }
        if hub.has_root {
            let mut join = Join::new(engine, origin);
            join.publish(engine);
            *hub.join.lock() = join;
        }
    });
}

/// Advances the join and reviews the member's standing, until the node stops. While either is open, it polls quickly after each
/// change and then backs off. Otherwise it runs once a second.
pub(in crate::net) async fn run(hub: Arc<Hub>) {
    let mut backoff = MIN_REVIEW_INTERVAL;
    let mut was_joining = hub.has_root;
    let mut had_joined = !hub.has_root;
    loop {
        let is_joining = advance(&hub);
        let is_settled = hub.review_standing().await;
        let has_joined = hub.join.lock().has_ended();
        // An empty document never ends its join, and an idle node should not take the write lock each second.
        if is_joining || was_joining || has_joined != had_joined {
            publish(&hub);
        }
        was_joining = is_joining;
        had_joined = has_joined;
        let limit = if is_settled && !is_joining { env::until_tick(hub.started) } else { backoff };
        let has_changed = within(limit, hub.needs_review.notified()).await.is_some();
        backoff = if has_changed { MIN_REVIEW_INTERVAL } else { TICK.min(backoff * 2) };
        if has_changed && hub.links().live.len() >= FEW_PEERS {
            sleep(TICK / 10).await;
        }
    }
}

/// Waits until the first write can reuse a spare replica id, if the cluster has one.
pub(in crate::net) fn await_id(hub: &Hub) -> BoxFuture<'_, ()> {
    Box::pin(async {
        while awaits_id(hub, hub.started) {
            sleep(POLL_INTERVAL).await;
        }
    })
}

/// Returns whether a member may still grant a replica id, and a wait that began at `since` should continue.
pub(in crate::net) fn awaits_id(hub: &Hub, since: Instant) -> bool {
    let links = hub.links();
    let is_dialling = links.live.is_empty() && links.untried() != Untried::None;
    let connections = links.live.len() + usize::from(is_dialling);
    drop(links);
    since.elapsed() < MAX_ID_WAIT && hub.read(|engine| engine.awaits_id(connections))
}

/// Advances the join. Returns whether the node is still waiting for data.
pub(crate) fn advance(hub: &Hub) -> bool {
    let Some(dials) = dials(hub) else { return false };
    hub.read(|engine| advance_locked(hub, engine, dials))
}

/// Like [`advance`], for a caller that has locked the engine.
pub(super) fn advance_locked(hub: &Hub, engine: &Machine, mut dials: Dials) -> bool {
    let mut join = hub.join.lock();
    dials.has_untried_members = join.is_waiting() && engine.has_untried_members();
    let was_waiting = join.is_waiting();
    let is_waiting = join.advance(engine, &dials, hub.started.elapsed());
    if is_waiting != was_waiting {
        // The review stores the readiness mark.
        hub.needs_review.notify_one();
    }
    is_waiting
}

/// Passes the state of the join to the engine.
pub(crate) fn publish(hub: &Hub) {
    hub.input(|engine, _| hub.join.lock().publish(engine));
}

/// Returns the state of the links and the configured peers, or `None` once the join has finished.
pub(super) fn dials(hub: &Hub) -> Option<Dials> {
    if hub.join.lock().has_ended() {
        return None;
    }
    let has_invalid_certificate = hub.validity().is_some_and(|validity| !validity.contains(env::wall()));
    let unanswered = hub.unanswered();
    let mut held_back = BTreeSet::new();
    if hub.join.lock().is_new() {
        let lists_itself = hub.lists_itself(&hub.links());
        hub.each_link(|link| {
            let blocker = hub.peer_trust(link).map(|theirs| theirs.blocker);
            if blocker.is_none_or(|blocker| blocker.holds_back(lists_itself)) {
                held_back.insert(link.peer);
            }
        });
    }
    let links = hub.links();
    Some(Dials {
        has_invalid_certificate,
        untried: links.untried(),
        links: links.live.len(),
        is_starting: hub.started.elapsed() < hub.net.handshake_timeout,
        unanswered,
        held_back,
        ..Dials::default()
    })
}

impl Links {
    /// Returns whether any address is still untried. Checks every address of each configured host, because one name can
    /// resolve to both established and new nodes.
    pub(super) fn untried(&self) -> Untried {
        self.peers.numbered().map(|(_, target)| self.untried_state(target)).max().unwrap_or_default()
    }

    fn untried_state(&self, target: &DialTarget) -> Untried {
        match target.phase {
            _ if target.failure.is_some() || self.is_connected(target) => Untried::None,
            DialPhase::Local => Untried::None,
            DialPhase::Idle => Untried::Postponed,
            DialPhase::Dialling | DialPhase::Backoff => Untried::Dialling,
        }
    }
}
