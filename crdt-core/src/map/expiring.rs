//! The map whose keys expire.
//!
//! Two rules keep it right across partitions and skewed clocks (I59):
//!
//! 1. An extension writes only the deadline, so it cannot undo a concurrent edit.
//! 2. A clock only hides a key. The key is deleted when no replica can extend it any more, and all have seen its removal.
//!    I61 has the exception for a replica that stays absent.

mod crdt;
mod editor;

use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;

use crdt_core_derive::Crdt;
#[cfg(feature = "std")]
use serde::{Serialize, Serializer};

pub use self::editor::ExpiringMapEditor;
use super::OrMap;
use super::live_keys::{Deadlines, LiveKeys};
use crate::clock::Stamp;
use crate::view::{Crdt, LifetimeRegister};

/// A map whose keys expire: logins, rate limits and revocations. Its values are replicated types. For plain values, such as
/// the pages of a cache, use an [`ExpiringLwwMap`](crate::ExpiringLwwMap).
///
/// Writes take a time to live (TTL), and reads take the time: see [`at`](Self::at). An expired key is hidden at once. A
/// `Node` frees its memory later, when no member can extend it any more. It waits for an absent member for an hour, and then
/// until over 100,000 keys have expired. The program needs no sweep. Without a node, call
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
/// **Do not reuse a key for something new.** An `insert` merges with a concurrent one, and with concurrent edits of the old
/// value, as in an [`OrMap`]. So give each login a random id, and put the window of a rate limit into its key.
///
/// An [`UndoLog`](crate::UndoLog) does not revert changes of this type.
#[doc(alias("TTL", "expiry", "session"))]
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
    lifetime: LifetimeRegister,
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
        LiveKeys::new(self, now.into())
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
        LiveKeys::by_system_clock(self).serialize(to)
    }

    /// Returns the deadline of the record in `slot`, unless its key is hidden at all times.
    #[inline]
    fn deadline(&self, slot: u32, record: &Expiring<V>) -> Option<Stamp> {
        // A value can consist of fields that only a newer build knows.
        let has_value =
            !record.value.is_empty() || self.records.unknown.makes_visible(slot, V::HAS_REQUIRED, None);
        record.lifetime.deadline().filter(|_| has_value)
    }
}

impl<K, V: Crdt> Deadlines<K, V> for ExpiringMap<K, V> {
    #[inline]
    fn find<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<(&V, Stamp)>
    where
        K: Hash + Eq + Borrow<Q>,
    {
        let (slot, record) = self.records.values.find(key)?;
        Some((&record.value, self.deadline(slot, record)?))
    }

    fn with_deadlines<'a>(&'a self) -> impl Iterator<Item = (&'a K, &'a V, Stamp)>
    where
        K: 'a,
    {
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
        self.shows_same(other)
    }
}

impl<K: Hash + Eq, V: Crdt + Eq> Eq for ExpiringMap<K, V> {}
