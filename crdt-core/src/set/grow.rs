//! The grow-only set (G-Set).

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;

use super::{OrSet, OrSetEditor};
use crate::view::{Change, view_through};

/// A grow-only set, whose elements cannot be removed individually.
///
/// | concurrent operations | result |
/// |---|---|
/// | `insert(x)` and `insert(y)` | both |
/// | `insert(x)` twice | `x`, once |
///
/// Inserting a present element is a no-op, and sends nothing. If the set is a value in an [`OrMap`](crate::OrMap),
/// removing the key removes the elements that the writer has observed, even if another replica concurrently inserts
/// them again. An [`OrSet`] keeps such elements. (Shapiro et al. 2011, spec 11.)
///
/// ```
/// use crdt_core::{Doc, GSet, Replica};
///
/// let mut me = Replica::random();
/// let mut paid = Doc::<GSet<u64>>::default();
/// let delta = paid.update(&mut me, |paid| paid.insert(4711));
/// assert!(paid.contains(&4711));
/// assert_eq!(delta.entries().len(), 1);
/// assert!(paid.update(&mut me, |paid| paid.insert(4711)).is_empty());
/// ```
#[doc(alias = "grow-only set")]
#[derive(Clone)]
pub struct GSet<K> {
    pub(crate) inner: OrSet<K>,
}

impl<K> Default for GSet<K> {
    fn default() -> Self {
        Self { inner: OrSet::default() }
    }
}

impl<K> GSet<K> {
    /// Returns the number of different elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.inner.len()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// Iterates over the elements. Each occurs once. The order can differ between replicas.
    pub fn iter(&self) -> impl Iterator<Item = &K> + '_ {
        self.inner.iter()
    }
}

impl<K: Hash + Eq> GSet<K> {
    /// Returns whether the element is in the set.
    #[must_use]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner.contains(element)
    }
}

impl<K: Ord> GSet<K> {
    /// Returns the elements in ascending order.
    #[must_use]
    pub fn sorted(&self) -> Vec<&K> {
        self.inner.sorted()
    }
}

impl<K: fmt::Debug> fmt::Debug for GSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

view_through!([K: Hash + Eq + Clone + 'static] GSet<K>, GSetEditor<K>, OrSet<K>; {
    const HAS_GROW_ONLY: bool = true;

    fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
        editor.inner.take_back_growth(&change.part(|of| Some(&of.inner)));
    }
});

/// Changes a [`GSet`] within one update.
pub struct GSetEditor<'a, K> {
    inner: OrSetEditor<'a, K>,
}

impl<'a, K: Hash + Eq> GSetEditor<'a, K> {
    /// Inserts the element. Returns whether it is new.
    pub fn insert(&self, element: K) -> bool {
        let is_new = !self.inner.contains(&element);
        if is_new {
            self.inner.insert(element);
        }
        is_new
    }

    /// Inserts all these elements.
    pub fn extend(&self, elements: impl IntoIterator<Item = K>) {
        for element in elements {
            self.insert(element);
        }
    }

    /// Iterates over copies of the elements, with the changes so far. You can edit the set during the loop.
    pub fn iter(&self) -> impl Iterator<Item = K> + use<'a, K>
    where
        K: Clone,
    {
        self.inner.iter()
    }

    /// Copies the elements, including the changes of this update.
    #[must_use]
    pub fn to_vec(&self) -> Vec<K>
    where
        K: Clone,
    {
        self.inner.to_vec()
    }

    /// Returns whether the element is in the set, including the changes of this update.
    #[must_use]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner.contains(element)
    }

    /// Returns the number of elements, including the changes of this update.
    #[must_use]
    pub fn len(&self) -> usize {
        self.inner.len()
    }

    /// Returns whether the set is empty, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

/// Allows generic code to extend the set. Other code calls the method of the same name.
impl<K: Hash + Eq> Extend<K> for GSetEditor<'_, K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, elements: I) {
        GSetEditor::extend(self, elements);
    }
}
