//! The set in which an insertion wins.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cell::RefCell;
use core::fmt;
use core::hash::Hash;

use crate::clock::Stamp;
use crate::view::{At, Change, Crdt, Keyed, LocalDot, Look, Reset, Room, Tx};

/// A set that contains an element if one replica inserts it while another removes it.
///
/// | at the same time | result |
/// |---|---|
/// | `insert(x)` and `remove(x)` | `x` is in: the removal takes only what it saw |
/// | `insert(x)` twice | `x` is in, once; a removal that saw both takes it out |
/// | `remove(x)` twice | `x` is out |
///
/// A removal leaves no tombstone. Use [`extend`](OrSetEditor::extend) to insert many elements at once. [The
/// document](crate::Doc#from-a-collection) explains why there is no `collect`. (Bieniusa et al. 2012,
/// optimised OR-set; Almeida, Shoker, Baquero 2018, figure "AWSet".)
///
/// The instances of a service in a registry:
///
/// ```
/// use crdt_core::{Doc, OrSet, Replica};
///
/// let (mut service, mut checker) = (Replica::random(), Replica::random());
/// let (mut here, mut there) = (Doc::<OrSet<&str>>::new(), Doc::<OrSet<&str>>::new());
/// there.merge(here.update(&mut service, |instances| instances.insert("192.0.2.1:80")));
///
/// // A health check removes the instance, while it restarts and registers again.
/// let removal = there.update(&mut checker, |instances| instances.remove("192.0.2.1:80"));
/// there.merge(here.update(&mut service, |instances| instances.insert("192.0.2.1:80")));
/// here.merge(removal);
/// assert!(here.contains("192.0.2.1:80") && there.contains("192.0.2.1:80"));
/// ```
#[doc(alias("add-wins set", "observed-remove set", "AWSet"))]
#[derive(Clone)]
pub struct OrSet<K> {
    elements: Keyed<K, LocalDot>,
}

impl<K> Default for OrSet<K> {
    fn default() -> Self {
        Self { elements: Keyed::default() }
    }
}

impl<K> OrSet<K> {
    /// Returns the number of different elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// Iterates over the elements. Each occurs once. The order can differ between replicas.
    pub fn iter(&self) -> impl Iterator<Item = &K> + '_ {
        self.elements.heads().map(|(_, key, _)| key)
    }

    /// Returns the element in `slot`.
    pub(crate) fn element(&self, slot: u32) -> &K {
        self.elements.get(slot).0
    }
}

impl<K: Hash + Eq> OrSet<K> {
    /// Returns whether the element is in the set.
    #[must_use]
    #[inline]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.elements.head(element).is_some()
    }

    /// Returns the dots of one element.
    fn dots<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> impl Iterator<Item = LocalDot> + '_
    where
        K: Borrow<Q>,
    {
        self.elements.chain_of(element).map(|(_, dot)| *dot)
    }
}

impl<K: Ord> OrSet<K> {
    /// Returns the elements in ascending order.
    #[must_use]
    pub fn sorted(&self) -> Vec<&K> {
        let mut elements: Vec<_> = self.iter().collect();
        elements.sort_unstable();
        elements
    }
}

impl<K: fmt::Debug> fmt::Debug for OrSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl<K: Hash + Eq + Clone + 'static> Crdt for OrSet<K> {
    type Entry = K;
    type Slot = u32;
    type Scratch = RefCell<Self>;
    type Editor<'a> = OrSetEditor<'a, K>;

    const HAS_STAMPS: bool = false;

    #[inline]
    fn take_in(&mut self, _at: &mut At<'_>, dot: LocalDot, element: K) -> u32 {
        self.elements.add_anywhere(element, dot)
    }

    #[inline]
    fn take_in_copy(&mut self, _at: &mut At<'_>, dot: LocalDot, element: &K) -> u32 {
        self.elements.add_anywhere_copy(element, dot)
    }

    fn look_ahead(&self, other: &Self, slot: u32) -> u32 {
        self.elements.head(other.element(slot)).unwrap_or_default()
    }

    fn take_out(&mut self, _at: &mut At<'_>, _dot: LocalDot, slot: u32) {
        self.elements.take(slot);
    }

    fn entry_at(&self, _at: Look<'_>, _dot: LocalDot, slot: u32) -> K {
        self.element(slot).clone()
    }

    fn siblings(&self, _dot: LocalDot, slot: u32, each: &mut dyn FnMut(LocalDot)) {
        self.elements.chain_around(slot).for_each(|(_, dot)| each(*dot));
    }

    fn is_bottom(&self) -> bool {
        self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    fn heap_bytes(&self) -> usize {
        self.elements.heap_bytes()
    }

    fn stamp(_entry: &K) -> Option<Stamp> {
        None
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        OrSetEditor { base, scratch, tx }
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.is_empty()
    }

    #[inline]
    fn drain(scratch: &mut Self::Scratch, mut out: impl FnMut(u64, K)) {
        scratch.get_mut().elements.drain(|element, dot| out(dot.seq(), element));
    }

    fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
        editor.take_back(change);
    }
}

impl<K: Hash + Eq + Clone + 'static> Reset for OrSet<K> {
    fn reset(editor: &Self::Editor<'_>) {
        editor.clear();
    }
}

