//! The state of a running edit.

#[cfg(feature = "derive")]
mod json;

use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::ops::RangeInclusive;
use core::{fmt, mem};

#[cfg(feature = "derive")]
pub(crate) use self::json::{JsonRules, KeyedRun};
use super::{Crdt, Ids, LocalDot};
use crate::clock::{CausalContext, Hlc, Intervals, Stamp};
use crate::dot::ReplicaId;
use crate::few::Few;
use crate::replica::{Replica, RunEvent, RunLengths};

/// The state that the editors of one update share: the next dot, and the dots superseded so far.
///
/// To cancel the edit, drop this value. The replica's sequence numbers advance only when the edit is
/// finished.
pub struct Tx<'a> {
    ids: &'a Ids,
    me: u32,
    replica: ReplicaId,
    hlc: Cell<Hlc>,
    /// The physical time at the start of the edit, for types that use stamps. All writes of one update use
    /// the same time.
    now_millis: u64,
    next: Cell<u64>,
    /// The first sequence number of the edit. The edit's own dots start here.
    first: u64,
    /// The dots that the edit may see, or `None` for all.
    pub(crate) observed: Option<&'a CausalContext>,
    /// The largest stamp of the unreadable entries. They may have any path.
    unread: Stamp,
    /// See [`Replica::run_lengths`]. The events change them only when the edit is finished.
    pub(crate) run_lengths: Option<&'a RunLengths>,
    run_events: RefCell<Vec<(u64, RunEvent)>>,
    /// See [`Replica::closed`].
    pub(crate) closed: u64,
    /// See [`Replica::last_ended`].
    pub(crate) last_ended: u64,
    /// Whether leftovers may be records from before a required field.
    pub(crate) keeps_leftovers: bool,
    /// Whether no edit can have arrived before its value. A leftover then proves a removal.
    pub(crate) has_all_causes: bool,
    superseded: RefCell<Few<(u32, Intervals)>>,
    /// How often the edit has superseded dots.
    removals: Cell<u64>,
    /// The number of new dots that continue a run, and so need no entry of their own.
    in_runs: Cell<u64>,
    /// The request that the edit runs, if it has a key.
    #[cfg(feature = "derive")]
    pub(crate) run: Cell<Option<KeyedRun>>,
    #[cfg(feature = "derive")]
    pub(crate) json: JsonRules,
}

/// The changes that a finished edit makes to its replica.
pub(crate) struct Progress {
    next: u64,
    hlc: Hlc,
    run_events: Vec<(u64, RunEvent)>,
}

impl<'a> Tx<'a> {
    #[inline]
    pub(crate) fn new<T: Crdt>(
        ids: &'a Ids,
        me: u32,
        replica: &'a mut Replica,
        first: u64,
        (observed, unread): (Option<&'a CausalContext>, Option<Stamp>),
    ) -> Self {
        let now_millis = if T::HAS_STAMPS { replica.now_millis() } else { 0 };
        let (hlc, next) = (Cell::new(replica.hlc()), Cell::new(first));
        let unread = unread.filter(|unread| is_near(*unread, now_millis)).unwrap_or_default();
        let closed = replica.closed;
        let last_ended = replica.last_ended;
        let run_lengths = replica.run_lengths.as_deref();
        let (replica, superseded) = (replica.id(), RefCell::default());
        Self {
            ids,
            me,
            replica,
            hlc,
            now_millis,
            next,
            first,
            observed,
            unread,
            run_lengths,
            run_events: RefCell::default(),
            closed,
            last_ended,
            keeps_leftovers: false,
            has_all_causes: false,
            superseded,
            removals: Cell::new(0),
            in_runs: Cell::new(0),
            #[cfg(feature = "derive")]
            run: Cell::new(None),
            #[cfg(feature = "derive")]
            json: JsonRules::default(),
        }
    }

    /// Returns the state of an edit that has changed nothing, and sees only these dots. It is for reads.
    #[cfg(feature = "derive")]
    pub(crate) fn observing<'b>(&self, observed: &'b CausalContext) -> Tx<'b>
    where
        'a: 'b,
    {
        let (hlc, next, run) = (self.hlc.clone(), self.next.clone(), Cell::new(None));
        Tx {
            observed: Some(observed),
            run_events: RefCell::default(),
            superseded: RefCell::default(),
            removals: Cell::new(0),
            in_runs: Cell::new(0),
            hlc,
            next,
            run,
            json: JsonRules::default(),
            ..*self
        }
    }

