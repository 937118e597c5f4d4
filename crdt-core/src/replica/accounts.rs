//! The escrow accounts of a replica that changes bounded counters in several copies or documents.
//!
//! An account has one total for each counter. If two copies continued the same total, their merge would keep only one of
//! the changes. So an edit uses an account only if its document has all earlier entries of that account. Otherwise it uses
//! a *side account*, which has its own replica id, and passes each right on to the writer. Every reader adds it up like any
//! other account.
//!
//! Two copies could also spend the same rights, so the replica remembers its latest debits (I7).

use alloc::vec::Vec;
use core::cell::RefCell;
use core::mem;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use super::{RunEvent, RunLengths};
use crate::clock::Intervals;
use crate::dot::{Dot, ReplicaId};

/// The replica remembers the debits for at least this many of its latest entries.
const REMEMBERED_ENTRIES: usize = 1 << 10;

/// The state that a replica keeps between its edits.
#[derive(Default)]
pub(crate) struct Accounts {
    /// The first and the last sequence number of all edits that used the replica's own account.
    own_span: Option<(u64, u64)>,
    /// The last sequence number of each side account, by the first one of the edit that opened it.
    side_ends: RunLengths,
    /// The debits by the dots of a counter's entries. A full table replaces `older`.
    recent: HashMap<Dot, Debits, RandomState>,
    older: HashMap<Dot, Debits, RandomState>,
}

/// The rights that the replica has spent or transferred in all copies of one counter.
#[derive(Clone, Copy)]
pub(crate) struct Debits {
    /// The dot that identifies the counter. Only the total under this dot is up to date.
    pub(crate) origin: Dot,
    pub(crate) total: u128,
}

/// The account of one edit, and the changes that its commit makes to [`Accounts`].
#[derive(Default)]
pub(crate) struct Bookings {
    /// The last dot of the side account, whose number is 0 for a new one. `None` for the replica's own account.
    pub(crate) side: Option<(ReplicaId, u64)>,
    /// The ascending numbers of the new dots that belong to the side account.
    pub(crate) side_seqs: RefCell<Vec<u64>>,
    pub(crate) debits: RefCell<Vec<(Dot, Debits)>>,
}

impl Accounts {
    /// Chooses the account for an edit of `writer`. `ids` are the replicas of the document, and `seen` returns the
    /// numbers that it has of one.
    pub(crate) fn begin<'a>(
        &self,
        writer: Dot,
        ids: impl Iterator<Item = ReplicaId>,
        seen: impl Fn(ReplicaId) -> Option<&'a Intervals>,
    ) -> Bookings {
        let has_all = |(first, last)| seen(writer.replica).is_some_and(|seqs| seqs.covers(first, last));
        if self.own_span.is_none_or(has_all) {
            return Bookings::default();
        }
        let base = side_base(writer.replica);
        let is_complete = |(id, end): &(ReplicaId, u64)| {
            u64::try_from(id.as_u128() ^ base).is_ok_and(|first| self.side_ends.may_continue(first, *end))
        };
        let found = ids.map(|id| (id, seen(id).map_or(0, Intervals::prefix))).find(is_complete);
        let new = (ReplicaId::from_u128(base ^ u128::from(writer.seq)), 0);
        Bookings { side: Some(found.unwrap_or(new)), ..Bookings::default() }
    }

    /// Records a committed edit of the replica `writer`, whose dots have the numbers from `first` to `last`.
    pub(crate) fn commit(&mut self, bookings: &Bookings, writer: ReplicaId, (first, last): (u64, u64)) {
        match bookings.side.zip(bookings.side_seqs.borrow().last()) {
            Some(((id, _), last)) => {
                self.side_ends.record((id.as_u128() ^ side_base(writer)) as u64, RunEvent::Grew(*last));
            }
            None => self.own_span.get_or_insert((first, last)).1 = last,
        }
        if self.recent.len() >= REMEMBERED_ENTRIES {
            self.older = mem::take(&mut self.recent);
        }
        for (dot, debits) in bookings.debits.take() {
            self.recent.extend([(dot, debits), (debits.origin, debits)]);
        }
    }

    /// Returns the debits of the counter that has or had an entry under this dot.
    pub(crate) fn debits(&self, dot: Dot) -> Option<Debits> {
        let get = |dot| self.recent.get(&dot).or_else(|| self.older.get(&dot)).copied();
        get(get(dot)?.origin)
    }
}

/// Returns the number from which the ids of a replica's side accounts derive. An odd factor keeps similar ids apart.
fn side_base(writer: ReplicaId) -> u128 {
    (writer.as_u128() ^ u128::from_be_bytes(*b"the side account"))
        .wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
}
