//! Decides when a node dials members, and when it closes spare links. The driver and the simulator execute the plan.
//!
//! Of two nodes that were never linked, the one with the lower name dials first. After a lost link, the side that had
//! dialled dials again. The other side waits for half of [`Config::missed_after`] before it dials too. A node with few
//! links does this with its neighbours only.
//!
//! A failed dial costs about 6 kB, and a fleet has many former members. So the members that are unreachable, or have
//! not responded for a long time, share one rate limit. Members that shut down gracefully have the lowest priority,
//! because they dial the cluster themselves when they restart.
//!
//! # Further links of a node with few links
//!
//! - A node keeps dialling a neighbour that it has bypassed, so they reconnect after a partition.
//! - A node contacts random configured peers, first after a second and later every five minutes, so that subclusters that never
//!   met discover each other.
//! - `replicated` opens extra links, because acks travel only over direct links, and counts aggregated by others could not be
//!   verified.
//! - A node that needs escrow rights links to other holders of rights for 30 seconds, because its neighbours may have none.
//! - The member with the lowest name contacts all others, 48 at a time, because a stability round needs a direct response from
//!   each. It may lack the links for that, so the others take turns in name order if tombstones remain.
//!
//! The dialling side closes an unneeded link after `missed_after`. A node with more than half of `max_peers` links also closes
//! inbound ones, so that a seed node has free capacity.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::member::{Member, MemberState};
use crate::proto::backoff::Backoff;
use crate::proto::config::Config;
use crate::proto::token_bucket::TokenBucket;

/// The head start of the node with the lower name.
const HEAD_START: Duration = Duration::from_secs(1);
/// The burst size for dials to members that were never linked.
const FIRST_DIAL_BURST: u32 = 128;
/// The interval between such dials after the burst. Peers supply the addresses, and could otherwise direct a flood at a
/// third party.
const FIRST_DIAL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of dials to all absent members together within the longest backoff. By default, that is one in ten
/// seconds.
const ABSENT_DIALS: u32 = 3;
/// One in this many dials prefers a member that shut down gracefully, because its next incarnation may know no address.
const STOPPED_TURN: u32 = 9;

/// How long a spare link stays if the node has many links. New members have the member list by then.
const CROWDED_LINGER: Duration = Duration::from_millis(250);

/// Returns a random duration between half of its argument and the whole.
type Jitter<'a> = &'a mut dyn FnMut(Duration) -> Duration;

/// The times at which to dial the members.
#[derive(Debug)]
pub(crate) struct DialSchedule {
    local_name: String,
    /// The back-off of a member before its first failure.
    backoff: Backoff,
    /// How long the other side of a lost link may take to dial again.
    redial_delay: Duration,
    /// The link count at which the node stops dialling.
    dial_limit: usize,
    /// A node with few links wants only members that it needs. It dials one at a time up to this number of links.
    reserve: usize,
    members: BTreeMap<String, DialState>,
    first_dials: FirstDialLimiter,
    /// The budget for absent members.
    absent_budget: TokenBucket,
    /// The number of dials charged to that budget.
    turns: u32,
    /// Whether first attempts skip their delay, because the node is shutting down.
    pub(crate) is_urgent: bool,
}

/// Limits the rate of dials to members that were never linked.
#[derive(Debug, Default)]
struct FirstDialLimiter(TokenBucket);

impl FirstDialLimiter {
    /// Takes a token for one dial. Returns `false` if none is left.
    fn try_acquire(&mut self, now: Duration) -> bool {
        let is_allowed = self.0.debt(now) + FIRST_DIAL_INTERVAL <= FIRST_DIAL_BURST * FIRST_DIAL_INTERVAL;
        if is_allowed {
            self.0.charge(FIRST_DIAL_INTERVAL, now);
        }
        is_allowed
    }

    /// Returns the token of a successful dial.
    fn refund(&mut self) {
        self.0.refund(FIRST_DIAL_INTERVAL);
    }
}

#[derive(Debug)]
struct DialState {
    addresses: Vec<String>,
    is_linked: bool,
    was_ever_linked: bool,
    /// Whether the member has had neither a link nor a failed attempt since its last sign of life.
    is_untried: bool,
    /// An attempt is in progress, or its link still exists.
    is_active: bool,
    backoff: Backoff,
    due: Duration,
    is_unreachable: bool,
    /// The time of the last link, or of the last gossip that showed the member running.
    last_seen: Duration,
    /// The time of the last attempt or link. `None` after a sign of life, which allows one dial outside the budget.
    last_attempt: Option<Duration>,
    /// The cost of the last attempt in the budget. It is refunded if the attempt succeeds.
    charged: Duration,
}

