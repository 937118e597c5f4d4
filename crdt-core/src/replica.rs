//! The identity of a writer: its replica id, its next sequence number, and its clock.
//!
//! A document is only data, and can be copied freely. The state that must be unique is in the [`Replica`]:
//!
//! - Its sequence numbers only grow, across all documents that it edits. So no dot identifies two writes (I7).
//! - Its logical clock only advances, with one exception: it is reset if the physical clock steps back from far in the
//!   future.
//!
//! An edit works on copies of both, and calls [`Replica::advance`] only if it succeeds.

mod accounts;
mod run_lengths;

use alloc::boxed::Box;
use core::fmt;

pub(crate) use self::accounts::{Accounts, Bookings, Debits};
pub(crate) use self::run_lengths::{RunEvent, RunLengths};
#[cfg(feature = "std")]
use crate::clock::SystemClock;
use crate::clock::{Clock, Hlc, Stamp};
use crate::dot::{Dot, ReplicaId};

/// Timestamps stay monotonic if the physical clock steps back by up to this many milliseconds. A larger step means that
/// the clock was wrong before, so timestamps follow the new time.
const MAX_STEP_BACK_MS: u64 = 60_000;

/// The exclusive handle for writing under one replica id.
///
/// `Replica` cannot be cloned or serialised. Two writers with one id would give two writes the same dot, and
/// one write would be lost everywhere without an error. Create a new `Replica` at each start of the program.
///
/// Programs use [`Replica::random`]. The other constructors are for tests and for custom clocks.
///
/// ```
/// use crdt_core::{Doc, OrSet, Replica};
///
/// let mut me = Replica::random();
/// let mut cart = Doc::<OrSet<String>>::default();
/// let _delta = cart.update(&mut me, |set| set.insert("apple".to_owned()));
/// assert!(cart.contains("apple"));
/// ```
///
/// ```compile_fail
/// # use crdt_core::{Replica, ReplicaId};
/// let me = Replica::new(ReplicaId::from_u128(1));
/// let twin = me.clone();
/// ```
///
/// # Copies and other documents
/// One `Replica` can edit any number of clones, decoded copies and other documents. Edits of two copies merge as concurrent
/// edits. A [`BoundedCounter`](crate::BoundedCounter#copies) also keeps them from spending the same rights.
///
/// - Such a replica remembers its latest 1,048,576 counter entries, in about 34 bytes each and at most 48 MB. An addition
///   replaces one of these, if no other copy has replaced it. Otherwise the counter gets one more entry.
/// - **Keep one `Replica` for each long-lived document,** such as a database row. A document stores a gap forever whenever
///   its replica has written elsewhere in between. Each gap takes a few bytes, and time in every load and save. A new
///   `Replica` for each edit costs even more, because a document also stores each id forever.
/// - If two copies type character by character at the same position of a text, their words can interleave. Give each
///   user a `Replica` or a [`Fork`](crate::Fork).
#[doc(alias = "actor")]
pub struct Replica {
    id: ReplicaId,
    /// The lowest sequence number that no finished edit has used. It is at least 1.
    next: u64,
    /// Counters continue no run that began at or before this sequence number. A *run* is a series of this replica's
    /// increments that share one running total. A fork closes the runs of a replica that it reuses.
    pub(crate) runs_closed_at: u64,
    /// The highest start of a counter run that this replica has [ended](RunEvent::Ended). A copy of the
    /// document may not know that yet, so an older run up to this number is not continued if it has a
    /// successor.
    pub(crate) last_ended: u64,
    /// The lengths of its counter runs, so that only one copy of a document continues each. It is `None`
    /// until the replica edits a document that lacks one of its writes.
    pub(crate) run_lengths: Option<Box<RunLengths>>,
    /// `None` until the replica changes a bounded counter.
    pub(crate) accounts: Option<Box<Accounts>>,
    /// Whether the replica edits only one copy of one document, as that of a node does. It then tracks no `accounts`.
    #[doc(hidden)]
    pub edits_one_copy: bool,
    /// Whether a host may validate the edits. It accepts a foreign replica id only if that is a hash of the content.
    #[doc(hidden)]
    pub may_be_validated: bool,
    hlc: Hlc,
    /// The largest timestamp that the caller has passed to [`observe`](Self::observe). No reset of `hlc` goes
    /// below it.
    trusted_stamp: Stamp,
    /// The source of physical time. Without one, timestamps are Lamport times.
    clock: Option<Box<dyn Clock + Send + Sync>>,
}

