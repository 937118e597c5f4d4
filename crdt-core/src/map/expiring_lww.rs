//! The last-write-wins map whose keys expire.
//!
//! It is an [`LwwMap`] in which each value has its deadline. The winner of a key is also the lifetime of all its writes. So
//! an expired winner hides the losers, and garbage collection frees them together (I59).

use alloc::borrow::ToOwned;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;
use core::time::Duration;

use super::live_keys::{Deadlines, LiveKeys};
use super::lww::Write;
use super::{LwwMap, LwwMapEditor};
use crate::clock::Stamp;
use crate::dot::Dot;
use crate::view::{Expiry, KeyLifetime, Lifetime, LocalDot, Standing, view_through};

/// A deadline in milliseconds since the Unix epoch, and a value. A struct would repeat its field names in each entry.
pub(crate) type Timed<V> = (u64, V);

/// A map of plain values that expire: caches, one-time codes and leases. It works like `SET` with `EX`, and `DEL`, in Redis.
///
/// Each write has a whole value and its own time to live (TTL). Reads take the time: see [`at`](Self::at). An expired key is
/// hidden at once, and a `Node` frees its memory later. Without a node, call
/// [`Doc::collect_expired`](crate::Doc::collect_expired).
///
/// ```
/// use crdt_core::{Doc, ExpiringLwwMap, Replica};
/// use std::time::Duration;
///
/// let (mut me, mut pages) = (Replica::random(), Doc::<ExpiringLwwMap<&str, &str>>::new());
/// let _ = pages.update(&mut me, |pages| pages.insert("/", "Welcome", Duration::from_secs(300)));
/// let _ = pages.update(&mut me, |pages| pages.insert("/", "Try again", Duration::from_secs(5)));
/// assert_eq!(pages.at(me.now()).get("/"), Some(&"Try again"));
/// assert_eq!(pages.at(me.now().after(Duration::from_secs(5))).get("/"), None);
/// ```
///
/// | concurrent operations | result |
/// |---|---|
/// | `insert` and `insert` | the later by clock, with its own deadline; the other stays hidden after that deadline |
/// | `insert` and `remove` | the later by clock, also if the replica of the removal never saw the key |
///
/// There is no `touch`, because an extension would write the value again, and so could undo a removal. For a sliding TTL,
/// or for values that merge, use an [`ExpiringMap`](crate::ExpiringMap).
///
/// An [`UndoLog`](crate::UndoLog) does not revert changes of this type.
#[doc(alias("TTL", "cache", "lease", "SETEX"))]
#[derive(Clone)]
pub struct ExpiringLwwMap<K, V> {
    pub(crate) inner: LwwMap<K, Timed<V>>,
}

impl<K, V> Default for ExpiringLwwMap<K, V> {
    fn default() -> Self {
        Self { inner: LwwMap::default() }
    }
}

impl<K, V> ExpiringLwwMap<K, V> {
    /// Returns the keys that are live at a time, like [`ExpiringMap::at`](crate::ExpiringMap::at).
    #[must_use]
    #[doc(alias("get", "contains_key", "iter", "len"))]
    pub fn at(&self, now: impl Into<Stamp>) -> LiveKeys<'_, K, V, Self> {
        LiveKeys::new(self, now.into())
    }

    /// Serialises the keys that are live by the system clock, like
    /// [`ExpiringMap::serialize_live`](crate::ExpiringMap::serialize_live).
    ///
    /// # Errors
    /// If a key or a value cannot be serialised.
    #[cfg(feature = "std")]
    pub fn serialize_live<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error>
    where
        K: serde::Serialize + Ord,
        V: serde::Serialize,
    {
        serde::Serialize::serialize(&LiveKeys::by_system_clock(self), to)
    }

    /// A view has no clock, so an expired key counts as content until it is collected.
    fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

impl<K, V> Deadlines<K, V> for ExpiringLwwMap<K, V> {
    #[inline]
    fn find<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<(&V, Stamp)>
    where
        K: Hash + Eq + Borrow<Q>,
    {
        let (deadline, value) = self.inner.get(key)?;
        Some((value, Stamp::from_millis(*deadline)))
    }

    fn with_deadlines<'a>(&'a self) -> impl Iterator<Item = (&'a K, &'a V, Stamp)>
    where
        K: 'a,
        V: 'a,
    {
        self.inner.iter().map(|(key, (deadline, value))| (key, value, Stamp::from_millis(*deadline)))
    }
}

/// Prints each key with its deadline and its value, even if it has expired.
impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ExpiringLwwMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// Two maps are equal if they show the same keys and values at all times.
impl<K: Hash + Eq, V: PartialEq> PartialEq for ExpiringLwwMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.shows_same(other)
    }
}

