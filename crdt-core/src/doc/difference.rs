//! The inverse of the merge: the part of a document that another state lacks.

use alloc::vec::Vec;

use super::digest::{Digest, Known};
use super::index::ReplicaIndex;
use super::news::{Knows, News};
use super::unread::join_kept;
use super::{Delta, Doc};
use crate::clock::CausalContext;
use crate::dot::ReplicaId;
use crate::sort;
use crate::view::{Crdt, runs};

/// # Differences
impl<T: Crdt> Doc<T> {
    /// Returns the smallest delta that brings `other` up to date with `self`, removals included: other ⊔ d =
    /// other ⊔ self.
    pub fn difference(&self, other: &Self) -> Delta<T> {
        self.copy_of(self.news_since(other))
    }

    /// Returns the part of a delta that would change this document.
    pub fn news_in(&self, mut delta: Delta<T>) -> Delta<T> {
        let seen = self.context();
        let kept = join_kept(delta.take_kept(), Default::default(), [&seen; 2]);
        let mut entries = Vec::new();
        runs::extend_without::<T>(&mut entries, delta.entries.into_vec(), &|id| seen.get(id));
        Delta::new(entries, self.news_among(&delta.dead, &seen)).with_kept(kept)
    }

    /// Returns the dots of `dead` that can change this document. `seen` is the document's context.
    pub(crate) fn news_among(&self, dead: &CausalContext, seen: &CausalContext) -> CausalContext {
        if !self.unread.is_empty() {
            return dead.clone();
        }
        let mut news = dead.difference(seen);
        news.union_with(&self.entries_of(dead).live());
        news
    }

    /// Returns the smallest delta that brings a state with this digest up to date with the document.
    pub fn delta_since(&self, since: &Digest) -> Delta<T> {
        self.copy_of(self.news_for(|id| since.get(id), None, |_, _| false))
    }

    /// Returns the whole document as a delta.
    pub fn to_delta(&self) -> Delta<T> {
        self.delta_since(&Digest::default())
    }

    /// Returns the dots and entries that another document lacks. A replica on which both documents agree costs only a
    /// comparison of two hashes, and its dots are not visited.
    pub(super) fn news_since(&self, other: &Self) -> News {
        let is_comparable = self.index.key() == other.index.key();
        self.news_for(
            |id| other.replica_index(id),
            other.index.ended().dots(),
            |replica, known| is_comparable && replica.agrees_with(known),
        )
    }

    /// Returns the dots and entries that another state lacks. `known` returns that state's dots for a replica, and
    /// `ended` is the fallback for replicas outside its id table. Skips the replicas for which `is_up_to_date` returns
    /// true.
    fn news_for<'a, K: Knows + 'a>(
        &self,
        known: impl Fn(ReplicaId) -> Option<&'a K>,
        ended: Option<&CausalContext>,
        is_all: impl Fn(&ReplicaIndex<T::Slot>, &K) -> bool,
    ) -> News {
        let mut replicas = Vec::new();
        for (place, replica) in (0..).zip(self.index.replicas()) {
            let known = known(replica.id);
            if known.is_none_or(|known| !is_all(replica, known)) {
                replicas.push((place, replica, known));
            }
        }
        sort::by_key(&mut replicas, |(_, replica, _)| replica.id);
        let mut news = News::default();
        for (place, replica, known) in replicas {
            gather(&mut news, place, replica, known, ended);
        }
        if let Some(own) = self.index.ended().dots() {
            // These replicas have no live dots, so they need no position.
            let mut gone = News::default();
            for (id, seen) in own.iter() {
                let replica = ReplicaIndex::<T::Slot>::idle(id, seen.clone());
                gather(&mut gone, u32::MAX, &replica, known(id), ended);
            }
            news.dead.union_with(&gone.dead);
        }
        news
    }

    /// Builds the delta with these differences.
    fn copy_of(&self, News { live, dead }: News) -> Delta<T> {
        let unread = self.unread.among(&self.ids, &live);
        let room = if T::HAS_RUNS { 0 } else { live.iter().map(|(.., dots)| dots.len()).sum() };
        let mut entries = Vec::with_capacity(room);
        for (place, number, dots) in live {
            let Some(replica) = self.index.replica(place) else { continue };
            self.copy_entries((place, replica), number, dots, &mut entries);
        }
        self.delta_of(entries, unread, dead)
    }
}

/// Adds to `diff` the dots of one replica that another state lacks. `known` has that state's dots for the replica, and
/// `ended` is the fallback.
fn gather<S: Copy>(
    news: &mut News,
    place: u32,
    replica: &ReplicaIndex<S>,
    known: Option<&impl Knows>,
    ended: Option<&CausalContext>,
) {
    match known {
        Some(known) => news.gather(place, replica, known),
        None => {
            let gone = ended.and_then(|ended| ended.get(replica.id)).cloned().unwrap_or_default();
            news.gather(place, replica, &Known { context: gone, ..Known::default() });
        }
    }
}
