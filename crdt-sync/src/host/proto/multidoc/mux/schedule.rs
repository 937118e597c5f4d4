//! The order in which documents use a busy link.
//!
//! Three quarters of the bytes go to the document with the best [`Rank`], so that small writes overtake bulk transfers.
//! The rest goes to the one that has waited longest, so that none starves. A document keeps its position in both orders
//! while it sends. Bulk transfers therefore finish one by one, and the handshake of the next begins only when the link
//! has capacity.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::proto::machine::named_documents::substreams::Pending;

/// A document with more pending bytes is bulk.
const BULK_THRESHOLD: usize = 4 << 10;
/// All sizes below this have the same rank.
const MIN_RANKED_BYTES: usize = 512;
/// The oldest document gets one byte for this many of the others.
const FAIRNESS_RATIO: isize = 3;

/// The priority of a document. The lowest rank sends first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_bulk: bool,
    can_wait: bool,
    magnitude: u32,
    /// The newest one goes first, because an import of small documents is bulk too.
    since: Reverse<Duration>,
}

/// The documents that have something to send.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    ranks: BTreeMap<Arc<str>, Rank>,
    by_rank: BTreeSet<(Rank, Arc<str>)>,
    by_age: BTreeSet<((bool, Duration), Arc<str>)>,
    /// The oldest document has the turn while this is positive.
    credit: isize,
}

impl Rank {
    /// Urgent bulk counts as the oldest, because small documents can take all other turns.
    fn age(self) -> (bool, Duration) {
        (self.can_wait || !self.is_bulk, self.since.0)
    }
}

impl Schedule {
    /// Adds a document, or updates its rank.
    pub(super) fn insert(&mut self, name: &Arc<str>, pending: Pending) {
        self.remove(name);
        let rank = Rank {
            is_bulk: pending.bytes > BULK_THRESHOLD,
            can_wait: !pending.is_urgent,
            magnitude: pending.bytes.max(MIN_RANKED_BYTES - 1).ilog2(),
            since: Reverse(pending.since),
        };
        self.ranks.insert(name.clone(), rank);
        self.by_rank.insert((rank, name.clone()));
        self.by_age.insert((rank.age(), name.clone()));
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some((name, rank)) = self.ranks.remove_entry(name) {
            self.by_age.remove(&(rank.age(), name.clone()));
            self.by_rank.remove(&(rank, name));
        }
    }

    /// Counts the bytes of a turn.
    pub(super) fn charge(&mut self, bytes: usize) {
        if !self.is_empty() {
            self.credit += if self.credit > 0 { -FAIRNESS_RATIO } else { 1 } * bytes as isize;
        }
    }

    /// Returns the document that has the turn, and whether it is bulk.
    pub(super) fn first(&self) -> Option<(&Arc<str>, bool)> {
        let name = if self.credit > 0 { &self.by_age.first()?.1 } else { &self.by_rank.first()?.1 };
        Some((name, self.ranks.get(name)?.is_bulk))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranks.is_empty()
    }
}
