//! The five basic types on one page.
//!
//! Several computers each keep a copy of some data, called a *replica*. Each one edits its copy without asking the
//! others, and sends them its changes. The network can delay, reorder and repeat these changes. All replicas that have
//! received the same changes must still show the same value. A type with that guarantee is a *CRDT*, a conflict-free
//! replicated data type.
//!
//! One idea is enough for all five types: never change stored data. An edit only adds an *entry* under a new id, and
//! removes entries that its replica has seen. Two edits are *concurrent* if neither replica had seen the other's edit.
//! Concurrent edits cannot remove each other's entries, so all of those stay, and each type decides how to read them.
//!
//! The library shows the same values as this model, with less time and memory. `mod.rs` tests that.

use std::collections::{BTreeMap, BTreeSet};

/// The name of a replica. No two replicas may have the same one.
pub(crate) type ReplicaId = u8;

/// The id of an entry, such as "the third entry of replica 7". Each replica numbers its own entries, so it needs no
/// coordination to create a unique dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Dot {
    replica: ReplicaId,
    number: u64,
}

/// The data of one replica. A change is a small `State` too, called a *delta*.
///
/// Each edit below only returns its delta. The writer merges that delta at once, and sends it to the other replicas.
#[derive(Clone)]
pub(crate) struct State<Entry> {
    /// The entries that have arrived, and that no edit has removed.
    live: BTreeMap<Dot, Entry>,
    /// The dots of all entries, live or removed. The library calls this set the *causal context*. Without it, a removed
    /// entry would look like one that has not arrived yet.
    seen: BTreeSet<Dot>,
}

impl<Entry: Clone> State<Entry> {
    pub(crate) fn new() -> Self {
        Self { live: BTreeMap::new(), seen: BTreeSet::new() }
    }

    /// Merges a delta, or the whole state of another replica. All types share this merge.
    ///
    /// A dot only moves forward: from unseen to live to removed. The merge keeps the later of its two stages, so
    /// neither the order nor a repetition of merges affects the result.
    pub(crate) fn merge(&mut self, other: &Self) {
        for dot in &other.seen {
            match other.live.get(dot) {
                // Rule 1: add an entry, unless its dot was seen before. A late copy must not undo a removal.
                Some(entry) => {
                    if !self.seen.contains(dot) {
                        self.live.insert(*dot, entry.clone());
                    }
                }
                // Rule 2: remove an entry that the other side has removed.
                None => {
                    self.live.remove(dot);
                }
            }
            self.seen.insert(*dot);
        }
    }

    /// Returns a delta that removes the matching entries: it has their dots, but not the entries.
    fn removal(&self, matches: impl Fn(Dot, &Entry) -> bool) -> Self {
        let mut delta = Self::new();
        for (dot, entry) in &self.live {
            if matches(*dot, entry) {
                delta.seen.insert(*dot);
            }
        }
        delta
    }

    /// Returns a delta that removes the matching entries, and adds `entry` under the next dot of the replica `me`.
    fn replacement(&self, me: ReplicaId, entry: Entry, matches: impl Fn(Dot, &Entry) -> bool) -> Self {
        let used = self.seen.iter().filter(|dot| dot.replica == me).count();
        let dot = Dot { replica: me, number: used as u64 + 1 };

        let mut delta = self.removal(matches);
        delta.live.insert(dot, entry);
        delta.seen.insert(dot);
        delta
    }

    /// Returns the live entry with the highest dot of each replica.
    fn newest_entries(&self) -> BTreeMap<ReplicaId, &Entry> {
        // The dots ascend, so a newer entry overwrites an older one.
        self.live.iter().map(|(dot, entry)| (dot.replica, entry)).collect()
    }
}

/// A counter that only grows. An entry is the total that one replica has added.
///
/// One shared number would not work: if two replicas both raised it from 5 to 6, one addition would be lost.
pub(crate) type GCounter = State<u64>;

impl GCounter {
    pub(crate) fn add(&self, me: ReplicaId, amount: u64) -> Self {
        let total = self.newest_entries().get(&me).map_or(0, |total| **total);
        self.replacement(me, total + amount, |dot, _| dot.replica == me)
    }

    pub(crate) fn value(&self) -> u64 {
        // While a delta is late, an old total can be live beside a newer one, which already includes it.
        self.newest_entries().into_values().sum()
    }
}

/// A counter that grows and shrinks. It works like a [`GCounter`], with a positive and a negative total.
pub(crate) type PnCounter = State<Totals>;

