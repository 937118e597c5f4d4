//! The interface for transferring the escrow rights of bounded counters between replicas.

use alloc::vec::Vec;

use crate::dot::ReplicaId;

/// The escrow rights of one bounded counter during an edit.
///
/// A [`BoundedCounter`](crate::BoundedCounter) offers this interface to a sync engine. The engine knows the
/// type of the document, but not the position of its counters. See [`Crdt::rights`](super::Crdt::rights).
///
/// **Every `of` argument must be sorted in ascending order**, because the counter uses binary search. With an unsorted
/// slice it can miss a negative balance, and a takeover then duplicates rights.
#[doc(alias = "escrow")]
pub trait Rights {
    /// Returns the replicas with rights and their number of rights, sorted by id. Includes the changes of
    /// this update.
    fn holders(&self) -> Vec<(ReplicaId, u128)>;

    /// Returns the number of units that count towards the value, but grant no rights until all members have agreed.
    #[doc(hidden)]
    fn held_back(&self) -> u128 {
        0
    }

    /// Transfers up to `most` rights of the writer to `to`. Returns the number of transferred rights.
    ///
    /// The receiver can use them after this update has arrived.
    fn give(&self, to: ReplicaId, most: u128) -> u128;

    /// Returns the combined balance of the replicas in `of`, which must be sorted. Negative balances count. Includes
    /// the changes of this update.
    fn together(&self, of: &[ReplicaId]) -> u128 {
        let _ = of;
        0
    }

    /// Moves all rights that the replicas in `of` hold together to `to`. Returns their number.
    ///
    /// This is for a program that restarts and knows the ids of its earlier incarnations. `of` is sorted, and
    /// contains the id of the writer. The writer pays with a negative balance, so nothing else may use its id,
    /// and every later call must contain it. The old ids keep their rights in [`holders`](Self::holders).
    ///
    /// The old ids must never write again, and the document must have all their subtractions and transfers. Otherwise
    /// `to` receives rights that are also spent elsewhere.
    fn inherit(&self, of: &[ReplicaId], to: ReplicaId) -> u128 {
        let _ = (of, to);
        0
    }

    /// Marks one replica in `of` as taken over, after [`inherit`](Self::inherit) with the same writer. Returns whether
    /// another call is necessary. `of` must be sorted. A mark has at most the size of a transfer.
    ///
    /// [`BoundedCounter::holders`](crate::BoundedCounter::holders) does not list the rights of marked replicas. The
    /// methods of this trait ignore marks.
    fn mark_inherited(&self, of: &[ReplicaId]) -> bool {
        let _ = of;
        false
    }
}
