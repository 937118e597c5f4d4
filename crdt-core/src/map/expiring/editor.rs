//! Edits of a map whose keys expire.

use alloc::borrow::ToOwned;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;
use core::time::Duration;

use super::{Expiring, ExpiringEditor};
use crate::clock::Stamp;
use crate::map::OrMapEditor;
use crate::view::{Expiry, Reset};

/// `touch` writes only if the deadline moves by this part of the TTL. A busy key then costs few updates.
const MIN_EXTENSION_DIVISOR: u32 = 30;

/// Changes an [`ExpiringMap`](crate::ExpiringMap) within one update.
///
/// All calls use the writer's clock, as it was at the start of the update. They take no time as an argument, because a
/// stale one could extend a key that is already being deleted.
pub struct ExpiringMapEditor<'a, K, V: Reset> {
    pub(super) records: OrMapEditor<'a, K, Expiring<V>>,
}

/// # Writes
impl<'a, K: Hash + Eq + Clone, V: Reset> ExpiringMapEditor<'a, K, V> {
    /// Replaces the key by a new one that lives for `ttl`, and returns the editor of its empty value. The key is live as
    /// soon as the value has content.
    ///
    /// It replaces only the writes that have arrived here. It merges with a concurrent `insert`, and the later deadline
    /// counts. In an [`ExpiringLwwMap`](crate::ExpiringLwwMap), the later write wins as a whole.
    #[must_use = "the key is live only after a write to its value, such as `.set(value)`"]
    #[expect(clippy::needless_pass_by_value, reason = "maps take a new key by value")]
    #[doc(alias("set", "put"))]
    pub fn insert(&self, key: K, ttl: Duration) -> V::Editor<'a> {
        self.replace(&key, Expiry::At(self.now().after(ttl).millis()))
    }

    /// Returns the editor of a live key, and keeps its deadline. It [inserts](Self::insert) an absent, expired or removed key.
    ///
    /// If the deadline is ahead but the value reads empty, for example because it lacks a required field, the value stays.
    /// The key then lives for at least `ttl`.
    ///
    /// ```
    /// use crdt_core::{Doc, ExpiringMap, GCounter, Replica};
    /// use std::time::Duration;
    ///
    /// let (mut me, mut hits) = (Replica::random(), Doc::<ExpiringMap<(u32, u64), GCounter>>::new());
    /// let client_and_minute = (7, me.now().millis() / 60_000);
    /// for _ in 0..3 {
    ///     let _ = hits.update(&mut me, |hits| hits.entry(client_and_minute, Duration::from_secs(120)).add(1));
    /// }
    /// assert_eq!(hits.at(me.now()).get(&client_and_minute).map(GCounter::value), Some(3));
    /// ```
    #[must_use = "a new key is live only after a write to its value"]
    pub fn entry(&self, key: K, ttl: Duration) -> V::Editor<'a> {
        if self.contains_key(&key) {
            return self.edit(&key);
        }
        let record = self.records.entry(&key);
        let Some(old) = record.lifetime.deadline().filter(|deadline| self.now() < *deadline) else {
            return self.insert(key, ttl);
        };
        let new = self.now().after(ttl).millis();
        if new > old.millis() {
            record.lifetime.inner.write(Expiry::At(new));
        }
        record.value
    }

    /// Extends a live key until `ttl` from now, and returns the editor of its value. Returns `None` for any other key.
    ///
    /// It never shortens the life of a key. It writes nothing if the key would gain less than a thirtieth of `ttl`.
    #[doc(alias("extend", "expire", "refresh"))]
    pub fn touch<Q>(&self, key: &Q, ttl: Duration) -> Option<V::Editor<'a>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let old = self.expires_at(key)?;
        let new = self.now().after(ttl);
        let record = self.records.entry(key);
        // A deadline has whole milliseconds, but a saturated time has a counter too.
        if new.millis() > old.millis() && new >= old.after(ttl / MIN_EXTENSION_DIVISOR) {
            record.lifetime.inner.write(Expiry::At(new.millis()));
        }
        Some(record.value)
    }

    /// Returns the editor of a key's value, even if the key is not live here. Its edits never make a key live.
    ///
    /// Use it for a change that must not be lost, such as a demotion. The key's insertion may still be on the way, or another
    /// replica may have extended it. If neither is the case, the edit stays hidden and is freed.
    #[must_use]
    pub fn edit<Q>(&self, key: &Q) -> V::Editor<'a>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        self.records.entry(key).value
    }

    /// Removes the key, and returns whether it was live. The removal wins against all concurrent writes of the key.
    ///
    /// It also writes if the key is absent, because its insertion may still be on the way.
    #[doc(alias("delete", "logout"))]
    pub fn remove<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let was_live = self.contains_key(key);
        self.replace(key, Expiry::Removed);
        was_live
    }

    /// [Removes](Self::remove) the keys for which `keep` returns false. `keep` gets each key with the editor of its value.
    ///
    /// It also gets the expired keys that have not been collected, because another replica may have extended them. Keys
    /// that have not arrived here stay.
    pub fn retain(&self, mut keep: impl FnMut(&K, V::Editor<'_>) -> bool) {
        // If a value has only fields of a newer build, its key can be live here, and still be absent among the records.
        let mut unlisted = Vec::new();
        if self.records.has_unknown_entries() {
            unlisted = self.keys_with(|_| true);
            unlisted.retain(|key| !self.records.contains_key(key));
        }
        let mut visit = |key: &K, value: V::Editor<'_>| {
            if !keep(key, value) {
                self.remove(key);
            }
        };
        self.records.retain(|key, record| {
            if record.lifetime.deadline().is_some() {
                visit(key, record.value);
            }
            // The removal of a record would not write the mark that wins against an extension.
            true
        });
        for key in &unlisted {
            visit(key, self.edit(key));
        }
    }

    /// [Removes](Self::remove) all keys that have arrived here, even if this build cannot decode them.
    ///
    /// On a node, an update above `max_update_bytes` fails and removes nothing. For a large removal, find the keys in
    /// `read`, and remove them with `Node::update_each`.
    pub fn clear(&self) {
        // A key with an empty value counts too, because a concurrent edit can make it live again.
        self.records.sweep(|key| {
            if self.records.peek(key, |record| record.lifetime.deadline()).is_some() {
                self.remove(key);
            }
        });
        self.records.remove_unreadable_keys();
    }

    /// Supersedes all that the edit sees of a key, and starts a new lifetime.
    fn replace<Q>(&self, key: &Q, expiry: Expiry) -> V::Editor<'a>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let ExpiringEditor { value, lifetime } = self.records.reset(key);
        lifetime.inner.write(expiry);
        value
    }
}

