//! A change that an undo takes back.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;
use core::hash::Hash;

use super::{Container, Crdt, Ids, Keyed, LocalDot, Tx};
use crate::clock::{CausalContext, Stamp};
use crate::dot::{Dot, ReplicaId};
use crate::sort;

/// The part of a change that concerns one value. [`Crdt::take_back`](super::Crdt::take_back) gets it.
///
/// The change added some entries and removed others. Both are views with just these entries.
pub struct Change<'a, T> {
    added: Option<&'a T>,
    removed: Option<&'a T>,
    /// The entries that further undos will bring back.
    waiting: Option<&'a T>,
    /// The removed entries that do not come back, because another writer has removed their container.
    withheld: Option<&'a T>,
    /// Whether the entries that began a struct stay, because others have written to the struct.
    keeps_firsts: bool,
    /// Whether the value is a list item that the change inserted.
    is_new_item: bool,
    /// Whether the value is a list item that an undo has brought back under its old id.
    is_restored_item: bool,
    /// Whether the change created or restored the nearest key or item around the value.
    is_created: bool,
    /// Whether the value is in a list item that can become empty, and so [needs its insertion](Crdt::KEEPS_CONTENT).
    needs_insertion: bool,
    names: &'a Names<'a>,
}

/// The names of the entries of a change.
pub(crate) struct Names<'a> {
    /// The replica ids in the view of the added entries.
    pub(crate) added: &'a Ids,
    /// The replica ids in the view of the removed entries.
    pub(crate) removed: &'a Ids,
    pub(crate) lineage: &'a Lineage,
    pub(crate) added_dots: &'a CausalContext,
    /// The added entries that began their container.
    pub(crate) firsts: &'a CausalContext,
    /// The added entries that can begin a container. A handwritten type without [`standing`](super::Crdt::standing) has none.
    pub(crate) openers: &'a CausalContext,
    /// The added entries that are tombstones.
    pub(crate) tombstones: &'a CausalContext,
    /// The entries of others that were beside the changed ones already.
    pub(crate) spared: &'a CausalContext,
    /// Whether the change itself made a key or an item disappear.
    pub(crate) has_emptied: bool,
    /// The keys and items that the change created or restored, in the view of the added entries.
    pub(crate) created: BTreeSet<Container>,
    pub(crate) renewed: RefCell<Renewed>,
}

/// The data that all steps of a log share.
#[derive(Default)]
pub(crate) struct Lineage {
    /// The present names of runs of increments.
    pub(crate) runs: Renames,
    /// The replica ids under which the user of the log has written.
    pub(crate) writers: BTreeSet<ReplicaId>,
    /// The dots of the log's changes to a type with a grow-only part, except those that stand for content of others.
    /// A replica id cannot tell that, because several users can share one.
    pub(crate) recorded: CausalContext,
}

impl Lineage {
    pub(crate) fn disown(&mut self, shared: &CausalContext) {
        if !shared.is_empty() {
            self.recorded = self.recorded.difference(shared);
        }
    }
}

/// The present names of list items or increments that came back after a removal. They have new dots.
#[derive(Clone, Debug, Default)]
pub struct Renames {
    pub(crate) names: BTreeMap<Dot, Dot>,
}

impl Renames {
    /// Returns the present name.
    #[must_use]
    pub fn of(&self, old: Dot) -> Dot {
        self.names.get(&old).copied().unwrap_or(old)
    }

    /// Adds pairs of an old and a new name.
    pub(crate) fn extend(&mut self, pairs: &[(Dot, Dot)]) {
        if !pairs.is_empty() {
            let mut new = sort::map_of(pairs.iter().copied());
            for name in self.names.values_mut() {
                if let Some(renamed) = new.get(name) {
                    *name = *renamed;
                }
            }
            self.names.append(&mut new);
        }
    }
}

