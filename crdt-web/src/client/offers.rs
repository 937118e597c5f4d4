//! Decides which changes a page offers on its link, and keeps track of their verdicts.
//!
//! A *pass* offers the open changes in their order. If one has to wait, newer ones wait for the next pass. Otherwise an edit
//! could arrive before the value that it edits.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use crdt_sync::proto::{Answer, MAX_UNANSWERED};

use super::outbox::{Item, Name, Outbox};

/// The pause between two passes. It doubles while nothing is taken.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// A page keeps this many bytes of taken changes while a member is away. Each counts with 256 more.
const MAX_TAKEN_BYTES: usize = 8 << 20;

const LACKS_DATA: &str = "the server still lacks data on which a change builds";
const LOST_DATA: &str = "a part of the change builds on data that the servers have lost or refused";

/// A change that the host of this link has not taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Open {
    #[default]
    New,
    Waiting,
    /// The host took a part, at the offer with this number.
    Part(u64),
    /// It leaves the document with the next rebuild. The application learns the reason, if there is one.
    Dropped(Option<String>),
}

#[derive(Debug, Default)]
pub(super) struct Offers {
    open: BTreeMap<Name, Open>,
    /// The taken changes that not all members have, each with the number of its offer and its cost.
    taken: VecDeque<(Name, u64, usize)>,
    taken_bytes: usize,
    /// The offers without a verdict, and whether the host had everything before each.
    unanswered: VecDeque<(Name, bool)>,
    /// The number of verdicts on this link, and of the offers that an agreement covers.
    answered: u64,
    agreed: u64,
    pass: Pass,
    next_pass: Option<Duration>,
    pause: Duration,
    waiting: Option<String>,
    has_dropped: bool,
}

#[derive(Debug, Default)]
struct Pass {
    /// The last change so far.
    at: Name,
    /// The last change of this pass, once one has to wait.
    end: Option<Name>,
    waiting: usize,
    must_repeat: bool,
}

impl Offers {
    /// Begins again, for a new link. Every change is open, because this host may lack it.
    pub(super) fn restart(&mut self, outbox: &Outbox) {
        let changes = outbox.items().iter().filter(|(_, item)| !item.is_update);
        *self = Self { waiting: self.waiting.take(), ..Self::default() };
        changes.for_each(|(name, _)| _ = self.open.insert(*name, Open::New));
        self.waiting.take_if(|_| self.open.is_empty());
    }

