//! Ids of connections, and a map from them to their state.

/// The id of one connection. The driver chooses it and never uses it twice in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u64);

/// A map from connections to values. It iterates in id order, which keeps the engine deterministic.
///
/// A host has an engine for each document, mostly with one or two peers. A `BTreeMap` would allocate capacity for
/// eleven.
///
/// A value is *active* from each mutable access until [`settle`](Self::settle) finds it idle. The work after an input visits only
/// the active ones, so a frame of one peer does not cost a scan of all. No change can forget to mark its peer.
#[derive(Debug)]
pub(super) struct ByPeer<V> {
    slots: Vec<Slot<V>>,
}

/// The value is boxed, so that a search for an id or for active values reads little memory.
#[derive(Debug)]
struct Slot<V> {
    id: PeerId,
    is_active: bool,
    value: Box<V>,
}

impl<V> ByPeer<V> {
    pub(super) fn insert(&mut self, id: PeerId, value: V) {
        self.remove(&id);
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(self.slots.len() / 4 + 1);
        }
        let index = self.slots.partition_point(|other| other.id < id);
        self.slots.insert(index, Slot { id, is_active: true, value: Box::new(value) });
    }

    pub(super) fn remove(&mut self, id: &PeerId) -> Option<V> {
        let slot = self.slots.remove(self.index_of(id)?);
        if self.slots.len() <= self.slots.capacity() / 4 {
            self.slots.shrink_to_fit();
        }
        Some(*slot.value)
    }

    pub(super) fn get_mut(&mut self, id: &PeerId) -> Option<&mut V> {
        let index = self.index_of(id)?;
        Some(self.slots[index].wake().1)
    }

    pub(super) fn get_or_default(&mut self, id: PeerId) -> &mut V
    where
        V: Default,
    {
        if self.get(&id).is_none() {
            self.insert(id, V::default());
        }
        self.get_mut(&id).expect("the value was inserted")
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut V)> {
        self.slots.iter_mut().map(Slot::wake)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.slots.iter_mut().map(|slot| slot.wake().1)
    }

    pub(super) fn wake_all(&mut self) {
        for slot in &mut self.slots {
            slot.is_active = true;
        }
    }

    /// Visits the active values, and deactivates each one for which `is_idle` returns true.
    pub(super) fn settle(&mut self, mut is_idle: impl FnMut(PeerId, &mut V) -> bool) {
        for slot in self.slots.iter_mut().filter(|slot| slot.is_active) {
            slot.is_active = !is_idle(slot.id, &mut slot.value);
        }
    }

    pub(super) fn active_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut V)> {
        self.slots.iter_mut().filter(|slot| slot.is_active).map(Slot::wake)
    }

    pub(super) fn active(&self) -> impl Iterator<Item = (&PeerId, &V)> {
        self.slots.iter().filter(|slot| slot.is_active).map(|slot| (&slot.id, &*slot.value))
    }

    pub(super) fn get(&self, id: &PeerId) -> Option<&V> {
        Some(&self.slots[self.index_of(id)?].value)
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&PeerId, &V)> + Clone {
        self.slots.iter().map(|slot| (&slot.id, &*slot.value))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.slots.iter().map(|slot| &*slot.value)
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    fn index_of(&self, id: &PeerId) -> Option<usize> {
        self.slots.binary_search_by_key(id, |slot| slot.id).ok()
    }
}

impl<V> Default for ByPeer<V> {
    fn default() -> Self {
        Self { slots: Vec::new() }
    }
}

impl<V> Slot<V> {
    fn wake(&mut self) -> (&PeerId, &mut V) {
        self.is_active = true;
        (&self.id, &mut self.value)
    }
}
