//! One step of an undo log.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::{fmt, mem};

use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::Dot;
use crate::sort;
use crate::view::{
    Change, Container, Crdt, DotMapping, Lineage, Renames, Standing, UndoContext, UndoOutcome, runs,
};

/// One step of an [`UndoLog`](super::UndoLog): the entries that a change added, and those that it removed.
pub struct UndoStep<T: Crdt> {
    pub(crate) added: Delta<T>,
    pub(crate) removed: Delta<T>,
    /// The added entries that were the [first](Standing::is_first) in their container.
    pub(crate) firsts: CausalContext,
    /// Other writers' entries that an undo preserved at the paths that it changed. If the change
    /// [revealed](Standing::reveals) content or removed a restored copy of an element, this is the whole causal context
    /// before the change.
    pub(crate) preserved: CausalContext,
    /// The removed entries, grouped by which of their containers were visible immediately after the change.
    pub(crate) standings: Vec<(Standing, CausalContext)>,
    /// The added entries that created a key or an item, grouped by how many of their containers were already visible.
    /// Only types with a [grow-only part](Crdt::HAS_GROW_ONLY) need them.
    pub(crate) creators: Vec<(u8, CausalContext)>,
    /// For such types, all dots that the change allocated, including those that it superseded itself. The log reads
    /// them once.
    pub(crate) new_dots: CausalContext,
    /// The dots of the plain strings that the change converted, each with its text. The log takes them.
    pub(crate) converted: Vec<(Dot, Delta<T>)>,
}

/// A step whose entries are loaded into typed views, ready to be reverted.
pub(super) struct PreparedStep<'a, T: Crdt> {
    step: &'a UndoStep<T>,
    lineage: &'a Lineage,
    added: Doc<T>,
    removed: Doc<T>,
    /// The removed entries whose container another writer has removed since.
    withheld: Doc<T>,
    /// The added entries that would be the first of their container in an empty view.
    openers: CausalContext,
    /// The dots of the tombstones among the added entries.
    tombstones: CausalContext,
}

impl<T: Crdt> UndoStep<T> {
    /// Returns the undo step of a change. `before` is the document without the change.
    ///
    /// Call [`observe`](UndoStep::observe) after the change is merged.
    #[must_use]
    pub fn new(before: &Doc<T>, change: &Delta<T>) -> Self {
        // Other writers share the text of a converted string, so an undo that removed it would hide their edits.
        let (conversions, change) = change.parts();
        let removed = before.entries_of(change.dead()).entries.into_vec();
        let mut removed =
            before.delta_of(removed, before.unreadable_among(change.dead()), CausalContext::default());
        let mut converted = None;
        if !conversions.is_empty() {
            let texts: Delta<T> = conversions.iter().map(|conversion| conversion.text.clone()).collect();
            converted = Some(view_of::<T>(texts.entries.to_vec()));
            let kept = texts.live().difference(change.dead());
            removed.merge(without(texts, &kept));
        }
        // A list item that only its content keeps visible disappears with that content. Until `observe` runs, assume
        // that the change removed all of it.
        let content_only = dots_where(&removed, Some(before), |standing| standing.firm < standing.shown);
        let emptied = Standing { is_cut: true, ..Standing::default() };
        let mut firsts = CausalContext::default();
        let mut reveals = false;
        let mut creators = Vec::new();
        for entry in change.entries.iter() {
            let standing = T::standing(Some(before), &entry.1, entry.0);
            reveals |= standing.reveals;
            if T::HAS_GROW_ONLY && standing.is_cut {
                let dots = group_mut(&mut creators, standing.shown);
                dots.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
            }
            // `before` lacks the converted texts, which also precede the change.
            if standing.is_first
                && converted
                    .as_deref()
                    .is_none_or(|texts| T::standing(Some(texts), &entry.1, entry.0).is_first)
            {
                firsts.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
            }
        }
        let removes_copy = has_restored_copy(&removed);
        Self {
            added: Delta::new(change.entries.to_vec(), CausalContext::default()),
            removed,
            firsts,
            preserved: if reveals || removes_copy { before.context() } else { CausalContext::default() },
            standings: if content_only.is_empty() { Vec::new() } else { vec![(emptied, content_only)] },
            creators,
            new_dots: if T::HAS_GROW_ONLY {
                allocated_dots(before, change)
            } else {
                CausalContext::default()
            },
            converted: conversions.iter().map(|it| (it.string, it.text.clone())).collect(),
        }
    }