impl DialState {
    /// Resets the back-off, and brings the next attempt forward.
    fn retry_now(&mut self, now: Duration, jitter: Jitter<'_>) {
        self.backoff.reset();
        self.due = self.due.min(now + jitter(initial_delay(self.backoff)));
        self.last_attempt = None;
    }

    /// Applies the member's current row. Retries soon if the member has new addresses or is reachable again.
    fn update(&mut self, member: &Member, now: Duration, jitter: Jitter<'_>) {
        let was_unreachable =
            std::mem::replace(&mut self.is_unreachable, member.state == MemberState::Missed);
        if self.addresses != member.addresses || was_unreachable && !self.is_unreachable {
            self.addresses.clone_from(&member.addresses);
            self.last_seen = now;
            self.is_untried = true;
            self.retry_now(now, jitter);
        }
    }

    /// Returns the dial priority of an absent member, or `None` for any other member. The priority is the fraction of
    /// its absence that has passed since the last dial. So dials become rarer over time, but never stop.
    fn priority(&self, now: Duration, redial_delay: Duration) -> Option<(u128, Duration)> {
        let absence = now.saturating_sub(self.last_seen);
        let tried = self.last_attempt?;
        if !self.is_unreachable && absence < 4 * redial_delay {
            return None;
        }
        let untried = now.saturating_sub(tried);
        let share = ((untried.as_nanos() + 1) << 32) / (absence.as_nanos() + 1);
        Some((share, self.last_seen))
    }
}

fn initial_delay(mut backoff: Backoff) -> Duration {
    backoff.reset();
    backoff.next_delay()
}

/// The members to dial now, and the time of the next plan.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) dial_now: Vec<Member>,
    pub(crate) next_at: Option<Duration>,
}

impl DialSchedule {
    pub(crate) fn new(config: &Config, backoff: Backoff) -> Self {
        Self {
            local_name: config.name.clone(),
            backoff,
            redial_delay: config.missed_after / 2,
            dial_limit: config.dial_limit(),
            reserve: if config.few_links { config.max_peers } else { 0 },
            members: BTreeMap::new(),
            first_dials: FirstDialLimiter::default(),
            absent_budget: TokenBucket::default(),
            turns: 0,
            is_urgent: false,
        }
    }

    /// Chooses among the wanted members. The caller reports the end of each attempt with [`ended`](Self::ended).
    pub(crate) fn plan(
        &mut self,
        wanted: Vec<Member>,
        links: &BTreeSet<String>,
        barred: &BTreeSet<String>,
        now: Duration,
        jitter: Jitter<'_>,
    ) -> Plan {
        let mut plan = self.choose(wanted, links, barred, now, jitter);
        let has_reserve = links.len() < self.reserve;
        let capacity = self.dial_limit.saturating_sub(links.len()).max(has_reserve.into());
        self.limit(&mut plan.dial_now, capacity, now);
        plan
    }

    /// Keeps the members that may be dialled. The others stay due.
    fn limit(&mut self, due: &mut Vec<Member>, mut capacity: usize, now: Duration) {
        let interval = self.backoff.longest() / ABSENT_DIALS;
        let chosen = self.choose_absent(due, interval, now);
        due.retain(|member| {
            let Some(dial) = self.members.get_mut(&member.name) else { return false };
            let is_chosen = chosen.as_ref() == Some(&member.name);
            let is_allowed = is_chosen || dial.priority(now, self.redial_delay).is_none();
            dial.is_active =
                capacity > 0 && is_allowed && (dial.was_ever_linked || self.first_dials.try_acquire(now));
            if !dial.is_active {
                return false;
            }
            capacity -= 1;
            dial.last_attempt = Some(now);
            dial.charged = interval.saturating_mul(if is_chosen { member.addresses.len() as u32 } else { 0 });
            self.absent_budget.charge(dial.charged, now);
            self.turns = self.turns.wrapping_add(is_chosen.into());
            true
        });
    }

    /// Returns the absent member to dial next, if the budget allows a dial.
    fn choose_absent(&self, due: &[Member], interval: Duration, now: Duration) -> Option<String> {
        let prefers_stopped = self.turns % STOPPED_TURN == STOPPED_TURN - 1;
        let ranks = due.iter().filter_map(|member| {
            let (share, seen) = self.members.get(&member.name)?.priority(now, self.redial_delay)?;
            // Every second dial goes to the most recently lost member, however many older ones wait.
            let share = if self.turns.is_multiple_of(2) { 0 } else { share };
            Some((member.has_stopped == prefers_stopped, share, seen, &member.name, member.has_stopped))
        });
        let (.., name, has_stopped) = ranks.max()?;
        // A dial to a stopped member must leave budget for one more, so that it does not delay reconnecting after a
        // partition.
        let allowed = if has_stopped && !prefers_stopped { Duration::ZERO } else { interval };
        (self.absent_budget.debt(now) <= allowed).then(|| name.clone())
    }