#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    added: u64,
    subtracted: u64,
}

impl PnCounter {
    pub(crate) fn add(&self, me: ReplicaId, amount: u64) -> Self {
        let mut totals = self.totals_of(me);
        totals.added += amount;
        self.replacement(me, totals, |dot, _| dot.replica == me)
    }

    pub(crate) fn sub(&self, me: ReplicaId, amount: u64) -> Self {
        let mut totals = self.totals_of(me);
        totals.subtracted += amount;
        self.replacement(me, totals, |dot, _| dot.replica == me)
    }

    pub(crate) fn value(&self) -> i128 {
        let newest = self.newest_entries().into_values();
        newest.map(|totals| i128::from(totals.added) - i128::from(totals.subtracted)).sum()
    }

    fn totals_of(&self, replica: ReplicaId) -> Totals {
        self.newest_entries().get(&replica).map_or(Totals::default(), |totals| **totals)
    }
}

/// An *observed-remove* set. An entry is one insertion of an element.
///
/// A removal affects only the insertions that its replica has seen. If Ann removes "milk" while Bob inserts it again,
/// Bob's entry has a dot that Ann's delta lacks, so "milk" stays.
pub(crate) type OrSet<T> = State<Element<T>>;

#[derive(Clone)]
pub(crate) struct Element<T>(T);

impl<T: Clone + Ord> OrSet<T> {
    pub(crate) fn insert(&self, me: ReplicaId, element: &T) -> Self {
        self.replacement(me, Element(element.clone()), |_, old| old.0 == *element)
    }

    pub(crate) fn remove(&self, element: &T) -> Self {
        self.removal(|_, old| old.0 == *element)
    }

    pub(crate) fn elements(&self) -> BTreeSet<&T> {
        self.live.values().map(|element| &element.0).collect()
    }
}

/// A *last-write-wins* register, which holds one value. An entry is one write, with the time of the writer's clock.
///
/// A write replaces all writes that its replica has seen. So times only decide between concurrent writes.
pub(crate) type LwwRegister<V> = State<Write<V>>;

#[derive(Clone)]
pub(crate) struct Write<V> {
    time: u64,
    value: V,
}

impl<V: Clone> LwwRegister<V> {
    pub(crate) fn set(&self, me: ReplicaId, now: u64, value: V) -> Self {
        let write = Write { time: time_after(self.winner(), now), value };
        self.replacement(me, write, |_, _| true)
    }

    pub(crate) fn get(&self) -> Option<&V> {
        self.winner().map(|write| &write.value)
    }

    /// Returns the latest write. The dot breaks a tie, so that all replicas choose the same one.
    fn winner(&self) -> Option<&Write<V>> {
        let (_, write) = self.live.iter().max_by_key(|(dot, write)| (write.time, **dot))?;
        Some(write)
    }
}

/// Returns the time of a new write. It is later than the replaced write, even if the writer's clock is behind.
/// Otherwise the new write could lose against one that the replaced write had beaten.
fn time_after<V>(replaced: Option<&Write<V>>, now: u64) -> u64 {
    replaced.map_or(now, |write| now.max(write.time + 1))
}

/// A map with a last-write-wins register for each key. An entry is a key and a write.
///
/// A removal writes `None`, called a *tombstone*. It has a time, so it can win against a concurrent insertion.
pub(crate) type LwwMap<K, V> = State<(K, Write<Option<V>>)>;

impl<K: Clone + Eq, V: Clone> LwwMap<K, V> {
    pub(crate) fn insert(&self, me: ReplicaId, now: u64, key: &K, value: V) -> Self {
        self.write(me, now, key, Some(value))
    }

    pub(crate) fn remove(&self, me: ReplicaId, now: u64, key: &K) -> Self {
        self.write(me, now, key, None)
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.winner(key)?.value.as_ref()
    }

    fn write(&self, me: ReplicaId, now: u64, key: &K, value: Option<V>) -> Self {
        let write = Write { time: time_after(self.winner(key), now), value };
        self.replacement(me, (key.clone(), write), |_, (old_key, _)| old_key == key)
    }

    fn winner(&self, key: &K) -> Option<&Write<Option<V>>> {
        let writes = self.live.iter().filter(|(_, (written_key, _))| written_key == key);
        let (_, (_, write)) = writes.max_by_key(|(dot, (_, write))| (write.time, **dot))?;
        Some(write)
    }
}