    /// Records which keys and items remain after the change. `after` is the document immediately after the merge.
    ///
    /// An undo can then distinguish this change's removals from later ones by other writers.
    pub fn observe(&mut self, after: &Doc<T>) {
        self.standings.clear();
        for entry in self.removed.entries.iter() {
            let standing = T::standing(Some(after), &entry.1, entry.0).containers();
            if standing != Standing::default() {
                let dots = group_mut(&mut self.standings, standing);
                dots.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
            }
        }
    }

    /// Returns whether the change did nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Records other writers' entries that an undo or a redo preserved at the paths that it changed.
    ///
    /// A redo may hide the values that its undo revealed. An undo must not hide those that a redo revealed, because
    /// they may have arrived after the user's change.
    pub(super) fn record_preserved(&mut self, others: &CausalContext, is_undo: bool) {
        if is_undo {
            self.preserved.union_with(others);
        } else if has_restored_copy(&self.removed) {
            self.preserved = self.preserved.difference(others);
        } else {
            self.preserved = CausalContext::default();
        }
    }

    /// Merges a later change into this step. Entries that this step added and the later change removed cancel out.
    pub(super) fn join(&mut self, mut later: Self) {
        self.correct_firsts(&mut later);
        if T::HAS_GROW_ONLY {
            self.join_creators(&later);
        }
        let least = later.min_standing();
        // Typing a character removes nothing, so skip the pass over the earlier entries.
        if !later.removed.is_empty() {
            let added_dots = self.added.live();
            let removed_dots = later.removed.live();
            self.added = without(mem::take(&mut self.added), &removed_dots);
            self.removed.merge(without(later.removed, &added_dots));
        }
        self.added.merge(later.added);
        self.firsts.union_with(&later.firsts);
        if self.preserved.is_empty() {
            self.preserved = later.preserved;
        }
        // The later change may have removed the containers of earlier entries.
        let earlier = mem::take(&mut self.standings).into_iter();
        let earlier =
            earlier.map(|(standing, dots)| (least.map_or(standing, |least| standing.intersect(least)), dots));
        for (standing, dots) in earlier.chain(later.standings) {
            group_mut(&mut self.standings, standing).union_with(&dots);
        }
    }

    /// Merges the `creators` of a later change. If that change removes a creator, the other entries in the same
    /// container become creators.
    fn join_creators(&mut self, later: &Self) {
        let removed_dots = later.removed.live();
        if self.creators.iter().any(|(_, dots)| !dots.intersection(&removed_dots).is_empty()) {
            let entries = || self.added.entries.iter().chain(later.added.entries.iter());
            let combined = view_of::<T>(entries().cloned().collect());
            let created = self.created_containers(&combined);
            for entry in entries() {
                if let Some(depth) = containers::<T>(&combined, entry).position(|it| created.contains(&it)) {
                    let dots = group_mut(&mut self.creators, depth as u8);
                    dots.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
                }
            }
        }
        for (depth, dots) in &later.creators {
            group_mut(&mut self.creators, *depth).union_with(dots);
        }
    }

    /// Returns the keys and items that the change created, in a view with its added entries.
    fn created_containers(&self, view: &T) -> BTreeSet<Container> {
        let mut created = BTreeSet::new();
        for (depth, dots) in &self.creators {
            for entry in self.added.entries.iter().filter(|(dot, _)| dots.contains(*dot)) {
                created.extend(containers(view, entry).skip(usize::from(*depth)));
            }
        }
        created
    }

