//! The change that an undo reverts, and the record of the entries that it restores.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;
use core::hash::Hash;

use super::{Container, Crdt, Ids, Keyed, LocalDot, Tx};
use crate::clock::{CausalContext, Stamp};
use crate::dot::{Dot, ReplicaId};
use crate::sort;

/// The part of a change that affects one value, as passed to [`Crdt::take_back`](super::Crdt::take_back).
///
/// The change added some entries and removed others. Each of the two sets is a view with only those entries.
pub struct Change<'a, T> {
    added: Option<&'a T>,
    removed: Option<&'a T>,
    /// The entries that subsequent undos will restore.
    restorable: Option<&'a T>,
    /// The removed entries that must not be restored, because another writer has removed their container.
    withheld: Option<&'a T>,
    /// Whether the entries that created a struct must stay, because others have written to the struct.
    keeps_firsts: bool,
    /// Whether the value is a list item that the change inserted.
    is_new_item: bool,
    /// Whether the value is a list item that an undo has restored under its old id.
    is_restored_item: bool,
    /// Whether the change created or restored the nearest key or item around the value.
    is_created: bool,
    /// Whether the value is in a list item that can become empty, and so [needs its insertion](Crdt::KEEPS_CONTENT).
    needs_insertion: bool,
    context: &'a UndoContext<'a>,
}

/// The state that all parts of a change share while it is reverted.
pub(crate) struct UndoContext<'a> {
    /// The replica ids in the view of the added entries.
    pub(crate) added: &'a Ids,
    /// The replica ids in the view of the removed entries.
    pub(crate) removed: &'a Ids,
    pub(crate) lineage: &'a Lineage,
    pub(crate) added_dots: &'a CausalContext,
    /// The added entries that were the first in their container.
    pub(crate) firsts: &'a CausalContext,
    /// The added entries that could be the first in a container. A custom type without
    /// [`standing`](super::Crdt::standing) has none.
    pub(crate) openers: &'a CausalContext,
    /// The added entries that are tombstones.
    pub(crate) tombstones: &'a CausalContext,
    /// Other writers' entries that were already siblings of the changed ones.
    pub(crate) preserved: &'a CausalContext,
    /// Whether the change itself made a key or an item disappear.
    pub(crate) has_emptied: bool,
    /// The keys and items that the change created or restored, in the view of the added entries.
    pub(crate) created: BTreeSet<Container>,
    /// The output of the undo, filled in while the editors run.
    pub(crate) outcome: RefCell<UndoOutcome>,
}

/// The state that all steps of an undo log share.
#[derive(Default)]
pub(crate) struct Lineage {
    /// The current ids of counter runs that an undo has restored.
    pub(crate) runs: Renames,
    /// The replica ids under which the user of the log has written.
    pub(crate) writers: BTreeSet<ReplicaId>,
    /// The dots of the log's changes to a type with a grow-only part, except those that also represent other users'
    /// content. Replica ids cannot make this distinction, because several users can share one.
    pub(crate) recorded: CausalContext,
}

impl Lineage {
    /// Removes dots that also represent other users' content from `recorded`, so that undos preserve them.
    pub(crate) fn exclude_shared(&mut self, shared: &CausalContext) {
        if !shared.is_empty() {
            self.recorded = self.recorded.difference(shared);
        }
    }
}

/// Maps the old dots of restored list items or counter increments to their current dots.
#[derive(Clone, Debug, Default)]
pub struct Renames {
    pub(crate) names: BTreeMap<Dot, Dot>,
}

impl Renames {
    /// Returns the current dot for `old`, which is `old` itself if it was never renamed.
    #[must_use]
    pub fn of(&self, old: Dot) -> Dot {
        self.names.get(&old).copied().unwrap_or(old)
    }

    /// Adds `(old, new)` pairs, and updates existing mappings so that each lookup takes one step.
    pub(crate) fn extend(&mut self, pairs: &[(Dot, Dot)]) {
        if !pairs.is_empty() {
            let mut new = sort::collect_map(pairs.iter().copied());
            for name in self.names.values_mut() {
                if let Some(renamed) = new.get(name) {
                    *name = *renamed;
                }
            }
            self.names.append(&mut new);
        }
    }
}

/// The effects of an undo that other steps must account for, mainly the new dots of restored entries.
#[derive(Debug, Default)]
pub(crate) struct UndoOutcome {
    /// The old and new dots of restored entries.
    pub(crate) entries: Vec<DotMapping>,
    /// The old and new ids of restored list items.
    pub(crate) items: Vec<(Dot, Dot)>,
    /// The old dots of moves, each paired with its item's insertion, which was not restored.
    pub(crate) insertions: Vec<(Dot, Dot)>,
    /// The old and new ids of restored counter runs.
    pub(crate) runs: Vec<(Dot, Dot)>,
    /// Other writers' entries that the undo preserved at the paths that it changed.
    pub(crate) preserved: CausalContext,
    /// The grow-only entries that also represent other users' content.
    pub(crate) shared: CausalContext,
}

