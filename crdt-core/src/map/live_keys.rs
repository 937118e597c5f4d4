//! The reads that both expiring maps share.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;
use core::marker::PhantomData;

use serde::{Serialize, Serializer};

use super::ExpiringMap;
use crate::clock::Stamp;
use crate::sort;

/// A map whose values have deadlines. Its methods omit the keys that are hidden at all times.
pub trait Deadlines<K, V> {
    /// Returns the value and the deadline of a key.
    fn find<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<(&V, Stamp)>
    where
        K: Hash + Eq + Borrow<Q>;

    /// Returns all keys with their values and deadlines.
    fn with_deadlines<'a>(&'a self) -> impl Iterator<Item = (&'a K, &'a V, Stamp)>
    where
        K: 'a,
        V: 'a;

    /// Returns whether two maps show the same keys and values at all times.
    fn shows_same(&self, other: &Self) -> bool
    where
        K: Hash + Eq,
        V: PartialEq,
    {
        self.with_deadlines().count() == other.with_deadlines().count()
            && self.with_deadlines().all(|(key, value, deadline)| other.find(key) == Some((value, deadline)))
    }
}

/// The keys of an expiring map `M` that are live at one time, from [`ExpiringMap::at`] or
/// [`ExpiringLwwMap::at`](crate::ExpiringLwwMap::at).
pub struct LiveKeys<'a, K, V, M = ExpiringMap<K, V>> {
    map: &'a M,
    now: Stamp,
    pairs: PhantomData<&'a (K, V)>,
}

impl<'a, K, V, M> LiveKeys<'a, K, V, M> {
    pub(super) fn new(map: &'a M, now: Stamp) -> Self {
        Self { map, now, pairs: PhantomData }
    }

    #[cfg(feature = "std")]
    pub(super) fn by_system_clock(map: &'a M) -> Self {
        use crate::clock::{Clock, SystemClock};
        Self::new(map, Stamp::from_millis(SystemClock.now_millis()))
    }
}

impl<K, V, M> Clone for LiveKeys<'_, K, V, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V, M> Copy for LiveKeys<'_, K, V, M> {}

impl<'a, K: Hash + Eq, V, M: Deadlines<K, V>> LiveKeys<'a, K, V, M> {
    /// Returns the value of a live key.
    #[must_use]
    pub fn get<Q: Hash + Eq + ?Sized>(self, key: &Q) -> Option<&'a V>
    where
        K: Borrow<Q>,
    {
        self.find(key).map(|(value, _)| value)
    }

    /// Returns whether the key is live.
    #[must_use]
    pub fn contains_key<Q: Hash + Eq + ?Sized>(self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_some()
    }

    /// Returns the deadline of a live key: the first moment at which it is hidden.
    #[must_use]
    #[doc(alias("ttl", "deadline"))]
    pub fn expires_at<Q: Hash + Eq + ?Sized>(self, key: &Q) -> Option<Stamp>
    where
        K: Borrow<Q>,
    {
        self.find(key).map(|(_, deadline)| deadline)
    }

    #[inline]
    fn find<Q: Hash + Eq + ?Sized>(self, key: &Q) -> Option<(&'a V, Stamp)>
    where
        K: Borrow<Q>,
    {
        self.map.find(key).filter(|(_, deadline)| self.now < *deadline)
    }
}

impl<'a, K, V, M: Deadlines<K, V>> LiveKeys<'a, K, V, M> {
    /// Returns the live keys and their values, in an order that depends on the history of this replica.
    pub fn iter(self) -> impl Iterator<Item = (&'a K, &'a V)> {
        let live = self.map.with_deadlines().filter(move |(.., deadline)| self.now < *deadline);
        live.map(|(key, value, _)| (key, value))
    }

    /// Returns the live keys.
    pub fn keys(self) -> impl Iterator<Item = &'a K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the values of the live keys.
    pub fn values(self) -> impl Iterator<Item = &'a V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the live keys and their values, in the order of the keys.
    #[must_use]
    pub fn sorted(self) -> Vec<(&'a K, &'a V)>
    where
        K: Ord,
    {
        let mut pairs: Vec<_> = self.iter().collect();
        sort::by_key(&mut pairs, |(key, _)| *key);
        pairs
    }

    /// Returns the number of live keys. It looks at every key, because the number depends on the time.
    #[must_use]
    pub fn len(self) -> usize {
        self.iter().count()
    }

    /// Returns whether no key is live.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.iter().next().is_none()
    }
}

impl<K: fmt::Debug, V: fmt::Debug, M: Deadlines<K, V>> fmt::Debug for LiveKeys<'_, K, V, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Serialises as a map, sorted by key.
impl<K: Serialize + Ord, V: Serialize, M: Deadlines<K, V>> Serialize for LiveKeys<'_, K, V, M> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.sorted())
    }
}
