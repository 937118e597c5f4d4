//! Decides when a node retires a member automatically, with [`retire_after`](crate::proto::Config::retire_after).
//!
//! A node cannot tell a dead member from a partitioned one, and a retirement is final. So at most one side of a partition may
//! act (I55):
//!
//! | history | prevented by |
//! |---|---|
//! | the smaller side retires the larger one | a node needs links to most *voters*: the members on its roster that are not replaced |
//! | members shut down, and restart behind a partition | they stay voters |
//! | the smaller side gets some new or restarted members | it needs most of the *witnesses*, whose incarnations ran at the last frame of the absent member; without them, more than two thirds of all |
//! | members without stores depart, and restart on both sides | a member that has ever departed counts only as a witness |
//! | the member list still shows the other side as present | only a link counts, and only one after the deadline |
//! | all links return after an outage, one after the other | the timeout runs only while a majority of voters are present |
//! | the node itself was frozen, and its links only look alive | the timeout restarts after a gap between two checks |
//!
//! A rolling deployment would leave the former pods as the majority. So a graceful shutdown becomes final when a new member
//! *replaces* the stopped one: it joins after the shutdown, and half of the earlier voters acknowledge a roster with its name.
//! The stopped member is one of these voters, so no two sides can have such a half. Only a node that saw the member run can
//! decide this. It marks the member in the member list, so a later node without that mark errs towards more voters.
//!
//! # Example
//!
//! A partition splits five voters into `a, b` and `c, d, e`. The second side has 3 of 5 witnesses, so it
//! retires `a` and `b` after the timeout. Meanwhile, three new members join the first side, which then has 5
//! of 8 voters on its own roster. It still retires no member: it has only 2 of 5 witnesses, and 5 of 8 is
//! less than two thirds.
//!
//! The rule resembles the keep-majority strategy of Akka's split brain resolver, except that the minority
//! keeps running. It is not consensus, because each node counts on its own roster. With five new members, the
//! first side would have 7 of 10 voters, and would act too. `docs/running/members.md` lists the limits.

use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A check that is later by this much shows that the process was paused.
const PROCESS_PAUSE: Duration = Duration::from_secs(5);

/// The present state of a member on the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Contact {
    Linked {
        /// Whether it has sent a frame since the last check.
        has_sent_frame: bool,
        /// Whether it has acknowledged the present roster.
        has_roster: bool,
    },
    /// It has no link to this node, and no node has marked it as unreachable.
    Listed,
    /// It has shut down gracefully, and may restart.
    Stopped,
    /// It has shut down gracefully, and a new member has its vote.
    Replaced,
    Absent,
}

/// The facts about a member at one check.
#[derive(Clone, Copy, Debug)]
pub(in crate::proto) struct Observation {
    pub(in crate::proto) contact: Contact,
    /// A value that changes with each restart, if the member list has one.
    pub(in crate::proto) incarnation: Option<[u8; 4]>,
    /// Whether it has ever returned from a departure. Other nodes may then not count it.
    pub(in crate::proto) has_returned: bool,
}

#[derive(Debug, Default)]
pub(in crate::proto) struct Absences {
    members: BTreeMap<String, Record>,
    /// The absent members that this node cannot retire, because too few members are present.
    pub(in crate::proto) blocked: Vec<String>,
    /// The time since which a majority of voters are present.
    majority_since: Duration,
    /// The time of the next check, after the first one.
    next: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    last: Observation,
    /// The first checks that found the member on the roster, and in its present incarnation.
    joined_at: Duration,
    started_at: Duration,
    /// The last checks at which it was present, was connected, and had sent a frame.
    present_at: Option<Duration>,
    linked_at: Option<Duration>,
    last_frame_at: Option<Duration>,
    /// The number of voters when it was last present. A further voter can replace it.
    voters: Option<usize>,
}

#[derive(Debug, Default)]
pub(in crate::proto) struct Decision {
    pub(in crate::proto) retired: Vec<String>,
    /// Present members whose link a retirement waits for.
    pub(in crate::proto) unproven: Vec<String>,
}

impl Absences {
    pub(in crate::proto) fn due(&self) -> Duration {
        self.next.unwrap_or_default()
    }