    /// Returns the minimum standing of the removed entries. An entry without a recorded standing has no visible
    /// containers.
    fn min_standing(&self) -> Option<Standing> {
        let unrecorded =
            self.standings.iter().fold(self.removed.live(), |others, (_, dots)| others.difference(dots));
        let fallback = if unrecorded.is_empty() { None } else { Some(Standing::default()) };
        self.standings.iter().map(|(standing, _)| *standing).chain(fallback).reduce(Standing::intersect)
    }

    /// Adjusts `later.firsts` to the entries that are first in their container when both changes count as one.
    fn correct_firsts(&self, later: &mut Self) {
        let replaced = later.removed.live().intersection(&self.firsts);
        if !replaced.is_empty() {
            // An entry that replaces a first one takes its role.
            let combined = view_of::<T>(
                later.added.entries.iter().chain(later.removed.entries.iter()).cloned().collect(),
            );
            for (dot, _) in later.added.entries.iter() {
                if combined.siblings(*dot).iter().any(|sibling| replaced.contains(*sibling)) {
                    later.firsts.insert(*dot);
                }
            }
        }
        if !later.firsts.is_empty() && !self.removed.is_empty() {
            // A container that this change emptied had content before.
            let before = view_of::<T>(self.removed.entries.to_vec());
            later.firsts = later.firsts.intersection(&first_entry_dots(&later.added, Some(&before)));
        }
    }

    /// Returns whether this build knows the fields of all entries, and can read them.
    pub(super) fn is_readable(&self) -> bool {
        [&self.added, &self.removed].into_iter().all(|delta| {
            delta.unreadable_len() == 0
                && delta.originals().is_empty()
                && dots_where(delta, None, |standing| standing.is_unknown).is_empty()
        })
    }

    /// Replaces entries that an undo has restored under new dots. `written` has the undo's entries, and `renewals` maps
    /// old dots to new ones.
    pub(super) fn remap_restored(&mut self, renewals: &[DotMapping], written: &Delta<T>) {
        let (old, new) = remap_dots(&self.added.live(), renewals);
        if !old.is_empty() {
            self.added = without(mem::take(&mut self.added), &old);
            self.added.merge(without(written.clone(), &written.live().difference(&new)));
        }
        let creators = self.creators.iter_mut().map(|(_, dots)| dots);
        for dots in creators.chain([&mut self.firsts, &mut self.preserved]).filter(|dots| !dots.is_empty()) {
            let (old, new) = remap_dots(dots, renewals);
            *dots = dots.difference(&old);
            dots.union_with(&new);
        }
    }

    /// Replaces each added entry that has one of these dots by a container with its content.
    pub(super) fn substitute(&mut self, containers: &[(Dot, Delta<T>)]) {
        let added = self.added.live();
        let containers = containers.iter().filter(|(old, _)| added.contains(*old));
        let replaced: CausalContext = containers.clone().map(|(old, _)| *old).collect();
        if replaced.is_empty() {
            return;
        }
        let new: Delta<T> = containers.map(|(_, new)| new.clone()).collect();
        let before = view_of::<T>(self.removed.entries.to_vec());
        self.firsts.union_with(&first_entry_dots(&new, Some(&before)));
        self.added = without(mem::take(&mut self.added), &replaced);
        self.added.merge(new);
    }

    /// Copies the insertions that a later step removed, if this step added the moves that they are paired with.
    pub(super) fn inherit(&mut self, later: &Self, insertions: &[(Dot, Dot)]) {
        let added = self.added.live();
        let mut needed = CausalContext::default();
        for (moved, item) in insertions {
            if added.contains(*moved) && !added.contains(*item) {
                needed.insert(*item);
            }
        }
        if !needed.is_empty() {
            self.removed.merge(without(later.removed.clone(), &later.removed.live().difference(&needed)));
        }
    }