impl<K: Hash + Eq, V: Eq> Eq for ExpiringLwwMap<K, V> {}

impl<V> KeyLifetime for Write<Timed<V>> {
    fn winner(&self) -> Option<(LocalDot, Expiry)> {
        Some((self.dot, self.value().map_or(Expiry::Removed, |(deadline, _)| Expiry::At(*deadline))))
    }

    fn is_whole_write(&self) -> bool {
        true
    }
}

// The map does not report its `tombstones`, because a removal is a lifetime that has ended.
view_through!(
    [K: Hash + Eq + Clone + 'static, V: Clone + 'static] ExpiringLwwMap<K, V>,
    ExpiringLwwMapEditor<K, V>,
    LwwMap<K, Timed<V>>;
    {
        const HAS_LWW_MAP: bool = true;
        const HAS_EXPIRY: bool = true;

        fn lifetimes<'a>(&'a self, slot: u32, each: &mut dyn FnMut(&'a Lifetime)) {
            if let Some(winner) = self.inner.collectable_winner(slot) {
                each(winner);
            }
        }

        fn drop_expired_value(editor: &Self::Editor<'_>, (key, _): &Self::Entry, _dot: Dot) {
            editor.inner.replace_winner_with_tombstone(key.clone());
        }

        fn contest(&self, dot: LocalDot, slot: u32) -> Option<LocalDot> {
            self.inner.contest(dot, slot)
        }

        fn standing(view: Option<&Self>, entry: &Self::Entry, dot: Dot) -> Standing {
            LwwMap::standing(view.map(|view| &view.inner), entry, dot)
        }
    }
);

/// Changes an [`ExpiringLwwMap`] within one update. All calls use the writer's clock, as it was at the start of the update.
pub struct ExpiringLwwMapEditor<'a, K, V> {
    inner: LwwMapEditor<'a, K, Timed<V>>,
}

/// # Writes
impl<K: Hash + Eq + Clone, V: Clone> ExpiringLwwMapEditor<'_, K, V> {
    /// Replaces the value and the deadline of a key. The key lives for `ttl`, even if its old deadline was later.
    #[doc(alias("set", "put", "touch"))]
    pub fn insert(&self, key: K, value: V, ttl: Duration) {
        self.inner.insert(key, (self.now().after(ttl).millis(), value));
    }

    /// Removes a key by a write with a timestamp, and returns whether it was live.
    ///
    /// It also writes if the key is absent, because an earlier insertion may still be on the way.
    #[doc(alias("delete", "invalidate"))]
    pub fn remove<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let was_live = self.contains_key(key);
        self.inner.remove(key);
        was_live
    }

    /// [Removes](Self::remove) the live keys for which `keep` returns false. Keys that have not arrived here stay.
    pub fn retain(&self, mut keep: impl FnMut(&K, &V) -> bool) {
        self.inner.retain(|key, (deadline, value)| !self.is_ahead(*deadline) || keep(key, value));
    }

    /// [Removes](Self::remove) all keys that have arrived here, like [`LwwMapEditor::clear`].
    pub fn clear(&self) {
        self.inner.clear();
    }
}

/// # Reads, with the changes so far
impl<K: Hash + Eq + Clone, V: Clone> ExpiringLwwMapEditor<'_, K, V> {
    /// Returns a copy of the value of a live key.
    #[must_use]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.inner.read(key, |(deadline, value)| self.is_ahead(*deadline).then(|| value.clone()))?
    }

    /// Returns whether the key is live.
    #[must_use]
    pub fn contains_key<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.expires_at(key).is_some()
    }

    /// Returns the deadline of a live key.
    #[must_use]
    pub fn expires_at<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Stamp>
    where
        K: Borrow<Q>,
    {
        let deadline = self.inner.read(key, |(deadline, _)| *deadline)?;
        self.is_ahead(deadline).then(|| Stamp::from_millis(deadline))
    }

    /// Returns a copy of the live keys.
    #[must_use]
    pub fn keys(&self) -> Vec<K> {
        let mut keys = self.inner.keys();
        keys.retain(|key| self.contains_key(key));
        keys
    }

    /// Returns the time of this update.
    #[must_use]
    pub fn now(&self) -> Stamp {
        self.inner.tx.now()
    }

    fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    fn is_ahead(&self, deadline_ms: u64) -> bool {
        self.now() < Stamp::from_millis(deadline_ms)
    }
}

/// Prints the live keys.
impl<K: Hash + Eq + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for ExpiringLwwMapEditor<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.keys().iter().filter_map(|key| Some((key, self.get(key)?)))).finish()
    }
}
