//! Decides when a node retires a member by itself, with [`retire_after`](crate::proto::Config::retire_after).
//!
//! A node cannot tell a dead member from one behind a cut, and a retirement is final. So at most one side of a cut may act:
//!
//! | history | prevented by |
//! |---|---|
//! | the smaller side retires the larger one | a node needs links to most members on its roster |
//! | the smaller side gets some new members | it needs most of the *witnesses*, which were members at the last frame of the absent one, because a link outlives a cut by seconds; without them, more than two thirds of all, or all but that one |
//! | the member list still shows the other side as present | only a link counts, and only one after the deadline |
//! | all links return after an outage, one after the other | the time runs only while most members are present |
//! | the node itself was frozen, and its links only look alive | the time starts again after a gap between two looks |
//! | members stop in order, and start again behind a cut | while any other member is absent, each of them keeps its *seat* in the count, until a new member takes it |
//!
//! If all absent members have stopped in order, nothing shows a cut. Two present members are then enough, as after a scale-in.

use std::collections::BTreeMap;
use std::time::Duration;

/// The pause between two looks.
const LOOK: Duration = Duration::from_secs(1);

/// A look that is later by this much shows that the process was paused.
const PROCESS_PAUSE: Duration = Duration::from_secs(5);

/// The present state of a member on the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Contact {
    Linked {
        /// Whether it has sent a frame since the last look.
        is_heard: bool,
    },
    /// It has no link to this node, and nobody misses it.
    Listed,
    /// It has stopped in order.
    Stopped,
    Absent,
}

#[derive(Debug, Default)]
pub(in crate::proto) struct Absences {
    members: BTreeMap<String, Record>,
    /// The most members that may have run at the same time, with this node. It never exceeds the roster.
    seats: usize,
    /// The absent members that this node cannot retire, because too few members are present.
    pub(in crate::proto) blocked: Vec<String>,
    /// The time since which most members are present.
    majority_since: Duration,
    /// The time of the next look, after the first one.
    next: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    /// The first look that found the member on the roster.
    joined: Duration,
    /// The last looks at which it was present, linked, and heard.
    present: Option<Duration>,
    linked: Option<Duration>,
    heard: Option<Duration>,
    has_stopped: bool,
    /// The seats at its last link.
    seats: usize,
}

#[derive(Debug, Default)]
pub(in crate::proto) struct Verdict {
    pub(in crate::proto) retired: Vec<String>,
    /// Present members whose link a retirement waits for.
    pub(in crate::proto) unproven: Vec<String>,
}

impl Absences {
    pub(in crate::proto) fn due(&self) -> Duration {
        self.next.unwrap_or_default()
    }

    /// Takes the other members of the roster, without the retired and departed ones.
    pub(in crate::proto) fn look<'a>(
        &mut self,
        others: impl Iterator<Item = (&'a str, Contact)>,
        limit: Duration,
        now: Duration,
    ) -> Verdict {
        let due = self.next.replace(now.saturating_add(LOOK));
        self.record(others, now);
        let has_majority = self.quorum(|member| member.present == Some(now)).is_majority();
        if !has_majority || due.is_none_or(|due| now > due.saturating_add(PROCESS_PAUSE)) {
            self.majority_since = now;
        }
        let mut verdict = Verdict::default();
        self.blocked.clear();
        for (name, absent) in self.members.iter().filter(|(_, member)| member.present != Some(now)) {
            let since = absent.present.unwrap_or(absent.joined).max(self.majority_since);
            let deadline = since.saturating_add(limit);
            if has_majority && (deadline > now || self.is_needed_as_witness(absent, now)) {
                continue;
            }
            let is_proven = |member: &Record| member.linked >= Some(deadline);
            if has_majority && self.may_retire(absent, is_proven) {
                verdict.retired.push(name.clone());
            } else if !has_majority || !self.may_retire(absent, |member| member.present == Some(now)) {
                self.blocked.push(name.clone());
            } else if verdict.unproven.is_empty() {
                let open = self
                    .members
                    .iter()
                    .filter(|(_, member)| member.present == Some(now) && !is_proven(member));
                verdict.unproven.extend(open.map(|(name, _)| name.clone()));
            }
        }
        verdict
    }