/// Which of the removed entries at one path an undo may restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restore {
    /// All of them, because no other writer has interfered.
    All,
    /// Only those newer than the other entries. Others wrote concurrently with the change, and may have replaced the
    /// old entries too.
    IfNewer,
    /// None, because others have written or removed since.
    Nothing,
}

impl Restore {
    /// Returns whether an entry with this timestamp is restored. `latest` is the largest timestamp of the other
    /// entries.
    ///
    /// A writer with a smaller timestamp has not seen the entry, and so has not replaced it.
    pub(crate) fn admits(self, stamp: Option<Stamp>, latest: Option<Stamp>) -> bool {
        self == Self::All || (self == Self::IfNewer && stamp > latest)
    }

    /// Returns whether the entry's timestamp must be incremented, so that it wins a tie with a concurrent value.
    ///
    /// Writers without a clock often have equal timestamps. With a clock, an equal timestamp indicates a copy from
    /// another user's undo.
    pub(crate) fn is_tie(self, stamp: Option<Stamp>, latest: Option<Stamp>) -> bool {
        self == Self::IfNewer && stamp == latest && stamp.is_some_and(|stamp| stamp.millis() == 0)
    }
}

/// Maps a range of consecutive old dots to the new dots of the restored entries.
#[derive(Debug)]
pub(crate) struct DotMapping {
    /// The lowest old dot.
    pub(crate) old: Dot,
    /// The lowest new dot.
    pub(crate) new: Dot,
    pub(crate) len: u64,
    /// Whether the lowest old dot has the highest new one.
    pub(crate) is_reversed: bool,
}

impl<T> fmt::Debug for Change<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").finish_non_exhaustive()
    }
}