/// The old and the new dots of entries that an undo wrote again.
#[derive(Debug, Default)]
pub(crate) struct Renewed {
    /// Dots of entries.
    pub(crate) entries: Vec<Renewal>,
    /// Dots that name the items of lists.
    pub(crate) items: Vec<(Dot, Dot)>,
    /// The old dots of moves, with the insertions of their items, which did not come back.
    pub(crate) insertions: Vec<(Dot, Dot)>,
    /// Dots that name the runs of counters.
    pub(crate) runs: Vec<(Dot, Dot)>,
    /// The entries of others that the undo left at the places that it changed.
    pub(crate) spared: CausalContext,
    /// The grow-only entries that stand for content of others.
    pub(crate) shared: CausalContext,
}

/// Tells which of the removed entries of a place come back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    /// All of them.
    Free,
    /// Others have written at the same time as the change. They may have replaced the old entries too.
    Shared,
    /// None: others have written or removed since.
    Taken,
}

impl Room {
    /// Returns whether an entry with this stamp comes back. `latest` is the largest stamp of the others.
    ///
    /// A writer with a smaller stamp has not seen the entry, and so has not replaced it.
    pub(crate) fn admits(self, stamp: Option<Stamp>, latest: Option<Stamp>) -> bool {
        self == Self::Free || (self == Self::Shared && stamp > latest)
    }

    /// Returns whether the entry needs the next stamp, so that a concurrent value does not show in its place.
    ///
    /// Writers without a clock often have equal stamps. With a clock, an equal one is a copy from the undo of another user.
    pub(crate) fn is_tie(self, stamp: Option<Stamp>, latest: Option<Stamp>) -> bool {
        self == Self::Shared && stamp == latest && stamp.is_some_and(|stamp| stamp.millis() == 0)
    }
}

/// Entries with consecutive dots that have new ones.
#[derive(Debug)]
pub(crate) struct Renewal {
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
    pub(crate) fn new(views: [&'a T; 4], names: &'a Names<'a>) -> Self {
        let [added, removed, waiting, withheld] = views.map(Some);
        Self {
            added,
            removed,
            waiting,
            withheld,
            keeps_firsts: false,
            is_new_item: false,
            is_restored_item: false,
            is_created: false,
            needs_insertion: false,
            names,
        }
    }

    /// Returns the change of a part of the value, such as a field or the value of a key.
    pub fn part<V>(&self, part: impl Fn(&'a T) -> Option<&'a V>) -> Change<'a, V> {
        self.of(self.views().map(|of| of.and_then(&part)))
    }

    /// Returns the change for the required fields of a struct. `keeps` tells if its other fields still have content.
    #[doc(hidden)]
    #[must_use]
    pub fn __keeping_firsts(&self, keeps: bool) -> Self {
        Self { keeps_firsts: self.keeps_firsts || keeps, ..*self }
    }

    /// Returns whether an added entry must stay.
    pub(crate) fn keeps(&self, dot: Dot) -> bool {
        self.keeps_firsts && self.names.firsts.contains(dot)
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
            && self.added.is_some_and(|added| self.names.created.contains(&Container::of(added)));
        Self { is_created, ..*self }
    }

    /// Does the same for an item.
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

    /// Returns whether the user's grow-only content goes, because the change created its key or item. That includes the
    /// content of later steps, which their undos have left.
    pub(crate) fn drops_growth(&self) -> bool {
        self.is_created && !self.keeps_firsts
    }

    /// Returns whether all dots from `first` to the number `last` have only content that the log has recorded.
    pub(crate) fn has_recorded(&self, first: Dot, last: u64) -> bool {
        self.names.lineage.recorded.get(first.replica).is_some_and(|seqs| seqs.covers(first.seq, last))
    }

    /// Records that a grow-only entry stands for content of others. The undos of earlier steps then leave it.
    pub(crate) fn share(&self, dot: Dot) {
        self.names.renewed.borrow_mut().shared.insert(dot);
    }

    /// Returns whether a removed grow-only entry had content of others.
    pub(crate) fn was_shared(&self, removed: LocalDot) -> bool {
        !self.names.lineage.recorded.contains(self.names.removed.dot(removed))
    }

    /// Takes back the change of a grow-only type that wraps `T`. `there` are its dots in the document.
    ///
    /// The added entries stay, unless they go [with their key or item](Self::drops_growth). Such types skip a write that would
    /// change nothing, such as the insertion of a present element. An undo would take back the skipped write of a peer.
    pub(crate) fn take_back_growth(
        &self,
        editor: &T::Editor<'_>,
        tx: &Tx<'_>,
        there: impl Iterator<Item = LocalDot>,
    ) where
        T: Crdt,
    {
        let is_own = |dot: Dot| self.names.lineage.recorded.contains(dot);
        if self.drops_growth() || self.removed.is_some_and(|removed| !removed.is_bottom()) {
            for local in there {
                let dot = tx.ids().dot(local);
                // If an undo has put the value of another user in place of the own one, its redo replaces that value again.
                let goes =
                    if is_own(dot) { self.drops_growth() } else { self.names.added_dots.contains(dot) };
                if goes {
                    tx.supersede(local);
                }
            }
        }
        let earlier = self.names.renewed.borrow().entries.len();
        T::take_back(editor, &Self { added: None, ..*self });
        let Renewed { entries, shared, .. } = &mut *self.names.renewed.borrow_mut();
        for entry in entries[earlier..].iter().filter(|entry| !is_own(entry.old)) {
            shared.insert(entry.new);
        }
    }

    /// Returns the change with all removed entries withheld.
    pub(crate) fn without_removed(&self) -> Self {
        Self { removed: None, withheld: self.removed.or(self.withheld), ..*self }
    }

    /// Returns a change of an item that consists of these [views](Self::views).
    pub(crate) fn of<V>(&self, [added, removed, waiting, withheld]: [Option<&'a V>; 4]) -> Change<'a, V> {
        Change {
            added,
            removed,
            waiting,
            withheld,
            keeps_firsts: self.keeps_firsts,
            is_new_item: false,
            is_restored_item: false,
            is_created: self.is_created,
            needs_insertion: self.needs_insertion,
            names: self.names,
        }
    }

    /// Tells whether the value is a list item that the change inserted, or that an undo restored. Its parts do not inherit this.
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

    /// Returns the added, removed, waiting and withheld entries.
    pub(crate) fn views(&self) -> [Option<&'a T>; 4] {
        [self.added, self.removed, self.waiting, self.withheld]
    }

    pub(crate) fn added(&self) -> Option<&'a T> {
        self.added
    }

    pub(crate) fn removed(&self) -> Option<&'a T> {
        self.removed
    }

    /// Returns the entries that further undos will bring back.
    pub(crate) fn waiting(&self) -> Option<&'a T> {
        self.waiting
    }