    /// Returns the members that are due. The one with the longest wait comes first.
    fn choose(
        &mut self,
        members: Vec<Member>,
        links: &BTreeSet<String>,
        barred: &BTreeSet<String>,
        now: Duration,
        jitter: Jitter<'_>,
    ) -> Plan {
        let mut known = std::mem::take(&mut self.members);
        let mut due = Vec::new();
        let mut next_at = None;
        for member in members {
            let is_linked = links.contains(&member.name);
            let old = known.remove(&member.name);
            let mut dial = old.unwrap_or_else(|| self.initial_state(&member, now, jitter));
            dial.update(&member, now, jitter);
            if is_linked {
                dial.last_seen = now;
                self.absent_budget.refund(std::mem::take(&mut dial.charged));
                dial.last_attempt = Some(now);
            }
            if dial.is_linked && !is_linked && !dial.is_active {
                // The side that had dialled dials again.
                dial.due = now + jitter(self.redial_delay);
                dial.backoff.reset();
            }
            if is_linked && !std::mem::replace(&mut dial.was_ever_linked, true) {
                self.first_dials.refund();
            }
            dial.is_linked = is_linked;
            dial.is_untried &= !is_linked && !barred.contains(&member.name);
            let needs_dial = !is_linked && !dial.is_active;
            if needs_dial && !member.addresses.is_empty() && !barred.contains(&member.name) {
                if dial.due <= now || self.is_urgent && dial.is_untried {
                    dial.is_active = true;
                    due.push((dial.due, member.clone()));
                } else {
                    next_at = Some(next_at.map_or(dial.due, |then: Duration| then.min(dial.due)));
                }
            }
            self.members.insert(member.name, dial);
        }
        // Keep the attempts for members that the table no longer has, until they end.
        let ending = known.into_iter().filter(|(_, dial)| dial.is_active);
        self.members.extend(ending);
        due.sort_by(|a, b| (a.0, &a.1.name).cmp(&(b.0, &b.1.name)));
        Plan { dial_now: due.into_iter().map(|(_, member)| member).collect(), next_at }
    }

    /// Returns the schedule of a new member.
    fn initial_state(&self, member: &Member, now: Duration, jitter: Jitter<'_>) -> DialState {
        let head_start = if self.local_name < member.name { Duration::ZERO } else { HEAD_START };
        let is_unreachable = member.state == MemberState::Missed;
        DialState {
            addresses: member.addresses.clone(),
            is_unreachable,
            last_seen: now,
            last_attempt: is_unreachable.then_some(now),
            charged: Duration::ZERO,
            is_linked: false,
            was_ever_linked: false,
            is_untried: true,
            is_active: false,
            backoff: self.backoff,
            due: now + head_start + jitter(initial_delay(self.backoff)),
        }
    }

    /// Returns the members whose attempt has not ended, and whether each had a link at the last plan.
    #[cfg(feature = "sim")]
    pub(crate) fn active_dials(&self) -> Vec<(String, bool)> {
        let active = self.members.iter().filter(|(_, dial)| dial.is_active);
        active.map(|(name, dial)| (name.clone(), dial.is_linked)).collect()
    }

    /// Returns whether the first attempt to dial a reachable member has yet to begin or to end.
    #[cfg(feature = "quic")]
    pub(crate) fn is_untried(&self, member: &Member) -> bool {
        member.state == MemberState::Here
            && !member.addresses.is_empty()
            && self.members.get(&member.name).is_none_or(|dial| dial.is_untried)
    }

    /// Records a failed attempt or the end of its link.
    pub(crate) fn ended(&mut self, name: &str, was_linked: bool, now: Duration, jitter: Jitter<'_>) {
        let Some(dial) = self.members.get_mut(name) else { return };
        dial.is_active = false;
        dial.is_linked = false;
        dial.is_untried = false;
        if was_linked {
            dial.backoff.reset();
        }
        dial.due = now + jitter(dial.backoff.next_delay());
    }

    /// Makes all members due soon, because the network may work again.
    #[cfg(feature = "quic")]
    pub(crate) fn retry_now(&mut self, now: Duration, jitter: Jitter<'_>) {
        for dial in self.members.values_mut() {
            dial.retry_now(now, jitter);
        }
    }
}