impl<'a, T> Change<'a, T> {
    pub(crate) fn new(views: [&'a T; 4], context: &'a UndoContext<'a>) -> Self {
        let [added, removed, restorable, withheld] = views.map(Some);
        Self {
            added,
            removed,
            restorable,
            withheld,
            keeps_firsts: false,
            is_new_item: false,
            is_restored_item: false,
            is_created: false,
            needs_insertion: false,
            context,
        }
    }

    /// Returns the change of a part of the value, such as a field or the value of a key.
    pub fn part<V>(&self, part: impl Fn(&'a T) -> Option<&'a V>) -> Change<'a, V> {
        self.with_views(self.views().map(|of| of.and_then(&part)))
    }

    /// Returns the change for the required fields of a struct. `keeps` is whether its other fields still have content.
    #[doc(hidden)]
    #[must_use]
    pub fn __keeping_firsts(&self, keeps: bool) -> Self {
        Self { keeps_firsts: self.keeps_firsts || keeps, ..*self }
    }

    /// Returns whether an added entry must stay.
    pub(crate) fn keeps(&self, dot: Dot) -> bool {
        self.keeps_firsts && self.context.firsts.contains(dot)
    }

    /// Returns whether the change does not concern the value.
    #[cfg(feature = "derive")]
    pub(crate) fn is_empty(&self) -> bool {
        self.added.is_none() && self.removed.is_none()
    }

    /// Returns the change of the value of a key or an item.
    pub(crate) fn as_container(&self) -> Self
    where
        T: Crdt,
    {
        let is_created = T::HAS_GROW_ONLY
            && self.added.is_some_and(|added| self.context.created.contains(&Container::of(added)));
        Self { is_created, ..*self }
    }

    /// Works like `as_container` for a list item, and records whether the item needs its insertion entry.
    pub(crate) fn as_item_container(&self) -> Self
    where
        T: Crdt,
    {
        Self { needs_insertion: self.needs_insertion || !T::KEEPS_CONTENT, ..self.as_container() }
    }

    #[cfg(feature = "derive")]
    pub(crate) fn needs_insertion(&self) -> bool {
        self.needs_insertion
    }

    /// Returns whether the undo removes the user's grow-only content, because the change created its key or item. That
    /// includes the content of later steps, whose undos left it in place.
    pub(crate) fn drops_grow_only(&self) -> bool {
        self.is_created && !self.keeps_firsts
    }

    /// Returns whether all dots from `first` to the sequence number `last` hold only this user's recorded content.
    pub(crate) fn has_recorded(&self, first: Dot, last: u64) -> bool {
        self.context.lineage.recorded.get(first.replica).is_some_and(|seqs| seqs.covers(first.seq, last))
    }

    /// Records that a grow-only entry also represents other users' content. Undos of earlier steps then preserve it.
    pub(crate) fn mark_shared(&self, dot: Dot) {
        self.context.outcome.borrow_mut().shared.insert(dot);
    }

    /// Returns whether a removed grow-only entry included other users' content.
    pub(crate) fn was_shared(&self, removed: LocalDot) -> bool {
        !self.context.lineage.recorded.contains(self.context.removed.dot(removed))
    }

    /// Reverts the change of a grow-only type that wraps `T`. `current` has its dots in the document.
    ///
    /// The added entries stay, unless they are removed [with their key or item](Self::drops_grow_only). Such types skip
    /// a write that would change nothing, such as inserting an existing element. Removing the entry would also revert a
    /// peer's skipped write.
    pub(crate) fn undo_grow_only(
        &self,
        editor: &T::Editor<'_>,
        tx: &Tx<'_>,
        current: impl Iterator<Item = LocalDot>,
    ) where
        T: Crdt,
    {
        let is_recorded = |dot: Dot| self.context.lineage.recorded.contains(dot);
        if self.drops_grow_only() || self.removed.is_some_and(|removed| !removed.is_bottom()) {
            for local in current {
                let dot = tx.ids().dot(local);
                // If an undo has replaced this user's value with another user's, the redo replaces that value again.
                let should_remove = if is_recorded(dot) {
                    self.drops_grow_only()
                } else {
                    self.context.added_dots.contains(dot)
                };
                if should_remove {
                    tx.supersede(local);
                }
            }
        }
        let old_len = self.context.outcome.borrow().entries.len();
        T::take_back(editor, &Self { added: None, ..*self });
        let UndoOutcome { entries, shared, .. } = &mut *self.context.outcome.borrow_mut();
        for entry in entries[old_len..].iter().filter(|entry| !is_recorded(entry.old)) {
            shared.insert(entry.new);
        }
    }

    /// Returns the change with all removed entries withheld.
    pub(crate) fn without_removed(&self) -> Self {
        Self { removed: None, withheld: self.removed.or(self.withheld), ..*self }
    }

    /// Returns the change of a nested value that consists of these [views](Self::views).
    pub(crate) fn with_views<V>(
        &self,
        [added, removed, restorable, withheld]: [Option<&'a V>; 4],
    ) -> Change<'a, V> {
        Change {
            added,
            removed,
            restorable,
            withheld,
            keeps_firsts: self.keeps_firsts,
            is_new_item: false,
            is_restored_item: false,
            is_created: self.is_created,
            needs_insertion: self.needs_insertion,
            context: self.context,
        }
    }

    /// Marks the value as a list item that the change inserted, or that an undo restored. Its parts do not inherit the
    /// flags.
    pub(crate) fn as_item(&self, is_new_item: bool, is_restored_item: bool) -> Self {
        Self { is_new_item, is_restored_item, ..*self }
    }

    #[cfg_attr(not(feature = "derive"), expect(dead_code, reason = "only `Json` asks"))]
    pub(crate) fn is_restored_item(&self) -> bool {
        self.is_restored_item
    }

    #[cfg_attr(not(feature = "derive"), expect(dead_code, reason = "only `Json` asks"))]
    pub(crate) fn is_new_item(&self) -> bool {
        self.is_new_item
    }

    /// Returns the added, removed, restorable and withheld entries.
    pub(crate) fn views(&self) -> [Option<&'a T>; 4] {
        [self.added, self.removed, self.restorable, self.withheld]
    }

    pub(crate) fn added(&self) -> Option<&'a T> {
        self.added
    }

