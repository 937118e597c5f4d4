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

use super::configured::{UnderWay, reach};
use super::dns::{look_up, usable};
use super::overlay::Upkeep;
use crate::net::document::lock_waits::node_task;
use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::table::GOOD_LINK;
use crate::net::tasks::handshake::{ExpectedPeer, Greeted, HandshakeError, serve};
use crate::net::transport::link_error::LinkError;
use crate::proto::backoff::Backoff;
use crate::proto::membership::dial_plan::{Calls, Plan};
use crate::proto::{Member, PeerId};

/// The number of concurrent handshakes with members.
const HANDSHAKES: usize = 16;
/// The debounce interval for link changes.
const GATHER: Duration = Duration::from_millis(10);
/// The delay between dials to successive addresses of one member, as in Happy Eyeballs.
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// Keeps the engine's addresses up to date, and dials members until all are connected.
pub(in crate::net) async fn link_members(hub: Arc<Hub>) {
    let mut changes = hub.link_changes();
    let mut retries = hub.retries();
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES));
    let mut places = Places::default();
    let mut upkeep = hub.few_links.then(Upkeep::new);
    let mut under_way = JoinSet::new();
    while !hub.is_stopping() {
        changes.mark_unchanged();
        places.tell(&hub);
        let spare = upkeep.as_mut().and_then(|upkeep| upkeep.run(&hub));
        let next = if hub.net.dial_members { plan(&hub) } else { Plan::default() };
        for member in next.now {
            let call = call(hub.clone(), member, handshakes.clone());
            under_way.spawn(node_task(call.instrument(hub.span())));
        }
        let now = hub.now().mono;
        let waits = next.then.into_iter().chain(spare).map(|at| at.saturating_sub(now));
        let pause = waits.fold(env::until_tick(hub.started), Duration::min);
        tokio::select! {
            () = sleep(pause) => {}
            Some(ended) = under_way.join_next() => {
                if let Ok((name, was_linked)) = ended {
                    with_calls(&hub, |calls, now| calls.ended(&name, was_linked, now, &mut spread_below));
                }
            }
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                sleep(GATHER).await;
            }
            _ = retries.changed() => with_calls(&hub, |calls, now| calls.retry_now(now, &mut spread_below)),
        }
    }
}

/// Returns the members to dial now.
fn plan(hub: &Hub) -> Plan {
    let least = hub.links().demand();
    let members = hub.read(|engine| engine.wanted_members(least));
    let links = hub.links().live.keys().cloned().collect();
    let is_barred = |name: &String| hub.links().peers.is_removed(name) || hub.is_barred(Some(name));
    let barred = members.iter().map(|member| &member.name).filter(|name| is_barred(name)).cloned().collect();
    with_calls(hub, |calls, now| calls.plan(members, &links, &barred, now, &mut spread_below))
}

fn with_calls<R>(hub: &Hub, action: impl FnOnce(&mut Calls, Duration) -> R) -> R {
    let backoff = Backoff::new(hub.net.dial_backoff_min, hub.net.dial_backoff_max);
    hub.root.output(hub, |engine, now| action(engine.calls(backoff), now.mono))
}

/// The addresses that were last passed to the engine.
#[derive(Default)]
struct Places {
    own: Option<SocketAddr>,
    peers: BTreeMap<PeerId, SocketAddr>,
}

impl Places {
    /// Passes changed local and peer addresses to the engine.
    fn tell(&mut self, hub: &Hub) {
        let own = hub.address();
        if self.own != Some(own) {
            self.own = Some(own);
            let is_one = !own.ip().is_unspecified();
            let addresses = if is_one { vec![own.to_string()] } else { Vec::new() };
            hub.input(|engine, now| engine.set_addresses(addresses, now));
        }
        let peers: BTreeMap<_, _> =
            hub.links().live.values().map(|link| (link.peer, link.address())).collect();
        for (peer, address) in &peers {
            // The engine learnt the first address when the peer was linked.
            if self.peers.get(peer).is_some_and(|before| before != address) {
                hub.input(|engine, now| engine.saw(*peer, address.to_string(), now));
            }
        }
        self.peers = peers;
    }
}

/// Dials a member, and serves the link until it closes. Returns the member's name and whether the link was stable.
async fn call(hub: Arc<Hub>, member: Member, handshakes: Arc<Semaphore>) -> (String, bool) {
    let permit = handshakes.acquire_owned().await;
    if hub.is_linked(Some(&member.name), None) {
        return (member.name, false);
    }
    let greeted = {
        let _under_way = UnderWay::begin(&hub);
        dial_all(&hub, &member).await
    };
    drop(permit);
    match greeted {
        Ok(greeted) => {
            let begun = env::instant();
            let was_linked = serve(&hub, greeted, None).await.is_ok();
            // A short-lived link counts as a failure, because a member that rejects this node closes it immediately.
            (member.name, was_linked && begun.elapsed() >= GOOD_LINK.min(hub.net.dial_backoff_max))
        }
        Err(failed) => {
            hub.links().counts.dials_failed += 1;
            tracing::debug!(peer = %member.name, addresses = ?member.addresses, error = %failed.error, "member not reached");
            (member.name, false)
        }
    }
}

/// Dials all addresses of a member with staggered starts. Returns the first successful connection.
async fn dial_all(hub: &Arc<Hub>, member: &Member) -> Result<Greeted, HandshakeError> {
    let mut found = Vec::new();
    for address in &member.addresses {
        found.extend(look_up(hub, address).await.unwrap_or_default());
    }
    let own = hub.address();
    let mut found = usable(&found, own);
    // The address of this node may have belonged to the member before.
    found.retain(|address| *address != own);
    let mut attempts = JoinSet::new();
    for (address, place) in found.into_iter().zip(0..) {
        let hub = hub.clone();
        let name = member.name.clone();
        let attempt = async move {
            sleep(NEXT_ADDRESS * place).await;
            reach(&hub, address, ExpectedPeer::Member(&name)).await
        };
        attempts.spawn(node_task(attempt.in_current_span()));
    }
    let mut failure = LinkError::Unresolved.into();
    while let Some(ended) = attempts.join_next().await {
        match ended {
            Ok(Ok(greeted)) => return Ok(greeted),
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

    #[test]
    fn members_that_were_never_linked_are_dialled_at_a_limited_rate() {
        let mut config = Config::new("c");
        (config.name, config.missed_after, config.max_peers) =
            ("a".to_owned(), Duration::from_secs(10), 2_000);
        let mut calls = Calls::new(&config, Backoff::new(GATHER, Duration::from_secs(1)));
        let member = |at| Member {
            name: format!("m{at:04}"),
            addresses: vec![format!("m{at}:1")],
            state: MemberState::Here,
            has_stopped: false,
        };
        let mut dial = |linked: &[Member], seconds| {
            let links = linked.iter().map(|member| member.name.clone()).collect();
            let (wanted, now) = ((0..1_000).map(member).collect(), Duration::from_secs(seconds));
            calls.plan(wanted, &links, &[].into(), now, &mut spread_below).now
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
