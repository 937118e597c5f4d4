//! Links to all members, also to those that the configuration does not name.
//!
//! The engine keeps the member list. This task dials the members without a link. Of two nodes that were
//! never linked, the one with the lower name dials first. After a lost link, the side that had dialled dials
//! again. The other side waits for half of [`Config::missed_after`](crate::proto::Config::missed_after)
//! before it dials too. A node with few links does this with its neighbours only, see [`few`](super::overlay).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::Instrument;

use super::configured::{UnderWay, reach};
use super::dns::{look_up, usable};
use super::overlay::Upkeep;
use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::table::GOOD_LINK;
use crate::net::tasks::handshake::{ExpectedPeer, Greeted, HandshakeError, in_time, serve};
use crate::net::transport::link_error::LinkError;
use crate::proto::{Member, PeerId};

/// The number of concurrent handshakes with members.
const HANDSHAKES: usize = 16;
/// The interval between reads of the table if there are no events.
const LOOK: Duration = Duration::from_secs(1);
/// Changes of links are gathered for this long.
const GATHER: Duration = Duration::from_millis(10);
/// The head start of the node with the lower name.
const HEAD_START: Duration = Duration::from_secs(1);
/// The number of members that a node may dial at once without ever having had a link to them.
const STRANGERS: u32 = 128;
/// After these, it dials one such member in this time. Peers name the addresses, and could name those of anybody.
const NEXT_STRANGER: Duration = Duration::from_secs(1);
/// The delay between two addresses of one member.
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// Tells the engine the addresses of the nodes, and dials members until all are linked.
pub(in crate::net) async fn link_members(hub: Arc<Hub>) {
    let (mut changes, mut retries) = (hub.link_changes(), hub.retries());
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES));
    let patience = hub.read(|engine| engine.config().missed_after) / 2;
    let (mut places, mut calls) = (Places::default(), Calls::new(&hub, patience));
    let mut upkeep = hub.few_links.then(|| Upkeep::new(2 * patience));
    let mut under_way = JoinSet::new();
    while !hub.is_stopping() {
        changes.mark_unchanged();
        places.tell(&hub);
        let spare = upkeep.as_mut().and_then(|upkeep| upkeep.run(&hub));
        let next = if hub.net.dial_members { calls.plan(&hub) } else { Plan::default() };
        for member in next.now {
            let call = call(hub.clone(), member, handshakes.clone());
            under_way.spawn(call.instrument(hub.span()));
        }
        let look = env::instant() + LOOK;
        tokio::select! {
            () = sleep_until(next.then.into_iter().chain(spare).fold(look, Instant::min)) => {}
            Some(ended) = under_way.join_next() => {
                if let Ok((name, was_linked)) = ended {
                    calls.ended(&name, was_linked);
                }
            }
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                sleep(GATHER).await;
            }
            _ = retries.changed() => calls.retry_now(),
        }
    }
}

/// The addresses that the engine was told.
#[derive(Default)]
struct Places {
    own: Option<SocketAddr>,
    peers: BTreeMap<PeerId, SocketAddr>,
}

impl Places {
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

/// The times at which to dial the members.
struct Calls {
    own: String,
    backoff: (Duration, Duration),
    /// How long the other side of a lost link may take to dial again.
    patience: Duration,
    members: BTreeMap<String, Call>,
    strangers: Allowance,
}

/// Limits the rate of calls to members that were never linked.
#[derive(Default)]
struct Allowance {
    /// The time at which all earlier calls are paid for.
    paid: Option<Instant>,
}

impl Allowance {
    /// Counts a call, if it is allowed.
    fn take(&mut self, now: Instant) -> bool {
        let paid = self.paid.map_or(now, |paid| paid.max(now)) + NEXT_STRANGER;
        let is_allowed = paid - now <= STRANGERS * NEXT_STRANGER;
        if is_allowed {
            self.paid = Some(paid);
        }
        is_allowed
    }

    /// A call that found its member costs nothing.
    fn give_back(&mut self) {
        self.paid = self.paid.and_then(|paid| paid.checked_sub(NEXT_STRANGER));
    }
}

struct Call {
    addresses: Vec<String>,
    is_linked: bool,
    was_ever_linked: bool,
    /// An attempt is in progress, or its link still exists.
    is_under_way: bool,
    backoff: Duration,
    due: Instant,
}

/// Which members to dial now, and when to look again.
#[derive(Default)]
struct Plan {
    now: Vec<Member>,
    then: Option<Instant>,
}

impl Calls {
    fn new(hub: &Hub, patience: Duration) -> Self {
        let backoff = (hub.net.dial_backoff_min, hub.net.dial_backoff_max);
        Self {
            own: hub.name.clone(),
            backoff,
            patience,
            members: BTreeMap::new(),
            strangers: Allowance::default(),
        }
    }

