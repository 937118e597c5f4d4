//! Implements [`Indexable`] for the maps and the set.

use core::hash::Hash;

use crate::clock::Stamp;
#[cfg(feature = "derive")]
use crate::map::{Deadlines, ExpiringLwwMap, ExpiringMap};
use crate::map::{LwwMap, OrMap};
use crate::set::OrSet;
#[cfg(feature = "derive")]
use crate::view::Reset;
use crate::view::{Crdt, Indexable};

impl<K: Hash + Eq + Clone + 'static> Indexable for OrSet<K> {
    type Key = K;
    type Value = ();

    fn key_in_slot(&self, slot: u32) -> &K {
        self.element(slot)
    }

    fn record(&self, element: &K) -> Option<(&(), Option<Stamp>)> {
        self.contains(element).then_some((&(), None))
    }
}

impl<K: Hash + Eq + Clone + 'static, V: Clone + 'static> Indexable for LwwMap<K, V> {
    type Key = K;
    type Value = V;

    fn key_in_slot(&self, slot: u32) -> &K {
        self.write_at(slot).0
    }

    fn record(&self, key: &K) -> Option<(&V, Option<Stamp>)> {
        Some((self.get(key)?, None))
    }
}

impl<K: Hash + Eq + Clone + 'static, V: Crdt> Indexable for OrMap<K, V> {
    type Key = K;
    type Value = V;

    fn key_in_slot(&self, (slot, _): Self::Slot) -> &K {
        self.key_at(slot)
    }

    fn record(&self, key: &K) -> Option<(&V, Option<Stamp>)> {
        Some((self.get(key)?, None))
    }

    fn marked_keys(&self, each: &mut dyn FnMut(&K)) {
        self.keys().for_each(each);
    }
}

#[cfg(feature = "derive")]
impl<K: Hash + Eq + Clone + 'static, V: Reset> Indexable for ExpiringMap<K, V> {
    type Key = K;
    type Value = V;

    fn key_in_slot(&self, slot: Self::Slot) -> &K {
        self.records.key_in_slot(slot)
    }

    fn record(&self, key: &K) -> Option<(&V, Option<Stamp>)> {
        self.find(key).map(|(value, deadline)| (value, Some(deadline)))
    }

    fn marked_keys(&self, each: &mut dyn FnMut(&K)) {
        self.records.marked_keys(each);
    }
}

#[cfg(feature = "derive")]
impl<K: Hash + Eq + Clone + 'static, V: Clone + 'static> Indexable for ExpiringLwwMap<K, V> {
    type Key = K;
    type Value = V;

    fn key_in_slot(&self, slot: u32) -> &K {
        self.inner.key_in_slot(slot)
    }

    fn record(&self, key: &K) -> Option<(&V, Option<Stamp>)> {
        self.find(key).map(|(value, deadline)| (value, Some(deadline)))
    }
}
