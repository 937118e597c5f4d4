//! Decides which changes a browser client offers to its host for validation, and tracks the results (*verdicts*).
//!
//! A *pass* offers the pending changes in order, as one group if they fit, so that the host first validates the value
//! that the user last saw. If the host does not accept a group, the client bisects it to find the failing change. That
//! change starts a [dependency chain](super::chain), and independent changes continue.
//!
//! At the end of the pass, a chain is validated once more if it has grown or the document has changed. If it still
//! fails, the pass runs again with [structural dependencies only](Chains::structure_only), and drops the rejected
//! chains.
//!
//! An offer never separates the conversion of a string from its edit, if the host can accept them as a group.
//!
//! After a failure, newer changes wait for the next pass. Otherwise an edit could arrive before the value that it
//! edits.
//!
//! A host discards a partially received group. So if a link closes before the verdict on a large group, the next links
//! use *slow start*: they begin with a small group of unaccepted changes, and double its size after each success. A
//! rejection ends slow start, because later changes can make the value valid again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use crdt_sync::proto::{Answer, GroupRoom, MAX_UNANSWERED};

use super::chain::{Chain, Chains};
use super::outbox::{Item, Name, Outbox, has_name};

/// The initial backoff between passes. It doubles while no change is accepted.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// The limit on accepted changes that a client retains while a member is unreachable. Each change counts with 256 bytes
/// of overhead.
const MAX_TAKEN_BYTES: usize = 8 << 20;
/// The number of independent offers that may be in flight, plus one per consecutive failure. Further changes form a
/// group.
const WINDOW: usize = 4;
/// A growing chain is retried at every length up to this one, and then each time that its length doubles.
const SHORT_CHAIN: usize = 8;
/// The first group of a slow start has at most this size. It takes less than a second at 100 kbit/s.
const SMALL_GROUP_BYTES: usize = 8 << 10;

const LACKS_DATA: &str = "the server still lacks data on which a change builds";
const LOST_DATA: &str = "a part of the change builds on data that the servers have lost or refused";

/// The state of a pending change, which the connected host has not accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Open {
    #[default]
    New,
    Waiting,
    /// The host accepted only a part, in the offer with this number.
    Part(u64),
    /// The next rebuild removes the change from the document, and reports the reason, if any, to the application.
    Dropped(Option<String>),
}

#[derive(Debug)]
enum Offer {
    /// Several consecutive changes. No further offer is sent until their verdict arrives.
    Run(Vec<Name>),
    /// One change or chain. The flag means that the host had all earlier data, so that a partial acceptance is final.
    Chain(Chain, bool),
}

impl Offer {
    fn names(&self) -> &[Name] {
        match self {
            Self::Run(names) | Self::Chain(Chain { names, .. }, _) => names,
        }
    }
}

/// The validation state of the outbox on the current link.
#[derive(Debug, Default)]
pub(super) struct Offers {
    open: BTreeMap<Name, Open>,
    /// The accepted changes that not all members have yet, as `(id, offer number, size in bytes)`.
    taken: VecDeque<(Name, u64, usize)>,
    taken_bytes: usize,
    /// The offers that await a verdict, oldest first.
    unanswered: VecDeque<Offer>,
    /// The host's size limit for a group, or `None` if it does not accept groups.
    room: Option<GroupRoom>,
    /// The byte limit of a batch, while this link is in slow start.
    slow_start: Option<usize>,
    /// The number of verdicts received on this link.
    answered: u64,
    /// The number of offers that are stable, which means that all members have stored their changes.
    agreed: u64,
    pass: Pass,
    /// The number of repeated passes.
    repeats: u64,
    next_pass: Option<Duration>,
    pause: Duration,
    /// The reason why a change is deferred, for the application.
    waiting: Option<String>,
    has_dropped: bool,
}

/// The progress of one pass over the pending changes.
#[derive(Debug, Default)]
struct Pass {
    /// The last change visited so far.
    at: Name,
    /// Whether this pass skipped the changes that were accepted on an earlier link. The next pass resends them.
    has_skipped: bool,
    /// The last change of this pass, once one has failed.
    end: Option<Name>,
    /// The number of offers that the host has deferred in this pass.
    waiting: usize,
    must_repeat: bool,
    /// The maximum number of changes in a batch, once an offer has failed.
    stride: Option<usize>,
    /// The number of consecutive failures.
    failures: usize,
    /// The number of the last accepted offer.
    last_taken: u64,
    chains: Chains,
    /// Edits in ascending order, and whether each fits into one group with its conversions.
    measured_edits: Vec<(Name, bool)>,
    /// The chains that await their final validation, once the pass has reached its end.
    retries: Option<std::vec::IntoIter<Chain>>,
}

impl Offers {
    /// Resets the state for a new link. Every change becomes pending, because this host may lack it.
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

    /// Adds a pending change. A change from another tab can sort before offered ones, which forces another pass.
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

