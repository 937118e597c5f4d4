//! A change that an undo takes back.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;
use core::hash::Hash;

use super::{Ids, Keyed, LocalDot, Tx};
use crate::dot::Dot;
use crate::sort;

/// The part of a change that concerns one value. [`Crdt::take_back`](super::Crdt::take_back) gets it.
///
/// The change added some entries and removed others. Both are views with just these entries.
pub struct Change<'a, T> {
    added: Option<&'a T>,
    removed: Option<&'a T>,
    /// The entries that further undos will bring back.
    waiting: Option<&'a T>,
    names: &'a Names<'a>,
}

/// The names of the entries of a change.
pub(crate) struct Names<'a> {
    /// The replica ids in the view of the added entries.
    pub(crate) added: &'a Ids,
    /// The replica ids in the view of the removed entries.
    pub(crate) removed: &'a Ids,
    pub(crate) renamed: &'a Renames,
    pub(crate) renewed: RefCell<Renewed>,
}

/// The present names of list items and increments that came back after a removal. They have new dots.
#[derive(Clone, Debug, Default)]
pub struct Renames {
    names: BTreeMap<Dot, Dot>,
}

impl Renames {
    /// Returns the present name.
    #[must_use]
    pub fn of(&self, old: Dot) -> Dot {
        self.names.get(&old).copied().unwrap_or(old)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Adds pairs of an old and a new name.
    pub(crate) fn extend(&mut self, pairs: &[(Dot, Dot)]) {
        if !pairs.is_empty() {
            let mut new = sort::map_of(pairs.iter().copied());
            self.names.values_mut().for_each(|name| *name = new.get(name).copied().unwrap_or(*name));
            self.names.append(&mut new);
        }
    }
}

/// The old and the new dots of entries that an undo wrote again.
#[derive(Debug, Default)]
pub(crate) struct Renewed {
    /// Dots of entries.
    pub(crate) entries: Vec<Renewal>,
    /// Dots that name the items of lists and the runs of counters.
    pub(crate) names: Vec<(Dot, Dot)>,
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
    pub(crate) fn new([added, removed, waiting]: [&'a T; 3], names: &'a Names<'a>) -> Self {
        Self { added: Some(added), removed: Some(removed), waiting: Some(waiting), names }
    }

    /// Returns the change of a part of the value, such as a field or the value of a key.
    pub fn part<V>(&self, part: impl Fn(&'a T) -> Option<&'a V>) -> Change<'a, V> {
        let [added, removed, waiting] = [self.added, self.removed, self.waiting].map(|of| of.and_then(&part));
        Change { added, removed, waiting, names: self.names }
    }

    /// Returns whether the change does not concern the value.
    #[cfg(feature = "derive")]
    pub(crate) fn is_empty(&self) -> bool {
        self.added.is_none() && self.removed.is_none()
    }

    /// Returns the change without the entries that it added. They then stay, and nothing replaces them.
    ///
    /// Some types skip a write that would change nothing now, such as the insertion of a present element into a
    /// [`GSet`](crate::GSet). If an undo removed the element, it would take back the skipped write of a peer.
    pub(crate) fn without_added(&self) -> Self {
        Self { added: None, ..*self }
    }

    /// Returns a change of an item that consists of these views.
    pub(crate) fn of<V>(&self, [added, removed, waiting]: [Option<&'a V>; 3]) -> Change<'a, V> {
        Change { added, removed, waiting, names: self.names }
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

    /// Supersedes the entries at one place that the change added. Returns whether the removed ones come back.
    ///
    /// They come back if no other replica has since written there or removed the added entries. `there` are
    /// the dots at this place in the document.
    pub(crate) fn clear(
        &self,
        tx: &Tx<'_>,
        added: impl Iterator<Item = LocalDot>,
        there: impl Iterator<Item = LocalDot>,
    ) -> bool {
        let added: Vec<Dot> = added.map(|dot| self.names.added.dot(dot)).collect();
        let (mut is_ours, mut is_free) = (added.is_empty(), true);
        for dot in there.filter(|dot| !tx.is_superseded(*dot)) {
            if added.contains(&tx.ids().dot(dot)) {
                tx.supersede(dot);
                is_ours = true;
            } else {
                is_free = false;
            }
        }
        is_ours && is_free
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

    /// Records that an item of a list, or a run of a counter, has a new name.
    pub(crate) fn rename(&self, old: Dot, new: Dot) {
        self.names.renewed.borrow_mut().names.push((old, new));
    }

    /// Returns the present name of a run of increments.
    pub(crate) fn name(&self, old: Dot) -> Dot {
        self.names.renamed.of(old)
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
    ) -> bool {
        let added =
            self.added.into_iter().flat_map(|added| added.chain_of(key)).map(|(_, payload)| dot(payload));
        let there = there.into_iter().flat_map(|there| there.chain_of(key)).map(|(_, payload)| dot(payload));
        self.clear(tx, added, there)
    }
}