impl Replica {
    /// Creates a writer for a program: a [random id](ReplicaId::random), and timestamps by the system clock.
    ///
    /// ```
    /// use crdt_core::{Doc, LwwRegister, Replica};
    ///
    /// let (mut tokyo, mut london) = (Replica::random(), Replica::random());
    /// let (mut here, mut there) = (Doc::<LwwRegister<u32>>::default(), Doc::<LwwRegister<u32>>::default());
    /// for n in 0..3 {
    ///     let _ = here.update(&mut tokyo, |title| title.set(n));
    /// }
    /// std::thread::sleep(std::time::Duration::from_millis(2));
    /// here.merge(there.update(&mut london, |title| title.set(7)));
    /// assert_eq!(here.get(), Some(&7), "it is the later one, though not the most often written");
    /// ```
    #[cfg(feature = "std")]
    #[must_use]
    pub fn random() -> Self {
        Self::with_clock(ReplicaId::random(), SystemClock)
    }

    /// Creates a writer without a physical clock. Its timestamps are Lamport times. Each is larger than the
    /// previous one and than all timestamps that the replica [observed](Replica::observe).
    ///
    /// Such timestamps contain no time. Of two concurrent last-write-wins writes, the one of the busier
    /// replica wins. Tests use this, because each run gives the same result. Programs use
    /// [`random`](Replica::random) or [`with_clock`](Replica::with_clock).
    #[must_use]
    pub fn new(id: ReplicaId) -> Self {
        Self {
            id,
            // Sets of dots use 0 for "none".
            next: 1,
            runs_closed_at: 0,
            last_ended: 0,
            run_lengths: None,
            accounts: None,
            edits_one_copy: false,
            may_be_validated: false,
            hlc: Hlc::default(),
            trusted_stamp: Stamp::default(),
            clock: None,
        }
    }

    /// Creates a writer whose timestamps follow `clock`.
    ///
    /// If the clock steps back by up to a minute, timestamps keep increasing. If it steps back further, it was
    /// wrong before, and later timestamps follow the new time.
    ///
    /// A write over a timestamp ahead of the clock gets the next larger one, so that the write is visible. It
    /// does not move the clock: writes to other keys get smaller timestamps.
    #[must_use]
    pub fn with_clock(id: ReplicaId, clock: impl Clock + Send + Sync + 'static) -> Self {
        Self { clock: Some(Box::new(clock)), ..Self::new(id) }
    }

    /// Returns the replica id.
    #[must_use]
    pub const fn id(&self) -> ReplicaId {
        self.id
    }