    /// Returns the changes of the next offer, if one may be sent now.
    pub(super) fn next(
        &mut self,
        outbox: &mut Outbox,
        room: Option<GroupRoom>,
        now: Duration,
    ) -> Option<&[Name]> {
        self.room = room;
        if self.unanswered.is_empty() && self.next_pass.take_if(|at| *at <= now).is_some() {
            self.repeats += 1;
            // Validating large groups can exhaust the host's time budget before bisection reaches a single change. So
            // every fourth pass starts with single changes.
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

    /// Returns the number of offers that may be in flight.
    fn window(&self) -> usize {
        // Several offers would share one message, which is also lost as a whole if the link closes.
        if self.slow_start.is_some() {
            1
        } else if self.room.is_some() {
            (WINDOW + self.pass.failures).min(MAX_UNANSWERED)
        } else {
            MAX_UNANSWERED
        }
    }

    /// Sets or clears the persistent in-flight flag of a large group. Slow start leaves the flag set, so that it
    /// applies to the whole backlog.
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

    /// Returns the next offer of the pass. Returns `None` at the end, or if the next change must wait for an earlier
    /// verdict.
    fn advance(&mut self, outbox: &Outbox) -> Option<Offer> {
        loop {
            let (name, item) = self.ahead(outbox).next()?;
            let awaited = self.awaited_edit(name, outbox);
            // A batch cannot include an edit that depends on a chain.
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
            // After many deferrals, only a removal is worth offering, because it may free capacity.
            if self.pass.waiting >= MAX_UNANSWERED && !only_removes() {
                chain.waits = true;
                chain.judged_at = is_new.then_some(self.answered);
            } else if may_overtake && (only_removes() || !self.fits(&chain, outbox)) {
                // This change may unblock the deferred one, so offer it separately.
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

    /// Returns the next changes that can form a batch.
    fn run(&mut self, outbox: &Outbox) -> Vec<Name> {
        let mut room = self.room;
        // While offers are in flight, the caller only needs to know whether there is more than one change.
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
        // Truncate the batch, so that it does not separate a conversion from its edit.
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

    /// Returns the edit of a conversion, if this host can validate them together.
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

    /// Returns whether the host can validate the whole chain as one offer.
    fn fits(&self, chain: &Chain, outbox: &Outbox) -> bool {
        let mut room = self.room;
        let mut items = chain.names.iter().filter_map(|name| outbox.items().get(name));
        chain.names.len() == 1 || items.all(|item| joins(item, &mut room))
    }

    /// Keeps a chain until the end of the pass. The state of its first `marked` changes is already set.
    fn hold(&mut self, chain: Chain, marked: usize) {
        if chain.waits {
            self.mark(&chain.names[marked..], &Open::Waiting);
        }
        self.pass.chains.push(chain);
    }

    /// Sets the state of pending changes. `Dropped` is final, and `Partial` keeps the number of its first offer.
    fn mark(&mut self, names: &[Name], state: &Open) {
        for name in names {
            match (self.open.get_mut(name), state) {
                (None | Some(Open::Dropped(_)), _) | (Some(Open::Part(_)), Open::Part(_)) => {}
                (Some(open), _) => open.clone_from(state),
            }
        }
    }

    /// Offers the chains for their final validation, and then ends the pass.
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
        // A deferred change, such as a rate-limited one, may make a rejected change valid. So do not drop anything in
        // the first passes.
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

    /// Handles the verdict on the oldest offer. Returns false if no offer is in flight.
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
            // Ignore the failure and start over, because this host may lack the skipped changes.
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
                // Bisect: rewind to the start of the batch, and retry its first half.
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

    /// Handles the verdict on a chain that the host has not accepted.
    fn fail(&mut self, mut chain: Chain, verdict: Answer, is_final: bool, outbox: &Outbox) {
        let mut earlier = self.open.range(..chain.names[0]);
        match verdict {
            Answer::Refused(reason) => {
                // Keep the earlier reason: for a chain with a conversion, a 0.1.5 host reports only the missing key.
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

    /// Records that a change was accepted. It stays in the outbox until all members have it, within
    /// `MAX_ACCEPTED_BYTES`.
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

    /// Removes the changes of the first `stable_count` offers, which all members have stored.
    pub(super) fn agree(&mut self, changes: u64, outbox: &mut Outbox) {
        self.agreed = changes;
        while self.taken.front().is_some_and(|(_, number, _)| *number < changes) {
            self.forget_first(outbox);
        }
    }

    /// Drops the deferred changes and their dependents. Returns whether there were any.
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

    /// Returns whether changes were dropped and no offer is in flight.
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

/// Reserves capacity for a change in a group, and returns whether it fits. Initial content has no key, and is always
/// sent alone. A 0.1.5 host also rejects a group with a string conversion, but accepts its parts separately.
fn joins(item: &Item, room: &mut Option<GroupRoom>) -> bool {
    (!item.keys.is_empty() || item.is_conversion())
        && room.as_mut().is_some_and(|room| room.take(&item.delta))
}