    /// Records one observation of each other member on the roster, except the retired and departed ones.
    pub(in crate::proto) fn observe<'a>(
        &mut self,
        others: impl Iterator<Item = (&'a str, Observation)>,
        now: Duration,
    ) {
        let earlier = std::mem::take(&mut self.members);
        let mut revived = 0;
        for (name, observation) in others {
            let mut record = earlier.get(name).copied().unwrap_or_else(|| Record::new(observation, now));
            revived += usize::from(!record.is_voter() && observation.contact != Contact::Replaced);
            record.observe(observation, now);
            self.members.insert(name.to_owned(), record);
        }
        let voters = self.count(|_| true);
        // Subtract this node, which `count` always includes.
        let lost = self.count(|member| member.present_at.is_some() && !member.is_present()) - 1;
        for member in self.members.values_mut() {
            if member.is_present() {
                member.voters = Some(voters);
            } else if member.voters.is_some_and(|voters| 2 * lost > voters) {
                // The loss of most members is an outage and no deployment, so this one will probably restart.
                member.voters = None;
            } else if let Some(voters) = &mut member.voters {
                // A replaced member that restarts is no successor, because it adds no name for the others to acknowledge.
                *voters += revived;
            }
        }
    }

    /// Takes the vote from one stopped member whose successor is acknowledged, and returns its name.
    ///
    /// A node with few links cannot ask a majority of voters, so it relies on the member list.
    pub(in crate::proto) fn replace_next(&mut self, few_links: bool) -> Option<String> {
        let acknowledged = self.count(|member| match member.last.contact {
            Contact::Linked { has_roster, .. } => has_roster,
            contact => few_links && contact == Contact::Listed,
        });
        let missing = self.count(|_| true) - acknowledged;
        let name = self.with_successor().find(|(_, voters)| 2 * missing <= *voters)?.0.clone();
        self.members.get_mut(&name)?.last.contact = Contact::Replaced;
        // The successor has taken a vote, so the number for the present members is one too high.
        let voters = self.count(|_| true);
        for member in self.members.values_mut().filter(|member| member.is_present()) {
            member.voters = Some(voters);
        }
        Some(name)
    }

    /// Returns the retirements that the check at `now` allows. `has_returned` describes this node, as in an
    /// [`Observation`].
    pub(in crate::proto) fn decide(
        &mut self,
        timeout: Duration,
        has_returned: bool,
        now: Duration,
    ) -> Decision {
        let has_majority = self.is_majority(Record::is_present);
        let due = self.next.replace(now.saturating_add(CHECK_INTERVAL));
        // Restart all timeouts, because an absence proves nothing while this node is in a minority or paused.
        if !has_majority || due.is_none_or(|due| now > due.saturating_add(PROCESS_PAUSE)) {
            self.majority_since = now;
        }
        let mut decision = Decision::default();
        self.blocked.clear();
        for (name, absent) in self.members.iter().filter(|(_, member)| !member.is_present()) {
            let since = absent.present_at.unwrap_or(absent.joined_at).max(self.majority_since);
            let deadline = since.saturating_add(timeout);
            if has_majority && deadline > now {
                continue;
            }
            // The member list can be stale, so a supporter must have been connected at or after the deadline.
            let is_proven = |member: &Record| member.is_present() && member.linked_at >= Some(deadline);
            if !has_majority || !self.may_retire(absent, has_returned, Record::is_present) {
                self.blocked.push(name.clone());
            } else if self.may_retire(absent, has_returned, is_proven) {
                decision.retired.push(name.clone());
            } else if decision.unproven.is_empty() {
                let open =
                    self.members.iter().filter(|(_, member)| member.is_present() && !is_proven(member));
                decision.unproven.extend(open.map(|(name, _)| name.clone()));
            }
        }
        let retired_voters = decision.retired.iter().filter(|name| self.members[*name].is_voter());
        debug_assert!(2 * retired_voters.count() < self.count(|_| true), "a majority is never retired");
        decision
    }

    /// Returns whether a replacement waits for acknowledgements of the roster.
    pub(in crate::proto) fn awaits_acks(&self) -> bool {
        self.with_successor().next().is_some()
    }