    fn record<'a>(&mut self, others: impl Iterator<Item = (&'a str, Contact)>, now: Duration) {
        let earlier = std::mem::take(&mut self.members);
        for (name, contact) in others {
            let new = Record {
                joined: now,
                present: None,
                linked: None,
                heard: None,
                has_stopped: false,
                seats: 0,
            };
            let mut record = earlier.get(name).copied().unwrap_or(new);
            if matches!(contact, Contact::Linked { .. } | Contact::Listed) {
                record.present = Some(now);
            }
            if let Contact::Linked { is_heard } = contact {
                record.linked = Some(now);
                if is_heard {
                    record.heard = Some(now);
                }
            }
            record.has_stopped = contact == Contact::Stopped;
            self.members.insert(name.to_owned(), record);
        }
        self.seats = self.seats.clamp(self.count(|member| !member.has_stopped), self.count(|_| true));
        for member in self.members.values_mut().filter(|member| member.linked == Some(now)) {
            member.seats = self.seats;
        }
    }

    /// Returns whether a member has stopped after a loss that is still open. Its retirement follows that of the lost member.
    fn is_needed_as_witness(&self, member: &Record, now: Duration) -> bool {
        if !member.has_stopped {
            return false;
        }
        let mut lost = self.members.values().filter(|other| other.present != Some(now) && !other.has_stopped);
        lost.any(|other| other.linked < member.linked)
    }

    /// Returns whether this node and its supporters are enough to retire a member.
    fn may_retire(&self, absent: &Record, supports: impl Fn(&Record) -> bool) -> bool {
        let quorum = self.quorum(&supports);
        let is_witness = |member: &Record| Some(member.joined) <= absent.heard;
        // A witness that has stopped after the loss was on this side.
        let has_stayed =
            |member: &Record| supports(member) || member.has_stopped && member.linked > absent.linked;
        let witnesses = self.count(|member| is_witness(member) && has_stayed(member));
        let has_witnesses =
            absent.heard.is_some() && 2 * witnesses > self.count(is_witness).min(absent.seats);
        let is_alone = quorum.supporters + 1 == quorum.all;
        quorum.is_majority() && (has_witnesses || is_alone || 3 * quorum.supporters > 2 * quorum.all)
    }

    fn quorum(&self, supports: impl Fn(&Record) -> bool) -> Quorum {
        let supporters = self.count(&supports);
        let may_be_cut = self.members.values().any(|member| !supports(member) && !member.has_stopped);
        Quorum { supporters, all: if may_be_cut { self.seats } else { supporters } }
    }

    /// Counts some members, and this node.
    fn count(&self, counts: impl Fn(&Record) -> bool) -> usize {
        1 + self.members.values().filter(|member| counts(member)).count()
    }
}

/// Both counts include this node.
struct Quorum {
    supporters: usize,
    all: usize,
}

impl Quorum {
    /// A node without any peer must assume that it is cut off itself.
    fn is_majority(&self) -> bool {
        self.supporters > 1 && 2 * self.supporters > self.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the members that a node retires after a cut at second 10. The links across it end at second 20.
    fn retired(near: &[&str], far: &[&str], new: &[&str]) -> Vec<String> {
        let mut absences = Absences::default();
        let mut retired = Vec::new();
        for second in 0..100 {
            let across =
                if second < 20 { Contact::Linked { is_heard: second < 10 } } else { Contact::Absent };
            let joined = near.iter().chain(new.iter().filter(|_| second > 11));
            let others = joined
                .map(|name| (*name, Contact::Linked { is_heard: true }))
                .chain(far.iter().map(|name| (*name, across)));
            retired = absences.look(others, 30 * LOOK, second * LOOK).retired;
        }
        retired
    }

    #[test]
    fn members_that_join_before_the_links_across_a_cut_end_are_no_witnesses() {
        assert_eq!(retired(&["b"], &["c", "d", "e"], &["f", "g", "h"]), [""; 0]);
        assert_eq!(retired(&["d", "e"], &["a", "b"], &[]), ["a", "b"]);
    }
}