    /// Drops the removed entries with these dots. Returns whether there were any.
    #[cfg(feature = "codec")]
    pub(super) fn forget_removed(&mut self, dots: &CausalContext) -> bool {
        let has_any = self.removed.entries.iter().any(|(dot, _)| dots.contains(*dot));
        if has_any {
            self.removed = without(mem::take(&mut self.removed), dots);
        }
        has_any
    }

    /// Gives list items their new ids. A later step can still use an old id, if a concurrent edit keeps that item.
    pub(super) fn rename(&mut self, items: &Renames) {
        for delta in [&mut self.added, &mut self.removed] {
            let unread = delta.unread().to_vec();
            let originals = delta.originals().to_vec();
            let mut entries = mem::take(delta).entries.into_vec();
            for (dot, entry) in &mut entries {
                T::rename_items(entry, *dot, items);
            }
            *delta = Delta::new(entries, CausalContext::default()).with_kept([unread, originals]);
        }
    }

    /// Returns whether a removed entry must not be restored, because an enclosing container was removed after the
    /// change.
    fn is_withheld(&self, doc: &Doc<T>, (dot, entry): &(Dot, T::Entry)) -> bool {
        let recorded = self.standings.iter().find(|(_, dots)| dots.contains(*dot));
        recorded
            .is_some_and(|(recorded, _)| T::standing(Some(doc), entry, *dot).lost_container_since(*recorded))
    }

    /// Loads the step's entries into views.
    pub(super) fn prepare<'a>(&'a self, doc: &Doc<T>, lineage: &'a Lineage) -> PreparedStep<'a, T> {
        let (withheld, removed) =
            self.removed.entries.iter().cloned().partition(|entry| self.is_withheld(doc, entry));
        let added = view_of::<T>(self.added.entries.to_vec());
        let mut tombstones = CausalContext::default();
        T::tombstones(&added, &mut |dots| {
            for dot in dots {
                tombstones.insert(added.ids().dot(*dot));
            }
        });
        PreparedStep {
            step: self,
            lineage,
            added,
            removed: view_of(removed),
            withheld: view_of(withheld),
            openers: first_entry_dots(&self.added, None),
            tombstones,
        }
    }
}

impl<T: Crdt> Clone for UndoStep<T> {
    fn clone(&self) -> Self {
        Self {
            added: self.added.clone(),
            removed: self.removed.clone(),
            firsts: self.firsts.clone(),
            preserved: self.preserved.clone(),
            standings: self.standings.clone(),
            creators: self.creators.clone(),
            new_dots: self.new_dots.clone(),
            converted: self.converted.clone(),
        }
    }
}

impl<T: Crdt> fmt::Debug for UndoStep<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("UndoStep");
        out.field("added", &self.added).field("removed", &self.removed).finish_non_exhaustive()
    }
}

