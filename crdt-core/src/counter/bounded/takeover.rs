//! Reports rights correctly after a takeover, and discards counters that are no longer used.
//!
//! Only a replica changes its own totals, so a takeover cannot debit the old ids. Its writer, the *transfer id*, credits
//! the successor and goes negative by the same amount. **The sum of all balances stays the same**, but the positive
//! balances now show these rights twice.
//!
//! The writer therefore *marks* each old id with a transfer of zero, which changes no balance in any version of this
//! crate. Marked ids and their markers are *settled*, and only their sum is reported. For example, B takes over from A
//! with the transfer id T:
//!
//! ```text
//!                                 A     T     B   reported holders
//! before                         10     0     0   A: 10
//! T transfers 10 to B            10   -10    10   A: 10, B: 10
//! T marks A                      10   -10    10   B: 10
//! a late transfer gives A 4      14   -10    10   A: 4, B: 10
//! ```
//!
//! Subtractions, transfers and takeovers ignore marks. So a crash between the transfer and the mark leaves a misleading
//! report, but no additional right to spend. `crdt-sync/src/proto/escrow/takeover.rs` has the other crash points.

use alloc::vec::Vec;

use super::BoundedCounterEditor;
use super::records::{Line, Lines, Record, Totals};
use crate::dot::ReplicaId;
use crate::sort;

impl Lines {
    /// Returns the marked ids and their markers, sorted.
    fn settled_ids(&self) -> Vec<ReplicaId> {
        let marks = self.newest().filter(|record| record.totals.added == 0);
        let pairs = marks.filter_map(|record| Some([record.line.of, record.line.to?]));
        let mut settled: Vec<ReplicaId> = pairs.flatten().collect();
        sort::ascending(&mut settled);
        settled.dedup();
        settled
    }

    /// Returns the holders without the rights that were taken over.
    pub(super) fn net_holders(&self) -> Vec<(ReplicaId, u128)> {
        let settled = self.settled_ids();
        // Rights can reach a settled id after the takeover. Only their sum is known, so they are attributed to the
        // settled holders in id order, which need not match the actual receiver.
        let mut remaining = self.combined_balance(&settled);
        let mut holders = self.holders();
        for (_, held) in holders.iter_mut().filter(|(id, _)| settled.binary_search(id).is_ok()) {
            *held = remaining.min(*held);
            remaining -= *held;
        }
        holders.retain(|(_, held)| *held > 0);
        holders
    }

    /// Returns the rights of a replica without those that were taken over.
    pub(super) fn net_rights(&self, replica: ReplicaId) -> u128 {
        if self.settled_ids().binary_search(&replica).is_err() {
            return self.rights(replica);
        }
        self.net_holders().into_iter().find(|(id, _)| *id == replica).map_or(0, |(_, held)| held)
    }
}

impl BoundedCounterEditor<'_> {
    /// Removes the entries that the edit sees. The rest no longer adds up, so nothing may read this counter again.
    #[cfg(feature = "derive")]
    pub(crate) fn discard(&self) {
        for record in self.live_lines().records {
            self.tx.supersede(record.dot);
            self.scratch.records.borrow_mut().remove(record.dot);
        }
    }

    /// Marks at most one predecessor, and returns whether unmarked ones remain. `predecessor_ids` must be sorted. See
    /// [`Rights::mark_inherited`](crate::view::Rights::mark_inherited).
    pub(super) fn mark_next_predecessor(&self, predecessor_ids: &[ReplicaId]) -> bool {
        let lines = self.corrected_lines();
        let transfer_id = self.tx.replica();
        // The takeover is incomplete: its transfer failed or took only a part, or more rights have arrived.
        if lines.combined_balance(predecessor_ids) > 0 {
            return false;
        }
        let settled = lines.settled_ids();
        // An id with a balance of zero affects no sum, so its mark would only waste an entry.
        let mut unmarked = Vec::new();
        for (id, (credits, debits)) in lines.balances() {
            if credits != debits
                && predecessor_ids.binary_search(&id).is_ok()
                && settled.binary_search(&id).is_err()
            {
                unmarked.push(id);
            }
        }
        // A mark also settles its writer, so the writer marks itself only if no other id is left.
        if unmarked.len() > 1 {
            unmarked.retain(|id| *id != transfer_id);
        }
        let line = |id| Line { of: transfer_id, to: Some(id) };
        // Totals only grow, so a line with an earlier transfer cannot be a mark.
        unmarked.retain(|id| lines.totals(line(*id)) == Totals::ZERO);
        let Some(id) = unmarked.pop() else { return false };
        // `add_to_totals` skips a transfer of zero, so add the record directly.
        self.scratch.records.borrow_mut().add(Record {
            line: line(id),
            totals: Totals::ZERO,
            dot: self.tx.mint(),
        });
        !unmarked.is_empty()
    }
}
