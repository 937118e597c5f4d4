//! A small vector that stores one item inline.

use alloc::vec::{self, Vec};
use core::convert::Infallible;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::mem;
use core::ops::{Deref, DerefMut};

/// The capacity of a list when it gets its second item.
const SPILL_CAPACITY: usize = 4;

/// A list that stores a single item inline. So a delta of one entry, a context of one replica and a scratch
/// of one element allocate nothing.
///
/// A [`Carrier`] holds the items together with rarely needed side data. Lists without one have no overhead for it.
#[derive(Clone)]
pub(crate) enum Few<T, C = Infallible> {
    /// No item, or one.
    One(Option<T>),
    /// Any number of items.
    Many(Vec<T>),
    /// Any number of items, with side data.
    Carried(C),
}

/// A list of items with attached side data.
pub(crate) trait Carrier<T> {
    fn items(&self) -> &[T];

    fn items_mut(&mut self) -> &mut Vec<T>;

    fn into_items(self) -> Vec<T>;
}

/// `Infallible` has no values, so the third variant of a [`Few`] needs no memory and no branch.
impl<T> Carrier<T> for Infallible {
    fn items(&self) -> &[T] {
        match *self {}
    }

    fn items_mut(&mut self) -> &mut Vec<T> {
        match *self {}
    }

    fn into_items(self) -> Vec<T> {
        match self {}
    }
}

impl<T, C: Carrier<T>> Few<T, C> {
    /// Creates an empty list with capacity for this many items.
    pub(crate) fn with_capacity(items: usize) -> Self {
        if items < 2 { Self::default() } else { Self::Many(Vec::with_capacity(items)) }
    }

    /// Reserves capacity for `additional` more items. A single item needs no reservation.
    #[inline]
    pub(crate) fn reserve(&mut self, additional: usize) {
        if additional > 1 {
            self.vec_mut().reserve(additional);
        }
    }

    /// Adds an item at the end.
    #[inline]
    pub(crate) fn push(&mut self, item: T) {
        self.push_with(|| item);
    }

    /// Adds an item that is constructed in place.
    ///
    /// Moving a freshly built item reads it back in different chunk sizes than it was written in. That defeats
    /// store-to-load forwarding and stalls the CPU.
    #[inline]
    pub(crate) fn push_with(&mut self, make: impl FnOnce() -> T) {
        match self {
            Self::One(one) if one.is_none() => *one = Some(make()),
            _ => self.vec_mut().push(make()),
        }
    }

    /// Calls `each` with every item and empties the list.
    #[inline]
    pub(crate) fn drain(&mut self, each: impl FnMut(T)) {
        match self {
            Self::One(one) => one.take().into_iter().for_each(each),
            Self::Many(items) => items.drain(..).for_each(each),
            Self::Carried(carrier) => carrier.items_mut().drain(..).for_each(each),
        }
    }

    /// Returns the carrier, if there is one.
    #[inline]
    pub(crate) fn carrier(&self) -> Option<&C> {
        if let Self::Carried(carrier) = self { Some(carrier) } else { None }
    }

    /// Removes and returns the carrier with its items, if there is one.
    #[inline]
    pub(crate) fn take_carrier(&mut self) -> Option<C> {
        if !matches!(self, Self::Carried(_)) {
            return None;
        }
        if let Self::Carried(carrier) = mem::take(self) { Some(carrier) } else { None }
    }

    /// Inserts an item at `index`, which may be the end.
    pub(crate) fn insert(&mut self, index: usize, item: T) {
        if index == self.len() { self.push(item) } else { self.vec_mut().insert(index, item) }
    }

    /// Returns the heap memory in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::One(_) => 0,
            Self::Many(items) => items.capacity() * size_of::<T>(),
            Self::Carried(carrier) => size_of_val(carrier.items()),
        }
    }

    /// Returns the items as a `Vec`.
    #[inline(never)]
    pub(crate) fn into_vec(mut self) -> Vec<T> {
        if let Self::Carried(carrier) = self {
            return carrier.into_items();
        }
        mem::take(self.vec_mut())
    }

    /// Returns the backing `Vec`, and first moves an inline item to the heap.
    pub(crate) fn vec_mut(&mut self) -> &mut Vec<T> {
        if let Self::One(_) = self {
            self.spill();
        }
        match self {
            Self::Many(items) => items,
            Self::Carried(carrier) => carrier.items_mut(),
            Self::One(_) => unreachable!("the list has just been given this form"),
        }
    }

    #[inline(never)]
    fn spill(&mut self) {
        let Self::One(one) = self else { return };
        let mut items = Vec::new();
        if let Some(item) = one.take() {
            items = Vec::with_capacity(SPILL_CAPACITY);
            items.push(item);
        }
        *self = Self::Many(items);
    }
}