    fn plan(&mut self, hub: &Hub) -> Plan {
        let least = hub.links().demand();
        let (members, most) =
            hub.read(|engine| (engine.wanted_members(least), engine.config().most_dialled()));
        let links: Vec<String> = hub.links().live.keys().cloned().collect();
        // A node with few links wants only members that it needs. It dials them from its reserve, one at a time.
        let has_reserve = hub.few_links && links.len() < hub.read(|engine| engine.config().max_peers);
        let room = most.saturating_sub(links.len()).max(has_reserve.into());
        let is_linked = |name: &str| links.binary_search_by(|link| link.as_str().cmp(name)).is_ok();
        let is_barred = |name: &str| hub.links().peers.is_removed(name) || hub.is_barred(Some(name));
        let now = env::instant();
        let mut plan = self.choose(members, is_linked, is_barred, now);
        self.limit(&mut plan.now, room, now);
        plan
    }

    /// Keeps the members that may be dialled. The others stay due.
    fn limit(&mut self, due: &mut Vec<Member>, mut room: usize, now: Instant) {
        due.retain(|member| {
            let Some(call) = self.members.get_mut(&member.name) else { return false };
            call.is_under_way = room > 0 && (call.was_ever_linked || self.strangers.take(now));
            room -= usize::from(call.is_under_way);
            call.is_under_way
        });
    }

    /// Returns the members that are due. The one with the longest wait comes first.
    fn choose(
        &mut self,
        members: Vec<Member>,
        is_linked: impl Fn(&str) -> bool,
        is_barred: impl Fn(&str) -> bool,
        now: Instant,
    ) -> Plan {
        let mut known = std::mem::take(&mut self.members);
        let (mut due, mut then) = (Vec::new(), None);
        for member in members {
            let is_linked = is_linked(&member.name);
            let old = known.remove(&member.name);
            let mut call = old.unwrap_or_else(|| self.first(&member, now));
            if call.addresses != member.addresses {
                call.addresses.clone_from(&member.addresses);
                (call.due, call.backoff) = (call.due.min(now + spread_below(self.backoff.0)), self.backoff.0);
            }
            if call.is_linked && !is_linked && !call.is_under_way {
                // The side that had dialled dials again.
                (call.due, call.backoff) = (now + spread_below(self.patience), self.backoff.0);
            }
            if is_linked && !std::mem::replace(&mut call.was_ever_linked, true) {
                self.strangers.give_back();
            }
            call.is_linked = is_linked;
            if !is_linked && !call.is_under_way && !member.addresses.is_empty() && !is_barred(&member.name) {
                if call.due <= now {
                    call.is_under_way = true;
                    due.push((call.due, member.name.clone(), member.clone()));
                } else {
                    then = Some(then.map_or(call.due, |then: Instant| then.min(call.due)));
                }
            }
            self.members.insert(member.name, call);
        }
        // Keep the attempts for members that the table no longer has, until they end.
        let ending = known.into_iter().filter(|(_, call)| call.is_under_way);
        self.members.extend(ending);
        due.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        Plan { now: due.into_iter().map(|(_, _, member)| member).collect(), then }
    }

    /// Returns the schedule of a new member.
    fn first(&self, member: &Member, now: Instant) -> Call {
        let (backoff, _) = self.backoff;
        let head_start = if self.own < member.name { Duration::ZERO } else { HEAD_START };
        Call {
            addresses: member.addresses.clone(),
            is_linked: false,
            was_ever_linked: false,
            is_under_way: false,
            backoff,
            due: now + head_start + spread_below(backoff),
        }
    }

    /// Records a failed attempt or the end of its link.
    fn ended(&mut self, name: &str, was_linked: bool) {
        let Some(call) = self.members.get_mut(name) else { return };
        (call.is_under_way, call.is_linked) = (false, false);
        if was_linked {
            call.backoff = self.backoff.0;
        }
        call.due = env::instant() + spread_below(call.backoff);
        call.backoff = (2 * call.backoff).min(self.backoff.1);
    }

    /// Makes all members due soon, because the network may work again.
    fn retry_now(&mut self) {
        let now = env::instant();
        for call in self.members.values_mut() {
            (call.due, call.backoff) = (call.due.min(now + spread_below(self.backoff.0)), self.backoff.0);
        }
    }
}

/// Dials a member, and serves the link while it lasts. Returns the name and whether there was a link.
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
            // A member that refuses this node does so at once.
            (member.name, was_linked && begun.elapsed() >= GOOD_LINK.min(hub.net.dial_backoff_max))
        }
        Err(failed) => {
            hub.links().counts.dials_failed += 1;
            tracing::debug!(peer = %member.name, addresses = ?member.addresses, error = %failed.error, "member not reached");
            (member.name, false)
        }
    }
}