impl<T: Crdt> PreparedStep<'_, T> {
    /// Reverts the step with an edit that `write` performs. Returns the result of `write`, and the new dots of the
    /// restored entries.
    pub(super) fn revert<R>(
        &self,
        restorable: &Doc<T>,
        write: impl FnOnce(&dyn Fn(T::Editor<'_>)) -> R,
    ) -> (R, UndoOutcome) {
        let names = UndoContext {
            added: self.added.ids(),
            removed: self.removed.ids(),
            lineage: self.lineage,
            added_dots: &self.step.added.live(),
            firsts: &self.step.firsts,
            preserved: &self.step.preserved,
            openers: &self.openers,
            tombstones: &self.tombstones,
            has_emptied: self.step.standings.iter().any(|(standing, _)| standing.is_cut),
            created: if T::HAS_GROW_ONLY {
                self.step.created_containers(&self.added)
            } else {
                BTreeSet::new()
            },
            outcome: RefCell::default(),
        };
        let change = Change::<T>::new([&self.added, &self.removed, restorable, &self.withheld], &names);
        let result = write(&|editor| T::take_back(&editor, &change));
        (result, names.outcome.into_inner())
    }
}

/// Returns the dots that the writer allocated for a change.
fn allocated_dots<T: Crdt>(before: &Doc<T>, change: &Delta<T>) -> CausalContext {
    let mut unseen = CausalContext::default();
    if let Some(dot) = change.first_dots().next() {
        unseen.insert_range(dot.replica, dot.seq.min(before.last_seen(dot.replica) + 1), Dot::MAX_SEQ);
    }
    change.context().intersection(&unseen)
}

/// Returns whether any removed element is a copy that an undo restored. Concurrent undos create two copies. If a change
/// removes one, the other must not be mistaken for its restoration.
fn has_restored_copy<T: Crdt>(removed: &Delta<T>) -> bool {
    removed.entries.iter().any(|(_, entry)| T::positioned(entry).is_some_and(|at| at.is_copy))
}

/// Returns the dots of the entries whose standing in `view` satisfies `predicate`.
fn dots_where<T: Crdt>(delta: &Delta<T>, view: Option<&T>, predicate: fn(Standing) -> bool) -> CausalContext {
    let mut dots = CausalContext::default();
    for entry in delta.entries.iter().filter(|(dot, entry)| predicate(T::standing(view, entry, *dot))) {
        dots.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
    }
    dots
}

/// Returns the dots of the entries that would be the first of their container in `view`.
fn first_entry_dots<T: Crdt>(delta: &Delta<T>, view: Option<&T>) -> CausalContext {
    dots_where(delta, view, |standing| standing.is_first)
}

fn containers<T: Crdt>(view: &T, (dot, entry): &(Dot, T::Entry)) -> impl Iterator<Item = Container> {
    let mut found = Vec::new();
    view.containers(entry, *dot, &mut |container| found.push(container));
    found.into_iter()
}

/// Returns the dots of the group `key`, and creates the group if it is missing.
fn group_mut<K: PartialEq>(groups: &mut Vec<(K, CausalContext)>, key: K) -> &mut CausalContext {
    let at = groups.iter().position(|(other, _)| *other == key).unwrap_or_else(|| {
        groups.push((key, CausalContext::default()));
        groups.len() - 1
    });
    &mut groups[at].1
}

/// Returns the subset of `dots` that `renewals` replaces, and the replacement dots.
fn remap_dots(dots: &CausalContext, renewals: &[DotMapping]) -> (CausalContext, CausalContext) {
    let mut old = CausalContext::default();
    let mut new = CausalContext::default();
    for run in renewals {
        let begin = run.old.seq;
        let end = run.old.seq + run.len - 1;
        for (first, last) in
            dots.get(run.old.replica).into_iter().flat_map(|seqs| seqs.overlapping(begin, end))
        {
            let first = first.max(begin);
            let last = last.min(end);
            let from = run.new.seq + if run.is_reversed { end - last } else { first - begin };
            old.insert_range(run.old.replica, first, last);
            new.insert_range(run.new.replica, from, from + (last - first));
        }
    }
    (old, new)
}

/// Builds a document from entries with distinct dots.
fn view_of<T: Crdt>(mut entries: Vec<(Dot, T::Entry)>) -> Doc<T> {
    sort::by_dot(&mut entries);
    let mut view = Doc::<T>::default();
    for entry in entries {
        view.join_owned(entry);
    }
    view
}

/// Returns the entries of `delta` whose dots are not in `dots`.
fn without<T: Crdt>(delta: Delta<T>, dots: &CausalContext) -> Delta<T> {
    let [unread, originals] = [delta.unread(), delta.originals()]
        .map(|kept| kept.iter().filter(|(dot, _)| !dots.contains(*dot)).cloned().collect());
    let mut remaining = Vec::new();
    for entry in delta.entries {
        let seqs = dots.get(entry.0.replica);
        runs::split_excluding::<T>(entry, seqs, &mut |part| remaining.push(part));
    }
    Delta::new(remaining, CausalContext::default()).with_kept([unread, originals])
}