    /// Adds a change. One from another tab can stand before offered ones.
    pub(super) fn add(&mut self, name: Name, now: Duration) {
        self.open.insert(name, Open::New);
        self.pass.must_repeat |= name < self.pass.at;
        self.next_pass = self.next_pass.map(|at| at.min(now + FIRST_PAUSE));
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn has_open_before(&self, end: Name) -> bool {
        self.open.keys().next().is_some_and(|first| *first <= end)
    }

    pub(super) fn has_parts(&self) -> bool {
        self.open.values().any(|open| matches!(open, Open::Part(_)))
    }

    pub(super) fn waiting(&self) -> Option<&str> {
        self.waiting.as_deref()
    }

    pub(super) fn due(&self) -> Option<Duration> {
        self.next_pass
    }

    /// Returns the next change to offer. `only_removes` is asked after many changes had to wait: a removal may make room.
    pub(super) fn next<'a>(
        &mut self,
        outbox: &'a Outbox,
        only_removes: &dyn Fn(&Item) -> bool,
        now: Duration,
    ) -> Option<&'a Item> {
        if self.unanswered.is_empty() && self.next_pass.take_if(|at| *at <= now).is_some() {
            self.pass = Pass::default();
        }
        while self.unanswered.len() < MAX_UNANSWERED {
            let next = self.open.range_mut((Bound::Excluded(self.pass.at), Bound::Unbounded)).next();
            let Some((name, open)) = next.filter(|(name, _)| self.pass.end.is_none_or(|end| **name <= end))
            else {
                self.end_pass(now);
                break;
            };
            self.pass.at = *name;
            let item = outbox.items().get(name)?;
            if matches!(open, Open::Dropped(_)) {
                continue;
            } else if !item.user.is_empty() && item.user != outbox.terms().user {
                *open = Open::Waiting;
                self.waiting = Some(format!("a change waits for the user {:?}, who has made it", item.user));
                self.pass.must_repeat = true;
            } else if self.pass.waiting >= MAX_UNANSWERED && !only_removes(item) {
                *open = Open::Waiting;
            } else {
                self.unanswered
                    .push_back((*name, matches!(open, Open::Part(number) if *number < self.agreed)));
                return Some(item);
            }
        }
        None
    }

    fn end_pass(&mut self, now: Duration) {
        if !self.unanswered.is_empty() || self.next_pass.is_some() {
            return;
        }
        if self.pass.must_repeat {
            self.pause = (2 * self.pause).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            self.next_pass = Some(now + self.pause);
        } else {
            self.waiting = None;
        }
    }

    /// Handles a verdict. Returns false if no offer waits for one.
    pub(super) fn answer(&mut self, verdict: Answer, outbox: &mut Outbox) -> bool {
        let Some((name, is_final)) = self.unanswered.pop_front() else { return false };
        let number = self.answered;
        self.answered += 1;
        let is_dropped = |open: &Open| matches!(open, Open::Dropped(_));
        let is_final = is_final && self.open.range(..name).all(|(_, open)| is_dropped(open));
        let Some(open) = self.open.get_mut(&name).filter(|open| !is_dropped(open)) else { return true };
        match verdict {
            Answer::Taken => self.take(name, number, outbox),
            Answer::Refused(reason) => (*open, self.has_dropped) = (Open::Dropped(Some(reason)), true),
            Answer::Part if is_final => {
                (*open, self.has_dropped) = (Open::Dropped(Some(LOST_DATA.to_owned())), true)
            }
            Answer::Later(reason) => {
                *open = Open::Waiting;
                if self.pass.waiting == 0 {
                    (self.waiting, self.pass.end) = (Some(reason), Some(outbox.end()));
                }
                (self.pass.waiting, self.pass.must_repeat) = (self.pass.waiting + 1, true);
            }
            _ => {
                if !matches!(open, Open::Part(_)) {
                    *open = Open::Part(number);
                }
                if !std::mem::replace(&mut self.pass.must_repeat, true) {
                    self.waiting = Some(LACKS_DATA.to_owned());
                }
            }
        }
        true
    }

    fn take(&mut self, name: Name, number: u64, outbox: &mut Outbox) {
        self.open.remove(&name);
        outbox.note_taken(name);
        self.pause = Duration::ZERO;
        let cost = outbox.items().get(&name).map_or(0, |item| 256 + item.delta.len() + item.note.len());
        self.taken.push_back((name, number, cost));
        self.taken_bytes += cost;
        while self.taken_bytes > MAX_TAKEN_BYTES && self.taken.len() > 1 {
            self.forget_first(outbox);
        }
    }

    fn forget_first(&mut self, outbox: &mut Outbox) {
        if let Some((name, _, cost)) = self.taken.pop_front() {
            outbox.remove(name);
            self.taken_bytes -= cost;
        }
    }

    /// Forgets the changes that all members have stored.
    pub(super) fn agree(&mut self, changes: u64, outbox: &mut Outbox) {
        self.agreed = changes;
        while self.taken.front().is_some_and(|(_, number, _)| *number < changes) {
            self.forget_first(outbox);
        }
    }

    /// Drops the changes that wait. Returns whether there were any.
    pub(super) fn drop_waiting(&mut self) -> bool {
        let mut has_dropped = false;
        for open in self.open.values_mut().filter(|open| matches!(open, Open::Waiting | Open::Part(_))) {
            (*open, has_dropped) = (Open::Dropped(None), true);
        }
        (self.has_dropped, self.waiting) = (self.has_dropped || has_dropped, None);
        has_dropped
    }

    /// Returns whether changes were dropped, and no further verdict is near.
    pub(super) fn wants_rebuild(&self) -> bool {
        self.has_dropped && self.unanswered.is_empty()
    }

    /// Returns the dropped changes, each with its reason.
    pub(super) fn dropped(&self) -> Vec<(Name, Option<String>)> {
        let dropped = |(name, open): (&Name, &Open)| match open {
            Open::Dropped(reason) => Some((*name, reason.clone())),
            _ => None,
        };
        self.open.iter().filter_map(dropped).collect()
    }
}
