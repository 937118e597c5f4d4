//! The remove-wins set.

use alloc::borrow::ToOwned;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;

use crate::flag::DwFlag;
use crate::map::{OrMap, OrMapEditor};
use crate::view::view_through;

/// A remove-wins set: a removal wins over a concurrent insertion of the same element.
///
/// | concurrent operations | result |
/// |---|---|
/// | `insert(x)` and `remove(x)` | `x` is absent, regardless of the insertions that the removal has observed |
/// | `remove(x)` twice | `x` is absent, until an insertion that has observed both |
///
/// A removal is a write, also for an absent element. It stays until a replica that has seen it inserts the
/// element again. If the set is a value in a map, removing the key removes the present elements and keeps the
/// earlier removals. Use this set for bans and revocations. In other cases, use an [`OrSet`](crate::OrSet),
/// whose removals take no space. (Almeida, Shoker, Baquero 2018, figure "RWSet".)
///
/// ```
/// use crdt_core::{Doc, Replica, ReplicaId, RwSet};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<RwSet<String>>::default(), Doc::<RwSet<String>>::default());
/// let admitted = here.update(&mut a, |members| members.insert("mallory".to_owned()));
/// let banned = there.update(&mut b, |members| members.remove("mallory"));
/// here.merge(banned);
/// there.merge(admitted);
/// assert!(!here.contains("mallory") && !there.contains("mallory"));
/// ```
#[doc(alias = "remove-wins set")]
#[derive(Clone)]
pub struct RwSet<K> {
    /// One disable-wins flag for each element.
    pub(crate) inner: OrMap<K, DwFlag>,
}

impl<K> Default for RwSet<K> {
    fn default() -> Self {
        Self { inner: OrMap::default() }
    }
}

impl<K> RwSet<K> {
    /// Returns the number of elements.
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
        self.inner.keys()
    }
}

impl<K: Hash + Eq> RwSet<K> {
    /// Returns whether the element is in the set.
    #[must_use]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner.contains_key(element)
    }
}

impl<K: Ord> RwSet<K> {
    /// Returns the elements in ascending order.
    #[must_use]
    pub fn sorted(&self) -> Vec<&K> {
        let mut elements: Vec<_> = self.iter().collect();
        elements.sort_unstable();
        elements
    }
}

impl<K: fmt::Debug> fmt::Debug for RwSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

view_through!([K: Hash + Eq + Clone + 'static] RwSet<K>, RwSetEditor<K>, OrMap<K, DwFlag>);

/// Changes an [`RwSet`] within one update.
pub struct RwSetEditor<'a, K> {
    inner: OrMapEditor<'a, K, DwFlag>,
}

impl<'a, K: Hash + Eq + Clone + 'static> RwSetEditor<'a, K> {
    /// Inserts the element. This replaces all removals that this replica has seen.
    pub fn insert(&self, element: K) {
        self.inner.entry(&element).enable();
    }

    /// Inserts all these elements.
    pub fn extend(&self, elements: impl IntoIterator<Item = K>) {
        for element in elements {
            self.insert(element);
        }
    }

    /// Removes the element and wins over concurrent insertions. Returns whether it was in the set.
    #[doc(alias("drain", "take"))]
    pub fn remove<Q>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let was_present = self.contains(element);
        self.inner.entry(element).disable();
        was_present
    }

    /// Returns whether the element is in the set, including the changes of this update.
    #[must_use]
    pub fn contains<Q: Hash + Eq + ?Sized>(&self, element: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner.contains_key(element)
    }

    /// Iterates over copies of the elements, with the changes so far. You can edit the set during the loop.
    pub fn iter(&self) -> impl Iterator<Item = K> + use<'a, K> {
        self.inner.present_keys().cloned()
    }

    /// Copies the elements, including the changes of this update. The set can be edited during a loop over
    /// the copy.
    #[must_use]
    pub fn to_vec(&self) -> Vec<K> {
        self.inner.keys()
    }

    /// Removes every present element and wins over concurrent insertions of them.
    /// It also removes the elements that this build cannot decode, but a concurrent insertion of those wins.
    ///
    /// On a node, an update above `max_update_bytes` fails and removes nothing. For a large removal, find the
    /// elements in `read`, and remove them with `Node::update_each`.
    pub fn clear(&self) {
        self.retain(|_| false);
        self.inner.remove_unreadable_keys();
    }

    /// Removes the elements for which `keep` returns false, as [`remove`](RwSetEditor::remove) does.
    /// An element that this build cannot decode stays.
    ///
    /// On a node, an update above `max_update_bytes` fails and removes nothing. For a large removal, find the
    /// elements in `read`, and remove them with `Node::update_each`.
    pub fn retain(&self, mut keep: impl FnMut(&K) -> bool) {
        for element in self.to_vec() {
            if !keep(&element) {
                self.inner.entry(&element).disable();
            }
        }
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
impl<K: Hash + Eq + Clone + 'static> Extend<K> for RwSetEditor<'_, K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, elements: I) {
        RwSetEditor::extend(self, elements);
    }
}
