//! Deltas: the parts of a state that travel between replicas, and the merge of two of them.
//!
//! A delta has live entries and *dead* dots, whose entries were removed. Its causal context is the union of
//! both, and is not stored. Each delta keeps two invariants:
//!
//! - The entries ascend by dot, and no dot occurs twice. Searches and the encoding rely on this order (I9).
//! - No dot is both live and dead. If two deltas disagree about a dot, it is dead, because a removal is
//!   final.
//!
//! One entry can represent a *run* of characters with consecutive dots, and is then listed under its first dot (I43).
//! So an operation on dots may have to split an entry. A delta from a build with other types can also have *kept
//! bytes*: whole entries that this build cannot read, and the originals of entries that it has read in part (I10).

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::{fmt, mem};

use once_cell::race::OnceBox;

use super::conversions::Parts;
use super::unreadable::{MixedEntries, join_kept};
use crate::clock::{CausalContext, Intervals, Stamp};
use crate::cold_box::ColdBox;
use crate::dot::Dot;
use crate::few::Few;
use crate::sort;
use crate::view::{Crdt, runs};

/// A partial state: entries in the order of their dots, and the dots of removed entries.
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
#[must_use = "send this delta to the other replicas, unless you sync whole documents"]
pub struct Delta<T: Crdt> {
    /// The readable entries, ascending by dot and without duplicates. Any kept bytes are stored in the list's
    /// *carrier*, so deltas without them need no extra field.
    pub(crate) entries: Few<(Dot, T::Entry), ColdBox<MixedEntries<T>>>,
    /// Dots that were seen and are not live. It contains no dot of an entry.
    pub(crate) dead: CausalContext,
    /// The cache of [`entries`](Self::entries): the same entries, with each run split into single characters. The list
    /// is empty if there is no run.
    expanded: OnceBox<Vec<(Dot, T::Entry)>>,
    /// Set in the delta of one edit that has converted strings. It is local, and no part of the value.
    pub(super) parts: Option<ColdBox<Parts<T>>>,
    /// The result of `Node::update` has the closure's value in a field of this name, so users expect it here too.
    #[doc(hidden)]
    pub value: UseUpdateReturningToGetTheValue,
}

/// The compiler prints this name for any use of `doc.update(…).value`. The type implements no trait, so that no use compiles.
#[expect(missing_debug_implementations, reason = "printing the value must fail too")]
pub struct UseUpdateReturningToGetTheValue;

impl<T: Crdt> Delta<T> {
    /// Creates a delta. The entries must ascend by dot, and `dead` must have none of their dots.
    #[inline]
    pub(crate) fn new(
        entries: impl Into<Few<(Dot, T::Entry), ColdBox<MixedEntries<T>>>>,
        dead: CausalContext,
    ) -> Self {
        Self {
            entries: entries.into(),
            dead,
            expanded: OnceBox::new(),
            parts: None,
            value: UseUpdateReturningToGetTheValue,
        }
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
        let expanded = self.expanded.get_or_init(|| Box::new(self.expand_runs()));
        // An empty cache means that no entry is a run, so the stored list already has one entry for each dot.
        if expanded.is_empty() { &self.entries } else { expanded }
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

    /// Returns every dot of the delta, live or dead.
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
        // A run also has the dots after its first one.
        for run @ (first, entry) in self.entries.iter() {
            if runs::span::<T>(entry) > 1 {
                live.insert_range(first.replica, first.seq, runs::last_seq::<T>(run));
            }
        }
        // Unreadable entries are as live as the others.
        if self.has_kept_bytes() {
            live.union_with(&self.unread().iter().map(dot_of).collect());
        }
        live
    }

    /// Returns whether an entry belongs to a counter, or may belong to one in a newer build.
    #[doc(hidden)]
    #[must_use]
    pub fn has_counts(&self) -> bool {
        // An unreadable key can lead to a counter. Only a timestamp rules that out, because counter entries have none.
        if self.unread().iter().any(|(_, kept)| kept.stamp.is_none()) {
            return true;
        }
        let mut standings = self.entries.iter().map(|(dot, entry)| T::standing(None, entry, *dot));
        standings.any(|standing| standing.run_owner.is_some() || standing.is_unknown)
    }