impl<T> Few<T> {
    /// Reserves capacity for exactly one more item.
    pub(crate) fn reserve_one(&mut self) {
        if let Self::One(one) = self {
            let mut items = Vec::with_capacity(2);
            items.extend(one.take());
            *self = Self::Many(items);
        }
        self.vec_mut().reserve_exact(1);
    }

    /// Clones a slice into a list without spare capacity.
    pub(crate) fn from_slice(items: &[T]) -> Self
    where
        T: Clone,
    {
        if let [one] = items { Self::One(Some(one.clone())) } else { Self::Many(items.to_vec()) }
    }

    /// Removes the item at `index`, which must exist. Frees memory if less than a quarter of the capacity is in use.
    pub(crate) fn remove(&mut self, index: usize) -> T {
        let items = match self {
            Self::One(one) => return one.take().expect("a removed item exists"),
            Self::Many(items) => items,
            Self::Carried(never) => match *never {},
        };
        let item = items.remove(index);
        if items.len() <= 1 {
            *self = Self::One(items.pop());
        } else if items.len() < items.capacity() / 4 {
            items.shrink_to(items.len() * 2);
        }
        item
    }
}

impl<T, C: Carrier<T>> Deref for Few<T, C> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match self {
            Self::One(one) => one.as_slice(),
            Self::Many(items) => items,
            Self::Carried(carrier) => carrier.items(),
        }
    }
}

impl<T, C: Carrier<T>> DerefMut for Few<T, C> {
    fn deref_mut(&mut self) -> &mut [T] {
        match self {
            Self::One(one) => one.as_mut_slice(),
            Self::Many(items) => items,
            Self::Carried(carrier) => carrier.items_mut(),
        }
    }
}

impl<T, C> Default for Few<T, C> {
    fn default() -> Self {
        Self::One(None)
    }
}

impl<T, C> From<Vec<T>> for Few<T, C> {
    fn from(items: Vec<T>) -> Self {
        Self::Many(items)
    }
}

impl<T, C: Carrier<T>> Extend<T> for Few<T, C> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push(item));
    }
}

impl<T, C: Carrier<T>> FromIterator<T> for Few<T, C> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut list = Self::default();
        list.extend(items);
        list
    }
}

impl<T, C: Carrier<T>> IntoIterator for Few<T, C> {
    type Item = T;
    type IntoIter = IntoIter<T>;

    fn into_iter(self) -> IntoIter<T> {
        match self {
            Self::One(one) => IntoIter::One(one),
            Self::Many(items) => IntoIter::Many(items.into_iter()),
            Self::Carried(carrier) => IntoIter::Many(carrier.into_items().into_iter()),
        }
    }
}

/// An owning iterator over the items of a [`Few`].
pub(crate) enum IntoIter<T> {
    One(Option<T>),
    Many(vec::IntoIter<T>),
}

impl<T> Iterator for IntoIter<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        match self {
            Self::One(one) => one.take(),
            Self::Many(items) => items.next(),
        }
    }
}

/// Lists are equal if their items are equal, in whichever variant they are stored.
impl<T: PartialEq> PartialEq for Few<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Eq> Eq for Few<T> {}

impl<T: Hash> Hash for Few<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl<T: fmt::Debug, C: Carrier<T>> fmt::Debug for Few<T, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::Few;

    #[test]
    fn a_list_reads_like_its_items_in_either_form() {
        let mut few = Few::default();
        let mut items = Vec::new();
        for (at, item) in [(0, 5), (0, 4), (2, 6), (1, 9)] {
            assert_eq!(few.is_empty(), items.is_empty());
            few.insert(at, item);
            items.insert(at, item);
            assert_eq!(*few, *items);
            assert_eq!(few, Few::from(items.clone()));
            assert_eq!(few.clone().into_iter().collect::<Vec<_>>(), items);
            assert_eq!(few.clone().into_vec(), items);
        }
    }

    #[test]
    fn items_go_from_either_form_and_their_room_with_them() {
        let mut few: Few<usize> = (0..1_000).collect();
        let mut items: Vec<usize> = (0..1_000).collect();
        for at in (1..1_000).map(|left| (left * 7) % (1_001 - left)) {
            assert_eq!(few.remove(at), items.remove(at));
            assert_eq!(*few, *items);
            assert!(matches!(&few, Few::Many(room) if room.capacity() / 4 <= room.len()) || few.len() == 1);
        }
        assert!(matches!(few, Few::One(Some(_))));
        assert_eq!(few.remove(0), items[0]);
        assert!(few.is_empty());
    }

    #[test]
    fn a_list_that_carries_nothing_pays_nothing() {
        assert_eq!(size_of::<Few<u64>>(), size_of::<Vec<u64>>());
    }

    #[test]
    fn one_item_lies_inline_and_two_do_not() {
        let one: Few<u8> = [1].into_iter().collect();
        assert!(matches!(one, Few::One(Some(1))));
        let two: Few<u8> = [1, 2].into_iter().collect();
        assert!(matches!(two, Few::Many(items) if items == [1, 2]));
    }
}