/// Dials all addresses of a member, one shortly after the other. Returns the first connection.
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
        let (hub, name) = (hub.clone(), member.name.clone());
        let attempt = async move {
            sleep(NEXT_ADDRESS * place).await;
            in_time(&hub, reach(&hub, address, ExpectedPeer::Member(&name))).await
        };
        attempts.spawn(attempt.in_current_span());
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
    use crate::proto::MemberState;

    const MIN: Duration = Duration::from_millis(100);
    const MAX: Duration = Duration::from_millis(800);
    const PATIENCE: Duration = Duration::from_secs(5);

    fn calls(own: &str) -> Calls {
        Calls {
            own: own.to_owned(),
            backoff: (MIN, MAX),
            patience: PATIENCE,
            members: BTreeMap::new(),
            strangers: Allowance::default(),
        }
    }

    fn chosen(calls: &mut Calls, members: &[(&str, &str)], linked: &[&str], now: Instant) -> Vec<String> {
        let member = |(name, address): &(&str, &str)| Member {
            name: (*name).to_owned(),
            addresses: Some((*address).to_owned())
                .into_iter()
                .filter(|address| !address.is_empty())
                .collect(),
            state: MemberState::Here,
        };
        let members = members.iter().map(member).collect();
        let plan = calls.choose(members, |name| linked.contains(&name), |name| name == "barred", now);
        plan.now.into_iter().map(|member| member.name).collect()
    }

    #[test]
    fn the_lower_name_dials_first_and_the_side_that_dialled_dials_again() {
        let (mut calls, begun) = (calls("m"), env::instant());
        let members = [("a", "a:1"), ("z", "z:1"), ("barred", "b:1"), ("nowhere", "")];
        assert!(chosen(&mut calls, &members, &[], begun).is_empty(), "each waits for a random moment");
        assert_eq!(chosen(&mut calls, &members, &[], begun + MIN), ["z"]);
        assert_eq!(chosen(&mut calls, &members, &[], begun + HEAD_START + MIN), ["a"], "z is under way");
        assert!(chosen(&mut calls, &members, &["a", "z"], begun + 2 * HEAD_START).is_empty());
        // The links to `a` and `z` are lost. This node had dialled `z` only.
        calls.ended("a", false);
        assert!(chosen(&mut calls, &members, &["a"], env::instant()).is_empty());
        calls.ended("z", true);
        let lost = env::instant();
        assert!(chosen(&mut calls, &members, &[], lost).is_empty());
        assert_eq!(chosen(&mut calls, &members, &[], lost + MIN), ["z"]);
        assert_eq!(chosen(&mut calls, &members, &[], lost + PATIENCE), ["a"]);
    }

    #[test]
    fn members_that_were_never_linked_are_dialled_at_a_limited_rate() {
        let (mut calls, begun) = (calls("a"), env::instant());
        let member = |at| Member {
            name: format!("m{at:04}"),
            addresses: vec![format!("m{at}:1")],
            state: MemberState::Here,
        };
        let mut dial = |linked: &[Member], now| {
            let is_linked = |name: &str| linked.iter().any(|member| member.name == name);
            let mut due = calls.choose((0..1_000).map(member).collect(), is_linked, |_| false, now).now;
            calls.limit(&mut due, usize::MAX, now);
            due
        };
        let known = [member(999)];
        assert!(dial(&known, begun).is_empty());
        let first = dial(&known, begun + MIN);
        assert_eq!(first.len(), 128);
        assert_eq!(dial(&known, begun + MIN + 3 * NEXT_STRANGER).len(), 3);
        assert_eq!(dial(&first[..5], begun + MIN + 3 * NEXT_STRANGER).len(), 5, "five have answered");
        let later = dial(&first[..5], begun + MIN + 3 * NEXT_STRANGER + PATIENCE);
        assert_eq!((later.len(), later.contains(&known[0])), (6, true), "a lost link needs no allowance");
    }

    #[test]
    fn attempts_become_rare_until_the_member_is_elsewhere() {
        let mut calls = calls("a");
        let begun = env::instant();
        chosen(&mut calls, &[("b", "b:1")], &[], begun);
        for pause in [MIN, 2 * MIN, 4 * MIN, MAX, MAX] {
            assert_eq!(chosen(&mut calls, &[("b", "b:1")], &[], begun + 2 * MAX), ["b"]);
            calls.ended("b", false);
            let wait = calls.members["b"].due - env::instant();
            assert!(wait <= pause && wait >= pause.mul_f64(0.4), "{wait:?} of {pause:?}");
        }
        let now = env::instant();
        assert!(chosen(&mut calls, &[("b", "b:2")], &[], now).is_empty());
        assert_eq!(chosen(&mut calls, &[("b", "b:2")], &[], now + MIN), ["b"]);
    }
}