    /// Returns the document's replica ids, as they were before the edit.
    #[must_use]
    pub fn ids(&self) -> &'a Ids {
        self.ids
    }

    /// Returns the writer's position in the id table. A new writer has the first position after the end.
    #[must_use]
    pub fn me(&self) -> u32 {
        self.me
    }

    /// Returns the id of the writer.
    #[must_use]
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Creates a new dot.
    ///
    /// # Panics
    /// If the replica has used up its 2⁶⁴ sequence numbers. No writer lives that long.
    #[must_use]
    #[inline]
    pub fn mint(&self) -> LocalDot {
        let seq = self.next.get();
        self.next.set(seq.checked_add(1).expect("a replica adds fewer than 2^64 entries"));
        LocalDot::new(self.me, seq)
    }

    /// Creates this many dots with consecutive numbers, and returns the first number.
    ///
    /// # Panics
    /// As [`mint`](Tx::mint).
    pub(crate) fn mint_run(&self, count: u64) -> u64 {
        let first = self.next.get();
        self.next.set(first.checked_add(count).expect("a replica does not live for 2^64 writes"));
        self.in_runs.set(self.in_runs.get() + count.saturating_sub(1));
        first
    }

    /// Returns a stamp for a write. It is larger than `above` and than all earlier stamps of the replica's
    /// clock.
    ///
    /// `above` is the largest stamp at the written entry. It does not move the clock, because it may come
    /// from a clock that runs ahead. The next write elsewhere may therefore have a smaller stamp. If a type
    /// [has no stamps](Crdt::HAS_STAMPS), the time is unknown, and the stamp gives only the order.
    ///
    /// The stamp is also larger than those of unreadable entries, unless they are more than a minute ahead of
    /// the clock. So the write shows on builds that can read both.
    #[must_use]
    pub fn stamp(&self, above: Option<Stamp>) -> Stamp {
        let mut hlc = self.hlc.get();
        let stamp = hlc.tick(self.now_millis);
        self.hlc.set(hlc);
        let above = above.unwrap_or_default().max(self.unread);
        if above < stamp { stamp } else { above.next() }
    }

    /// Marks a dot that the edit saw as gone. If the edit may not see the dot, the dot stays.
    pub fn supersede(&self, dot: LocalDot) {
        if self.observes(dot) {
            self.supersede_total(dot);
        }
    }

    /// Marks the dot of one of the writer's own totals as gone. The next total includes it.
    pub(crate) fn supersede_total(&self, dot: LocalDot) {
        self.supersede_run(dot, dot.seq());
    }

    /// Marks the dots of one replica from `first` to the number `last` as gone. The edit saw all of them.
    pub(crate) fn supersede_run(&self, first: LocalDot, last: u64) {
        self.removals.set(self.removals.get() + 1);
        let mut superseded = self.superseded.borrow_mut();
        let at = match superseded.binary_search_by_key(&first.replica(), |(place, _)| *place) {
            Ok(at) => at,
            Err(at) => {
                superseded.insert(at, (first.replica(), Intervals::default()));
                at
            }
        };
        superseded[at].1.insert_range(first.seq(), last);
    }

    /// Returns whether the edit does not see the dot. The edit has superseded the dot, or may not see it.
    #[must_use]
    pub fn is_superseded(&self, dot: LocalDot) -> bool {
        self.has_superseded(dot) || !self.observes(dot)
    }

    /// Returns whether the edit may see every dot of the document.
    pub(crate) fn sees_all(&self) -> bool {
        self.observed.is_none()
    }

    /// Returns whether this edit has created the writer's dot with this number.
    pub(crate) fn has_minted(&self, seq: u64) -> bool {
        seq >= self.first
    }

    /// Notes a change of the writer's counter run that begins at this number.
    pub(crate) fn note_run(&self, run: u64, event: RunEvent) {
        if self.run_lengths.is_some() || matches!(event, RunEvent::Ended) {
            self.run_events.borrow_mut().push((run, event));
        }
    }

    /// Returns whether the dot is the edit's own, or among the dots that the edit may see.
    pub(crate) fn observes(&self, dot: LocalDot) -> bool {
        let is_own = dot.replica() == self.me && dot.seq() >= self.first;
        self.observed.is_none_or(|observed| is_own || observed.contains(self.ids.dot(dot)))
    }

    /// Returns whether the edit has marked the dot as gone.
    pub(crate) fn has_superseded(&self, dot: LocalDot) -> bool {
        let superseded = self.superseded.borrow();
        let at = superseded.binary_search_by_key(&dot.replica(), |(place, _)| *place);
        at.is_ok_and(|at| superseded[at].1.contains(dot.seq()))
    }

    /// Returns the number of ranges that [`each_superseded`](Self::each_superseded) passes on.
    pub(crate) fn superseded_runs(&self) -> usize {
        self.superseded.borrow().iter().map(|(_, numbers)| numbers.runs()).sum()
    }

    /// Calls `each` with the ranges of dots that the edit has marked as gone.
    pub(crate) fn each_superseded(&self, mut each: impl FnMut(RangeInclusive<LocalDot>)) {
        for (replica, numbers) in self.superseded.borrow().iter() {
            for (first, last) in numbers.iter() {
                each(LocalDot::new(*replica, first)..=LocalDot::new(*replica, last));
            }
        }
    }

    /// Returns the number of the next dot.
    #[cfg(feature = "derive")]
    pub(crate) fn next_seq(&self) -> u64 {
        self.next.get()
    }

    /// Returns a number that grows with each change of the edit.
    #[cfg(feature = "derive")]
    pub(crate) fn version(&self) -> u64 {
        self.minted() + self.removals.get()
    }

    /// Returns how many dots the edit has created.
    #[inline]
    pub(crate) fn minted(&self) -> u64 {
        self.next.get() - self.first
    }

    /// Returns about how many entries the edit has made, where a run of characters is one.
    pub(crate) fn entries(&self) -> usize {
        (self.minted() - self.in_runs.get()) as usize
    }

    /// Ends an edit that is not cancelled.
    #[inline]
    pub(crate) fn finish(self) -> Progress {
        Progress { next: self.next.get(), hlc: self.hlc.get(), run_events: self.run_events.into_inner() }
    }

    /// Returns the superseded dots by position in the id table. Returns `None` if the edit superseded
    /// nothing.
    #[inline]
    pub(crate) fn take_superseded(&mut self) -> Option<Few<(u32, Intervals)>> {
        let superseded = self.superseded.get_mut();
        (!superseded.is_empty()).then(|| mem::take(superseded))
    }
}

impl Progress {
    #[inline]
    pub(crate) fn apply(self, me: &mut Replica) {
        me.advance(self.next, self.hlc);
        for (run, event) in self.run_events {
            if matches!(event, RunEvent::Ended) {
                me.last_ended = me.last_ended.max(run);
            }
            if let Some(lengths) = &mut me.run_lengths {
                lengths.record(run, event);
            }
        }
    }
}

/// Returns whether a stamp is at most a minute ahead of the clock. Without a clock, it returns true.
fn is_near(stamp: Stamp, now_millis: u64) -> bool {
    now_millis == 0 || stamp.millis() <= now_millis.saturating_add(60_000)
}

impl fmt::Debug for Tx<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Tx");
        out.field("replica", &self.replica).field("next", &self.next.get()).finish_non_exhaustive()
    }
}
