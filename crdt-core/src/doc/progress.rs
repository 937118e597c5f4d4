//! Finds the entries that were added to a document since a checkpoint.

use alloc::vec::Vec;

use super::{Delta, Doc};
use crate::clock::{CausalContext, Intervals};
use crate::dot::ReplicaId;
use crate::view::Crdt;

/// A checkpoint of a document's seen dots. It uses the order of the id table, so a comparison needs no search and no
/// copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Vec<(ReplicaId, Intervals)>);

impl Progress {
    /// Advances the checkpoint to the current state, and returns the live entries added since the previous one.
    ///
    /// Returns `None` if `wants_delta` is false, or if the id table does not extend the previous one, as after a
    /// reload.
    pub(crate) fn advance<T: Crdt>(&mut self, doc: &Doc<T>, wants_delta: bool) -> Option<Delta<T>> {
        let replicas = doc.index.replicas();
        let mut is_incremental = wants_delta && self.0.len() <= replicas.len();
        let mut added = CausalContext::default();
        self.0.resize_with(replicas.len(), || (ReplicaId::from_u128(0), Intervals::default()));
        for ((id, seen), replica) in self.0.iter_mut().zip(replicas) {
            if *id == replica.id && *seen == replica.context {
                continue;
            }
            is_incremental &= seen.is_empty() || (*id == replica.id && replica.context.is_superset(seen));
            if is_incremental {
                for (first, last) in replica.context.difference(seen).iter() {
                    added.insert_range(replica.id, first, last);
                }
            }
            *id = replica.id;
            seen.clone_from(&replica.context);
        }
        if is_incremental { Some(doc.entries_of(&added)) } else { None }
    }
}