    /// Returns the removed entries that do not come back.
    pub(crate) fn withheld(&self) -> Option<&'a T> {
        self.withheld
    }

    /// Returns the whole dot of an added entry.
    pub(crate) fn added_dot(&self, dot: LocalDot) -> Dot {
        self.names.added.dot(dot)
    }

    /// Returns whether an added entry began a counter, a list item or a JSON container. `guess` decides if the step
    /// cannot tell.
    pub(crate) fn is_first(&self, dot: LocalDot, guess: bool) -> bool {
        let dot = self.added_dot(dot);
        if self.names.openers.contains(dot) { self.names.firsts.contains(dot) } else { guess }
    }

    /// Returns whether the change itself made a key or an item disappear. The entries of those that others have removed
    /// are then withheld.
    pub(crate) fn has_emptied(&self) -> bool {
        self.names.has_emptied
    }

    /// Returns the dots that were there before the change, as far as the step has recorded them, and the added ones.
    #[cfg(feature = "derive")]
    pub(crate) fn known(&self) -> CausalContext {
        let mut known = self.names.added_dots.clone();
        known.union_with(self.names.spared);
        known
    }

    /// Returns whether the change added a dot, or its step has recorded that the dot was there before.
    pub(crate) fn knows(&self, dot: Dot) -> bool {
        self.names.added_dots.contains(dot) || self.names.spared.contains(dot)
    }

    /// Returns whether the user of the log has written under this id.
    pub(crate) fn is_writer(&self, replica: ReplicaId) -> bool {
        self.names.lineage.writers.contains(&replica)
    }

    /// Supersedes the entries at one place that the change added. Returns which of the removed ones come back.
    ///
    /// `there` are the dots at this place in the document.
    pub(crate) fn clear(
        &self,
        tx: &Tx<'_>,
        added: impl Iterator<Item = LocalDot>,
        there: impl Iterator<Item = LocalDot>,
    ) -> Room {
        let added: Vec<Dot> = added.map(|dot| self.added_dot(dot)).collect();
        if added.iter().any(|dot| self.keeps(*dot)) {
            return Room::Taken;
        }
        let mut is_ours = false;
        let mut others = Vec::new();
        for dot in there.filter(|dot| !tx.is_superseded(*dot)) {
            if added.contains(&tx.ids().dot(dot)) {
                tx.supersede(dot);
                is_ours = true;
            } else {
                others.push(tx.ids().dot(dot));
            }
        }
        let is_free = others.iter().all(|dot| self.names.spared.contains(*dot));
        // A tombstone can go without a write of others: see `Doc::collect_tombstones`.
        let left_nothing = added.iter().all(|dot| self.names.tombstones.contains(*dot));
        let room = match (is_ours, is_free) {
            (true, false) => Room::Shared,
            (_, true) if is_ours || left_nothing => Room::Free,
            _ => return Room::Taken,
        };
        for dot in others {
            self.names.renewed.borrow_mut().spared.insert(dot);
        }
        room
    }

    /// Records that a removed entry has a new dot.
    pub(crate) fn renew(&self, tx: &Tx<'_>, old: LocalDot, new: u64) {
        self.renew_dot(self.names.removed.dot(old), Dot::new(tx.replica(), new));
    }

    /// Does the same with whole dots.
    pub(crate) fn renew_dot(&self, old: Dot, new: Dot) {
        self.renew_run(Renewal { old, new, len: 1, is_reversed: false });
    }

    /// Does the same for a run of characters.
    pub(crate) fn renew_run(&self, run: Renewal) {
        self.names.renewed.borrow_mut().entries.push(run);
    }

    /// Records that an item of a list has a new id.
    pub(crate) fn rename_item(&self, old: Dot, new: Dot) {
        self.names.renewed.borrow_mut().items.push((old, new));
    }

    /// Passes the removed insertion of an item on to the step of a move. The undo of the first move needs its place.
    pub(crate) fn pass_insertion(&self, moved: Dot, item: Dot) {
        self.names.renewed.borrow_mut().insertions.push((moved, item));
    }

    /// Records that a run of a counter has a new name.
    pub(crate) fn rename_run(&self, old: Dot, new: Dot) {
        self.names.renewed.borrow_mut().runs.push((old, new));
    }

    /// Returns the present name of a run of increments.
    pub(crate) fn name(&self, old: Dot) -> Dot {
        self.names.lineage.runs.of(old)
    }
}