    pub(crate) fn removed(&self) -> Option<&'a T> {
        self.removed
    }

    /// Returns the entries that subsequent undos will restore.
    pub(crate) fn restorable(&self) -> Option<&'a T> {
        self.restorable
    }

    /// Returns the removed entries that must not be restored.
    pub(crate) fn withheld(&self) -> Option<&'a T> {
        self.withheld
    }

    /// Returns the dot of an added entry, with its full replica id.
    pub(crate) fn added_dot(&self, dot: LocalDot) -> Dot {
        self.context.added.dot(dot)
    }

    /// Returns whether an added entry created a counter, a list item or a JSON container. Returns `fallback` if the
    /// step has no such information.
    pub(crate) fn is_first(&self, dot: LocalDot, fallback: bool) -> bool {
        let dot = self.added_dot(dot);
        if self.context.openers.contains(dot) { self.context.firsts.contains(dot) } else { fallback }
    }

    /// Returns whether the change itself made a key or an item disappear. The entries of keys and items that others
    /// removed are then withheld.
    pub(crate) fn has_emptied(&self) -> bool {
        self.context.has_emptied
    }

    /// Returns the added dots, plus the pre-existing dots that the step has recorded.
    #[cfg(feature = "derive")]
    pub(crate) fn known(&self) -> CausalContext {
        let mut known = self.context.added_dots.clone();
        known.union_with(self.context.preserved);
        known
    }

    /// Returns whether the change added a dot, or its step has recorded that the dot was there before.
    pub(crate) fn knows(&self, dot: Dot) -> bool {
        self.context.added_dots.contains(dot) || self.context.preserved.contains(dot)
    }

    /// Returns whether the user of the log has written under this id.
    pub(crate) fn is_writer(&self, replica: ReplicaId) -> bool {
        self.context.lineage.writers.contains(&replica)
    }

    /// Supersedes the entries that the change added at one path. Returns which of the removed entries may be restored.
    ///
    /// `current` has the document's dots at this path.
    pub(crate) fn clear(
        &self,
        tx: &Tx<'_>,
        added: impl Iterator<Item = LocalDot>,
        current: impl Iterator<Item = LocalDot>,
    ) -> Restore {
        let added: Vec<Dot> = added.map(|dot| self.added_dot(dot)).collect();
        if added.iter().any(|dot| self.keeps(*dot)) {
            return Restore::Nothing;
        }
        let mut removed_any = false;
        let mut others = Vec::new();
        for dot in current.filter(|dot| !tx.is_superseded(*dot)) {
            if added.contains(&tx.ids().dot(dot)) {
                tx.supersede(dot);
                removed_any = true;
            } else {
                others.push(tx.ids().dot(dot));
            }
        }
        let is_uncontested = others.iter().all(|dot| self.context.preserved.contains(*dot));
        // A tombstone can disappear through garbage collection, without any other write: see `Doc::collect_tombstones`.
        let only_tombstones = added.iter().all(|dot| self.context.tombstones.contains(*dot));
        let restore = match (removed_any, is_uncontested) {
            (true, false) => Restore::IfNewer,
            (_, true) if removed_any || only_tombstones => Restore::All,
            _ => return Restore::Nothing,
        };
        for dot in others {
            self.context.outcome.borrow_mut().preserved.insert(dot);
        }
        restore
    }

    /// Records that a removed entry was restored under the writer's sequence number `new`.
    pub(crate) fn remap(&self, tx: &Tx<'_>, old: LocalDot, new: u64) {
        self.remap_dot(self.context.removed.dot(old), Dot::new(tx.replica(), new));
    }

    /// Records that the entry `old` was restored as `new`.
    pub(crate) fn remap_dot(&self, old: Dot, new: Dot) {
        self.remap_run(DotMapping { old, new, len: 1, is_reversed: false });
    }

    /// Records that a run of characters was restored under new dots.
    pub(crate) fn remap_run(&self, run: DotMapping) {
        self.context.outcome.borrow_mut().entries.push(run);
    }

    /// Records that an item of a list has a new id.
    pub(crate) fn rename_item(&self, old: Dot, new: Dot) {
        self.context.outcome.borrow_mut().items.push((old, new));
    }

    /// Hands an item's removed insertion over to the step of a move. Undoing the first move needs the insertion's
    /// position.
    pub(crate) fn pass_insertion(&self, moved: Dot, item: Dot) {
        self.context.outcome.borrow_mut().insertions.push((moved, item));
    }

    /// Records that a counter run has a new id.
    pub(crate) fn rename_run(&self, old: Dot, new: Dot) {
        self.context.outcome.borrow_mut().runs.push((old, new));
    }

    /// Returns the current id of a counter run.
    pub(crate) fn current_run_id(&self, old: Dot) -> Dot {
        self.context.lineage.runs.of(old)
    }
}

impl<'a, K: Hash + Eq, P> Change<'a, Keyed<K, P>> {
    /// Returns the keys that the change concerns, each once.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a K> + use<'a, K, P> {
        let added = self.added;
        let keys =
            |view: Option<&'a Keyed<K, P>>| view.into_iter().flat_map(Keyed::heads).map(|(_, key, _)| key);
        let is_new = move |key: &&K| added.is_none_or(|added| added.head(*key).is_none());
        keys(added).chain(keys(self.removed).filter(is_new))
    }

    /// Returns the removed payloads of a key in their order.
    pub(crate) fn removed_at(&self, key: &K) -> impl Iterator<Item = &'a P> {
        self.removed.into_iter().flat_map(|removed| removed.chain_of(key)).map(|(_, payload)| payload)
    }

    /// [Clears](Change::clear) the entries that the change added under `key`. `dot` returns the dot of a payload.
    pub(crate) fn clear_key(
        &self,
        tx: &Tx<'_>,
        key: &K,
        current: Option<&Keyed<K, P>>,
        dot: impl Fn(&P) -> LocalDot,
    ) -> Restore {
        let added =
            self.added.into_iter().flat_map(|added| added.chain_of(key)).map(|(_, payload)| dot(payload));
        let current =
            current.into_iter().flat_map(|there| there.chain_of(key)).map(|(_, payload)| dot(payload));
        self.clear(tx, added, current)
    }
}
