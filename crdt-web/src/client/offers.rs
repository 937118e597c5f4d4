//! Decides which changes a page offers on its link, and keeps track of their verdicts.
//!
//! A *pass* offers the open changes in their order, as one group if they fit. So the host first judges the value that the user
//! last saw. If it does not take a group, the page halves it until it has found the change that fails. That change begins a
//! [chain](super::chain), and independent changes go on.
//!
//! At the end, a chain gets one more verdict if it has grown or the document has changed. If it still fails, the pass
//! runs again with [loose](Chains::are_loose) chains, and drops the refused ones.
//!
//! No offer ends between the conversion of a string and its edit, if the host can take them as a group.
//!
//! After a failure, newer changes wait for the next pass. Otherwise an edit could arrive before the value that it edits.
//!
//! A host drops a group that arrives in part. So if a link has ended before the verdict on a large group, the next links have a
//! *slow start*: they begin with a small group of changes that no host has taken, and double its size after each success. A
//! refusal ends it, because later changes can make the value valid again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use crdt_sync::proto::{Answer, GroupRoom, MAX_UNANSWERED};

use super::chain::{Chain, Chains};
use super::outbox::{Item, Name, Outbox, has_name};

/// The pause between two passes. It doubles while nothing is taken.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// A page keeps this many bytes of taken changes while a member is away. Each counts with 256 more.
const MAX_TAKEN_BYTES: usize = 8 << 20;
/// This many independent changes may wait for their verdicts, and one more for each failure in a row. Further ones form a group.
const WINDOW: usize = 4;
/// A chain gets a verdict at each length up to this one, and then each time that it has doubled.
const SHORT_CHAIN: usize = 8;
/// The first group of a slow start has at most this size. It takes less than a second at 100 kbit/s.
const SMALL_GROUP_BYTES: usize = 8 << 10;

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

#[derive(Debug)]
enum Offer {
    /// Several consecutive changes. No offer follows them before their verdict.
    Run(Vec<Name>),
    /// One change or chain, and whether the host had everything before it.
    Chain(Chain, bool),
}

