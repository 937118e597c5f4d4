//! Lets an edit write entries under the id of a side account. `replica/accounts.rs` has the reason.

use super::{Delta, Doc};
use crate::dot::Dot;
use crate::replica::{Bookings, Replica};
use crate::sort;
use crate::view::Crdt;

impl<T: Crdt> Doc<T> {
    /// Chooses the escrow account for an edit, if its writer may edit other copies too.
    #[inline]
    pub(super) fn begin_bookings(&self, me: &Replica, first_seq: u64) -> Option<Bookings> {
        if !(T::HAS_RIGHTS || T::GAINS_RIGHTS) || me.edits_one_copy {
            return None;
        }
        let Some(accounts) = &me.accounts else { return Some(Bookings::default()) };
        let ids = (0..self.ids.next_position()).map(|position| self.ids.id(position));
        Some(accounts.begin(Dot::new(me.id(), first_seq), ids, |id| self.seen_seqs(id)))
    }
}

impl<T: Crdt> Delta<T> {
    /// Gives the entries of the side account its id. They keep their numbers, and all unused dots become dead, so that
    /// neither the writer nor the account has a gap.
    pub(super) fn move_to_side_account(&mut self, bookings: &Bookings) {
        let seqs = bookings.side_seqs.borrow();
        let Some(((side, mut end), last)) = bookings.side.zip(seqs.last()) else { return };
        for (dot, _) in self.entries.iter_mut().filter(|(dot, _)| seqs.binary_search(&dot.seq).is_ok()) {
            self.dead.insert(*dot);
            self.dead.insert_range(side, end + 1, dot.seq - 1);
            dot.replica = side;
            end = dot.seq;
        }
        self.dead.insert_range(side, end + 1, *last);
        sort::by_dot(&mut self.entries);
    }
}