    /// Returns the number of other members at the last check.
    pub(in crate::proto) fn other_count(&self) -> usize {
        self.members.len()
    }

    /// Returns the stopped members after whose shutdown the voters have grown, each with their earlier number.
    fn with_successor(&self) -> impl Iterator<Item = (&String, usize)> {
        let all = self.count(|_| true);
        let stopped = self.members.iter().filter(|(_, member)| member.last.contact == Contact::Stopped);
        stopped
            .filter_map(|(name, member)| Some((name, member.voters?)))
            .filter(move |(_, voters)| *voters < all)
    }

    /// Returns whether this node and its supporters are enough to retire a member.
    fn may_retire(&self, absent: &Record, has_returned: bool, supports: impl Fn(&Record) -> bool) -> bool {
        // Compare with the last frame, not with the disconnect. A link outlives the start of a partition
        // until it times out, and members that join in between must not become witnesses.
        let witnesses =
            self.count(|member| supports(member) && Some(member.started_at) <= absent.last_frame_at);
        let earlier = self.count(|member| Some(member.joined_at) <= absent.last_frame_at);
        let has_witnesses = absent.last_frame_at.is_some() && 2 * witnesses > earlier;
        // Without enough witnesses, the supporters must outnumber the other voters by more than two to one. A
        // member that once departed is excluded, because the other side may not count it as a voter.
        let missing = self.count(|_| true) - self.count(&supports);
        let never_departed =
            self.count(|member| supports(member) && !member.last.has_returned) - usize::from(has_returned);
        self.is_majority(&supports) && (has_witnesses || never_departed > 2 * missing)
    }

    fn is_majority(&self, supports: impl Fn(&Record) -> bool) -> bool {
        2 * self.count(supports) > self.count(|_| true)
    }

    /// Counts the voters that match, plus this node, which always counts.
    fn count(&self, filter: impl Fn(&Record) -> bool) -> usize {
        1 + self.members.values().filter(|member| member.is_voter() && filter(member)).count()
    }
}

impl Record {
    fn new(last: Observation, now: Duration) -> Self {
        Self {
            last,
            joined_at: now,
            started_at: now,
            present_at: None,
            linked_at: None,
            last_frame_at: None,
            voters: None,
        }
    }

    fn observe(&mut self, observation: Observation, now: Duration) {
        if self.last.incarnation.is_some() && self.last.incarnation != observation.incarnation {
            self.started_at = now;
        }
        self.last = observation;
        if self.is_present() {
            self.present_at = Some(now);
        }
        if let Contact::Linked { has_sent_frame: is_heard, .. } = observation.contact {
            self.linked_at = Some(now);
            if is_heard {
                self.last_frame_at = Some(now);
            }
        }
    }

    fn is_present(&self) -> bool {
        matches!(self.last.contact, Contact::Linked { .. } | Contact::Listed)
    }

    fn is_voter(&self) -> bool {
        self.last.contact != Contact::Replaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the members that a node retires after a partition at second 10. The links across it end at second 20.
    fn retired(near: &[&str], far: &[&str], new: &[&str]) -> Vec<String> {
        let mut absences = Absences::default();
        let mut retired = Vec::new();
        for second in 0..100 {
            let across = if second < 20 {
                Contact::Linked { has_sent_frame: second < 10, has_roster: false }
            } else {
                Contact::Absent
            };
            let joined = near.iter().chain(new.iter().filter(|_| second > 11));
            let others = joined
                .map(|name| (*name, Contact::Linked { has_sent_frame: true, has_roster: true }))
                .chain(far.iter().map(|name| (*name, across)));
            let observe = |contact| Observation { contact, incarnation: None, has_returned: false };
            absences.observe(others.map(|(name, contact)| (name, observe(contact))), second * CHECK_INTERVAL);
            retired = absences.decide(30 * CHECK_INTERVAL, false, second * CHECK_INTERVAL).retired;
        }
        retired
    }

    #[test]
    fn members_that_join_before_a_partition_is_detected_are_not_witnesses() {
        assert_eq!(retired(&["b"], &["c", "d", "e"], &["f", "g", "h"]), [""; 0]);
        assert_eq!(retired(&["d", "e"], &["a", "b"], &[]), ["a", "b"]);
    }
}