/// Changes an [`OrSet`] within one update.
#[derive(Clone, Copy)]
pub struct OrSetEditor<'a, K> {
    base: Option<&'a OrSet<K>>,
    scratch: &'a RefCell<OrSet<K>>,
    tx: &'a Tx<'a>,
}

impl<K: Hash + Eq> OrSetEditor<'_, K> {
    /// Inserts the element.
    ///
    /// Call it also for a present element, to protect it from concurrent removals.
    #[inline]
    pub fn insert(&self, element: K) {
        self.supersede_all(&element);
        let dot = self.tx.mint();
        self.scratch.borrow_mut().elements.add_lacking(element, dot);
    }

    /// Inserts all these elements, each as [`insert`](OrSetEditor::insert) does.
    pub fn extend(&self, elements: impl IntoIterator<Item = K>) {
        elements.into_iter().for_each(|element| self.insert(element));
    }

    /// Removes the element as far as this replica has seen it. Returns whether it was in the set.
    ///
    /// Removing an absent element changes and sends nothing.
    #[doc(alias("drain", "take"))]
    pub fn remove<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.supersede_all(element)
    }

    /// Returns whether the element is in the set, including the changes of this update.
    #[must_use]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let seen = self.base.is_some_and(|base| base.dots(element).any(|dot| !self.tx.is_superseded(dot)));
        seen || self.scratch.borrow().contains(element)
    }

    /// Returns the number of elements, including the changes of this update. It looks at each element.
    #[must_use]
    pub fn len(&self) -> usize {
        self.base_elements().count() + self.scratch.borrow().len()
    }

    /// Returns whether the set is empty, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.scratch.borrow().is_empty() && self.base_elements().next().is_none()
    }

    /// Iterates over copies of the elements, with the changes so far. You can edit the set during the loop.
    pub fn iter(&self) -> impl Iterator<Item = K> + use<K>
    where
        K: Clone,
    {
        self.to_vec().into_iter()
    }

    /// Copies the elements, including the changes of this update. The set can be edited during a loop over
    /// the copy.
    #[must_use]
    pub fn to_vec(&self) -> Vec<K>
    where
        K: Clone,
    {
        let scratch = self.scratch.borrow();
        let base = self.base_elements().filter(|element| !scratch.contains(*element));
        base.chain(scratch.iter()).cloned().collect()
    }

    /// Removes every element that this replica has seen.
    pub fn clear(&self) {
        if let Some(base) = self.base {
            for (head, ..) in base.elements.heads() {
                base.elements.chain(head).for_each(|(_, dot)| self.tx.supersede(*dot));
            }
        }
        self.scratch.borrow_mut().elements.drain(|_, dot| self.tx.supersede(dot));
    }

    /// Removes the elements for which `keep` returns false.
    pub fn retain(&self, mut keep: impl FnMut(&K) -> bool)
    where
        K: Clone,
    {
        for element in self.to_vec() {
            if !keep(&element) {
                self.supersede_all(&element);
            }
        }
    }

    /// Takes back the change of a set that [only grows](Change::take_back_growth).
    pub(super) fn take_back_growth(&self, change: &Change<'_, OrSet<K>>)
    where
        K: Clone + 'static,
    {
        let dots = self.base.into_iter().flat_map(|base| base.iter().flat_map(|element| base.dots(element)));
        change.take_back_growth(self, self.tx, dots);
    }

    /// Takes back an insertion or a removal, element by element.
    fn take_back(&self, change: &Change<'_, OrSet<K>>)
    where
        K: Clone,
    {
        let elements = change.part(|set| Some(&set.elements));
        for element in elements.keys() {
            let room = elements.clear_key(self.tx, element, self.base.map(|base| &base.elements), |dot| *dot);
            let mut old = elements.removed_at(element).peekable();
            if room == Room::Free && old.peek().is_some() {
                let new = self.tx.mint();
                self.scratch.borrow_mut().elements.add_lacking(element.clone(), new);
                old.for_each(|old| change.renew(self.tx, *old, new.seq()));
            }
        }
    }

    /// Returns the elements of the base that the edit has not removed.
    fn base_elements(&self) -> impl Iterator<Item = &K> + '_ {
        let heads =
            self.base.into_iter().flat_map(|base| base.elements.heads().map(move |head| (base, head)));
        let seen = heads.filter(|(base, (head, ..))| {
            base.elements.chain(*head).any(|(_, dot)| !self.tx.is_superseded(*dot))
        });
        seen.map(|(_, (_, element, _))| element)
    }

    #[inline]
    fn supersede_all<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let mut was_in = false;
        if let Some(base) = self.base {
            for dot in base.dots(element).filter(|&dot| !self.tx.is_superseded(dot)) {
                self.tx.supersede(dot);
                was_in = true;
            }
        }
        let mut scratch = self.scratch.borrow_mut();
        if let Some(slot) = scratch.elements.head(element) {
            self.tx.supersede(scratch.elements.take(slot).1);
            was_in = true;
        }
        was_in
    }
}

/// Allows generic code to extend the set. Other code calls the method of the same name.
impl<K: Hash + Eq> Extend<K> for OrSetEditor<'_, K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, elements: I) {
        OrSetEditor::extend(self, elements);
    }
}
