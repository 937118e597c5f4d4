//! Short replica ids: the first two bytes.
//!
//! Ids are random, so two bytes are enough to distinguish most ids of a cluster. The sender of an update uses the short
//! id of its writer under two conditions. The peer has acknowledged updates of this writer, and neither node is known
//! to have another id with the same two bytes.
//!
//! The receiver looks for the short id among all its ids. The right id is always there. If it is the only
//! match, the result is correct, even if frames were lost. If there is another match, unknown to the sender,
//! the receiver drops this update and the rest of the frame, and asks the sender to rewind.

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;

/// The first bytes of a replica id.
pub(super) type ShortId = [u8; 2];

pub(super) fn short(id: ReplicaId) -> ShortId {
    let [first, second, ..] = *id.as_bytes();
    [first, second]
}

/// Returns the id with these first bytes, if there is exactly one.
pub(super) fn resolve(short: ShortId, ids: &CausalContext) -> Option<ReplicaId> {
    let mut matches = with_prefix(short, ids);
    let id = matches.next()?;
    let is_unique = matches.next().is_none();
    is_unique.then_some(id)
}

/// Returns whether a peer can resolve the short form of `id`, judging by its acknowledged updates `theirs` and the
/// local version vector `ours`.
pub(crate) fn can_use_short_id(id: ReplicaId, theirs: &CausalContext, ours: &CausalContext) -> bool {
    theirs.get(id).is_some()
        && with_prefix(short(id), ours).chain(with_prefix(short(id), theirs)).all(|like| like == id)
}

/// Returns the ids with these first bytes.
fn with_prefix(short: ShortId, ids: &CausalContext) -> impl Iterator<Item = ReplicaId> {
    let (from, to) = bounds(short);
    ids.range(from..=to).map(|(id, _)| id)
}

/// Returns the lowest and the highest possible id with these first bytes.
fn bounds(short: ShortId) -> (ReplicaId, ReplicaId) {
    let bound = |fill| {
        let mut bytes = [fill; 16];
        bytes[..short.len()].copy_from_slice(&short);
        ReplicaId::from_bytes(bytes)
    };
    (bound(0), bound(0xff))
}