impl<'a, K: Hash + Eq, P> Change<'a, Keyed<K, P>> {
    /// Returns the keys that the change concerns, each once.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a K> + use<'a, K, P> {
        let added = self.added;
        let keys = |of: Option<&'a Keyed<K, P>>| of.into_iter().flat_map(Keyed::heads).map(|(_, key, _)| key);
        let is_new = move |key: &&K| added.is_none_or(|added| added.head(*key).is_none());
        keys(added).chain(keys(self.removed).filter(is_new))
    }

    /// Returns the removed payloads of a key in their order.
    pub(crate) fn removed_at(&self, key: &K) -> impl Iterator<Item = &'a P> {
        self.removed.into_iter().flat_map(|removed| removed.chain_of(key)).map(|(_, payload)| payload)
    }

    /// [Clears](Change::clear) the place of a key. `dot` returns the dot of a payload.
    pub(crate) fn clear_key(
        &self,
        tx: &Tx<'_>,
        key: &K,
        there: Option<&Keyed<K, P>>,
        dot: impl Fn(&P) -> LocalDot,
    ) -> Room {
        let added =
            self.added.into_iter().flat_map(|added| added.chain_of(key)).map(|(_, payload)| dot(payload));
        let there = there.into_iter().flat_map(|there| there.chain_of(key)).map(|(_, payload)| dot(payload));
        self.clear(tx, added, there)
    }
}
