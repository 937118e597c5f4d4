//! The counter that never goes below zero: the bounded counter of Balegas et al. (SRDS 2015), with a bound of zero.
//!
//! Each replica writes only its own totals, and totals only grow. They determine its *balance* of rights:
//!
//! ```text
//! balance = added + received - transferred - subtracted
//! ```
//!
//! **The balances add up to the value**, because a transfer counts once for each side. A replica spends at most its
//! balance. It knows all its own debits, so a missing update can only make that balance look too small.
//!
//! For example, A adds 100 and transfers 40 to B, which subtracts 30. The balances are 60 and 10, and the value is 70.
//!
//! The paper stores additions in `R[i][i]`, transfers in `R[i][j]` and subtractions in `U[i]`, and merges by maximum.
//! Here the totals are entries under dots, and a write supersedes the previous entry, so the common merge applies.
//! Takeovers, corrections and the pool are extensions. They allow negative balances, but keep the sum.

mod copies;
mod corrections;
#[cfg(feature = "derive")]
mod pool;
mod records;
mod takeover;

use alloc::vec::Vec;
use core::cell::{Cell, RefCell};
use core::fmt;

use self::corrections::CORRECTION_ID;
pub(crate) use self::corrections::{Correction, POOL};
use self::records::{Line, Lines, Record, Records, Totals};
use super::undo::undo_bounded;
use crate::clock::Stamp;
use crate::dot::ReplicaId;
use crate::view::{At, Change, Crdt, LocalDot, Look, Rights, Tx};

/// A counter that never falls below zero, without coordination. A replica needs escrow rights to subtract.
///
/// An addition creates rights for the adding replica. A subtraction uses rights of the subtracting replica.
/// If its rights are too few, the subtraction fails, even if other replicas have more.
/// [`transfer`](BoundedCounterEditor::transfer) moves rights to another replica.
///
/// | concurrent operations | result |
/// |---|---|
/// | `add(10)` and `sub(5)` | 5 more |
/// | `sub(60)` on two replicas that hold 50 of 100 rights each | both are rejected: request rights first |
/// | `transfer(to, 5)` twice | 10, once each, however often the deltas arrive |
///
/// Rights belong to a replica id. `crdt-sync` moves rights to the nodes that need them. Without `crdt-sync`, call
/// `transfer`. If a program exits without a transfer, its rights are stranded with the old id. The value still counts
/// them, and [`holders`](BoundedCounter::holders) lists them. The counter cannot be reset or removed from a map,
/// because that would take rights from replicas that use them. [`OrMap::remove`](crate::editor::OrMapEditor::remove) does not
/// compile for it. (Balegas et al. 2015, Bounded Counter.)
///
/// ```
/// use crdt_core::{BoundedCounter, Doc, Replica, ReplicaId};
///
/// let (mut tokyo, mut london) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<BoundedCounter>::default(), Doc::<BoundedCounter>::default());
/// let to = london.id();
/// there.merge(here.update(&mut tokyo, |stock| {
///     stock.add(100);
///     stock.transfer(to, 40).expect("all 100 are here");
/// }));
///
/// let sold = there.try_update(&mut london, |stock| stock.sub(60));
/// assert_eq!(sold.unwrap_err().held, 40);
/// let ((), delta) = there.try_update(&mut london, |stock| stock.sub(30))?;
/// here.merge(delta);
/// assert_eq!((here.value(), here.rights(to)), (70, 10));
/// # Ok::<(), crdt_core::InsufficientRights>(())
/// ```
///
/// ```compile_fail
/// # use crdt_core::{BoundedCounter, Doc, OrMap, Replica, ReplicaId};
/// # let mut me = Replica::new(ReplicaId::from_u128(1));
/// # let mut stock = Doc::<OrMap<String, BoundedCounter>>::default();
/// let _ = stock.update(&mut me, |stock| stock.remove("pen")); // there are rights out there
/// ```
///
/// # Copies
/// One [`Replica`](crate::Replica) can change the counter in several copies of a document, and their merge has all changes.
/// A copy cannot spend the rights that the replica has spent in another one. For example, after `sub(80)` of 100 in one copy,
/// `sub(30)` fails in the other. That also holds if you discard the first copy, so cancel an edit with
/// [`try_update`](crate::Doc::try_update) instead.
///
/// The replica recognises a copy by the entries that give it rights, and remembers at least the latest 1,024 of them. An
/// older copy can spend rights again, and so can one that has none of these entries. To rule that out, lock a database row
/// from the load to the save.
#[doc(alias("escrow", "stock", "non-negative counter"))]
#[derive(Clone, Default)]
pub struct BoundedCounter {
    records: Records,
}