/// # Reads, with the changes so far
impl<'a, K: Hash + Eq + Clone, V: Reset> ExpiringMapEditor<'a, K, V> {
    /// Returns the editor of a live key. Its edits keep the deadline. A key that is not live here can be live
    /// elsewhere: see [`edit`](Self::edit).
    #[must_use]
    #[doc(alias = "get_mut")]
    pub fn get<Q>(&self, key: &Q) -> Option<V::Editor<'a>>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        self.contains_key(key).then(|| self.edit(key))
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
        self.deadline(key).filter(|deadline| self.now() < *deadline)
    }

    /// Returns a copy of the live keys.
    #[must_use]
    pub fn keys(&self) -> Vec<K> {
        self.keys_with(|deadline| self.now() < deadline)
    }

    /// Returns the time of this update.
    #[must_use]
    pub fn now(&self) -> Stamp {
        self.records.tx.now()
    }

    /// Returns the deadline of a key, unless the key is hidden at all times.
    fn deadline<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Stamp>
    where
        K: Borrow<Q>,
    {
        self.records.peek(key, |record| {
            // A value can consist of fields that only a newer build knows. `entry` must not replace it.
            let has_value =
                || !V::reads_empty(&record.value) || self.records.has_unknown_content(key, V::HAS_REQUIRED);
            record.lifetime.deadline().filter(|_| has_value())
        })
    }

    fn keys_with(&self, is_wanted: impl Fn(Stamp) -> bool) -> Vec<K> {
        let mut keys = Vec::new();
        let visit = |key: &K| {
            if self.deadline(key).is_some_and(&is_wanted) {
                keys.push(key.clone());
            }
        };
        // Only a value with nothing but fields of a newer build has a deadline, and is absent among the records.
        if self.records.has_unknown_entries() {
            self.records.for_each_stored_key(visit);
        } else {
            self.records.present_keys().for_each(visit);
        }
        keys
    }
}

/// Prints the live keys.
impl<'a, K: Hash + Eq + Clone + fmt::Debug, V: Reset> fmt::Debug for ExpiringMapEditor<'a, K, V>
where
    V::Editor<'a>: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.keys().iter().map(|key| (key, self.edit(key)))).finish()
    }
}
