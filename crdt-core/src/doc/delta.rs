//! Deltas: parts of a state to send.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::{fmt, mem};

use once_cell::race::OnceBox;

use super::unread::{Mixed, join_kept};
use crate::clock::{CausalContext, Intervals, Stamp};
use crate::dot::Dot;
use crate::few::{ColdBox, Few};
use crate::sort;
use crate::view::{Crdt, runs};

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
    /// Ascending by dot, without duplicates. An entry can stand for a [run](runs) of characters. The carrier holds the
    /// entries that this build cannot read.
    pub(crate) entries: Few<(Dot, T::Entry), ColdBox<Mixed<T>>>,
    /// Dots that were seen and are not live. It contains no dot of an entry.
    pub(crate) dead: CausalContext,
    /// One entry for each dot, once a caller has asked for that. The list is empty if there is no run.
    singles: OnceBox<Vec<(Dot, T::Entry)>>,
}

impl<T: Crdt> Delta<T> {
    #[inline]
    pub(crate) fn new(
        entries: impl Into<Few<(Dot, T::Entry), ColdBox<Mixed<T>>>>,
        dead: CausalContext,
    ) -> Self {
        Self { entries: entries.into(), dead, singles: OnceBox::new() }
    }

    /// Returns a copy in which `rename` has replaced or dropped the dot of each entry.
    #[cfg(feature = "codec")]
    #[inline(never)]
    pub(crate) fn renamed(&self, dead: CausalContext, rename: &dyn Fn(Dot) -> Option<Dot>) -> Self {
        let mut entries = Vec::new();
        for (dot, entry) in self.entries.iter() {
            if let Some(dot) = rename(*dot) {
                entries.push((dot, entry.clone()));
            }
        }
        Self::new(entries, dead)
    }