/// The entry under one dot of a [`BoundedCounter`]: a total of the dot's replica. Totals only grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RightsEntry {
    /// All additions and subtractions of the replica.
    Account {
        /// The sum of the additions. They create rights.
        made: u128,
        /// The sum of the subtractions. They use rights.
        used: u128,
    },
    /// All rights that the replica has transferred to one other replica.
    Transfers {
        /// The receiver.
        to: ReplicaId,
        /// The number of rights.
        amount: u128,
    },
}

/// The error for a subtraction or transfer without enough rights. Nothing has changed.
///
/// Other replicas may have more rights. Request a transfer from them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InsufficientRights {
    /// The number of rights that the operation needs.
    pub asked: u64,
    /// The number of rights that this replica has.
    pub held: u128,
}

impl InsufficientRights {
    /// Returns the number of missing rights.
    #[must_use]
    #[doc(alias = "shortfall")]
    pub fn lacking(self) -> u64 {
        self.asked.saturating_sub(u64::try_from(self.held).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for InsufficientRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "insufficient escrow rights: needs {} rights, but this replica holds {}",
            self.asked, self.held
        )
    }
}

impl core::error::Error for InsufficientRights {}

/// The new entries of an edit of a [`BoundedCounter`].
#[derive(Debug, Default)]
pub struct RightsScratch {
    records: RefCell<Records>,
    /// The largest shortfall of rights among the edit's attempted subtractions, or `None` if it attempted none.
    drawn: Cell<Option<u64>>,
    /// Whether the edit transferred rights.
    transferred: Cell<bool>,
}

impl BoundedCounter {
    /// Returns all known additions minus all known subtractions.
    ///
    /// The result is never below zero, even if a subtraction arrives before the addition that covers it.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.records.read(Lines::value)
    }

    /// Returns the known rights of a replica. A replica always knows its own rights.
    #[must_use]
    pub fn rights(&self, replica: ReplicaId) -> u128 {
        self.records.read(|lines| lines.net_rights(replica))
    }

    /// Returns the replicas with rights and their number of rights, sorted by id.
    #[must_use]
    pub fn holders(&self) -> Vec<(ReplicaId, u128)> {
        self.records.read(Lines::net_holders)
    }

    /// Returns the sum of all additions, and that of all subtractions.
    pub(super) fn totals(&self) -> (u128, u128) {
        self.records.read(Lines::account_totals)
    }

    /// Returns whether nothing was ever added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }
}

impl fmt::Debug for BoundedCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("BoundedCounter");
        out.field("value", &self.value()).field("rights", &self.holders()).finish()
    }
}

impl Crdt for BoundedCounter {
    type Entry = RightsEntry;
    type Slot = ();
    type Scratch = RightsScratch;
    type Editor<'a> = BoundedCounterEditor<'a>;

