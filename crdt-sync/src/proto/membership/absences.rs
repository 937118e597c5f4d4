//! Decides when a node retires a member by itself, with [`retire_after`](crate::proto::Config::retire_after).
//!
//! A node cannot tell a dead member from one behind a cut, and a retirement is final. So at most one side of a cut may act:
//!
//! | history | prevented by |
//! |---|---|
//! | the smaller side retires the larger one | a node needs links to most members on its roster |
//! | the smaller side gets some new members | it needs most of the *witnesses*, which were members at its last link to the absent one; without them, more than two thirds of all, or all but that one |
//! | the member list still shows the other side as present | only a link counts, and only one after the deadline |
//! | all links return after an outage, one after the other | the time runs only while most members are present |
//! | the node itself was frozen, and its links only look alive | the time starts again after a gap between two looks |

use std::collections::BTreeMap;
use std::time::Duration;

/// The pause between two looks.
const LOOK: Duration = Duration::from_secs(1);

/// A look that is later by this much shows a freeze.
const FREEZE: Duration = Duration::from_secs(5);

/// The present state of a member on the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Contact {
    Linked,
    /// It has no link to this node, and nobody misses it.
    Listed,
    Absent,
}

#[derive(Debug, Default)]
pub(in crate::proto) struct Absences {
    members: BTreeMap<String, Record>,
    /// The time since which most members are present.
    majority_since: Duration,
    /// The time of the next look, after the first one.
    next: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    /// The first look that found the member on the roster.
    joined: Duration,
    /// The last looks at which it was present, and linked.
    present: Option<Duration>,
    linked: Option<Duration>,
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
        self.record(others, now);
        let mut verdict = Verdict::default();
        for (name, absent) in &self.members {
            let since = absent.present.unwrap_or(absent.joined).max(self.majority_since);
            let deadline = since.saturating_add(limit);
            if deadline > now {
                continue;
            }
            let is_proven = |member: &Record| member.linked >= Some(deadline);
            let witnesses = || self.members.values().filter(|member| Some(member.joined) <= absent.linked);
            // Both counts include this node.
            let proven = 1 + self.members.values().filter(|member| is_proven(member)).count();
            let all = 1 + self.members.len();
            let has_witnesses = absent.linked.is_some()
                && 2 * witnesses().filter(|member| is_proven(member)).count() >= witnesses().count();
            let is_alone = proven + 1 == all;
            if (has_witnesses || is_alone) && 2 * proven > all || 3 * proven > 2 * all {
                verdict.retired.push(name.clone());
            } else if verdict.unproven.is_empty() {
                let open = self
                    .members
                    .iter()
                    .filter(|(_, member)| member.present == Some(now) && !is_proven(member));
                verdict.unproven.extend(open.map(|(name, _)| name.clone()));
            }
        }
        debug_assert!(2 * verdict.retired.len() <= self.members.len(), "a majority is never retired");
        verdict
    }

    fn record<'a>(&mut self, others: impl Iterator<Item = (&'a str, Contact)>, now: Duration) {
        let due = self.next.replace(now.saturating_add(LOOK));
        let earlier = std::mem::take(&mut self.members);
        let mut present = 1;
        for (name, contact) in others {
            let new = Record { joined: now, present: None, linked: None };
            let mut record = earlier.get(name).copied().unwrap_or(new);
            if contact != Contact::Absent {
                record.present = Some(now);
                present += 1;
            }
            if contact == Contact::Linked {
                record.linked = Some(now);
            }
            self.members.insert(name.to_owned(), record);
        }
        if 2 * present <= 1 + self.members.len() || due.is_none_or(|due| now > due.saturating_add(FREEZE)) {
            self.majority_since = now;
        }
    }
}