    /// Returns the largest sequence number that this replica has given to a dot, or 0.
    ///
    /// If a document has seen a larger one, another writer uses the same id.
    /// Continue with a new id.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.next - 1
    }

    /// Makes later timestamps of this replica larger than `stamp`.
    ///
    /// Merging does not do this, because the caller must first decide how far to trust a foreign clock. A
    /// write is always visible to its writer.
    pub fn observe(&mut self, stamp: Stamp) {
        // Store the timestamp separately, because a reset of the logical clock must preserve it.
        self.trusted_stamp = self.trusted_stamp.max(stamp);
        self.hlc.observe(stamp);
    }

    /// Returns the physical time by which this replica's keys [expire](crate::ExpiringMap::at). Without a clock, as
    /// after [`new`](Replica::new), the time stays at 0 and no key expires.
    #[must_use]
    pub fn now(&mut self) -> Stamp {
        Stamp::from_millis(self.now_millis())
    }

    /// Returns the state of the clock.
    pub(crate) const fn hlc(&self) -> Hlc {
        self.hlc
    }

    /// Returns the physical time, or 0 without a clock. If the physical clock has stepped far back, it also
    /// resets the logical clock, so that later timestamps follow the physical one again.
    pub(crate) fn now_millis(&mut self) -> u64 {
        let Some(clock) = self.clock.as_mut() else { return 0 };
        let now_millis = clock.now_millis();

        // Only two sources justify the logical clock's value: the physical time, and a timestamp that the caller
        // trusts.
        let justified_millis = self.trusted_stamp.millis().max(now_millis);
        if self.hlc.last().millis() > justified_millis.saturating_add(MAX_STEP_BACK_MS) {
            // The clock is far ahead of both, so an earlier reading was wrong. Without a reset, this replica would win
            // all conflicts until the real time has caught up, which can take years.
            self.hlc = Hlc::default();
            self.hlc.observe(self.trusted_stamp);
        }
        debug_assert!(self.hlc.last() >= self.trusted_stamp, "the clock never falls behind a trusted stamp");
        now_millis
    }

    /// Returns the next free sequence number for a document that has dots of this id up to `last_seen`.
    pub(crate) fn next_seq(&self, last_seen: u64) -> u64 {
        // No real writer reaches the limit, so such a dot is forged. Do not skip past it, because decoding rejects all
        // larger numbers. This is not a full defence against forged dots: a caller that sees one must continue with a
        // new id, as `last` explains.
        let last_seen = if last_seen >= Dot::MAX_SEQ { 0 } else { last_seen };
        // The replica is ahead if it has written to other documents. The document is ahead if another writer
        // has used this id, and its merge would ignore a new entry under a seen dot.
        self.next.max(last_seen + 1)
    }

    /// Records the changes that the latest edit has made to bounded counters.
    pub(crate) fn commit_bookings(&mut self, bookings: &Bookings, first_seq: u64) {
        if !bookings.debits.borrow().is_empty() {
            let span = (first_seq, self.last());
            self.accounts.get_or_insert_default().commit(bookings, self.id, span);
        }
    }

    /// Marks sequence numbers below `next` and timestamps up to that of `hlc` as used.
    pub(crate) fn advance(&mut self, next: u64, hlc: Hlc) {
        // A sequence number must never be reused, because its dot may have reached other replicas.
        self.next = self.next.max(next);
        self.hlc.observe(hlc.last());
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("id", &self.id).field("next", &self.next).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;
    use core::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::{Doc, LwwMap};

    const NOW: u64 = 1_700_000_000_000;
    const YEARS: u64 = 300_000_000_000;

    struct MockClock(Arc<AtomicU64>);

    impl Clock for MockClock {
        fn now_millis(&mut self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_writer_whose_clock_was_in_the_future_returns_to_the_present() {
        let wall = Arc::new(AtomicU64::new(NOW));
        let mut me = Replica::with_clock(ReplicaId::from_u128(1), MockClock(Arc::clone(&wall)));
        let mut doc = Doc::<LwwMap<u64, u64>>::default();
        let mut write = |key, now| {
            wall.store(now, Ordering::Relaxed);
            let _ = doc.update(&mut me, |map| map.insert(key, now));
            assert_eq!(doc.get(&key), Some(&now), "a write is visible to its writer");
            doc.stamp(&key).map_or(0, Stamp::millis)
        };
        assert_eq!([(1, NOW), (2, NOW + YEARS)].map(|(key, now)| write(key, now)), [NOW, NOW + YEARS]);
        assert_eq!(write(3, NOW + 1), NOW + 1, "a new key follows the clock");
        assert_eq!(write(2, NOW + 2), NOW + YEARS, "a key from the future stays there");
        assert_eq!(write(4, NOW + 3), NOW + 3);
        assert_eq!(write(5, NOW - MAX_STEP_BACK_MS + 3), NOW + 3, "small corrections keep the order");
    }

    #[test]
    fn a_timestamp_that_the_caller_trusts_is_kept() {
        let mut me = Replica::with_clock(ReplicaId::from_u128(1), MockClock(Arc::new(AtomicU64::new(NOW))));
        me.observe(Stamp::from_millis(NOW + YEARS));
        let mut doc = Doc::<LwwMap<u64, u64>>::default();
        let _ = doc.update(&mut me, |map| map.insert(1, 1));
        assert!(doc.stamp(&1) > Some(Stamp::from_millis(NOW + YEARS)));
    }
}
