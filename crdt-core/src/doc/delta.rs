//! Deltas: parts of a state to send.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::{fmt, mem};

use super::unread::Mixed;
use crate::clock::{CausalContext, Stamp};
use crate::dot::Dot;
use crate::few::Few;
use crate::sort;
use crate::view::Crdt;

/// A part of a state: entries in the order of their dots, and the dots that are gone.
///
/// A delta belongs to the same lattice as a document. Deltas may be duplicated, reordered and merged into
/// one, with the same result. A delta may be lost if a later exchange repairs the loss. The context of a
/// delta contains exactly the dots of its entries and the dots that it supersedes. So a merge never removes
/// an unrelated entry. (Almeida, Shoker, Baquero 2018, section 4.)
///
/// ```
/// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
///
/// let mut me = Replica::new(ReplicaId::from_u128(1));
/// let mut here = Doc::<OrSet<&str>>::default();
/// let mut group = here.update(&mut me, |set| set.insert("x"));
/// group.merge(here.update(&mut me, |set| set.remove("x")));
///
/// // As a group they say: dot 1 was there and is gone.
/// assert!(group.entries().is_empty());
/// assert_eq!(group.dead().len(), 1);
/// ```
#[must_use = "a delta that reaches nobody leaves the other replicas behind"]
pub struct Delta<T: Crdt> {
    /// Ascending by dot, without duplicates. The carrier holds the entries that this build cannot read.
    pub(crate) entries: Few<(Dot, T::Entry), Box<Mixed<T>>>,
    /// Dots that were seen and are not live. It contains no dot of an entry.
    pub(crate) dead: CausalContext,
}

impl<T: Crdt> Delta<T> {
    /// Returns whether merging the delta changes nothing in any state.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.dead.is_empty() && self.unread().is_empty()
    }

    /// Returns the live entries in the order of their dots, without those that this build [cannot
    /// read](Delta::unreadable_len).
    #[must_use]
    pub fn entries(&self) -> &[(Dot, T::Entry)] {
        &self.entries
    }

    /// Returns the dots of removed entries.
    #[must_use]
    pub fn dead(&self) -> &CausalContext {
        &self.dead
    }

    /// Returns every dot of the delta, live or gone.
    #[must_use]
    pub fn context(&self) -> CausalContext {
        let mut context = self.live();
        context.union_with(&self.dead);
        context
    }

    /// Returns the dots of the live entries.
    pub(crate) fn live(&self) -> CausalContext {
        let mut live: CausalContext = self.entries.iter().map(|(dot, _)| *dot).collect();
        if self.entries.carrier().is_some() {
            live.union_with(&self.unread().iter().map(|(dot, _)| *dot).collect());
        }
        live
    }

    /// Returns the stamps of the entries.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> + '_ {
        let unread = self.unread().iter().filter_map(|(_, kept)| kept.stamp);
        self.entries.iter().filter_map(|(_, entry)| T::stamp(entry)).chain(unread)
    }

    /// Merges another delta into this one. The result has the same effect as both.
    ///
    /// The cost is the size of the smaller delta, plus the part of the larger one from the first affected dot
    /// on. So merged updates that grow in the order of dots are not copied each time.
    pub fn merge(&mut self, mut other: Self) {
        if other.size() > self.size() {
            mem::swap(self, &mut other);
        }
        let (mut unread, theirs) = (self.take_unread(), other.take_unread());
        if !unread.is_empty() || !theirs.is_empty() {
            unread = Self::join_unread((unread, &self.dead), (theirs, &other.dead));
        }
        let first_touched = self.first_touched_by(&other);
        let mut entries = mem::take(&mut self.entries).into_vec();
        let mut tail = entries.split_off(first_touched);
        let theirs = other.entries.into_iter().filter(|(dot, _)| !self.dead.contains(*dot));
        if tail.is_empty() {
            entries.extend(theirs);
        } else {
            tail.retain(|(dot, _)| !other.dead.contains(*dot));
            tail.extend(theirs);
            sort(&mut tail);
            tail.dedup_by_key(|(dot, _)| *dot);
            entries.append(&mut tail);
        }
        self.entries = entries.into();
        self.dead.union_with(&other.dead);
        self.put_unread(unread);
    }

    fn size(&self) -> usize {
        self.entries.len() + self.dead.runs()
    }

    /// Returns the position of the first entry that a merge of `other` removes, duplicates or moves.
    fn first_touched_by(&self, other: &Self) -> usize {
        let place = |dot| self.entries.partition_point(|(mine, _)| *mine < dot);
        let first_added = other.entries.first().map(|(dot, _)| place(*dot));
        let runs = other.dead.iter().flat_map(|(id, dead)| dead.iter().map(move |run| (id, run)));
        let mut removed = runs.filter_map(|(id, (first, last))| {
            let at = place(Dot::new(id, first));
            self.entries.get(at).filter(|(dot, _)| *dot <= Dot::new(id, last)).map(|_| at)
        });
        // Runs ascend, and so do the positions that they affect.
        [first_added, removed.next()].into_iter().flatten().min().unwrap_or(self.entries.len())
    }
}

/// Sorts entries by dot. The code of a sort is large, so this function keeps it to one copy per type. The
/// sort is stable because stable sorts are faster on mostly sorted lists.
pub(super) fn sort<E>(entries: &mut [(Dot, E)]) {
    sort::stable_by(entries, |one, two| one.0.cmp(&two.0));
}

impl<T: Crdt> Default for Delta<T> {
    fn default() -> Self {
        Self { entries: Few::default(), dead: CausalContext::default() }
    }
}

impl<T: Crdt> Clone for Delta<T> {
    fn clone(&self) -> Self {
        Self { entries: self.entries.clone(), dead: self.dead.clone() }
    }
}

/// Deltas are equal if they have the same live and dead dots, because a dot never has two meanings.
impl<T: Crdt> PartialEq for Delta<T> {
    fn eq(&self, other: &Self) -> bool {
        let dots = |delta: &Self| delta.entries.iter().map(|(dot, _)| *dot).collect::<Vec<_>>();
        let unread = |delta: &Self| delta.unread().iter().map(|(dot, _)| *dot).collect::<Vec<_>>();
        self.dead == other.dead && dots(self) == dots(other) && unread(self) == unread(other)
    }
}

impl<T: Crdt> Eq for Delta<T> {}

impl<T: Crdt> fmt::Debug for Delta<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let live: Vec<_> = self.entries.iter().map(|(dot, _)| dot).collect();
        let mut out = f.debug_struct("Delta");
        out.field("live", &live).field("dead", &self.dead);
        if !self.unread().is_empty() {
            out.field("unreadable", &self.unread().iter().map(|(dot, _)| dot).collect::<Vec<_>>());
        }
        out.finish()
    }
}