impl Offer {
    fn names(&self) -> &[Name] {
        match self {
            Self::Run(names) | Self::Chain(Chain { names, .. }, _) => names,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Offers {
    open: BTreeMap<Name, Open>,
    /// The taken changes that not all members have, each with the number of its offer and its cost.
    taken: VecDeque<(Name, u64, usize)>,
    taken_bytes: usize,
    unanswered: VecDeque<Offer>,
    /// The room of a group at this host.
    room: Option<GroupRoom>,
    /// The most bytes in a run, if this link has a slow start.
    slow_start: Option<usize>,
    /// The number of verdicts on this link, and of the offers that an agreement covers.
    answered: u64,
    agreed: u64,
    pass: Pass,
    /// The number of repeated passes.
    repeats: u64,
    next_pass: Option<Duration>,
    pause: Duration,
    waiting: Option<String>,
    has_dropped: bool,
}

#[derive(Debug, Default)]
struct Pass {
    /// The last change so far.
    at: Name,
    /// Whether it began behind the changes that an earlier link has delivered. The next pass repeats those.
    has_skipped: bool,
    /// The last change of this pass, once one has failed.
    end: Option<Name>,
    waiting: usize,
    must_repeat: bool,
    /// The most changes in a run, once one has failed.
    stride: Option<usize>,
    /// The number of failures in a row, and of the last offer that was taken.
    failures: usize,
    last_taken: u64,
    chains: Chains,
    /// Edits in ascending order, and whether each fits into one group with its conversions.
    measured_edits: Vec<(Name, bool)>,
    /// The chains that still get their last verdict, once the pass has reached its end.
    retries: Option<std::vec::IntoIter<Chain>>,
}

impl Offers {
    /// Begins again, for a new link. Every change is open, because this host may lack it.
    pub(super) fn restart(&mut self, outbox: &Outbox) {
        let changes = outbox.items().iter().filter(|(_, item)| !item.is_update);
        *self = Self { waiting: self.waiting.take(), ..Self::default() };
        for (name, _) in changes {
            self.open.insert(*name, Open::New);
        }
        if self.open.is_empty() {
            self.waiting = None;
        }
        if self.ahead(outbox).any(|(_, item)| item.is_unanswered) {
            self.slow_start = Some(SMALL_GROUP_BYTES);
            if let Some((name, _)) = self.ahead(outbox).take_while(|(_, item)| item.is_taken).last() {
                self.pass.at = name;
                self.pass.has_skipped = true;
            }
        }
    }

    /// Adds a change. One from another tab can stand before offered ones.
    pub(super) fn add(&mut self, name: Name, now: Duration) {
        self.open.insert(name, Open::New);
        if name < self.pass.at {
            self.pass.must_repeat = true;
            self.pass.end = Some(self.pass.at);
        }
        self.next_pass = self.next_pass.map(|at| at.min(now + FIRST_PAUSE));
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Name> + '_ {
        self.open.keys().copied()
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

    /// Returns the changes for the next verdict.
    pub(super) fn next(
        &mut self,
        outbox: &mut Outbox,
        room: Option<GroupRoom>,
        now: Duration,
    ) -> Option<&[Name]> {
        self.room = room;
        if self.unanswered.is_empty() && self.next_pass.take_if(|at| *at <= now).is_some() {
            self.repeats += 1;
            // The checks of large groups can use up the host's patience before it sees a single change.
            self.pass = Pass { stride: (self.repeats % 4 == 3).then_some(1), ..Pass::default() };
        }
        let is_full = self.unanswered.len() >= self.window();
        if is_full || self.has_dropped || matches!(self.unanswered.back(), Some(Offer::Run(_))) {
            return None;
        }
        let offer = self.advance(outbox).or_else(|| self.finish(outbox, now))?;
        self.note_unanswered(&offer, true, outbox);
        self.unanswered.push_back(offer);
        self.unanswered.back().map(Offer::names)
    }

    /// Returns the number of offers that may wait for their verdicts.
    fn window(&self) -> usize {
        // Several offers would share a message, which also arrives whole or not at all.
        if self.slow_start.is_some() {
            1
        } else if self.room.is_some() {
            (WINDOW + self.pass.failures).min(MAX_UNANSWERED)
        } else {
            MAX_UNANSWERED
        }
    }

    /// Marks a large group until its verdict. A slow start keeps the mark, so that it lasts for the whole backlog.
    fn note_unanswered(&self, offer: &Offer, is_unanswered: bool, outbox: &mut Outbox) {
        if let names @ [_, .., last] = offer.names()
            && self.slow_start.is_none()
            && outbox.bytes_of(names) > SMALL_GROUP_BYTES
        {
            outbox.change(*last, &mut |item| item.is_unanswered = is_unanswered);
        }
    }

    /// Returns the changes that this pass has not reached.
    fn ahead<'a>(&self, outbox: &'a Outbox) -> impl Iterator<Item = (Name, &'a Item)> {
        let open = self.open.range((Bound::Excluded(self.pass.at), Bound::Unbounded));
        open.take_while(|(name, _)| self.pass.end.is_none_or(|end| **name <= end))
            .filter(|(_, open)| !matches!(open, Open::Dropped(_)))
            .filter_map(|(name, _)| Some((*name, outbox.items().get(name)?)))
    }

    /// Returns `None` at the end of the pass, or if the next change needs an earlier verdict.
    fn advance(&mut self, outbox: &Outbox) -> Option<Offer> {
        loop {
            let (name, item) = self.ahead(outbox).next()?;
            let awaited = self.awaited_edit(name, outbox);
            // No run can reach an edit that builds on a chain.
            let is_chained = awaited.is_some_and(|edit| self.pass.chains.position_for(edit).is_some());
            let run = if is_chained { Vec::new() } else { self.run(outbox) };
            let is_base =
                |offer: &Offer| matches!(offer, Offer::Chain(chain, _) if chain.is_base_of(item, outbox));
            if !self.unanswered.is_empty() && (run.len() > 1 || self.unanswered.iter().any(is_base)) {
                return None;
            }
            if let [_, .., last] = run[..] {
                self.pass.at = last;
                return Some(Offer::Run(run));
            }
            self.pass.at = name;
            if is_of_other_user(item, outbox) {
                self.open.insert(name, Open::Waiting);
                self.waiting = Some(format!("a change waits for the user {:?}, who has made it", item.user));
                self.pass.must_repeat = true;
                continue;
            }
            if awaited.is_some() {
                self.pass.chains.add(name, outbox);
                continue;
            }
            let mut chain = self.pass.chains.take_with(name, outbox);
            let len = chain.names.len();
            let is_new = !chain.waits && chain.refusal.is_none();
            let only_removes = || outbox.footprint(item).gives.is_empty();
            let may_overtake = chain.waits && chain.refusal.is_none() && item.bases.is_empty();
            let is_retry_due = len <= SHORT_CHAIN || len.is_power_of_two();
            // After many changes had to wait, only a removal is worth an offer: it may make room.
            if self.pass.waiting >= MAX_UNANSWERED && !only_removes() {
                chain.waits = true;
                chain.judged_at = is_new.then_some(self.answered);
            } else if may_overtake && (only_removes() || !self.fits(&chain, outbox)) {
                // The remedy for a waiting change must not wait with it.
                self.pass.chains.push(chain);
                return Some(Offer::Chain(Chains::default().take_with(name, outbox), false));
            } else if is_new || (is_retry_due && self.fits(&chain, outbox)) {
                let is_final =
                    matches!(self.open.get(&name), Some(Open::Part(number)) if *number < self.agreed);
                return Some(Offer::Chain(chain, is_final));
            }
            self.hold(chain, if item.bases.is_empty() { len - 1 } else { 0 });
        }
    }

    /// Returns the next changes that can form a group.
    fn run(&mut self, outbox: &Outbox) -> Vec<Name> {
        let mut room = self.room;
        // While verdicts are missing, it only matters whether there are several.
        let most = if self.unanswered.is_empty() { usize::MAX } else { 2 };
        let mut bytes = 0;
        let joins = |(_, item): &(Name, &Item)| {
            bytes += item.delta.len();
            self.slow_start.is_none_or(|limit| bytes <= limit)
                && !is_of_other_user(item, outbox)
                && !self.pass.chains.has_base_of(item, outbox)
                && joins(item, &mut room)
        };
        let ahead = self.ahead(outbox).take(self.pass.stride.unwrap_or(most).min(most));
        let mut names: Vec<_> = ahead.take_while(joins).map(|(name, _)| name).collect();
        let mut awaited = 0;
        let mut whole = 0;
        for (len, &name) in (1..).zip(&names) {
            if outbox.edit_of(name).is_some_and(|(edit, _)| edit > awaited) {
                awaited = self.awaited_edit(name, outbox).unwrap_or(awaited);
            }
            if name >= awaited {
                whole = len;
            }
        }
        names.truncate(whole);
        names
    }

    /// Returns the edit of a conversion, if this host can judge them together.
    fn awaited_edit(&mut self, conversion: Name, outbox: &Outbox) -> Option<Name> {
        let (name, edit) = outbox.edit_of(conversion)?;
        let measured = &mut self.pass.measured_edits;
        let at = measured.binary_search_by_key(&name, |(edit, _)| *edit).unwrap_or_else(|at| {
            let mut room = self.room.filter(GroupRoom::takes_conversions);
            let parts = edit.bases.iter().filter_map(|base| outbox.items().get(base));
            let fits = parts.filter(|part| part.is_conversion()).all(|part| joins(part, &mut room))
                && joins(edit, &mut room);
            measured.insert(at, (name, fits));
            at
        });
        let (_, fits) = measured[at];
        (fits && self.open.contains_key(&name) && has_name(&edit.bases, conversion)).then_some(name)
    }

    fn fits(&self, chain: &Chain, outbox: &Outbox) -> bool {
        let mut room = self.room;
        let mut items = chain.names.iter().filter_map(|name| outbox.items().get(name));
        chain.names.len() == 1 || items.all(|item| joins(item, &mut room))
    }

    /// Keeps a chain for the end of the pass. Its first `marked` changes have their state already.
    fn hold(&mut self, chain: Chain, marked: usize) {
        if chain.waits {
            self.mark(&chain.names[marked..], &Open::Waiting);
        }
        self.pass.chains.push(chain);
    }

    fn mark(&mut self, names: &[Name], state: &Open) {
        for name in names {
            match (self.open.get_mut(name), state) {
                (None | Some(Open::Dropped(_)), _) | (Some(Open::Part(_)), Open::Part(_)) => {}
                (Some(open), _) => open.clone_from(state),
            }
        }
    }

    /// Gives the chains their last verdicts, and then ends the pass.
    fn finish(&mut self, outbox: &Outbox, now: Duration) -> Option<Offer> {
        if let Some(end) = self.pass.end
            && self.pass.retries.is_none()
            && self.unanswered.is_empty()
        {
            let last_taken = self.pass.last_taken;
            let is_outdated =
                |chain: &Chain| chain.judged_at.is_none_or(|at| !chain.waits && at < last_taken);
            self.pass.at = end;
            self.pass.retries = Some(self.pass.chains.take_if(&is_outdated).into_iter());
        }
        while let Some(chain) = self.pass.retries.as_mut().and_then(Iterator::next) {
            if self.fits(&chain, outbox) {
                return Some(Offer::Chain(chain, false));
            }
            self.pass.chains.push(chain);
        }
        if !self.unanswered.is_empty() {
            return None;
        }
        let chains = self.pass.chains.take_if(&|_| true);
        if !self.pass.chains.are_loose && chains.iter().any(|chain| chain.names.len() > 1) {
            self.pass =
                Pass { chains: Chains::new(true), stride: Some(1), end: self.pass.end, ..Pass::default() };
            return self.advance(outbox).or_else(|| self.finish(outbox, now));
        }
        // A change that waits, for example for the rate, may make a refused one valid.
        let is_early = self.pass.waiting > 0 && self.repeats < 2;
        for chain in chains.into_iter().filter(|chain| chain.refusal.is_some() && !chain.waits && !is_early) {
            self.mark(&chain.names, &Open::Dropped(chain.refusal));
        }
        self.has_dropped = self.open.values().any(|open| matches!(open, Open::Dropped(_)));
        if !self.has_dropped && (!self.pass.must_repeat || self.open.is_empty()) {
            self.pass = Pass::default();
            self.repeats = 0;
            self.next_pass = None;
            self.waiting = None;
            if self.open.is_empty() {
                self.slow_start = None;
            }
            return self.advance(outbox);
        }
        if self.next_pass.is_none() {
            self.pause = (2 * self.pause).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            self.next_pass = Some(now + self.pause);
        }
        None
    }

    /// Handles a verdict. Returns false if no offer waits for one.
    pub(super) fn answer(&mut self, verdict: Answer, outbox: &mut Outbox) -> bool {
        let Some(offer) = self.unanswered.pop_front() else { return false };
        let number = self.answered;
        self.answered += 1;
        self.note_unanswered(&offer, false, outbox);
        match offer {
            _ if verdict == Answer::Taken => {
                self.slow_start =
                    self.slow_start.map(|limit| limit.saturating_add(outbox.bytes_of(offer.names())));
                for name in offer.names() {
                    self.take(*name, number, outbox);
                }
                self.pass.stride = self.pass.stride.map(|stride| stride.saturating_mul(2));
                self.pass.failures = 0;
                self.pass.last_taken = number;
            }
            // The verdict does not count, because this host may lack the skipped changes.
            _ if self.pass.has_skipped => {
                debug_assert!(self.unanswered.is_empty(), "such a pass has one offer at a time");
                self.pass = Pass::default();
            }
            _ if self.slow_start.is_some() && matches!(verdict, Answer::Refused(_)) => {
                debug_assert!(self.unanswered.is_empty(), "a slow start has one offer at a time");
                self.slow_start = None;
                self.pass = Pass::default();
            }
            Offer::Run(names) => {
                self.pass.at = names[0] - 1;
                self.pass.stride = Some(names.len() / 2);
            }
            Offer::Chain(mut chain, is_final) => {
                self.pass.stride = Some(1);
                self.pass.failures += 1;
                chain.judged_at = Some(number);
                self.fail(chain, verdict, is_final, outbox);
            }
        }
        true
    }

    /// Handles the verdict of a chain that the host has not taken.
    fn fail(&mut self, mut chain: Chain, verdict: Answer, is_final: bool, outbox: &Outbox) {
        let mut earlier = self.open.range(..chain.names[0]);
        match verdict {
            Answer::Refused(reason) => {
                // For a chain with a conversion, a host of 0.1.5 names only the missing key.
                let converts = |name| outbox.items().get(name).is_some_and(Item::is_conversion);
                if chain.refusal.is_none() || !chain.names.iter().any(converts) {
                    chain.refusal = Some(reason);
                }
                self.hold(chain, 0);
            }
            Answer::Later(reason) => {
                if self.pass.waiting == 0 {
                    self.waiting = Some(reason);
                }
                self.pass.waiting += 1;
                self.pass.must_repeat = true;
                chain.waits = true;
                self.hold(chain, 0);
            }
            _ if is_final && earlier.all(|(_, open)| matches!(open, Open::Dropped(_))) => {
                self.mark(&chain.names, &Open::Dropped(Some(LOST_DATA.to_owned())));
            }
            _ => {
                self.mark(&chain.names, &Open::Part(self.answered - 1));
                if !std::mem::replace(&mut self.pass.must_repeat, true) {
                    self.waiting = Some(LACKS_DATA.to_owned());
                }
                return;
            }
        }
        self.pass.end.get_or_insert(outbox.end());
    }

    fn take(&mut self, name: Name, number: u64, outbox: &mut Outbox) {
        if self.open.remove(&name).is_none() {
            return;
        }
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

    /// Drops the changes that wait, and those that build on them. Returns whether there were any.
    pub(super) fn drop_waiting(&mut self, outbox: &Outbox) -> bool {
        let mut has_dropped = false;
        let mut chains = Chains::new(true);
        for (name, open) in &mut self.open {
            if chains.drags(*name, outbox) || matches!(open, Open::Waiting | Open::Part(_)) {
                chains.add(*name, outbox);
                *open = Open::Dropped(None);
                has_dropped = true;
            }
        }
        self.has_dropped = self.has_dropped || has_dropped;
        self.waiting = None;
        has_dropped
    }

    /// Returns whether changes were dropped, and no further verdict is near.
    pub(super) fn wants_rebuild(&self) -> bool {
        self.has_dropped && self.unanswered.is_empty()
    }

    /// Returns the dropped changes, each with its reason.
    pub(super) fn dropped(&self) -> Vec<(Name, Option<String>)> {
        let mut dropped = Vec::new();
        for (name, open) in &self.open {
            if let Open::Dropped(reason) = open {
                dropped.push((*name, reason.clone()));
            }
        }
        dropped
    }
}

fn is_of_other_user(item: &Item, outbox: &Outbox) -> bool {
    !item.user.is_empty() && item.user != outbox.terms().user
}

/// Takes the room for a change in a group. Initial content has no key, and goes alone. A host of 0.1.5 also refuses a group
/// with the conversion of a string, and takes its parts.
fn joins(item: &Item, room: &mut Option<GroupRoom>) -> bool {
    (!item.keys.is_empty() || item.is_conversion())
        && room.as_mut().is_some_and(|room| room.take(&item.delta))
}
