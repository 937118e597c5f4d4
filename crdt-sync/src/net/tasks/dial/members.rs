//! Connects to all members, including those that are not configured.
//!
//! The engine maintains the member list and the dial schedule. This task performs the dials.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::Instrument;

use super::configured::{DialGuard, connect};
use super::dns::{look_up, usable_addresses};
use super::overlay::OverlayMaintenance;
use super::pacing;
use crate::net::document::node_task::node_task;
use crate::net::env::{self, jitter};
use crate::net::hub::Hub;
use crate::net::link::overload::MAX_DIALS;
use crate::net::link::table::STABLE_LINK_AGE;
use crate::net::tasks::handshake::{Established, ExpectedPeer, HandshakeError, serve};
use crate::net::transport::link_error::LinkError;
use crate::proto::backoff::Backoff;
use crate::proto::membership::dial_plan::{DialSchedule, Plan};
use crate::proto::{Member, PeerId};

/// The debounce interval for link changes.
const DEBOUNCE: Duration = Duration::from_millis(10);
/// The delay between dials to successive addresses of one member, as in Happy Eyeballs.
const ADDRESS_STAGGER: Duration = Duration::from_millis(250);

/// Keeps the engine's addresses up to date, and dials members until all are connected.
pub(in crate::net) async fn link_members(hub: Arc<Hub>) {
    let mut changes = hub.link_changes();
    let mut retries = hub.retries();
    let handshakes = Arc::new(Semaphore::new(MAX_DIALS));
    let mut addresses = KnownAddresses::default();
    let mut overlay = hub.few_links.then(OverlayMaintenance::new);
    // Each dial serves its link, and a shutdown needs the links. So this task runs until the node has terminated.
    let mut dials = JoinSet::new();
    loop {
        changes.mark_unchanged();
        addresses.update_engine(&hub);
        if hub.is_stopped() {
            // A spare link may lead to the only peer that stays.
            overlay = None;
        }
        let next_upkeep = overlay.as_mut().and_then(|upkeep| upkeep.run(&hub));
        let next = if hub.net.dial_members && hub.wants_links() { plan(&hub) } else { Plan::default() };
        for member in next.dial_now {
            let dial = dial_member(hub.clone(), member, handshakes.clone());
            dials.spawn(node_task(dial.instrument(hub.span())));
        }
        let now = hub.now().mono;
        let waits = next.next_at.into_iter().chain(next_upkeep).map(|at| at.saturating_sub(now));
        let delay = waits.fold(env::until_tick(hub.started), Duration::min);
        tokio::select! {
            () = sleep(delay) => {}
            Some(ended) = dials.join_next() => {
                if let Ok((name, was_linked)) = ended {
                    with_schedule(&hub, |calls, now| calls.ended(&name, was_linked, now, &mut jitter));
                }
            }
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                sleep(DEBOUNCE).await;
            }
            _ = retries.changed(), if hub.net.dial_members => with_schedule(&hub, |calls, now| calls.retry_now(now, &mut jitter)),
        }
    }
}

/// Returns the members to dial now.
fn plan(hub: &Hub) -> Plan {
    let min_links = hub.links().demand();
    let members = hub.read(|engine| engine.wanted_members(min_links));
    let links = hub.links().live.keys().cloned().collect();
    let is_blocked = |name: &String| hub.links().peers.is_removed(name) || hub.is_blocked(Some(name));
    let blocked =
        members.iter().map(|member| &member.name).filter(|name| is_blocked(name)).cloned().collect();
    with_schedule(hub, |calls, now| {
        calls.is_urgent = hub.is_stopped();
        calls.plan(members, &links, &blocked, now, &mut jitter)
    })
}

fn with_schedule<R>(hub: &Hub, action: impl FnOnce(&mut DialSchedule, Duration) -> R) -> R {
    let backoff = Backoff::new(hub.net.dial_backoff_min, hub.net.dial_backoff_max);
    hub.root.output(hub, |engine, now| action(engine.dial_plan(backoff), now.mono))
}

/// The addresses that were last passed to the engine.
#[derive(Default)]
struct KnownAddresses {
    local: Option<SocketAddr>,
    peers: BTreeMap<PeerId, SocketAddr>,
}

