//! The map whose keys expire.
//!
//! Two rules keep it right across partitions and skewed clocks (I59):
//!
//! 1. An extension writes only the deadline, so it cannot undo a concurrent edit.
//! 2. A clock only hides a key. The key is deleted when no replica can extend it any more, and all have seen its removal.

mod crdt;
mod editor;

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;

use crdt_core_derive::Crdt;
use serde::{Serialize, Serializer};

pub use self::editor::ExpiringMapEditor;
use super::OrMap;
use crate::clock::Stamp;
use crate::sort;
use crate::view::{Crdt, Lifetime};

/// A map whose keys expire: logins, rate limits, revocations and caches. Its values are replicated types.
///
/// Writes take a time to live (TTL), and reads take the time: see [`at`](Self::at). An expired key is hidden at once. A
/// `Node` frees its memory later, when no member can extend it any more. The program needs no sweep. Without a node, call
/// [`Doc::collect_expired`](crate::Doc::collect_expired).
///
/// ```
/// use crdt_core::{Doc, ExpiringMap, LwwRegister, Replica};
/// use std::time::Duration;
///
/// const TTL: Duration = Duration::from_secs(30 * 60);
/// let (mut oslo, mut lima) = (Replica::random(), Replica::random());
/// let mut here = Doc::<ExpiringMap<u64, LwwRegister<&str>>>::new();
/// let _ = here.update(&mut oslo, |logins| logins.insert(7, TTL).set("ann"));
/// assert_eq!(here.at(oslo.now()).get(&7).and_then(|login| login.get()), Some(&"ann"));
///
/// // One replica extends the login, while another one logs the user out.
/// let mut there = here.clone();
/// let _ = here.update(&mut oslo, |logins| logins.remove(&7));
/// here.merge(there.update(&mut lima, |logins| logins.touch(&7, 2 * TTL).is_some()));
/// assert!(!here.at(oslo.now()).contains_key(&7));
/// ```
///
/// | concurrent operations | result |
/// |---|---|
/// | `touch` and `touch` | the later deadline |
/// | `touch` and an edit | both |
/// | `remove` and `touch`, an edit, `entry` or `insert` | the removal, also if its replica never saw the key |
/// | `insert` or `entry` on both sides | the values merge as `V` does, with the later deadline |
/// | expiry here, and `touch` there | the key is hidden here until the extension arrives |
///
/// A key is *live* if it has not been removed, its deadline is ahead, and its value is not empty.
///
/// A read without a time does not compile, so it cannot show an expired value by accident:
///
/// ```compile_fail,E0599
/// let hits = crdt_core::ExpiringMap::<u64, crdt_core::GCounter>::default();
/// hits.get(&7);
/// ```
///
/// **Do not reuse a key for something new.** A new value merges with concurrent edits of the old one, as in an [`OrMap`].
/// So give each login a random id, and put the window of a rate limit into its key.
///
/// An [`UndoLog`](crate::UndoLog) does not revert changes of this type.
#[doc(alias("TTL", "expiry", "cache", "session"))]
#[derive(Clone)]
pub struct ExpiringMap<K, V> {
    pub(crate) records: OrMap<K, Expiring<V>>,
}

/// The record under one key of an [`ExpiringMap`].
#[derive(Clone, Debug, Crdt)]
#[crdt(crate = crate)]
pub struct Expiring<V> {
    #[crdt(tag = 1, required)]
    value: V,
    #[crdt(tag = 2, required)]
    lifetime: Lifetime,
}

impl<K, V> Default for ExpiringMap<K, V> {
    fn default() -> Self {
        Self { records: OrMap::default() }
    }
}

impl<K, V: Crdt> ExpiringMap<K, V> {
    /// Returns the keys that are live at a time.
    ///
    /// Pass `node.now()`, or [`Replica::now`](crate::Replica::now) without a node. Writes use those clocks too, and tests
    /// can control them. A `SystemTime` also works.
    #[must_use]
    #[doc(alias("get", "contains_key", "iter", "len"))]
    pub fn at(&self, now: impl Into<Stamp>) -> LiveKeys<'_, K, V> {
        LiveKeys { map: self, now: now.into() }
    }

    /// Serialises the keys that are live by the system clock. It lets a struct with this field derive `Serialize`.
    ///
    /// ```
    /// use crdt_core::{Crdt, ExpiringMap, GCounter};
    ///
    /// #[derive(Crdt, serde::Serialize)]
    /// struct Gateway {
    ///     #[serde(serialize_with = "ExpiringMap::serialize_live")]
    ///     hits: ExpiringMap<String, GCounter>,
    /// }
    /// assert_eq!(serde_json::to_string(&Gateway::default())?, r#"{"hits":{}}"#);
    /// # Ok::<(), serde_json::Error>(())
    /// ```
    ///
    /// # Errors
    /// If a key or a value cannot be serialised.
    #[cfg(feature = "std")]
    pub fn serialize_live<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error>
    where
        K: Serialize + Ord,
        V: Serialize,
    {
        use crate::clock::{Clock, SystemClock};
        self.at(Stamp::from_millis(SystemClock.now_millis())).serialize(to)
    }

    /// Returns the deadline of the record in `slot`, unless its key is hidden at all times.
    #[inline]
    fn deadline(&self, slot: u32, record: &Expiring<V>) -> Option<Stamp> {
        // A value can consist of fields that only a newer build knows.
        let has_value =
            !record.value.is_empty() || self.records.unknown.makes_visible(slot, V::HAS_REQUIRED, None);
        record.lifetime.deadline().filter(|_| has_value)
    }

    /// Returns the keys that are live at some time, with their values and deadlines.
    fn with_deadlines(&self) -> impl Iterator<Item = (&K, &V, Stamp)> {
        let records = self.records.values.heads();
        records.filter_map(|(slot, key, record)| Some((key, &record.value, self.deadline(slot, record)?)))
    }
}

/// Prints all records, including expired and removed ones.
impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ExpiringMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.records.values.heads().map(|(_, key, record)| (key, record))).finish()
    }
}

/// Two maps are equal if they show the same keys and values at all times.
impl<K: Hash + Eq, V: Crdt + PartialEq> PartialEq for ExpiringMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let is_in_other = |(key, value, deadline): (&K, &V, Stamp)| {
            other.records.values.find(key).is_some_and(|(slot, record)| {
                other.deadline(slot, record) == Some(deadline) && record.value == *value
            })
        };
        self.with_deadlines().count() == other.with_deadlines().count()
            && self.with_deadlines().all(is_in_other)
    }
}

impl<K: Hash + Eq, V: Crdt + Eq> Eq for ExpiringMap<K, V> {}

/// The keys of an [`ExpiringMap`] that are live at one time, from [`ExpiringMap::at`].
pub struct LiveKeys<'a, K, V> {
    map: &'a ExpiringMap<K, V>,
    now: Stamp,
}

impl<K, V> Clone for LiveKeys<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for LiveKeys<'_, K, V> {}

impl<'a, K: Hash + Eq, V: Crdt> LiveKeys<'a, K, V> {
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
        let (slot, record) = self.map.records.values.find(key)?;
        let deadline = self.map.deadline(slot, record)?;
        (self.now < deadline).then_some((&record.value, deadline))
    }
}

impl<'a, K, V: Crdt> LiveKeys<'a, K, V> {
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

impl<K: fmt::Debug, V: Crdt + fmt::Debug> fmt::Debug for LiveKeys<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Serialises as a map, sorted by key.
impl<K: Serialize + Ord, V: Crdt + Serialize> Serialize for LiveKeys<'_, K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.sorted())
    }
}