    /// Returns whether merging the delta changes nothing in any state.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.dead.is_empty() && self.unread().is_empty()
    }

    /// Returns the live entries in the order of their dots, without those that this build [cannot
    /// read](Delta::unreadable_len).
    ///
    /// Each character of a text is an entry. A delta keeps them as runs, so the first call takes time and memory for each.
    #[must_use]
    pub fn entries(&self) -> &[(Dot, T::Entry)] {
        if !T::HAS_RUNS {
            return &self.entries;
        }
        let singles = self.singles.get_or_init(|| {
            let mut singles = Vec::new();
            if self.entries.iter().any(|(_, entry)| runs::span::<T>(entry) > 1) {
                for entry in self.entries.iter() {
                    let mut seqs = (entry.0.seq..=runs::last_seq::<T>(entry)).map(|seq| (seq, seq));
                    runs::cut::<T>(entry, &mut seqs, &mut |single| singles.push(single));
                }
            }
            Box::new(singles)
        });
        if singles.is_empty() { &self.entries } else { singles }
    }

    /// Returns the dots of the readable entries, ascending. Of a run of characters, it returns only the first dot.
    #[doc(hidden)]
    pub fn first_dots(&self) -> impl ExactSizeIterator<Item = Dot> + '_ {
        self.entries.iter().map(dot_of)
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
    #[must_use]
    #[doc(hidden)]
    pub fn live(&self) -> CausalContext {
        let mut live: CausalContext = self.first_dots().collect();
        for entry in self.entries.iter().filter(|(_, entry)| runs::span::<T>(entry) > 1) {
            live.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
        }
        if self.entries.carrier().is_some() {
            live.union_with(&self.unread().iter().map(dot_of).collect());
        }
        live
    }

    /// Returns whether an entry belongs to a counter, or may belong to one in a newer build.
    #[doc(hidden)]
    #[must_use]
    pub fn has_counts(&self) -> bool {
        let mut standings = self.entries.iter().map(|(dot, entry)| T::standing(None, entry, *dot));
        standings.any(|standing| standing.is_count || standing.is_unknown)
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
        let has_kept = self.entries.carrier().is_some() || other.entries.carrier().is_some();
        let kept =
            has_kept.then(|| join_kept(self.take_kept(), other.take_kept(), [&self.dead, &other.dead]));
        let first_touched = self.first_touched_by(&other);
        let mut entries = mem::take(&mut self.entries).into_vec();
        let old = entries.split_off(first_touched);
        let mut tail = Vec::with_capacity(old.len() + other.entries.len());
        runs::extend_without::<T>(&mut tail, old, &|id| other.dead.get(id));
        runs::extend_without::<T>(&mut tail, other.entries.into_vec(), &|id| self.dead.get(id));
        sort::by_dot(&mut tail);
        tail.into_iter().for_each(|entry| append::<T>(&mut entries, entry));
        (self.entries, self.singles) = (entries.into(), OnceBox::new());
        self.dead.union_with(&other.dead);
        if let Some(kept) = kept {
            self.put_kept(kept);
        }
    }

    /// Returns this delta as if it had never seen these dots.
    #[doc(hidden)]
    pub fn without(mut self, dots: &CausalContext) -> Self {
        self.merge(Self::new(Few::default(), dots.clone()));
        self.dead = self.dead.difference(dots);
        self
    }

    fn size(&self) -> usize {
        self.entries.len() + self.dead.runs()
    }

    /// Returns the position of the first entry that a merge of `other` removes, duplicates or moves.
    fn first_touched_by(&self, other: &Self) -> usize {
        let place = |dot| {
            self.entries.partition_point(|mine| Dot::new(mine.0.replica, runs::last_seq::<T>(mine)) < dot)
        };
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

fn dot_of<E>((dot, _): &(Dot, E)) -> Dot {
    *dot
}

/// Appends the part of an entry that the last one does not have. No entry of the list begins after it.
fn append<T: Crdt>(entries: &mut Vec<(Dot, T::Entry)>, entry: (Dot, T::Entry)) {
    let last = entries.last().filter(|last| last.0.replica == entry.0.replica).map(runs::last_seq::<T>);
    match last.filter(|last| *last >= entry.0.seq) {
        Some(_) if !T::HAS_RUNS => {}
        Some(last) => {
            runs::cut_out::<T>(entry, Some(&Intervals::from_run(1, last)), &mut |part| entries.push(part))
        }
        None => entries.push(entry),
    }
}

impl<T: Crdt> Default for Delta<T> {
    fn default() -> Self {
        Self::new(Few::default(), CausalContext::default())
    }
}

/// [Merges](Delta::merge) deltas into this one.
impl<T: Crdt> Extend<Self> for Delta<T> {
    fn extend<I: IntoIterator<Item = Self>>(&mut self, deltas: I) {
        self.merge(deltas.into_iter().collect());
    }
}

/// [Merges](Delta::merge) deltas into one.
impl<T: Crdt> FromIterator<Self> for Delta<T> {
    fn from_iter<I: IntoIterator<Item = Self>>(deltas: I) -> Self {
        // Merge in pairs. In a row, the deltas of many writers would take quadratic time.
        let mut queue: VecDeque<Self> = deltas.into_iter().collect();
        loop {
            let mut first = queue.pop_front().unwrap_or_default();
            let Some(second) = queue.pop_front() else { return first };
            first.merge(second);
            queue.push_back(first);
        }
    }
}

impl<T: Crdt> Clone for Delta<T> {
    fn clone(&self) -> Self {
        Self::new(self.entries.clone(), self.dead.clone())
    }
}

/// Deltas are equal if they have the same live and dead dots, because a dot never has two meanings.
impl<T: Crdt> PartialEq for Delta<T> {
    fn eq(&self, other: &Self) -> bool {
        let unread = |delta: &Self| delta.unread().iter().map(dot_of).collect::<Vec<_>>();
        self.dead == other.dead && self.live() == other.live() && unread(self) == unread(other)
    }
}

impl<T: Crdt> Eq for Delta<T> {}

impl<T: Crdt> fmt::Debug for Delta<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let live: Vec<_> = self.entries().iter().map(|(dot, _)| dot).collect();
        let mut out = f.debug_struct("Delta");
        out.field("live", &live).field("dead", &self.dead);
        if !self.unread().is_empty() {
            out.field("unreadable", &self.unread().iter().map(|(dot, _)| dot).collect::<Vec<_>>());
        }
        out.finish()
    }
}
