//! Replica ids whose rights another one has taken over, and counters that end.
//!
//! Only a replica changes its own totals. So the writer of a takeover pays with a negative balance, and the old ids keep
//! theirs. The writer then *marks* the old ids with transfers of zero, which change no balance in any version. Marked
//! ids and their markers have ended, and only their sum counts.

use alloc::vec::Vec;

use super::BoundedCounterEditor;
use super::records::{Line, Lines, Record};
use crate::dot::ReplicaId;
use crate::sort;

impl Lines {
    /// Returns the marked ids and their markers, sorted.
    fn ended(&self) -> Vec<ReplicaId> {
        let marks = self.newest().filter(|record| record.totals.0 == 0);
        let pairs = marks.filter_map(|record| Some([record.line.of, record.line.to?]));
        let mut ended: Vec<ReplicaId> = pairs.flatten().collect();
        sort::ascending(&mut ended);
        ended.dedup();
        ended
    }

    /// Returns the holders without the rights that were taken over.
    pub(super) fn net_holders(&self) -> Vec<(ReplicaId, u128)> {
        let ended = self.ended();
        // Rights can reach an ended id after the takeover.
        let mut left = self.together(&ended);
        let mut holders = self.holders();
        for (_, held) in holders.iter_mut().filter(|(id, _)| ended.binary_search(id).is_ok()) {
            *held = left.min(*held);
            left -= *held;
        }
        holders.retain(|(_, held)| *held > 0);
        holders
    }

    /// Returns the rights of a replica without those that were taken over.
    pub(super) fn net_rights(&self, of: ReplicaId) -> u128 {
        if self.ended().binary_search(&of).is_err() {
            return self.rights(of);
        }
        self.net_holders().into_iter().find(|(id, _)| *id == of).map_or(0, |(_, held)| held)
    }
}

impl BoundedCounterEditor<'_> {
    /// Removes the entries that the edit sees. The rest no longer adds up, so nothing may read this counter again.
    #[cfg(feature = "derive")]
    pub(crate) fn discard(&self) {
        for record in self.seen().records {
            self.tx.supersede(record.dot);
            self.scratch.records.borrow_mut().remove(record.dot);
        }
    }

    /// See [`Rights::mark_inherited`](crate::view::Rights::mark_inherited).
    pub(super) fn mark_one(&self, of: &[ReplicaId]) -> bool {
        let seen = self.balanced();
        let own = self.tx.replica();
        if seen.together(of) > 0 {
            return false;
        }
        let ended = seen.ended();
        let mut open = Vec::new();
        for (id, (got, gone)) in seen.balances() {
            if got != gone && of.binary_search(&id).is_ok() && ended.binary_search(&id).is_err() {
                open.push(id);
            }
        }
        // The mark of another id ends the writer too.
        if open.len() > 1 {
            open.retain(|id| *id != own);
        }
        let line = |id| Line { of: own, to: Some(id) };
        // Totals only grow, so a line with an earlier transfer cannot be a mark.
        open.retain(|id| seen.totals(line(*id)) == (0, 0));
        let Some(id) = open.pop() else { return false };
        self.scratch.records.borrow_mut().add(Record { line: line(id), totals: (0, 0), dot: self.tx.mint() });
        !open.is_empty()
    }
}