impl KnownAddresses {
    /// Passes changed local and peer addresses to the engine.
    fn update_engine(&mut self, hub: &Hub) {
        let local = hub.address();
        if self.local != Some(local) {
            self.local = Some(local);
            let is_specific = !local.ip().is_unspecified();
            let addresses = if is_specific { vec![local.to_string()] } else { Vec::new() };
            hub.input(|engine, now| engine.set_addresses(addresses, now));
        }
        let peers: BTreeMap<_, _> =
            hub.links().live.values().map(|link| (link.peer, link.address())).collect();
        for (peer, address) in &peers {
            // The engine learnt the first address when the peer was linked.
            if self.peers.get(peer).is_some_and(|before| before != address) {
                hub.input(|engine, now| engine.observe_address(*peer, address.to_string(), now));
            }
        }
        self.peers = peers;
    }
}

/// Dials a member, and serves the link until it closes. Returns the member's name and whether the link was stable.
async fn dial_member(hub: Arc<Hub>, member: Member, handshakes: Arc<Semaphore>) -> (String, bool) {
    pacing::extend_head_start(&hub, &member.name).await;
    let permit = handshakes.acquire_owned().await;
    pacing::wait_for_capacity(&hub).await;
    if hub.is_linked(Some(&member.name), None) {
        return (member.name, false);
    }
    let result = {
        let _dial_guard = DialGuard::begin(&hub);
        dial_all(&hub, &member).await
    };
    drop(permit);
    match result {
        Ok(established) => {
            let started_at = env::instant();
            let was_linked = serve(&hub, established, None).await.is_ok();
            // A short-lived link counts as a failure, because a member that rejects this node closes it immediately.
            (member.name, was_linked && started_at.elapsed() >= STABLE_LINK_AGE.min(hub.net.dial_backoff_max))
        }
        Err(failed) => {
            hub.links().counts.dials_failed += 1;
            tracing::debug!(peer = %member.name, addresses = ?member.addresses, error = %failed.error, "member not reached");
            (member.name, false)
        }
    }
}

/// Dials all addresses of a member with staggered starts. Returns the first successful connection.
async fn dial_all(hub: &Arc<Hub>, member: &Member) -> Result<Established, HandshakeError> {
    let mut found = Vec::new();
    for address in &member.addresses {
        found.extend(look_up(hub, address).await.unwrap_or_default());
    }
    let local = hub.address();
    let mut found = usable_addresses(&found, local);
    // The address of this node may have belonged to the member before.
    found.retain(|address| *address != local);
    let mut attempts = JoinSet::new();
    for (address, index) in found.into_iter().zip(0..) {
        let hub = hub.clone();
        let name = member.name.clone();
        let attempt = async move {
            sleep(ADDRESS_STAGGER * index).await;
            connect(&hub, address, ExpectedPeer::Member(&name)).await
        };
        attempts.spawn(node_task(attempt.in_current_span()));
    }
    let mut failure = LinkError::Unresolved.into();
    while let Some(ended) = attempts.join_next().await {
        match ended {
            Ok(Ok(established)) => return Ok(established),
            Ok(Err(failed)) => failure = failed,
            Err(_) => {}
        }
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{Config, MemberState};

    /// The node still dials known members without delay.
    #[test]
    fn members_that_were_never_linked_are_dialled_at_a_limited_rate() {
        let mut config = Config::new("c");
        (config.name, config.missed_after, config.max_peers) =
            ("a".to_owned(), Duration::from_secs(10), 2_000);
        let mut calls = DialSchedule::new(&config, Backoff::new(DEBOUNCE, Duration::from_secs(1)));
        let member = |at| Member {
            name: format!("m{at:04}"),
            addresses: vec![format!("m{at}:1")],
            state: MemberState::Here,
            has_stopped: false,
        };
        let mut dial = |linked: &[Member], seconds| {
            let links = linked.iter().map(|member| member.name.clone()).collect();
            let (wanted, now) = ((0..1_000).map(member).collect(), Duration::from_secs(seconds));
            calls.plan(wanted, &links, &[].into(), now, &mut jitter).dial_now
        };
        let known = [member(999)];
        assert!(dial(&known, 0).is_empty());
        let first = dial(&known, 1);
        assert_eq!(first.len(), 128);
        assert_eq!(dial(&known, 4).len(), 3);
        assert_eq!(dial(&first[..5], 4).len(), 5, "five have answered");
        let later = dial(&first[..5], 9);
        assert_eq!((later.len(), later.contains(&known[0])), (6, true), "a lost link needs no allowance");
    }
}
