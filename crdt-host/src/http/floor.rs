//! Keeps session tokens short. The floor is a version vector inside a document, and tokens list only the writers above
//! it. If there are too many, the host raises the floor.
//!
//! A raise is itself an update, so hosts that raise the floor concurrently become the next writers above it. Raises
//! change no value, so a host extends its previous token without them. Otherwise reads alone would keep all hosts
//! writing.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use crdt_core::{Doc, Dot, Json, ReplicaId};
use crdt_sync::host::DeletionMark;
use crdt_sync::{Host, Node, NodeError, Token};

/// A token lists at most this many writers, and so has less than 200 characters.
const MAX_WRITERS: usize = 5;
/// The maximum number of writers in one raise.
const MAX_RAISE: usize = 4096;
/// The maximum total length of the cached vectors, about 10 MB. An evicted token costs one more raise.
const MAX_CACHED_ENTRIES: usize = 1 << 17;

/// A version vector: the sequence number of each writer's last update.
pub(crate) type Vector = BTreeMap<ReplicaId, u64>;

/// The last tokens of the documents whose floor this host has raised.
#[derive(Debug, Default)]
pub(crate) struct Floors(Mutex<TokenCache>);

#[derive(Debug, Default)]
struct TokenCache {
    by_name: HashMap<String, Arc<IssuedToken>>,
    /// The total length of the cached vectors.
    len: usize,
}

/// Invariant: a host with the updates of `writers` and of its floor has every update of `vector`, except raises.
#[derive(Debug)]
struct IssuedToken {
    deletions: DeletionMark,
    writers: Vector,
    vector: Vector,
}

impl Floors {
    /// Returns the writers of a token for the current state. `deletions` distinguishes successive documents with the
    /// same name.
    pub(crate) fn writers(
        &self,
        host: &Host,
        node: &Node<Json>,
        deletions: Option<DeletionMark>,
    ) -> Result<Vector, NodeError> {
        let cache = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut writers, mut vector) = above_floor(node)?;
        if writers.len() <= MAX_WRITERS {
            return Ok(writers);
        }
        let last = cache().by_name.get(node.document()).cloned();
        // A mark includes its time of issue, so two marks of the same deletions are not equal.
        let last = last.filter(|last| host.compare_deletions(node.document(), last.deletions).is_eq());
        if let Some(extended) = last.and_then(|last| last.extend_to(node, &vector)) {
            writers = extended;
        }
        while writers.len() > MAX_WRITERS {
            node.update(|json| {
                for (id, last) in writers.iter().take(MAX_RAISE) {
                    json.raise_floor(*id, *last);
                }
            })?;
            (writers, vector) = above_floor(node)?;
        }
        let deletions = deletions.unwrap_or_default();
        cache().insert(node.document(), IssuedToken { deletions, writers: writers.clone(), vector });
        Ok(writers)
    }
}

impl TokenCache {
    fn insert(&mut self, name: &str, issued: IssuedToken) {
        if self.len > MAX_CACHED_ENTRIES {
            *self = Self::default();
        }
        self.len += issued.vector.len();
        self.len -= self.by_name.insert(name.to_owned(), Arc::new(issued)).map_or(0, |old| old.vector.len());
    }
}

impl IssuedToken {
    /// Returns the writers of a token for a later vector, unless there are too many.
    fn extend_to(&self, node: &Node<Json>, vector: &Vector) -> Option<Vector> {
        let mut writers = self.writers.clone();
        for (id, last) in vector {
            let known = self.vector.get(id).copied().unwrap_or(0);
            if writers.contains_key(id)
                || (known..*last).any(|before| !is_raise(node, Dot::new(*id, before + 1)))
            {
                let listed = writers.entry(*id).or_default();
                *listed = (*listed).max(*last);
            }
            if writers.len() > MAX_WRITERS {
                return None;
            }
        }
        Some(writers)
    }
}

/// Returns the writers of a token for a stored copy, unless the floor needs a raise.
pub(crate) fn writers_of_copy(doc: &Doc<Json>, token: &Token) -> Option<Vector> {
    let (writers, _) = split_at_floor(doc.floor(), token);
    (writers.len() <= MAX_WRITERS).then_some(writers)
}

fn above_floor(node: &Node<Json>) -> Result<(Vector, Vector), NodeError> {
    // The vector is read second, so it has the updates that wrote this floor.
    let floor = node.read(|doc| doc.floor())?;
    Ok(split_at_floor(floor, &node.token()?))
}

/// Returns the writers above the floor, and all writers.
fn split_at_floor(floor: Vec<(ReplicaId, u64)>, token: &Token) -> (Vector, Vector) {
    let floor: HashMap<ReplicaId, u64> = floor.into_iter().collect();
    // Updates behind a gap are left out, because the missing one may never arrive.
    let without_gaps = token.updates().iter().filter_map(|(id, numbers)| match numbers.iter().next()? {
        (1, last) => Some((id, last)),
        _ => None,
    });
    let vector: Vector = without_gaps.collect();
    let above = vector.iter().map(|(id, last)| (*id, *last)).filter(|(id, last)| floor.get(id) < Some(last));
    (above.collect(), vector)
}

/// Returns whether an update has only raised the floor. One that has left the log counts as a change.
fn is_raise(node: &Node<Json>, update: Dot) -> bool {
    let Ok(Some(delta)) = node.delta_of(update) else { return false };
    let entries = delta.entries().len();
    let mut scratch = Doc::<Json>::new();
    (1..=MAX_RAISE).contains(&entries) && scratch.merge(delta) && scratch.floor().len() == entries
}