/// Returns when to close a link that has been spare since `since`, or `None` if the peer closes it.
///
/// The side that dialled closes a link. It waits first, so that a briefly unreachable member keeps its links. A node
/// with many links also closes incoming ones, so it always has capacity for new members that know only this node.
pub(crate) fn spare_link_deadline(
    since: Duration,
    has_dialled: bool,
    links: usize,
    config: &Config,
) -> Option<Duration> {
    if links > config.max_peers / 2 {
        return Some(since.saturating_add(config.missed_after.min(CROWDED_LINGER)));
    }
    has_dialled.then(|| since.saturating_add(config.missed_after))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN: Duration = Duration::from_millis(100);
    const MAX: Duration = Duration::from_millis(800);
    const REDIAL_DELAY: Duration = Duration::from_secs(5);

    fn calls(own: &str) -> DialSchedule {
        let mut config = Config::new("c");
        (config.name, config.missed_after) = (own.to_owned(), 2 * REDIAL_DELAY);
        DialSchedule::new(&config, Backoff::new(MIN, MAX))
    }

    /// Plans without jitter.
    fn chosen(
        calls: &mut DialSchedule,
        members: &[(&str, &str)],
        linked: &[&str],
        now: Duration,
    ) -> Vec<String> {
        let member = |(name, address): &(&str, &str)| Member {
            name: (*name).to_owned(),
            addresses: address.split_terminator(',').map(str::to_owned).collect(),
            state: MemberState::Here,
            has_stopped: false,
        };
        let links = linked.iter().map(|name| (*name).to_owned()).collect();
        let barred = BTreeSet::from(["barred".to_owned()]);
        let plan = calls.plan(members.iter().map(member).collect(), &links, &barred, now, &mut |pause| pause);
        plan.dial_now.into_iter().map(|member| member.name).collect()
    }

    #[test]
    fn the_lower_name_dials_first_and_the_side_that_dialled_dials_again() {
        let mut calls = calls("m");
        let members = [("a", "a:1"), ("z", "z:1"), ("barred", "b:1"), ("nowhere", "")];
        assert!(chosen(&mut calls, &members, &[], Duration::ZERO).is_empty(), "each waits for a moment");
        assert_eq!(chosen(&mut calls, &members, &[], MIN), ["z"]);
        assert_eq!(chosen(&mut calls, &members, &[], HEAD_START + MIN), ["a"], "z is under way");
        let lost = 2 * HEAD_START;
        assert!(chosen(&mut calls, &members, &["a", "z"], lost).is_empty());
        // The links to `a` and `z` are lost. This node had dialled `z` only.
        calls.ended("a", false, lost, &mut |pause| pause);
        assert!(chosen(&mut calls, &members, &["a"], lost).is_empty());
        calls.ended("z", true, lost, &mut |pause| pause);
        assert!(chosen(&mut calls, &members, &[], lost).is_empty());
        assert_eq!(chosen(&mut calls, &members, &[], lost + MIN), ["z"]);
        assert_eq!(chosen(&mut calls, &members, &[], lost + REDIAL_DELAY), ["a"]);
    }

    #[test]
    fn absent_members_share_one_budget_which_prefers_the_latest_loss() {
        let mut calls = DialSchedule::new(&Config::new("c"), Backoff::new(MIN, Duration::from_secs(30)));
        let mut counts = BTreeMap::<String, u32>::new();
        for second in 0..7_200 {
            let now = Duration::from_secs(second);
            // Half of the members look present, like devices that only another node reaches. The last one is lost later.
            let members = (0..40 + u32::from(second >= 3_600)).map(|at| Member {
                name: format!("m{at}"),
                addresses: vec![format!("m{at}:1")],
                state: if at % 2 == 0 { MemberState::Missed } else { MemberState::Here },
                has_stopped: false,
            });
            for member in
                calls.plan(members.collect(), &[].into(), &[].into(), now, &mut |pause| pause).dial_now
            {
                calls.ended(&member.name, false, now, &mut |pause| pause);
                *counts.entry(member.name).or_default() += u32::from(second >= 3_600);
            }
        }
        assert_eq!(counts.values().sum::<u32>(), 360, "{counts:?}");
        let latest = counts.remove("m40").expect("it was dialled");
        assert_eq!(counts.len(), 40);
        assert!(
            latest >= 80 && counts.values().all(|count| (1..=latest).contains(count)),
            "{latest}, {counts:?}"
        );
    }

    #[test]
    fn attempts_become_rare_until_the_member_is_elsewhere() {
        let (mut calls, mut now) = (calls("a"), MIN);
        chosen(&mut calls, &[("b", "b:1")], &[], Duration::ZERO);
        for pause in [MIN, 2 * MIN, 4 * MIN, MAX, MAX] {
            assert_eq!(chosen(&mut calls, &[("b", "b:1")], &[], now), ["b"]);
            calls.ended("b", false, now, &mut |pause| pause);
            assert_eq!(calls.members["b"].due, now + pause);
            now += pause;
        }
        now -= MAX;
        assert!(chosen(&mut calls, &[("b", "b:2")], &[], now).is_empty());
        assert_eq!(chosen(&mut calls, &[("b", "b:2")], &[], now + MIN), ["b"]);
    }
}