    const HAS_RIGHTS: bool = true;
    const HAS_STAMPS: bool = false;
    const COLLECTION_DEPTH: u32 = 0;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: RightsEntry) {
        self.records.add(Record::new(at.ids().id(dot.replica()), dot, entry));
    }

    fn take_out(&mut self, _at: &mut At<'_>, dot: LocalDot, (): ()) {
        self.records.remove(dot);
    }

    fn entry_at(&self, _at: Look<'_>, dot: LocalDot, (): ()) -> RightsEntry {
        self.records.get(dot).expect("a live slot has its entry").entry()
    }

    fn siblings(&self, _dot: LocalDot, (): (), each: &mut dyn FnMut(LocalDot)) {
        self.records.read(|lines| {
            for record in &lines.records {
                each(record.dot);
            }
        });
    }

    fn is_bottom(&self) -> bool {
        self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn heap_bytes(&self) -> usize {
        self.records.heap_bytes()
    }

    fn stamp(_entry: &RightsEntry) -> Option<Stamp> {
        None
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        BoundedCounterEditor { base: base.map(|base| &base.records), scratch, tx, corrections: &[] }
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.live_lines().records.is_empty()
    }

    fn drain(scratch: &mut Self::Scratch, mut out: impl FnMut(u64, RightsEntry)) {
        let records = scratch.records.get_mut();
        records.read(|lines| {
            for record in &lines.records {
                out(record.dot.seq(), record.entry());
            }
        });
    }

    fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
        undo_bounded(editor, change);
    }

    fn rights(editor: &Self::Editor<'_>, _at: &RightsEntry, with: &mut dyn FnMut(&dyn Rights)) {
        with(editor);
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(RightsEntry)) {
        if self.records.read(|lines| lines.rights(holder)) > 0 {
            each(PATH_MARKER);
        }
    }

    /// Reports the missing rights of a subtraction. The reserved value `u64::MAX` reports a transfer instead.
    fn rights_drawn(scratch: &RightsScratch, each: &mut dyn FnMut(RightsEntry, u64)) {
        if let Some(shortfall) = scratch.drawn.get() {
            each(PATH_MARKER, shortfall.min(u64::MAX - 1));
        }
        if scratch.transferred.get() {
            each(PATH_MARKER, u64::MAX);
        }
    }
}

/// A placeholder entry. Containers wrap it to form the path to this counter, and its totals are ignored.
const PATH_MARKER: RightsEntry = RightsEntry::Account { made: 0, used: 0 };

/// Changes a [`BoundedCounter`] within one update.
#[derive(Clone, Copy)]
pub struct BoundedCounterEditor<'a> {
    base: Option<&'a Records>,
    scratch: &'a RightsScratch,
    tx: &'a Tx<'a>,
    corrections: &'a [Correction],
}

impl Rights for BoundedCounterEditor<'_> {
    fn holders(&self) -> Vec<(ReplicaId, u128)> {
        let mut holders = self.corrected_lines().holders();
        holders.retain(|(id, _)| ![CORRECTION_ID, POOL].contains(id));
        holders
    }

    fn held_back(&self) -> u128 {
        self.corrected_lines().rights(CORRECTION_ID)
    }

    fn give(&self, to: ReplicaId, max_amount: u128) -> u128 {
        if to == self.tx.replica() {
            return 0;
        }
        let amount = self.rights().min(max_amount);
        self.add_to_totals(Some(to), Totals::added(amount));
        amount
    }

    fn together(&self, replica_ids: &[ReplicaId]) -> u128 {
        self.corrected_lines().combined_balance(replica_ids)
    }

    fn inherit(&self, predecessor_ids: &[ReplicaId], successor: ReplicaId) -> u128 {
        // Unlike `give`, this overdraws the writer. The writer is in `predecessor_ids`, so a second call finds a sum of
        // zero.
        let amount = self.corrected_lines().combined_balance(predecessor_ids);
        self.add_to_totals(Some(successor), Totals::added(amount));
        amount
    }

    fn mark_inherited(&self, predecessor_ids: &[ReplicaId]) -> bool {
        self.mark_next_predecessor(predecessor_ids)
    }
}