    /// Returns the timestamps of the entries.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> + '_ {
        // Include unreadable entries, because their timestamps resolve conflicts on the builds that can read them.
        let unread_stamps = self.unread().iter().filter_map(|(_, kept)| kept.stamp);
        self.entries.iter().filter_map(|(_, entry)| T::stamp(entry)).chain(unread_stamps)
    }

    /// Merges another delta into this one. The result has the same effect as both.
    ///
    /// The cost is the size of the smaller delta, plus the part of the larger one from the first affected dot
    /// on. So merged updates that grow in the order of dots are not copied each time.
    pub fn merge(&mut self, mut other: Self) {
        // The merge is commutative, so the larger delta can be the one that stays in place.
        if other.size() > self.size() {
            mem::swap(self, &mut other);
        }
        // Kept bytes merge separately. They must come out first, because the list of entries drops them
        // below.
        let kept = if self.has_kept_bytes() || other.has_kept_bytes() {
            Some(join_kept(self.take_kept(), other.take_kept(), [&self.dead, &other.dead]))
        } else {
            None
        };

        // The entries before the first affected one stay where they are. Only the tail is built again.
        let first_touched = self.first_touched_by(&other);
        let mut entries = mem::take(&mut self.entries).into_vec();
        let old_tail = entries.split_off(first_touched);

        // Each side loses the entries that are dead on the other side. Otherwise a removed entry would come
        // back.
        let mut tail = Vec::with_capacity(old_tail.len() + other.entries.len());
        runs::extend_without::<T>(&mut tail, old_tail, &|id| other.dead.get(id));
        runs::extend_without::<T>(&mut tail, other.entries.into_vec(), &|id| self.dead.get(id));

        // Both sides can have the same dots. The sort makes such entries neighbours, and each dot is appended
        // once. The entries before the tail end before the first dot of `other`, so the whole list ascends.
        sort::by_dot(&mut tail);
        for entry in tail {
            append_new_part::<T>(&mut entries, entry);
        }
        self.entries = entries.into();
        // The cache and the parts describe the old entries.
        self.expanded = OnceBox::new();
        self.parts = None;

        // A dead dot stays even if it has just cancelled an entry, because a receiver may have that entry
        // already.
        self.dead.union_with(&other.dead);
        if let Some(kept) = kept {
            self.put_kept(kept);
        }
    }

    /// Returns this delta as if it had never seen these dots.
    #[doc(hidden)]
    pub fn without(mut self, dots: &CausalContext) -> Self {
        // Merging a removal drops the entries of these dots, also from runs and kept bytes.
        self.merge(Self::new(Few::default(), dots.clone()));
        // The dots must not stay dead, or the result would remove their entries at a receiver.
        self.dead = self.dead.difference(dots);
        self
    }

    /// Returns a copy in which `rename` has replaced or dropped the dot of each entry. The copy has the dead
    /// dots `dead`, and no kept bytes. `rename` must keep the order of the dots. Of a run, it gets only the
    /// first dot, and the others follow that one.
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

    /// Returns whether the delta has unreadable entries, or the original bytes of entries that were read in
    /// part.
    #[inline]
    pub(super) fn has_kept_bytes(&self) -> bool {
        self.entries.carrier().is_some()
    }

    /// Returns one entry for each dot, or an empty list if no entry is a run.
    fn expand_runs(&self) -> Vec<(Dot, T::Entry)> {
        let mut expanded = Vec::new();
        if self.entries.iter().any(|(_, entry)| runs::span::<T>(entry) > 1) {
            for entry @ (first, _) in self.entries.iter() {
                let mut ranges = (first.seq..=runs::last_seq::<T>(entry)).map(|seq| (seq, seq));
                runs::split::<T>(entry, &mut ranges, &mut |single| expanded.push(single));
            }
        }
        expanded
    }

    /// Returns a measure of the work to merge this delta into another one.
    fn size(&self) -> usize {
        self.entries.len() + self.dead.runs()
    }

    /// Returns the position of the first entry that a merge of `other` removes, duplicates or moves. If there
    /// is none, it returns the number of entries.
    fn first_touched_by(&self, other: &Self) -> usize {
        let end = self.entries.len();
        // The entries of `other` ascend, so its first one lands furthest to the front.
        let first_added = other.entries.first().map_or(end, |(dot, _)| self.position_from(*dot));
        let first_removed = self.first_position_among(&other.dead).unwrap_or(end);
        first_added.min(first_removed)
    }

    /// Returns the position of the first entry that has one of these dots.
    fn first_position_among(&self, dots: &CausalContext) -> Option<usize> {
        // The ranges ascend like the entries, so the first hit is the lowest position.
        for (id, seqs) in dots.iter() {
            for (first, last) in seqs.iter() {
                // This entry does not end before the range. So they overlap, unless it begins after the
                // range.
                let position = self.position_from(Dot::new(id, first));
                if self.entries.get(position).is_some_and(|(start, _)| *start <= Dot::new(id, last)) {
                    return Some(position);
                }
            }
        }
        None
    }

    /// Returns the position of the first entry that has this dot or a later one.
    fn position_from(&self, dot: Dot) -> usize {
        // Compare the last dot of each entry, because `dot` can be in the middle of a run.
        self.entries.partition_point(|entry| Dot::new(entry.0.replica, runs::last_seq::<T>(entry)) < dot)
    }
}

fn dot_of<E>((dot, _): &(Dot, E)) -> Dot {
    *dot
}

/// Appends the part of an entry whose dots the list does not have yet. No entry of the list may begin after
/// this one.
fn append_new_part<T: Crdt>(entries: &mut Vec<(Dot, T::Entry)>, entry: (Dot, T::Entry)) {
    let first = entry.0;
    let previous = entries.last().filter(|(dot, _)| dot.replica == first.replica);
    match previous.map(runs::last_seq::<T>) {
        Some(previous_end) if previous_end >= first.seq => {
            // Equal dots have equal content (I2), so the overlap is a duplicate. Only a run can reach beyond
            // it.
            if T::HAS_RUNS {
                let covered = Intervals::from_run(1, previous_end);
                runs::split_excluding::<T>(entry, Some(&covered), &mut |part| entries.push(part));
            }
        }
        _ => entries.push(entry),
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
        // Merge in pairs and queue each result at the back, so that the deltas grow evenly. Folding all deltas into one
        // would take quadratic time with many writers, because each merge would rebuild the tail.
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
        Self { parts: self.parts.clone(), ..Self::new(self.entries.clone(), self.dead.clone()) }
    }
}

/// Deltas are equal if they have the same live and dead dots, because a dot never has two meanings.
impl<T: Crdt> PartialEq for Delta<T> {
    fn eq(&self, other: &Self) -> bool {
        // Compare dots and not entries, because equal deltas can divide their characters into different runs.
        self.dead == other.dead
            && self.live() == other.live()
            && self.unread().iter().map(dot_of).eq(other.unread().iter().map(dot_of))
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
