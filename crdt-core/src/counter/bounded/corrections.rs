//! Corrections: operations on a bounded counter that the enclosing type voids, or whose rights it withholds.
//!
//! A correction is not stored as an entry, because totals only grow and only their replica writes them. Instead a read
//! adds temporary records that involve a reserved id, `CORRECTION_ID`, so all sums include the correction.
//!
//! For example, to void an addition of 5 by A, a read lets A transfer 5 to `CORRECTION_ID`, which subtracts them. The
//! value and A's balance both fall by 5, so the balances still add up to the value.

use alloc::collections::BTreeMap;

use super::BoundedCounterEditor;
use super::records::{Line, Lines, Record, Totals};
#[cfg(feature = "derive")]
use super::{BoundedCounter, PATH_MARKER, RightsEntry};
use crate::dot::ReplicaId;
use crate::view::LocalDot;

/// The reserved counterparty of all corrections. Its balance is the number of withheld units.
pub(super) const CORRECTION_ID: ReplicaId = ReplicaId::from_u128(u128::from_be_bytes(*b"corrected rights"));
/// The reserved id that holds the units which belong to no replica yet. Like `CORRECTION_ID`, it never writes.
pub(crate) const POOL: ReplicaId = ReplicaId::from_u128(u128::from_be_bytes(*b"undivided rights"));

/// An adjustment that applies at read time. Each variant holds the affected writer and the number of units.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "derive"), expect(dead_code, reason = "only `Json` corrects its counters"))]
pub(crate) enum Correction {
    /// An addition does not count.
    VoidAddition(ReplicaId, u64),
    /// A subtraction does not count.
    VoidSubtraction(ReplicaId, u64),
    /// An addition counts, but gives no rights yet.
    Hold(ReplicaId, u64),
}

impl Lines {
    /// Appends the temporary records that represent `corrections`.
    pub(super) fn corrected(mut self, corrections: &[Correction]) -> Self {
        let mut lines = BTreeMap::<Line, Totals>::new();
        let mut add = |of, to, amounts| {
            let totals = lines.entry(Line { of, to }).or_insert(Totals::ZERO);
            *totals = totals.saturating_add(amounts);
        };
        for correction in corrections {
            match *correction {
                Correction::Hold(writer, units) => {
                    add(writer, Some(CORRECTION_ID), Totals::added(units.into()))
                }
                Correction::VoidAddition(writer, units) => {
                    add(writer, Some(CORRECTION_ID), Totals::added(units.into()));
                    add(CORRECTION_ID, None, Totals::subtracted(units.into()));
                }
                Correction::VoidSubtraction(writer, units) => {
                    add(CORRECTION_ID, None, Totals::added(units.into()));
                    add(CORRECTION_ID, Some(writer), Totals::added(units.into()));
                }
            }
        }
        // These records are never stored or looked up, so any dot will do.
        let dot = LocalDot::new(0, 1);
        self.records.extend(lines.into_iter().map(|(line, totals)| Record { line, totals, dot }));
        self
    }
}

#[cfg(feature = "derive")]
impl BoundedCounter {
    /// Returns the sums of the additions and of the subtractions.
    pub(crate) fn corrected_totals(&self, corrections: &[Correction]) -> (u128, u128) {
        self.records.read(|lines| lines.clone().corrected(corrections).account_totals())
    }

    /// Works like [`Crdt::rights_of`](crate::view::Crdt::rights_of).
    pub(crate) fn corrected_rights_of(
        &self,
        holder: ReplicaId,
        corrections: &[Correction],
        each: &mut dyn FnMut(RightsEntry),
    ) {
        if self.records.read(|lines| lines.clone().corrected(corrections).rights(holder)) > 0 {
            each(PATH_MARKER);
        }
    }
}

impl<'a> BoundedCounterEditor<'a> {
    #[cfg(feature = "derive")]
    pub(crate) fn corrected(self, corrections: &'a [Correction]) -> Self {
        Self { corrections, ..self }
    }

    /// Returns the sums of the additions and of the subtractions.
    #[cfg(feature = "derive")]
    pub(crate) fn totals(&self) -> (u128, u128) {
        self.corrected_lines().account_totals()
    }

    /// Makes the node check this counter's escrow rights after the edit, as it does after a subtraction.
    #[cfg(feature = "derive")]
    pub(crate) fn request_escrow_check(&self) {
        self.scratch.drawn.set(self.scratch.drawn.get().max(Some(0)));
    }

    /// Returns the entries that the edit sees, with the corrections.
    pub(super) fn corrected_lines(&self) -> Lines {
        self.live_lines().corrected(self.corrections)
    }
}