impl BoundedCounterEditor<'_> {
    /// Adds `amount` and creates the same number of rights for this replica. Zero sends nothing.
    #[doc(alias("increment", "inc"))]
    pub fn add(&self, amount: u64) {
        self.book(None, Totals::added(amount.into()));
    }

    /// Subtracts `amount`. This replica needs that many rights. Zero sends nothing.
    ///
    /// # Errors
    /// [`InsufficientRights`]. Nothing has changed. Return the error from
    /// [`try_update`](crate::Doc::try_update), so that the other changes of the closure are dropped too.
    /// `update` would keep them.
    #[doc(alias("decrement", "dec"))]
    pub fn sub(&self, amount: u64) -> Result<(), InsufficientRights> {
        let checked = self.check_rights(amount);
        if amount > 0 {
            let shortfall = checked.map_or_else(InsufficientRights::lacking, |()| 0);
            self.scratch.drawn.set(self.scratch.drawn.get().max(Some(shortfall)));
        }
        checked?;
        self.book(None, Totals::subtracted(amount.into()));
        Ok(())
    }

    /// Transfers rights to another replica. The receiver can use them after it has merged this update.
    ///
    /// Zero, or a transfer to the same replica, sends nothing.
    ///
    /// # Errors
    /// [`InsufficientRights`]. Nothing has changed.
    pub fn transfer(&self, to: ReplicaId, amount: u64) -> Result<(), InsufficientRights> {
        self.check_rights(amount)?;
        if to != self.tx.replica() {
            self.scratch.transferred.set(self.scratch.transferred.get() || amount > 0);
            self.book(Some(to), Totals::added(amount.into()));
        }
        Ok(())
    }

    /// Returns the rights of this replica, including the changes of this update. Rights that it has spent in
    /// [other copies](BoundedCounter#copies) do not count.
    #[must_use]
    pub fn rights(&self) -> u128 {
        self.corrected_lines().rights(self.tx.replica()).saturating_sub(self.debits_elsewhere())
    }

    /// Returns the value, including the changes of this update.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.corrected_lines().value()
    }

    fn check_rights(&self, asked: u64) -> Result<(), InsufficientRights> {
        let held = self.rights();
        if u128::from(asked) > held { Err(InsufficientRights { asked, held }) } else { Ok(()) }
    }

    /// Increases the totals of the local replica's account, or of its transfers to `to`.
    fn add_to_totals(&self, to: Option<ReplicaId>, amounts: Totals) {
        if amounts != Totals::ZERO {
            self.rewrite(to, |before| before.saturating_add(amounts));
        }
    }

    /// Replaces the entries of one line of this replica.
    fn rewrite(&self, to: Option<ReplicaId>, change: impl FnOnce(Totals) -> Totals) {
        self.rewrite_line(Line { of: self.tx.replica(), to }, change);
    }

    /// Replaces the entries of a line of this replica or its side account. Zero totals get no entry, because a transfer of
    /// zero would be read as the mark of a takeover.
    fn rewrite_line(&self, line: Line, change: impl FnOnce(Totals) -> Totals) {
        let lines = self.live_lines();
        let totals = change(lines.totals(line));
        for record in lines.records.iter().filter(|record| record.line == line) {
            self.tx.supersede_total(record.dot);
            self.scratch.records.borrow_mut().remove(record.dot);
        }
        if totals != Totals::ZERO {
            let dot = self.tx.mint();
            self.scratch.records.borrow_mut().add(Record { line, totals, dot });
            if let Some(bookings) = self.bookings()
                && line.of != self.tx.replica()
            {
                bookings.side_seqs.borrow_mut().push(dot.seq());
            }
        }
    }

    /// Returns the base without superseded entries, and the entries of the edit.
    ///
    /// This reads all entries, even if the edit may see only an older version. Otherwise the replica could
    /// overlook its own subtractions, and spend the same rights again.
    fn live_lines(&self) -> Lines {
        let mut live = Lines::default();
        let staged = self.scratch.records.borrow();
        for records in self.base.into_iter().chain([&*staged]) {
            records.read(|lines| {
                for record in &lines.records {
                    if !self.tx.has_superseded(record.dot) {
                        live.records.push(*record);
                    }
                }
            });
        }
        // A writer supersedes all entries of a line. So the entries of a line are in only one of the two
        // lists.
        live
    }
}
